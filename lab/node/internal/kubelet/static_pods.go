package kubelet

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"time"

	corev1 "k8s.io/api/core/v1"
	apiequality "k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"oxide.lab/node/internal/controlplane"
)

// StaticPod is a control plane component as the API shows it.
type StaticPod struct {
	Name        string
	Image       string
	Args        []string
	Labels      map[string]string
	Annotations map[string]string
	Container   controlplane.Status
	Ready       bool
}

// syncStaticPods keeps a mirror pod for each static pod.
func (k *Kubelet) syncStaticPods(ctx context.Context, node *corev1.Node) error {
	wanted := map[string]StaticPod{}
	for _, pod := range k.StaticPods() {
		wanted[pod.Name+"-"+node.Name] = pod
	}

	existing := map[string]*corev1.Pod{}

	for _, object := range k.pods.List() {
		pod := object.(*corev1.Pod) //nolint:errcheck,forcetypeassert // the store holds nothing else
		if pod.Annotations[mirrorAnnotation] != "" {
			existing[pod.Name] = pod
		}
	}

	for name, pod := range existing {
		spec, still := wanted[name]
		if still && pod.DeletionTimestamp == nil && pod.Annotations[mirrorAnnotation] == spec.hash() {
			continue
		}

		err := k.client.CoreV1().Pods(pod.Namespace).Delete(ctx, name, metav1.DeleteOptions{GracePeriodSeconds: new(int64(0))})
		if err != nil && !apierrors.IsNotFound(err) {
			return fmt.Errorf("failed to delete mirror pod %s: %w", name, err)
		}

		delete(existing, name)
	}

	for name, spec := range wanted {
		pod := existing[name]
		if pod == nil {
			var err error

			pod, err = k.client.CoreV1().Pods(metav1.NamespaceSystem).Create(ctx, spec.mirror(node), metav1.CreateOptions{})
			if apierrors.IsAlreadyExists(err) {
				continue
			}

			if err != nil {
				return fmt.Errorf("failed creating mirror pod %s: %w", name, err)
			}
		}

		if err := k.syncMirrorStatus(ctx, pod, spec); err != nil {
			return err
		}
	}

	return nil
}

// hash tells revisions of a static pod apart.
func (p StaticPod) hash() string {
	return fmt.Sprintf("%s %s", p.Image, p.Annotations)
}

func (p StaticPod) mirror(node *corev1.Node) *corev1.Pod {
	annotations := maps.Clone(p.Annotations)
	annotations[mirrorAnnotation] = p.hash()
	annotations["kubernetes.io/config.source"] = "http"

	return &corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{
			Name:        p.Name + "-" + node.Name,
			Namespace:   metav1.NamespaceSystem,
			Labels:      p.Labels,
			Annotations: annotations,
			OwnerReferences: []metav1.OwnerReference{{
				APIVersion: "v1", Kind: "Node", Name: node.Name, UID: node.UID, Controller: new(true),
			}},
		},
		Spec: corev1.PodSpec{
			NodeName:          node.Name,
			HostNetwork:       true,
			PriorityClassName: "system-cluster-critical",
			Tolerations:       []corev1.Toleration{{Operator: corev1.TolerationOpExists, Effect: corev1.TaintEffectNoExecute}},
			Containers:        []corev1.Container{{Name: p.Name, Image: p.Image, Command: append([]string{"/usr/local/bin/" + p.Name}, p.Args...)}},
		},
	}
}

// Status is the pod's status as the kubelet reports it, without IP addresses and transition times.
func (p StaticPod) Status() corev1.PodStatus {
	// The API keeps whole seconds.
	at := func(t time.Time) metav1.Time { return metav1.NewTime(t).Rfc3339Copy() }
	phase, now := corev1.PodRunning, p.Container
	container := corev1.ContainerStatus{
		Name: p.Name, Image: p.Image, ImageID: p.Image, Ready: p.Ready, Started: new(now.Up), RestartCount: now.Restarts,
	}

	if exit := now.LastExit; exit != nil {
		container.LastTerminationState.Terminated = &corev1.ContainerStateTerminated{
			ExitCode: exit.Code, Reason: "Error", StartedAt: at(exit.Started), FinishedAt: at(exit.Finished),
		}

		if exit.Code == 0 {
			container.LastTerminationState.Terminated.Reason = "Completed"
		}
	} else if now.Started.IsZero() {
		phase = corev1.PodPending
	}

	switch {
	case !now.Started.IsZero():
		container.State.Running = &corev1.ContainerStateRunning{StartedAt: at(now.Started)}
	case now.PullError != nil:
		container.State.Waiting = &corev1.ContainerStateWaiting{Reason: "ImagePullBackOff", Message: now.PullError.Error()}
	case now.LastExit != nil:
		message := fmt.Sprintf("back-off %s restarting failed container=%s", now.BackOff, p.Name)
		container.State.Waiting = &corev1.ContainerStateWaiting{Reason: "CrashLoopBackOff", Message: message}
	default:
		container.State.Waiting = &corev1.ContainerStateWaiting{Reason: "ContainerCreating"}
	}

	status := corev1.PodStatus{Phase: phase, ContainerStatuses: []corev1.ContainerStatus{container}}

	for _, kind := range []corev1.PodConditionType{corev1.PodScheduled, corev1.PodInitialized, corev1.PodReadyToStartContainers} {
		status.Conditions = append(status.Conditions, corev1.PodCondition{Type: kind, Status: corev1.ConditionTrue})
	}

	for _, kind := range []corev1.PodConditionType{corev1.ContainersReady, corev1.PodReady} {
		condition := corev1.PodCondition{Type: kind, Status: corev1.ConditionTrue}
		if !p.Ready {
			condition.Status, condition.Reason = corev1.ConditionFalse, "ContainersNotReady"
			condition.Message = "containers with unready status: [" + p.Name + "]"
		}

		status.Conditions = append(status.Conditions, condition)
	}

	return status
}

func (k *Kubelet) syncMirrorStatus(ctx context.Context, pod *corev1.Pod, spec StaticPod) error {
	status := spec.Status()

	// The node controller resets the Ready condition of a silent node's pods, but not their containers.
	if apiequality.Semantic.DeepEqual(pod.Status.ContainerStatuses, status.ContainerStatuses) &&
		(podCondition(pod, corev1.PodReady) == corev1.ConditionTrue) == spec.Ready {
		return nil
	}

	now := metav1.Now()
	status.HostIP, status.PodIP, status.StartTime = k.Settings().NodeIP, k.Settings().NodeIP, &now

	for i := range status.Conditions {
		status.Conditions[i].LastTransitionTime = now
	}

	// A merge patch replaces the list of conditions, which clears their old reasons.
	patch, err := json.Marshal(map[string]any{"status": status})
	if err != nil {
		return err
	}

	_, err = k.client.CoreV1().Pods(pod.Namespace).Patch(ctx, pod.Name, types.MergePatchType, patch, metav1.PatchOptions{}, "status")
	if err != nil && !apierrors.IsNotFound(err) {
		return fmt.Errorf("failed to update status of mirror pod %s: %w", pod.Name, err)
	}

	// The store catches up through the watch; until then the same patch would be sent at each event.
	sleep(ctx, 20*time.Millisecond)

	return nil
}
