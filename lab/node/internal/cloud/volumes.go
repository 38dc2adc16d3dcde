package cloud

import (
	"context"
	"errors"
	"fmt"
	"log"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hetznercloud/hcloud-go/v2/hcloud"
	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
)

const (
	driver = "csi.hetzner.cloud"
	// topology is the label with the location of a node, which is all that its volumes know of a place.
	topology = driver + "/location"
	// smallest is Hetzner's smallest volume in gigabytes.
	smallest = 10
	// longestLabel is the length of the longest label value at Hetzner.
	longestLabel = 63
	// deleting keeps a PersistentVolume until its volume is gone.
	deleting = "external-provisioner.volume.kubernetes.io/finalizer"

	annotationProvisioner  = "volume.kubernetes.io/storage-provisioner"
	annotationSelectedNode = "volume.kubernetes.io/selected-node"
	annotationProvisioned  = "pv.kubernetes.io/provisioned-by"
)

// volumes is the CSI driver's controller with its provisioner and its attacher.
type volumes struct {
	kubernetes kubernetes.Interface
	hetzner    *hcloud.Client
	env        environment
}

func runVolumes(ctx context.Context, client kubernetes.Interface, env environment) error {
	v := &volumes{kubernetes: client, hetzner: newClient(env), env: env}

	for ctx.Err() == nil {
		for _, step := range []func(context.Context) error{v.provision, v.attach, v.release} {
			if err := step(ctx); err != nil && ctx.Err() == nil {
				// The sidecars try again, one after the other.
				log.Printf("CSI controller: %s", err)
			}
		}

		select {
		case <-ctx.Done():
		case <-time.After(lookInterval):
		}
	}

	return nil
}

// provision makes volumes for claims that wait for one.
func (v *volumes) provision(ctx context.Context) error {
	claims, err := v.kubernetes.CoreV1().PersistentVolumeClaims("").List(ctx, metav1.ListOptions{})
	if err != nil {
		return err
	}

	var failed []error

	for i := range claims.Items {
		claim := &claims.Items[i]
		if claim.Spec.VolumeName != "" || claim.DeletionTimestamp != nil || claim.Annotations[annotationProvisioner] != driver || claim.Spec.StorageClassName == nil {
			continue
		}

		if err := v.make(ctx, claim); err != nil {
			failed = append(failed, fmt.Errorf("claim %s/%s: %w", claim.Namespace, claim.Name, err))
		}
	}

	return errors.Join(failed...)
}

func (v *volumes) make(ctx context.Context, claim *corev1.PersistentVolumeClaim) error {
	class, err := v.kubernetes.StorageV1().StorageClasses().Get(ctx, *claim.Spec.StorageClassName, metav1.GetOptions{})
	if err != nil {
		return err
	}

	waits := class.VolumeBindingMode != nil && *class.VolumeBindingMode == storagev1.VolumeBindingWaitForFirstConsumer
	if waits && claim.Annotations[annotationSelectedNode] == "" {
		return nil
	}

	if slices.Contains(claim.Spec.AccessModes, corev1.ReadWriteMany) || slices.Contains(claim.Spec.AccessModes, corev1.ReadOnlyMany) {
		return errors.New("the driver supports only access from one node")
	}

	name := "pvc-" + string(claim.UID)
	wanted := claim.Spec.Resources.Requests[corev1.ResourceStorage]
	size := max(int((wanted.Value()+(1<<30)-1)>>30), smallest)

	volume, _, err := v.hetzner.Volume.GetByName(ctx, name)
	if err != nil {
		return err
	}

	location, err := v.location(ctx, claim.Annotations[annotationSelectedNode])
	if err != nil {
		return err
	}

	if volume != nil && (volume.Size < size || volume.Location.Name != location) {
		return fmt.Errorf("volume %s already exists with another size or location", name)
	}

	if volume == nil {
		labels := volumeLabels(claim, name, v.env["HCLOUD_VOLUME_EXTRA_LABELS"], class.Parameters["labels"])

		made, _, err := v.hetzner.Volume.Create(ctx, hcloud.VolumeCreateOpts{
			Name: name, Size: size, Location: &hcloud.Location{Name: location}, Labels: labels,
		})
		if err != nil {
			return err
		}

		if err := v.hetzner.Action.WaitFor(ctx, made.Action); err != nil {
			return err
		}

		volume = made.Volume
	}

	_, err = v.kubernetes.CoreV1().PersistentVolumes().Create(ctx, &corev1.PersistentVolume{
		ObjectMeta: metav1.ObjectMeta{
			Name: name, Finalizers: []string{deleting}, Annotations: map[string]string{annotationProvisioned: driver},
		},
		Spec: corev1.PersistentVolumeSpec{
			Capacity:    corev1.ResourceList{corev1.ResourceStorage: *resource.NewQuantity(int64(volume.Size)<<30, resource.BinarySI)},
			AccessModes: claim.Spec.AccessModes,
			ClaimRef: &corev1.ObjectReference{
				Kind: "PersistentVolumeClaim", APIVersion: "v1", Namespace: claim.Namespace, Name: claim.Name, UID: claim.UID,
			},
			PersistentVolumeReclaimPolicy: *class.ReclaimPolicy,
			StorageClassName:              class.Name,
			VolumeMode:                    claim.Spec.VolumeMode,
			PersistentVolumeSource: corev1.PersistentVolumeSource{
				CSI: &corev1.CSIPersistentVolumeSource{
					Driver: driver, VolumeHandle: strconv.FormatInt(volume.ID, 10),
					NodePublishSecretRef: publishSecret(class.Parameters),
				},
			},
			NodeAffinity: &corev1.VolumeNodeAffinity{Required: &corev1.NodeSelector{NodeSelectorTerms: []corev1.NodeSelectorTerm{{
				MatchExpressions: []corev1.NodeSelectorRequirement{{
					Key: topology, Operator: corev1.NodeSelectorOpIn, Values: []string{volume.Location.Name},
				}},
			}}}},
		},
	}, metav1.CreateOptions{})
	if apierrors.IsAlreadyExists(err) {
		return nil
	}

	return err
}

