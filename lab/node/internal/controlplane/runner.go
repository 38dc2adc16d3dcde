package controlplane

import (
	"context"
	"crypto/tls"
	"errors"
	"net/http"
	"os/exec"
	"sync"
	"time"

	"oxide.lab/node/internal/process"
)

const (
	// retryDelay is the pause after a failed pull, and before the first restart of a component.
	retryDelay = 3 * time.Second
	// firstBackOff and longestBackOff are the kubelet's pauses before further restarts.
	firstBackOff, longestBackOff = 10 * time.Second, 5 * time.Minute
	// backOffReset is how long a component must run to reset its back-off. The kubelet takes ten
	// minutes, but tests disrupt a control plane more often than that.
	backOffReset = time.Minute
	// probeDelay is the time from the start of a component to its first probe.
	probeDelay = 2 * time.Second
)

// Status is the state of a component's container. The zero value is a container being created.
type Status struct {
	// Started is when the process started; zero while there is none.
	Started time.Time
	// Up is whether the process has passed its startup probe. kube-apiserver has none here.
	Up       bool
	Restarts int32
	// LastExit is how the previous process ended; nil before the first crash.
	LastExit *Exit
	// BackOff is the pause before the next start after a crash.
	BackOff time.Duration
	// PullError is why the image is not available.
	PullError error
}

// Exit describes a process that has ended by itself.
type Exit struct {
	Code              int32
	Started, Finished time.Time
}

// stopGrace is how long a component may take to end by itself.
const stopGrace = 2 * time.Second

// Runner keeps the components of one node running.
type Runner struct {
	// LogDir gets one log a component.
	LogDir string
	// Changed is called with each new status of a component.
	Changed func(component string, status Status)
	// Ready tells whether kube-apiserver answers. The other components end when they start without it, so they wait.
	Ready func() bool

	mu      sync.Mutex
	running map[string]*component
}

type component struct {
	command Command
	cancel  context.CancelFunc
	done    chan struct{}
}

// Apply starts, restarts and stops components so that exactly the given commands run.
func (r *Runner) Apply(commands []Command) {
	r.mu.Lock()
	defer r.mu.Unlock()

	if r.running == nil {
		r.running = map[string]*component{}
	}

	wanted := map[string]bool{}

	for _, command := range commands {
		wanted[command.Component] = true

		current := r.running[command.Component]
		if current != nil && current.command.Restart == command.Restart {
			continue
		}

		if current != nil {
			current.cancel()
			<-current.done
		}

		ctx, cancel := context.WithCancel(context.Background())
		next := &component{command: command, cancel: cancel, done: make(chan struct{})}
		r.running[command.Component] = next

		go r.supervise(ctx, next)
	}

	for name, current := range r.running {
		if !wanted[name] {
			current.cancel()
			<-current.done
			delete(r.running, name)
		}
	}
}

// Stop ends all components and returns when they are gone.
func (r *Runner) Stop() {
	r.mu.Lock()
	defer r.mu.Unlock()

	for _, current := range r.running {
		current.cancel()
	}

	for name, current := range r.running {
		<-current.done
		delete(r.running, name)
	}
}

// supervise runs a component until it is stopped, and restarts it with the kubelet's back-off.
func (r *Runner) supervise(ctx context.Context, c *component) {
	name := c.command.Component

	defer close(c.done)
	defer r.Changed(name, Status{})

	for status := (Status{}); ctx.Err() == nil; {
		if name != APIServer && !r.Ready() {
			sleep(ctx, 200*time.Millisecond)

			continue
		}

		p, err := r.start(c.command)
		if status.PullError = err; err != nil {
			r.Changed(name, status)
			sleep(ctx, retryDelay)

			continue
		}

		if status.LastExit != nil {
			status.Restarts++
		}

		started := time.Now()
		r.watch(ctx, c.command, p, Status{Started: started, Restarts: status.Restarts, LastExit: status.LastExit})

		if ctx.Err() != nil {
			return
		}

		status.LastExit = &Exit{Code: exitCode(p.Err()), Started: started, Finished: time.Now()}
		status.BackOff = nextBackOff(status.BackOff, time.Since(started))
		r.Changed(name, status)
		sleep(ctx, status.BackOff)
	}
}

func (r *Runner) start(command Command) (*process.Process, error) {
	if err := command.Waiting(); err != nil {
		return nil, err
	}

	if err := command.Available(); err != nil {
		return nil, err
	}

	return process.Start(process.Spec{Path: command.Path, Args: command.Args, LogFile: r.LogDir + "/" + command.Component + ".log"})
}

// watch reports the status of a process, and returns when it has ended or was stopped.
func (r *Runner) watch(ctx context.Context, command Command, p *process.Process, status Status) {
	var nextProbe <-chan time.Time

	if status.Up = command.Probe == ""; !status.Up {
		nextProbe = time.After(probeDelay)
	}

	r.Changed(command.Component, status)

	for {
		select {
		case <-nextProbe:
			if status.Up = healthy(ctx, command.Probe); status.Up {
				r.Changed(command.Component, status)
			} else {
				nextProbe = time.After(500 * time.Millisecond)
			}
		case <-p.Done():
			return
		case <-ctx.Done():
			p.Stop(stopGrace)

			return
		}
	}
}

// nextBackOff is the pause after a process has run for some time and crashed.
func nextBackOff(previous, ran time.Duration) time.Duration {
	if previous == 0 || ran >= backOffReset {
		return retryDelay
	}

	return min(max(2*previous, firstBackOff), longestBackOff)
}

func exitCode(err error) int32 {
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return int32(exit.ExitCode()) //nolint:gosec // at most 255
	}

	return 0
}

// healthy is the kubelet's HTTPS probe, which does not verify the certificate.
func healthy(ctx context.Context, url string) bool {
	transport := &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, DisableKeepAlives: true} //nolint:gosec

	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return false
	}

	response, err := (&http.Client{Transport: transport, Timeout: 5 * time.Second}).Do(request)

	return err == nil && response.Body.Close() == nil && response.StatusCode == http.StatusOK
}

func sleep(ctx context.Context, d time.Duration) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
}
