package cloud

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/hetznercloud/hcloud-go/v2/hcloud"
	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

const (
	// detaching keeps a VolumeAttachment until the volume is detached.
	detaching = "external-attacher/csi-hetzner-cloud"
	// annotationNode is the server of an attachment, whose Node may be gone when the volume is detached.
	annotationNode = "csi.alpha.kubernetes.io/node-id"
)

// attach attaches volumes to the servers of the nodes that need them, and detaches them.
func (v *volumes) attach(ctx context.Context) error {
	list, err := v.kubernetes.StorageV1().VolumeAttachments().List(ctx, metav1.ListOptions{})
	if err != nil {
		return err
	}

	var failed []error

	for i := range list.Items {
		attachment := &list.Items[i]
		if attachment.Spec.Attacher != driver || attachment.Spec.Source.PersistentVolumeName == nil {
			continue
		}

		if err := v.attachOne(ctx, attachment); err != nil {
			failed = append(failed, fmt.Errorf("attachment %s: %w", attachment.Name, err), v.reportError(ctx, attachment, err))
		}
	}

	return errors.Join(failed...)
}

func (v *volumes) attachOne(ctx context.Context, attachment *storagev1.VolumeAttachment) error {
	attachments := v.kubernetes.StorageV1().VolumeAttachments()

	if attachment.Status.Attached && attachment.DeletionTimestamp == nil {
		return nil
	}

	pv, err := v.kubernetes.CoreV1().PersistentVolumes().Get(ctx, *attachment.Spec.Source.PersistentVolumeName, metav1.GetOptions{})
	if err != nil {
		return err
	}

	volume, err := v.volume(ctx, pv)
	if err != nil {
		return err
	}

	if attachment.DeletionTimestamp != nil {
		serverID := attachment.Annotations[annotationNode]
		if server, err := v.server(ctx, attachment.Spec.NodeName); err == nil {
			serverID = strconv.FormatInt(server.ID, 10)
		}

		if volume != nil && volume.Server != nil && strconv.FormatInt(volume.Server.ID, 10) == serverID {
			if err := await(ctx, v.hetzner)(v.hetzner.Volume.Detach(ctx, volume)); err != nil {
				return err
			}
		}

		attachment.Finalizers = slices.DeleteFunc(attachment.Finalizers, func(f string) bool { return f == detaching })
		_, err = attachments.Update(ctx, attachment, metav1.UpdateOptions{})

		return err
	}

	if volume == nil {
		return fmt.Errorf("volume %s not found", pv.Spec.CSI.VolumeHandle)
	}

	server, err := v.server(ctx, attachment.Spec.NodeName)
	if err != nil {
		return err
	}

	if !slices.Contains(attachment.Finalizers, detaching) {
		attachment.Finalizers = append(attachment.Finalizers, detaching)
		metav1.SetMetaDataAnnotation(&attachment.ObjectMeta, annotationNode, strconv.FormatInt(server.ID, 10))

		if attachment, err = attachments.Update(ctx, attachment, metav1.UpdateOptions{}); err != nil {
			return err
		}
	}

	switch {
	case volume.Server == nil:
		if err := await(ctx, v.hetzner)(v.hetzner.Volume.Attach(ctx, volume, server)); err != nil {
			return err
		}
	case volume.Server.ID != server.ID:
		return fmt.Errorf("volume %d is attached to server %d", volume.ID, volume.Server.ID)
	}

	attachment.Status = storagev1.VolumeAttachmentStatus{Attached: true}
	_, err = attachments.UpdateStatus(ctx, attachment, metav1.UpdateOptions{})

	return err
}

// reportError puts the reason of a failure where `kubectl describe` shows it.
func (v *volumes) reportError(ctx context.Context, attachment *storagev1.VolumeAttachment, reason error) error {
	attachments := v.kubernetes.StorageV1().VolumeAttachments()

	fresh, err := attachments.Get(ctx, attachment.Name, metav1.GetOptions{})
	if err != nil {
		return err
	}

	told := &storagev1.VolumeError{Time: metav1.NewTime(time.Now()), Message: reason.Error()}
	if fresh.DeletionTimestamp != nil {
		fresh.Status.DetachError = told
	} else {
		fresh.Status.AttachError = told
	}

	_, err = attachments.UpdateStatus(ctx, fresh, metav1.UpdateOptions{})

	return err
}

// volume is the one behind a PersistentVolume; nil if it is gone.
func (v *volumes) volume(ctx context.Context, pv *corev1.PersistentVolume) (*hcloud.Volume, error) {
	id, err := strconv.ParseInt(pv.Spec.CSI.VolumeHandle, 10, 64)
	if err != nil {
		return nil, err
	}

	volume, _, err := v.hetzner.Volume.GetByID(ctx, id)

	return volume, err
}

// server is that of a node whose driver has registered.
func (v *volumes) server(ctx context.Context, node string) (*hcloud.Server, error) {
	found, err := v.kubernetes.StorageV1().CSINodes().Get(ctx, node, metav1.GetOptions{})
	if err != nil {
		return nil, err
	}

	for _, nodeDriver := range found.Spec.Drivers {
		if nodeDriver.Name == driver {
			id, err := strconv.ParseInt(nodeDriver.NodeID, 10, 64)

			return &hcloud.Server{ID: id}, err
		}
	}

	return nil, fmt.Errorf("CSINode %s does not contain driver %s", node, driver)
}