// publishSecret returns the Secret with the passphrase that a StorageClass names, or nil.
func publishSecret(parameters map[string]string) *corev1.SecretReference {
	const prefix = "csi.storage.k8s.io/node-publish-secret-"

	if parameters[prefix+"name"] == "" {
		return nil
	}

	return &corev1.SecretReference{Name: parameters[prefix+"name"], Namespace: parameters[prefix+"namespace"]}
}

// location is that of the node on which the pod is to run, as its driver has told; without a node it is the driver's own.
func (v *volumes) location(ctx context.Context, name string) (string, error) {
	if name == "" {
		return v.env["HCLOUD_VOLUME_DEFAULT_LOCATION"], nil
	}

	node, err := v.kubernetes.CoreV1().Nodes().Get(ctx, name, metav1.GetOptions{})
	if err != nil {
		return "", err
	}

	if node.Labels[topology] == "" {
		return "", fmt.Errorf("no topology key found for node %s", name)
	}

	return node.Labels[topology], nil
}

// volumeLabels returns the labels of a new volume. A value that is too long keeps only its end, as with Hetzner's driver.
func volumeLabels(claim *corev1.PersistentVolumeClaim, name, ofDriver, ofClass string) map[string]string {
	labels := map[string]string{"managed-by": "csi-driver"}
	maps.Copy(labels, extraLabels(ofDriver))
	maps.Copy(labels, map[string]string{"pvc-name": claim.Name, "pvc-namespace": claim.Namespace, "pv-name": name})
	maps.Copy(labels, extraLabels(ofClass))

	for key, value := range labels {
		if len(value) > longestLabel {
			labels[key] = strings.TrimLeft(value[len(value)-longestLabel:], "-_.")
		}
	}

	return labels
}

func extraLabels(text string) map[string]string {
	labels := map[string]string{}

	for pair := range strings.SplitSeq(text, ",") {
		if key, value, found := strings.Cut(pair, "="); found {
			labels[key] = value
		}
	}

	return labels
}

// release deletes the volumes of claims that are gone.
func (v *volumes) release(ctx context.Context) error {
	list, err := v.kubernetes.CoreV1().PersistentVolumes().List(ctx, metav1.ListOptions{})
	if err != nil {
		return err
	}

	var failed []error

	for i := range list.Items {
		pv := &list.Items[i]
		if pv.Spec.CSI == nil || pv.Spec.CSI.Driver != driver || pv.Status.Phase != corev1.VolumeReleased {
			continue
		}

		if pv.Spec.PersistentVolumeReclaimPolicy == corev1.PersistentVolumeReclaimDelete {
			if err := v.delete(ctx, pv); err != nil {
				failed = append(failed, fmt.Errorf("volume %s: %w", pv.Name, err))
			}
		} else if slices.Contains(pv.Finalizers, deleting) {
			failed = append(failed, v.removeFinalizer(ctx, pv))
		}
	}

	return errors.Join(failed...)
}

func (v *volumes) delete(ctx context.Context, pv *corev1.PersistentVolume) error {
	volume, err := v.volume(ctx, pv)
	if err != nil {
		return err
	}

	attachments, err := v.kubernetes.StorageV1().VolumeAttachments().List(ctx, metav1.ListOptions{})
	if err != nil {
		return err
	}

	for _, attachment := range attachments.Items {
		if source := attachment.Spec.Source.PersistentVolumeName; source != nil && *source == pv.Name {
			// The provisioner waits for the attacher.
			return nil
		}
	}

	if volume != nil {
		// The driver takes the volume from any server, even from one that has mounted it.
		if volume.Server != nil {
			if err := await(ctx, v.hetzner)(v.hetzner.Volume.Detach(ctx, volume)); err != nil {
				return err
			}
		}

		if _, err := v.hetzner.Volume.Delete(ctx, volume); err != nil {
			return err
		}
	}

	if err := v.kubernetes.CoreV1().PersistentVolumes().Delete(ctx, pv.Name, metav1.DeleteOptions{}); err != nil && !apierrors.IsNotFound(err) {
		return err
	}

	fresh, err := v.kubernetes.CoreV1().PersistentVolumes().Get(ctx, pv.Name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return nil
	}

	if err != nil {
		return err
	}

	return v.removeFinalizer(ctx, fresh)
}

func (v *volumes) removeFinalizer(ctx context.Context, pv *corev1.PersistentVolume) error {
	pv.Finalizers = slices.DeleteFunc(pv.Finalizers, func(f string) bool { return f == deleting })
	_, err := v.kubernetes.CoreV1().PersistentVolumes().Update(ctx, pv, metav1.UpdateOptions{})

	return err
}
