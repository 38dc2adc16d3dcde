package talosapi

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"

	machineapi "github.com/siderolabs/talos/pkg/machinery/api/machine"

	"oxide.lab/node/internal/machineconfig"
)

const (
	// varLib is what the EPHEMERAL partition holds of the node's programs.
	varLib = "/var/lib"
	// etcdDirectory is where a node keeps etcd's data.
	etcdDirectory = varLib + "/etcd"
)

// programs have their data in varLib, whether they run or not.
var programs = []string{"cni", "containerd", "kubelet"}

// List shows the directories that tell about etcd's data.
func (s *machineServer) List(in *machineapi.ListRequest, stream machineapi.MachineService_ListServer) error {
	root := filepath.Clean("/" + in.GetRoot())
	missing := fmt.Errorf("lstat %s: no such file or directory", root)
	entries, err := os.ReadDir(s.boot.Etcd().DataDir)
	// A control plane has the directory also while it is empty.
	exists := err == nil || machineconfig.IsControlPlane(s.boot.Config())

	var names []string

	switch root {
	case varLib:
		names = slices.Clone(programs)
		if exists {
			names = append(names, "etcd")
		}
	case etcdDirectory:
		if !exists {
			return missing
		}

		for _, entry := range entries {
			names = append(names, entry.Name())
		}
	default:
		return missing
	}

	for _, name := range append([]string{"."}, names...) {
		info := &machineapi.FileInfo{Name: filepath.Join(root, name), RelativeName: name, IsDir: true}
		if err := stream.Send(info); err != nil {
			return err
		}
	}

	return nil
}
