package machine

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"k8s.io/client-go/rest"

	"oxide.lab/node/internal/controlplane"
	"oxide.lab/node/internal/fabric"
	"oxide.lab/node/internal/kubelet"
	"oxide.lab/node/internal/kwok"
	"oxide.lab/node/internal/machineconfig"
	"oxide.lab/node/internal/manifests"
	"oxide.lab/node/internal/talosaccess"
)

// planeService is the state of a control plane's static pods.
type planeService struct {
	mu     sync.Mutex
	pods   []staticPod
	status map[string]controlplane.Status
	ready  bool
	// manifests is replaced whenever they are loaded; nil before the first time.
	manifests atomic.Pointer[[]manifests.Manifest]
}

// staticPod is a component with the annotations that its pod got when it was last applied.
type staticPod struct {
	controlplane.Command

	annotations map[string]string
}

func (p *planeService) isRunning() bool {
	p.mu.Lock()
	defer p.mu.Unlock()

	return p.status[controlplane.APIServer].Up
}

func (p *planeService) isReady() bool {
	p.mu.Lock()
	defer p.mu.Unlock()

	return p.ready
}

// setStatus records the status of a component's container.
func (b *Boot) setStatus(component string, status controlplane.Status) {
	b.plane.mu.Lock()
	b.plane.status[component] = status
	b.plane.ready = b.plane.ready && (component != controlplane.APIServer || status.Up)
	b.plane.mu.Unlock()

	if status.Up {
		b.machine.Note(EventStaticPod, "%s runs", component)
	}

	switch {
	case status.PullError != nil:
		b.setWaitReason(component, status.PullError.Error())
	case status.BackOff > 0:
		b.setWaitReason(component, fmt.Sprintf("exit status %d", status.LastExit.Code))
	default:
		b.setWaitReason(component, "")
	}

	b.changed.Notify()
}

// runPlane runs the Kubernetes control plane as long as etcd is healthy for the first time, and follows the config.
func (b *Boot) runPlane(ctx context.Context) {
	runner := &controlplane.Runner{LogDir: b.logDir(), Ready: b.plane.isReady, Changed: b.setStatus}

	defer runner.Stop()

	b.run(b.proxyKubernetes)
	b.run(b.publishManifests)
	b.run(b.checkPlane)

	for applied := ""; ; {
		change := b.changed.Wait()
		etcd, _ := b.Services.Get("etcd")
		_, hasKubelet := b.Services.Get("kubelet")
		fingerprint := b.planeFingerprint()

		switch {
		case b.EtcdLeft():
			runner.Stop()

			applied = ""
		case hasKubelet && (applied != "" || etcd.Healthy) && applied != fingerprint:
			if err := b.applyPlane(runner); err != nil {
				b.setWaitReason("static pods", err.Error())
			} else {
				b.setWaitReason("static pods", "")

				applied = fingerprint
			}
		}

		if !b.waitOn(ctx, change, 10*time.Second) {
			return
		}
	}
}

// planeFingerprint changes with everything that the control plane is rendered from.
func (b *Boot) planeFingerprint() string {
	b.mu.Lock()
	data := b.configData
	b.mu.Unlock()

	return fmt.Sprintf("%x %v %s", sha256.Sum256(data), b.Addresses(), b.Hostname())
}

func (b *Boot) applyPlane(runner *controlplane.Runner) error {
	address, err := b.NodeIP()
	if err != nil {
		return err
	}

	member := b.Etcd()
	plane := &controlplane.Plane{
		Dir:           filepath.Join(b.runDir(), "kubernetes"),
		LogDir:        b.logDir(),
		KubernetesDir: b.env.KubernetesDir,
		Wire:          b.Wire(),
		NodeIP:        address.String(),
		Hostname:      b.Hostname(),
		EtcdPKI:       member.PKI,
		EtcdURL:       member.ClientURL(),
		Talos:         b.Version(),
	}

	for _, addr := range b.Addresses() {
		plane.Addresses = append(plane.Addresses, addr.String())
	}

	commands, err := plane.Render(b.Config())
	if err != nil {
		return err
	}

	b.writePlaneConfigs(b.ctx)
	b.setStaticPods(commands)
	b.changed.Notify()

	// A pod whose image cannot be had is down: the kubelet has ended the one before.
	missing := map[string]error{}
	runner.Apply(slices.DeleteFunc(commands, func(command controlplane.Command) bool {
		missing[command.Component] = b.Pull(command.Image)

		return missing[command.Component] != nil
	}))

	var failures []error

	for _, component := range slices.Sorted(maps.Keys(missing)) {
		if err := missing[component]; err != nil {
			b.plane.mu.Lock()
			b.plane.status[component] = controlplane.Status{PullError: err}
			b.plane.mu.Unlock()

			failures = append(failures, err)
		}
	}

	return errors.Join(failures...)
}

// setStaticPods gives every component the annotations with which Talos makes the kubelet restart its pod; a component
// that has others than before is restarted.
func (b *Boot) setStaticPods(commands []controlplane.Command) {
	b.plane.mu.Lock()
	defer b.plane.mu.Unlock()

	before := b.plane.pods
	b.plane.pods = nil

	if b.plane.status == nil {
		b.plane.status = map[string]controlplane.Status{}
	}

	for i := range commands {
		command := &commands[i]
		annotations := b.podVersions(command.Component)
		command.Restart += fmt.Sprint(annotations)
		b.plane.pods = append(b.plane.pods, staticPod{*command, annotations})

		index := slices.IndexFunc(before, func(pod staticPod) bool { return pod.Component == command.Component })
		if index >= 0 && before[index].Restart != command.Restart {
			b.machine.Note(EventStaticPod, "%s restarts: %s", command.Component, annotations)

			delete(b.plane.status, command.Component)
			b.plane.ready = b.plane.ready && command.Component != controlplane.APIServer
		}
	}
}

