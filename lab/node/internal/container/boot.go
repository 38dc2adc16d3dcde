package container

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"sync"
	"syscall"
	"time"

	"oxide.lab/node/internal/fabric"
	"oxide.lab/node/internal/hardware"
	"oxide.lab/node/internal/kwok"
	"oxide.lab/node/internal/machine"
	"oxide.lab/node/internal/netns"
)

const (
	// registryAddress is where Talos looks for its own cache of images before every registry.
	registryAddress = "127.0.0.1:3172"
	// watchInterval is how often the Kubernetes API is looked for.
	watchInterval = time.Second
)

// boot is the time from power-on to power-off; the system may restart meanwhile.
type boot struct {
	machine *Machine
	done    chan struct{}

	mu     sync.Mutex
	killed bool
	// ended by a button, the system comes back if it was the one for a restart.
	shouldRestart bool
	process       *os.Process
	space         *netns.Namespace
	nicCount      int
	serves        bool
}

func (b *boot) servesKubernetes() bool {
	b.mu.Lock()
	defer b.mu.Unlock()

	return b.serves
}

// kill ends the system as a pulled plug does.
func (b *boot) kill() {
	b.mu.Lock()
	defer b.mu.Unlock()

	b.killed = true

	if b.process != nil {
		b.process.Kill() //nolint:errcheck // it has ended
	}
}

// end asks the system to shut down.
func (b *boot) end(again bool) {
	b.mu.Lock()
	defer b.mu.Unlock()

	b.shouldRestart = again

	if b.process != nil {
		b.process.Signal(syscall.SIGTERM) //nolint:errcheck // it has ended
	}
}

// run starts the system until it is off.
func (b *boot) run() {
	defer close(b.done)

	m := b.machine

	for {
		signal, err := b.runOnce()

		b.mu.Lock()
		killed, again := b.killed, b.shouldRestart
		b.shouldRestart = false
		b.mu.Unlock()

		switch {
		case killed:
			return
		case err != nil:
			m.Note("boot", "%s", err)
			m.SetStage(machine.StageSilent, err.Error())

			return
		// In a container, reboot(2) ends the first process: by this signal for a restart, by SIGINT for a power-off.
		case signal == syscall.SIGHUP || again:
			m.Note("reboot-end", "")
		default:
			m.Note("shutdown-end", "the server is off")

			go m.set(hardware.Off) //nolint:errcheck // it waits for this boot

			return
		}
	}
}

// runOnce runs the system from its start to its end, and tells the signal that ended it.
func (b *boot) runOnce() (syscall.Signal, error) {
	m := b.machine
	hw := m.Hardware()

	installed, err := m.installed()
	if err != nil {
		return 0, err
	}

	if installed.OS != "talos" {
		return 0, fmt.Errorf("the image holds %q, not Talos", installed.OS)
	}

	how, err := m.prepare(hw, installed)
	if err != nil {
		return 0, err
	}

	groups, err := newCgroups(filepath.Join(m.host.name, strconv.Itoa(hw.ID)))
	if err != nil {
		return 0, err
	}

	// A killed process ends in a moment, what it has mounted too.
	defer groups.remove()

	how.Controllers = groups.controllers

	console, err := os.OpenFile(filepath.Join(m.Dir(), "console.log"), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return 0, err
	}
	defer console.Close() //nolint:errcheck

	told, tell, err := os.Pipe()
	if err != nil {
		return 0, err
	}
	defer tell.Close() //nolint:errcheck

	command := exec.Command(m.host.box)
	command.Args[0] = "lab-box"
	command.Stdout, command.Stderr, command.ExtraFiles = console, console, []*os.File{told}
	command.SysProcAttr = &syscall.SysProcAttr{
		Setsid:     true,
		Cloneflags: syscall.CLONE_NEWNS | syscall.CLONE_NEWPID | syscall.CLONE_NEWUTS | syscall.CLONE_NEWIPC | syscall.CLONE_NEWNET,
		// Whatever happens to this daemon, the container goes with it.
		Pdeathsig: syscall.SIGKILL,
	}

	// The signal comes when the thread ends that started the process.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()

	err = command.Start()
	told.Close() //nolint:errcheck

	if err != nil {
		return 0, err
	}

	ctx, cancel := context.WithCancel(context.Background())

	err = b.connect(ctx, command.Process, groups)
	if err == nil {
		err = json.NewEncoder(tell).Encode(how)
	}

	if err != nil {
		command.Process.Kill() //nolint:errcheck // it has ended
	} else {
		m.SetStage(machine.StageRunning, "")
	}

	command.Wait() //nolint:errcheck // the signal says more
	cancel()
	b.disconnect()

	status, _ := command.ProcessState.Sys().(syscall.WaitStatus)

	if err == nil && !status.Signaled() {
		err = fmt.Errorf("the container ended with %d (see console.log)", status.ExitStatus())
	}

	return status.Signal(), err
}

// connect gives a new container its cgroups, its network and what the lab serves in it.
func (b *boot) connect(ctx context.Context, process *os.Process, groups cgroups) error {
	if err := groups.add(process.Pid); err != nil {
		return err
	}

	space, err := netns.Of(strconv.Itoa(process.Pid))
	if err != nil {
		return err
	}

	b.mu.Lock()
	b.process, b.space, b.nicCount = process, space, 0
	killed := b.killed
	b.mu.Unlock()

	if killed {
		return errors.New("the power is off")
	}

	if err := b.plug(); err != nil {
		return err
	}

	images, err := space.Listen(registryAddress)
	if err != nil {
		return err
	}

	context.AfterFunc(ctx, func() { images.Close() }) //nolint:errcheck

	go http.Serve(images, b.machine.host.images) //nolint:errcheck,gosec // ends with the container

	for _, port := range []int{fabric.PortAPI, fabric.PortKubernetes} {
		if !b.machine.Hardware().Public().IsValid() {
			break
		}

		listener, err := fabric.ListenPublic(b.machine, port)
		if err != nil {
			return err
		}

		context.AfterFunc(ctx, func() { listener.Close() }) //nolint:errcheck

		go kwok.Forward(ctx, listener, func(ctx context.Context) (net.Conn, error) { return b.machine.Dial(ctx, port) })
	}

	go b.watch(ctx)

	return nil
}

// plug connects the server to those of its networks to which it is not connected yet.
func (b *boot) plug() error {
	b.mu.Lock()
	defer b.mu.Unlock()

	if b.space == nil {
		return nil
	}

	count, err := b.machine.host.lan.connect(b.machine.Hardware(), b.space, b.nicCount)
	b.nicCount = count

	return err
}

func (b *boot) disconnect() {
	b.mu.Lock()
	defer b.mu.Unlock()

	if b.space != nil {
		b.space.Close()
	}

	b.process, b.space, b.serves = nil, nil, false
}

// watch tells the keeper of clusters when a kube-apiserver comes or goes.
func (b *boot) watch(ctx context.Context) {
	for ctx.Err() == nil {
		dialing, cancel := context.WithTimeout(ctx, watchInterval)
		conn, err := b.machine.Dial(dialing, fabric.PortKubernetes)

		cancel()

		if err == nil {
			conn.Close() //nolint:errcheck
		}

		b.mu.Lock()
		changed := b.serves != (err == nil)
		b.serves = err == nil
		b.mu.Unlock()

		if changed {
			b.machine.host.Clusters.Refresh()
		}

		select {
		case <-ctx.Done():
		case <-time.After(watchInterval):
		}
	}
}
