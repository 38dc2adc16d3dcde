package controlplane

import (
	"slices"
	"testing"
	"time"
)

func TestACrashingComponentIsNeverUpAndReportsItsExitCode(t *testing.T) {
	statuses := make(chan Status, 16)
	runner := &Runner{
		LogDir: t.TempDir(), Ready: func() bool { return true },
		Changed: func(_ string, status Status) { statuses <- status },
	}

	// It outlives the delay of the first probe, and serves nothing.
	runner.Apply([]Command{{Component: Scheduler, Path: "/bin/sh", Args: []string{"-c", "sleep 3; exit 7"}, Probe: "https://"}})
	defer runner.Stop()

	for status := range statuses {
		if status.Up {
			t.Fatal("up without a successful probe")
		}

		if status.LastExit != nil {
			if status.LastExit.Code != 7 || !status.Started.IsZero() {
				t.Errorf("%+v after %+v", status, status.LastExit)
			}

			return
		}
	}
}

func TestTheBackOffDoublesUntilAComponentStaysUp(t *testing.T) {
	var seconds []float64

	for pause := time.Duration(0); len(seconds) < 8; seconds = append(seconds, pause.Seconds()) {
		pause = nextBackOff(pause, 20*time.Second)
	}

	if want := []float64{3, 10, 20, 40, 80, 160, 300, 300}; !slices.Equal(seconds, want) {
		t.Errorf("got %v", seconds)
	}

	if pause := nextBackOff(longestBackOff, backOffReset); pause != retryDelay {
		t.Errorf("got %s after a long run", pause)
	}
}