// adminAccess reaches the node's own kube-apiserver as cluster administrator.
func (b *Boot) adminAccess() (*rest.Config, error) {
	ca := machineconfig.IssuingCA(b.Config())

	client, err := controlplane.AdminCertificate(ca, "talos:admin")
	if err != nil {
		return nil, err
	}

	return &rest.Config{
		Host: "https://" + b.Wire() + ":6443",
		TLSClientConfig: rest.TLSClientConfig{
			ServerName: "localhost", CAData: machineconfig.ClusterCAs(b.Config()), CertData: client.Crt, KeyData: client.Key,
		},
		Timeout: 20 * time.Second,
		QPS:     50,
		Burst:   100,
	}, nil
}

// clusterAccess reaches any kube-apiserver behind the cluster endpoint as cluster administrator.
func (b *Boot) clusterAccess() (*rest.Config, error) {
	access, err := b.adminAccess()
	if err != nil {
		return nil, err
	}

	access.Host, access.Dial, access.ServerName = b.endpoint(), b.dial, ""

	return access, nil
}

// checkPlane watches the readiness of kube-apiserver and applies the bootstrap manifests once it is there.
func (b *Boot) checkPlane(ctx context.Context) {
	var (
		access  *rest.Config
		client  *http.Client
		applied *[]manifests.Manifest
	)

	for pause(ctx, time.Second) {
		if access == nil || !bytes.Equal(access.CAData, machineconfig.ClusterCAs(b.Config())) {
			var err error

			if access, err = b.adminAccess(); err != nil {
				b.setWaitReason("static pods", err.Error())

				return
			}

			if client, err = rest.HTTPClientFor(access); err != nil {
				return
			}
		}

		if !b.plane.isRunning() {
			continue
		}

		ready := probe(ctx, client, access.Host+"/readyz")

		b.plane.mu.Lock()
		changed := b.plane.ready != ready
		b.plane.ready = ready
		b.plane.mu.Unlock()

		if changed {
			if ready {
				b.machine.Note(EventStaticPod, "%s is ready", controlplane.APIServer)
			}

			b.changed.Notify()
			b.env.Clusters.Refresh()
		}

		if !ready {
			continue
		}

		var err error

		if current := b.plane.manifests.Load(); current != applied {
			if err = b.applyManifests(ctx, access, *current); err == nil {
				applied = current
			}
		}

		if err == nil {
			err = talosaccess.Sync(ctx, access, b.Config())
		}

		switch {
		case ctx.Err() != nil:
			return
		case err != nil:
			b.setWaitReason("manifests", err.Error())
		default:
			b.setWaitReason("manifests", "")
		}

		// A ready server is looked at less often.
		pause(ctx, 4*time.Second)
	}
}

func probe(ctx context.Context, client *http.Client, url string) bool {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()

	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return false
	}

	response, err := client.Do(request)
	if err != nil {
		return false
	}

	return response.Body.Close() == nil && response.StatusCode == http.StatusOK
}

// proxyKubernetes carries connections from the public address to kube-apiserver while that runs.
func (b *Boot) proxyKubernetes(ctx context.Context) {
	var listener *fabric.PublicListener

	defer func() {
		if listener != nil {
			listener.Close() //nolint:errcheck
		}
	}()

	for {
		change := b.changed.Wait()
		running := b.plane.isRunning()

		if listener != nil && !running {
			listener.Close() //nolint:errcheck
			listener = nil
		}

		if listener == nil && running && b.machine.Hardware().Public().IsValid() {
			opened, err := fabric.ListenPublic(b.machine, fabric.PortKubernetes)
			if err != nil {
				b.setWaitReason("network", err.Error())
			} else {
				listener = opened

				go kwok.Forward(ctx, opened, func(ctx context.Context) (net.Conn, error) {
					return b.machine.Dial(ctx, fabric.PortKubernetes)
				})
			}
		}

		if !b.waitOn(ctx, change, 10*time.Second) {
			return
		}
	}
}

// ImageAvailable returns an error for an image of a control plane component whose version the lab does not have; all
// other images are only names here.
func (b *Boot) ImageAvailable(image string) error {
	for _, component := range []string{controlplane.APIServer, controlplane.ControllerManager, controlplane.Scheduler} {
		if !strings.Contains(image, "/"+component+":") {
			continue
		}

		command := controlplane.Command{
			Component: component, Image: image, Path: filepath.Join(b.env.KubernetesDir, machineconfig.Tag(image), component),
		}

		return command.Available()
	}

	return nil
}

// StaticPods are the control plane's pods as the kubelet mirrors them.
func (b *Boot) StaticPods() []kubelet.StaticPod {
	b.plane.mu.Lock()
	defer b.plane.mu.Unlock()

	pods := make([]kubelet.StaticPod, 0, len(b.plane.pods))

	for _, pod := range b.plane.pods {
		status := b.plane.status[pod.Component]
		version := strings.TrimPrefix(machineconfig.Tag(pod.Image), "v")
		pods = append(pods, kubelet.StaticPod{
			Name:      pod.Component,
			Image:     pod.Image,
			Args:      slices.Clone(pod.Args),
			Container: status,
			Ready:     status.Up && (pod.Component != controlplane.APIServer || b.plane.ready),
			Labels: map[string]string{
				"tier": "control-plane", "k8s-app": pod.Component, "component": pod.Component,
				"app.kubernetes.io/name": pod.Component, "app.kubernetes.io/version": version,
				"app.kubernetes.io/component": "control-plane", "app.kubernetes.io/managed-by": "Talos",
			},
			Annotations: pod.annotations,
		})
	}

	return pods
}
