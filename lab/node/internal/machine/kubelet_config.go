package machine

import (
	"context"
	"fmt"
	"os"
	"time"

	"k8s.io/apimachinery/pkg/runtime"
	kubeletconfig "k8s.io/kubelet/config/v1beta1"
)

// ControllerLog is the name of the log of Talos' controllers.
const ControllerLog = "controller-runtime"

// The pauses before a failed controller restarts. On a real node, they grow to a minute.
const (
	firstBackOff   = 500 * time.Millisecond
	longestBackOff = 8 * time.Second
)

// awaitKubeletConfig returns true once the kubelet's extraConfig decodes strictly, and false if the boot ends first.
// Like Talos, it logs each failure and ignores new configs during its back-off. A running kubelet is left alone.
func (b *Boot) awaitKubeletConfig(ctx context.Context) bool {
	for backOff := firstBackOff; ctx.Err() == nil; backOff = min(backOff*3/2, longestBackOff) {
		extra := b.Config().K8sKubeletConfig().ExtraConfig()

		err := runtime.DefaultUnstructuredConverter.FromUnstructuredWithValidation(extra, &kubeletconfig.KubeletConfiguration{}, true)
		if err == nil {
			return true
		}

		reason := "error creating kubelet configuration: error unmarshalling extra kubelet configuration: " + err.Error()
		b.logKubeletSpec("ERROR controller failed", fmt.Sprintf(`, "error": %q`, reason))
		b.logKubeletSpec("DEBUG restarting controller in "+backOff.String(), "")
		pause(ctx, backOff)

		// Labels and annotations have another controller, which keeps working.
		if running := b.Kubelet(); running != nil {
			running.Wake()
		}

		b.logKubeletSpec("DEBUG controller starting", "")
	}

	return false
}

func (b *Boot) logKubeletSpec(message, fields string) {
	if err := os.MkdirAll(b.logDir(), 0o700); err != nil {
		return
	}

	file, err := os.OpenFile(b.LogFile(ControllerLog), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return
	}

	defer file.Close() //nolint:errcheck

	const line = `%s %s {"component": "controller-runtime", "controller": "k8s.KubeletSpecController"%s}` + "\n"

	fmt.Fprintf(file, line, time.Now().UTC().Format("2006-01-02T15:04:05.000Z"), message, fields) //nolint:errcheck
}
