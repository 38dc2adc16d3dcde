package kubelet

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

// AnnotationCNI marks the pods of a DaemonSet as network plugin where its name or labels do not tell.
const AnnotationCNI = "lab.oxide/cni"

// AnnotationWaiting keeps the containers of a new pod waiting with this reason, such as CrashLoopBackOff, until it is removed.
const AnnotationWaiting = "lab.oxide/waiting"

// AnnotationPodTime overrides Kubelet.PodTime for one pod, with a value such as 8s.
const AnnotationPodTime = "lab.oxide/pod-time"

// mirrorAnnotation is on the API's image of a static pod.
const mirrorAnnotation = "kubernetes.io/config.mirror"

// networkPlugins are names of DaemonSets whose pods bring up a node's pod network.
var networkPlugins = []string{"cilium", "flannel", "calico", "canal", "weave", "antrea", "kube-router", "kindnet"}

// isNetworkPlugin tells whether a pod belongs to a CNI DaemonSet.
func isNetworkPlugin(pod *corev1.Pod) bool {
	if !pod.Spec.HostNetwork || len(pod.OwnerReferences) != 1 || pod.OwnerReferences[0].Kind != "DaemonSet" {
		return false
	}

	if pod.Annotations[AnnotationCNI] == "true" {
		return true
	}

	// cilium-envoy and the like run beside the agent and bring up nothing.
	if part := pod.Labels["k8s-app"]; strings.HasSuffix(part, "-envoy") {
		return false
	}

	for _, plugin := range networkPlugins {
		owner := pod.OwnerReferences[0].Name
		if pod.Labels["k8s-app"] == plugin || owner == plugin || owner == plugin+"-node" || owner == "kube-"+plugin {
			return true
		}
	}

	return false
}

func podCondition(pod *corev1.Pod, kind corev1.PodConditionType) corev1.ConditionStatus {
	for _, condition := range pod.Status.Conditions {
		if condition.Type == kind {
			return condition.Status
		}
	}

	return corev1.ConditionUnknown
}

// syncPods lets pods start or be torn down. Host network pods start at once, others once the network plugin runs; a
// plugin that ran once has left its configuration on the node, so the node stays ready when its pod is replaced.
func (k *Kubelet) syncPods(ctx context.Context) error {
	if err := k.restartPods(ctx); err != nil || !k.restarts.listed {
		return err
	}

	pods := k.pods.List()

	for _, object := range pods {
		pod := object.(*corev1.Pod) //nolint:errcheck,forcetypeassert // the store holds nothing else
		_, waits := k.restarts.due[pod.UID]

		if !waits && pod.DeletionTimestamp == nil && isNetworkPlugin(pod) && podCondition(pod, corev1.PodReady) == corev1.ConditionTrue {
			k.cniReady = true
		}
	}

	for _, object := range pods {
		pod := object.(*corev1.Pod) //nolint:errcheck,forcetypeassert // the store holds nothing else
		if pod.Annotations[mirrorAnnotation] != "" {
			continue
		}

		if err := k.restoreReady(ctx, pod); err != nil {
			return err
		}

		wanted := corev1.ConditionTrue
		started := podCondition(pod, corev1.PodReadyToStartContainers)

		switch {
		case pod.DeletionTimestamp != nil:
			wanted = corev1.ConditionFalse
		case pod.Status.Phase != corev1.PodPending, !pod.Spec.HostNetwork && !k.cniReady:
			continue
		}

		if started == wanted {
			continue
		}

		if reason := pod.Annotations[AnnotationWaiting]; wanted == corev1.ConditionTrue && reason != "" {
			if err := k.keepWaiting(ctx, pod, reason); err != nil {
				return err
			}

			continue
		}

		if wanted == corev1.ConditionTrue && (!k.hasVolumes(ctx, pod) || k.pullImages(pod) != nil) {
			k.wakeIn(ctx, pullInterval)

			continue
		}

		if wait := k.timeLeft(pod); wait > 0 {
			k.wakeIn(ctx, wait)

			if err := k.keepWaiting(ctx, pod, "ContainerCreating"); err != nil {
				return err
			}

			continue
		}

		if err := k.setReadyToStart(ctx, pod, wanted); err != nil {
			return err
		}
	}

	return nil
}

