package kubelet

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

const (
	storageDriver = "csi.hetzner.cloud"
	// topology is the label by which the driver tells the location of a node.
	topology = storageDriver + "/location"
	// mostVolumes is how many volumes Hetzner attaches to a server.
	mostVolumes = 16
)

// syncStorage keeps the CSINode, which every kubelet has, and adds the storage driver once its pod runs on the node.
func (k *Kubelet) syncStorage(ctx context.Context, node *corev1.Node) error {
	s, runs := k.Settings(), k.runsStorageDriver()
	state := fmt.Sprint(node.UID, runs)

	if state == k.storage {
		return nil
	}

	wanted := &storagev1.CSINode{ObjectMeta: metav1.ObjectMeta{
		Name:            node.Name,
		OwnerReferences: []metav1.OwnerReference{{APIVersion: "v1", Kind: "Node", Name: node.Name, UID: node.UID}},
	}}

	if runs {
		wanted.Spec.Drivers = []storagev1.CSINodeDriver{{
			Name: storageDriver, NodeID: strconv.Itoa(s.ServerID), TopologyKeys: []string{topology},
			Allocatable: &storagev1.VolumeNodeResources{Count: new(int32(mostVolumes))},
		}}

		patch, err := json.Marshal(map[string]any{"metadata": map[string]any{"labels": map[string]string{topology: s.Location}}})
		if err != nil {
			return err
		}

		if _, err := k.client.CoreV1().Nodes().Patch(ctx, node.Name, types.MergePatchType, patch, metav1.PatchOptions{}); err != nil {
			return err
		}
	}

	nodes := k.client.StorageV1().CSINodes()

	_, err := nodes.Create(ctx, wanted, metav1.CreateOptions{})
	if apierrors.IsAlreadyExists(err) {
		var existing *storagev1.CSINode

		if existing, err = nodes.Get(ctx, node.Name, metav1.GetOptions{}); err != nil {
			return err
		}

		wanted.ResourceVersion = existing.ResourceVersion
		_, err = nodes.Update(ctx, wanted, metav1.UpdateOptions{})

		// After a restore, the driver can have the immutable ID of an earlier server. The real kubelet then unregisters
		// the driver, and succeeds on the next attempt.
		if apierrors.IsInvalid(err) {
			existing.Spec.Drivers = nil
			_, removal := nodes.Update(ctx, existing, metav1.UpdateOptions{})
			err = errors.Join(err, removal)
		}
	}

	if err != nil {
		return fmt.Errorf("CSINode: %w", err)
	}

	k.storage = state

	return nil
}

func (k *Kubelet) runsStorageDriver() bool {
	return slices.ContainsFunc(k.pods.List(), func(object any) bool {
		pod := object.(*corev1.Pod) //nolint:errcheck,forcetypeassert // the store holds nothing else
		// The controller of the driver is a Deployment with the same image.
		ofNode := len(pod.OwnerReferences) == 1 && pod.OwnerReferences[0].Kind == "DaemonSet"

		return ofNode && podCondition(pod, corev1.PodReady) == corev1.ConditionTrue &&
			slices.ContainsFunc(pod.Spec.Containers, func(c corev1.Container) bool { return strings.Contains(c.Image, "/hcloud-csi-driver:") })
	})
}

// hasVolumes tells whether all volumes of a pod are attached to the node: its containers do not start before.
func (k *Kubelet) hasVolumes(ctx context.Context, pod *corev1.Pod) bool {
	node := k.Node()

	for _, volume := range pod.Spec.Volumes {
		if volume.PersistentVolumeClaim == nil {
			continue
		}

		claim, err := k.client.CoreV1().PersistentVolumeClaims(pod.Namespace).Get(ctx, volume.PersistentVolumeClaim.ClaimName, metav1.GetOptions{})
		if err != nil {
			return false
		}

		bound, err := k.client.CoreV1().PersistentVolumes().Get(ctx, claim.Spec.VolumeName, metav1.GetOptions{})
		if err != nil {
			return false
		}

		if bound.Spec.CSI == nil {
			continue
		}

		name := corev1.UniqueVolumeName("kubernetes.io/csi/" + bound.Spec.CSI.Driver + "^" + bound.Spec.CSI.VolumeHandle)
		if node == nil || !slices.ContainsFunc(node.Status.VolumesAttached, func(v corev1.AttachedVolume) bool { return v.Name == name }) {
			return false
		}
	}

	return true
}
