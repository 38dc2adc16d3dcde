package container

import (
	"os"
	"path/filepath"
	"slices"
	"strings"

	"oxide.lab/node/internal/controlplane"
	"oxide.lab/node/internal/machine"
	"oxide.lab/node/internal/registry"
)

// standIns are images whose program the lab does not have, or plays itself: in them somebody only waits.
var standIns = []string{
	"hcloud-cloud-controller-manager", "hcloud-csi-driver", "metrics-server",
}

// images are those that the lab has: programs that it was built with, and its own.
type images struct {
	// dir has a directory for each name, and in that one for each tag. Cilium's agent also needs tools.
	dir, tools string
	// kubernetes has a directory of programs for each version.
	kubernetes string
	box        string
}

// find returns an image; nil if the lab does not have it, an error while it installs the program.
func (i images) find(name, tag string) (*registry.Image, error) {
	last := name[strings.LastIndex(name, "/")+1:]
	program := filepath.Join(i.kubernetes, tag, last)
	command := controlplane.Command{Image: name + ":" + tag, Path: program}

	if err := command.Waiting(); err != nil {
		return nil, err
	}

	return i.make(name, tag, last, program), nil
}

func (i images) make(name, tag, last, program string) *registry.Image {
	switch own := filepath.Join(i.dir, last, "v"+strings.TrimPrefix(tag, "v")); {
	case exists(program) && last == "kubelet":
		return image(registry.Layer{
			"usr/local/bin/kubelet.real": program, "usr/local/bin/kubelet": i.box, "usr/bin/mount": i.box, "usr/bin/umount": i.box, "tmp": "",
			"run": registry.LinkTo + "var/run", "bin": registry.LinkTo + "usr/bin",
			"etc/passwd": filepath.Join(i.tools, "etc", "passwd"), "etc/group": filepath.Join(i.tools, "etc", "group"),
		})
	case exists(program):
		return image(registry.Layer{"usr/local/bin/" + last: program})
	case exists(own) && last == "cilium":
		return image(registry.Layer{".": i.tools}, registry.Layer{".": own})
	case exists(filepath.Join(own, last)):
		return entry("/"+last, registry.Layer{".": own})
	case exists(own):
		return image(registry.Layer{".": own, "tmp": ""})
	case last == "pause":
		return entry("/pause", registry.Layer{"pause": i.box})
	case last == "cilium-envoy":
		return image(registry.Layer{"usr/bin/cilium-envoy-starter": i.box})
	case name == "lab/box":
		return entry("/bin/wait", registry.Layer{"bin/wait": i.box, "bin/serve": i.box, "bin/get": i.box})
	case name == "lab/busybox":
		// Debian's shell finds the other applets without links.
		return image(registry.Layer{"bin/busybox": filepath.Join(i.tools, "usr", "bin", "busybox"), "bin/sh": registry.LinkTo + "busybox"})
	case last == "kubelet-serving-cert-approver":
		// The lab approves the certificates. The pod only has to answer its probes.
		return &registry.Image{Layers: []registry.Layer{{"serve": i.box}}, Entrypoint: []string{"/serve", "8080", "ok"}}
	case slices.Contains(standIns, last):
		return entry("/wait", registry.Layer{"wait": i.box})
	}

	if _, installs := machine.InstalledBy("registry/" + name + ":" + tag); installs {
		return entry("/wait", registry.Layer{"wait": i.box})
	}

	return nil
}

func image(layers ...registry.Layer) *registry.Image { return &registry.Image{Layers: layers} }

func entry(program string, layer registry.Layer) *registry.Image {
	return &registry.Image{Layers: []registry.Layer{layer}, Entrypoint: []string{program}}
}

func exists(path string) bool {
	_, err := os.Stat(path)

	return err == nil
}
