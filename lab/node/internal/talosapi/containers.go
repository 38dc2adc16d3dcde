package talosapi

import (
	"context"
	"crypto/sha256"
	"fmt"
	"strings"

	machineapi "github.com/siderolabs/talos/pkg/machinery/api/machine"
	"github.com/siderolabs/talos/pkg/machinery/constants"
)

// Containers lists the sandboxes and containers of the control plane's static pods. Other pods
// have no containers on emulated nodes.
func (s *machineServer) Containers(_ context.Context, in *machineapi.ContainersRequest) (*machineapi.ContainersResponse, error) {
	list := &machineapi.Container{}
	if in.Namespace == constants.K8sContainerdNamespace {
		list.Containers = s.containers()
	}

	return &machineapi.ContainersResponse{Messages: []*machineapi.Container{list}}, nil
}

func (s *machineServer) containers() []*machineapi.ContainerInfo {
	var list []*machineapi.ContainerInfo

	for _, pod := range s.boot.StaticPods() {
		name := "kube-system/" + pod.Name + "-" + s.boot.Hostname()
		list = append(list, &machineapi.ContainerInfo{
			Namespace: constants.K8sContainerdNamespace, Id: name, PodId: name, Name: name,
			Image: "registry.k8s.io/pause:3.10.1", Status: "SANDBOX_READY",
		})

		state := "CONTAINER_RUNNING"

		if pod.Container.Started.IsZero() {
			if pod.Container.LastExit == nil {
				continue
			}

			state = "CONTAINER_EXITED"
		}

		id := fmt.Sprintf("%x", sha256.Sum256(fmt.Append(nil, s.boot.ID, name, pod.Annotations)))
		list = append(list, &machineapi.ContainerInfo{
			Namespace: constants.K8sContainerdNamespace, Id: name + ":" + pod.Name + ":" + id[:12], InternalId: id,
			PodId: name, Name: pod.Name, Image: pod.Image, Status: state,
		})
	}

	return list
}

// containerName resolves `namespace/pod:container`, optionally followed by `:id`.
func (s *machineServer) containerName(id string) (string, bool) {
	for _, container := range s.containers() {
		withoutID := container.PodId + ":" + container.Name
		if container.InternalId != "" && (id == withoutID || strings.HasPrefix(id, withoutID+":") &&
			strings.HasPrefix(withoutID+":"+container.InternalId, id)) {
			return container.Name, true
		}
	}

	return "", false
}