// transition is the start or the end of a pod.
type transition struct {
	pod  types.UID
	ends bool
}

// timeLeft tells how much longer a pod takes to start or, once it is deleted, to end. The first call starts the clock.
func (k *Kubelet) timeLeft(pod *corev1.Pod) time.Duration {
	podTime, err := time.ParseDuration(pod.Annotations[AnnotationPodTime])
	if err != nil {
		podTime = k.PodTime
	}

	key := transition{pod: pod.UID, ends: pod.DeletionTimestamp != nil}
	if podTime == 0 || key.ends && pod.Status.Phase != corev1.PodRunning {
		return 0
	}

	if _, begun := k.transitions[key]; !begun {
		k.transitions[key] = time.Now().Add(podTime)
	}

	if key.ends {
		// The deletion timestamp is the end of the grace period.
		return min(time.Until(k.transitions[key]), time.Until(pod.DeletionTimestamp.Time))
	}

	return time.Until(k.transitions[key])
}

// keepWaiting reports the containers of a pod as waiting. After a crash, the status has the end of the log, as with the
// terminationMessagePolicy of Cilium's chart.
func (k *Kubelet) keepWaiting(ctx context.Context, pod *corev1.Pod, reason string) error {
	if len(pod.Status.ContainerStatuses) > 0 {
		return nil
	}

	var containers []corev1.ContainerStatus

	for _, container := range pod.Spec.Containers {
		status := corev1.ContainerStatus{Name: container.Name, Image: container.Image}
		status.State.Waiting = &corev1.ContainerStateWaiting{Reason: reason}

		if reason == "CrashLoopBackOff" {
			status.RestartCount = 1
			status.LastTerminationState.Terminated = &corev1.ContainerStateTerminated{ExitCode: 1, Reason: "Error", Message: "the end of the log"}
		}

		containers = append(containers, status)
	}

	return k.patchStatus(ctx, pod, map[string]any{"containerStatuses": containers})
}

// restoreReady undoes what the node controller does to the pods of a node that it last saw as not Ready: it resets their Ready
// condition, possibly after their containers have started again.
func (k *Kubelet) restoreReady(ctx context.Context, pod *corev1.Pod) error {
	_, waits := k.restarts.due[pod.UID]
	runs := !waits && pod.DeletionTimestamp == nil && pod.Status.Phase == corev1.PodRunning

	if !runs || podCondition(pod, corev1.ContainersReady) != corev1.ConditionTrue || podCondition(pod, corev1.PodReady) == corev1.ConditionTrue {
		return nil
	}

	ready := corev1.PodCondition{Type: corev1.PodReady, Status: corev1.ConditionTrue, LastTransitionTime: metav1.Now()}

	return k.patchStatus(ctx, pod, map[string]any{"conditions": []corev1.PodCondition{ready}})
}

// sandboxImage is the image that containerd needs for every pod.
const sandboxImage = "registry.k8s.io/pause:3.10.2"

// pullImages gets the images of a pod.
func (k *Kubelet) pullImages(pod *corev1.Pod) error {
	if err := k.Pull(sandboxImage); err != nil {
		return err
	}

	for _, container := range append(slices.Clone(pod.Spec.InitContainers), pod.Spec.Containers...) {
		if err := k.Pull(container.Image); err != nil {
			return err
		}
	}

	return nil
}

func (k *Kubelet) setReadyToStart(ctx context.Context, pod *corev1.Pod, status corev1.ConditionStatus) error {
	patch, err := json.Marshal(map[string]any{"status": map[string]any{
		"conditions": []corev1.PodCondition{{
			Type: corev1.PodReadyToStartContainers, Status: status, LastTransitionTime: metav1.Now(),
		}},
	}})
	if err != nil {
		return err
	}

	_, err = k.client.CoreV1().Pods(pod.Namespace).Patch(ctx, pod.Name, types.StrategicMergePatchType, patch, metav1.PatchOptions{}, "status")
	if apierrors.IsNotFound(err) {
		return nil
	}

	if err != nil {
		return fmt.Errorf("failed to update status of pod %s/%s: %w", pod.Namespace, pod.Name, err)
	}

	return nil
}
