// Package programs runs the programs of pods that the lab has, as processes with what the pods get: variables, the files of
// Secrets and a working directory. kwok plays all other pods.
package programs

import (
	"context"
	"errors"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"
	listers "k8s.io/client-go/listers/core/v1"

	"oxide.lab/node/internal/process"
)

// lookInterval is how often pods are looked at; a container takes longer to start.
const lookInterval = time.Second

// longestMessage is how much of a failed container's log its status shows.
const longestMessage = 2048

// names are the last parts of the images, and the names of their programs. kwok.yaml leaves their pods alone.
var names = []string{"talos-backup"}

// Cluster says where the pods of a cluster run.
type Cluster struct {
	// BinDir has the programs.
	BinDir string
	// Dir holds the files of running pods.
	Dir string
	// Proxy is the way into the network of the nodes.
	Proxy string
}

// Run runs the pods of one cluster until ctx ends.
func Run(ctx context.Context, client kubernetes.Interface, pods listers.PodLister, cluster Cluster) {
	started := map[types.UID]bool{}

	for ctx.Err() == nil {
		known, _ := pods.List(labels.Everything())
		for _, pod := range known {
			if name := programOf(pod); name != "" && pod.Status.Phase == corev1.PodRunning && !started[pod.UID] {
				started[pod.UID] = true

				go cluster.runPod(ctx, client, pod.DeepCopy(), name)
			}
		}

		select {
		case <-ctx.Done():
		case <-time.After(lookInterval):
		}
	}
}

// programOf is the program of a pod with one container; empty if kwok plays it.
func programOf(pod *corev1.Pod) string {
	image := pod.Spec.Containers[0].Image
	for _, name := range names {
		if strings.Contains(image, "/"+name+":") {
			return name
		}
	}

	return ""
}

// runPod runs a pod to its end, which its status then tells.
func (c Cluster) runPod(ctx context.Context, client kubernetes.Interface, pod *corev1.Pod, program string) {
	root := filepath.Join(c.Dir, string(pod.UID))
	defer os.RemoveAll(root) //nolint:errcheck

	ended := corev1.ContainerStateTerminated{Reason: "Completed", StartedAt: metav1.Now()}
	phase := corev1.PodSucceeded

	if err := c.run(ctx, client, pod, filepath.Join(c.BinDir, program), root); err != nil {
		ended.Reason, ended.ExitCode, ended.Message = "Error", 1, err.Error()
		phase = corev1.PodFailed

		if exit := new(exec.ExitError); errors.As(err, &exit) {
			ended.ExitCode, ended.Message = int32(exit.ExitCode()), tail(filepath.Join(root, "log"))
		}
	}

	if ctx.Err() != nil {
		return
	}

	ended.FinishedAt = metav1.Now()
	pod.Status.Phase = phase
	pod.Status.ContainerStatuses = []corev1.ContainerStatus{{
		Name: pod.Spec.Containers[0].Name, Image: pod.Spec.Containers[0].Image, State: corev1.ContainerState{Terminated: &ended},
	}}
	// The kubelet's and kwok's changes since are of no more interest.
	pod.ResourceVersion = ""

	if _, err := client.CoreV1().Pods(pod.Namespace).UpdateStatus(ctx, pod, metav1.UpdateOptions{}); err != nil {
		log.Printf("pod %s: %s", pod.Name, err)
	}
}

func (c Cluster) run(ctx context.Context, client kubernetes.Interface, pod *corev1.Pod, program, root string) error {
	container := pod.Spec.Containers[0]

	if err := mount(ctx, client, pod, root); err != nil {
		return err
	}

	env, err := environment(ctx, client, pod)
	if err != nil {
		return err
	}

	variables := []string{"HTTPS_PROXY=" + c.Proxy}

	for name, value := range env {
		for _, volume := range container.VolumeMounts {
			if strings.HasPrefix(value, volume.MountPath+"/") {
				value = root + value

				break
			}
		}

		variables = append(variables, name+"="+value)
	}

	running, err := process.Start(process.Spec{
		Path: program, Args: container.Args, Env: variables, Dir: filepath.Join(root, container.WorkingDir), LogFile: filepath.Join(root, "log"),
	})
	if err != nil {
		return err
	}

	select {
	case <-running.Done():
		return running.Err()
	case <-ctx.Done():
		running.Stop(time.Second)

		return ctx.Err()
	}
}

// mount makes the directories of a pod's volumes, with the files of Secrets.
func mount(ctx context.Context, client kubernetes.Interface, pod *corev1.Pod, root string) error {
	for _, at := range pod.Spec.Containers[0].VolumeMounts {
		directory := filepath.Join(root, at.MountPath)
		if err := os.MkdirAll(directory, 0o700); err != nil {
			return err
		}

		for _, volume := range pod.Spec.Volumes {
			if volume.Name != at.Name || volume.Secret == nil {
				continue
			}

			data, err := secret(ctx, client, pod.Namespace, volume.Secret.SecretName)
			if err != nil {
				return err
			}

			for name, content := range data {
				if err := os.WriteFile(filepath.Join(directory, name), content, 0o600); err != nil {
					return err
				}
			}
		}
	}

	return nil
}

// environment is the variables of a pod's container: plain ones, and whole Secrets.
func environment(ctx context.Context, client kubernetes.Interface, pod *corev1.Pod) (map[string]string, error) {
	env := map[string]string{}

	for _, from := range pod.Spec.Containers[0].EnvFrom {
		data, err := secret(ctx, client, pod.Namespace, from.SecretRef.Name)
		if err != nil {
			return nil, err
		}

		for name, value := range data {
			env[name] = string(value)
		}
	}

	for _, variable := range pod.Spec.Containers[0].Env {
		env[variable.Name] = variable.Value
	}

	return env, nil
}

// secret waits for a Secret, as a kubelet does before it starts a container.
func secret(ctx context.Context, client kubernetes.Interface, namespace, name string) (map[string][]byte, error) {
	for {
		found, err := client.CoreV1().Secrets(namespace).Get(ctx, name, metav1.GetOptions{})
		if err == nil {
			return found.Data, nil
		}

		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-time.After(lookInterval):
		}
	}
}

func tail(file string) string {
	data, err := os.ReadFile(file)
	if err != nil {
		return err.Error()
	}

	return string(data[max(0, len(data)-longestMessage):])
}
