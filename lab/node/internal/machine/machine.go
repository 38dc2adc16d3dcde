// Package machine is an emulated server that runs Talos: its disk, its power switch, and everything that a boot
// starts, including the real etcd and Kubernetes control plane of a control plane node.
package machine

import (
	"context"
	"net"
	"os"
	"sync"
	"time"

	"github.com/google/uuid"
	"github.com/siderolabs/talos/pkg/machinery/config"
	"google.golang.org/grpc"

	"oxide.lab/node/internal/fabric"
	"oxide.lab/node/internal/hardware"
)

// Stages of a server as the control API shows them.
const (
	StageOff         = "off"
	StageBooting     = "booting"
	StageMaintenance = "maintenance"
	StageRunning     = "running"
	StageRejected    = "config rejected"
	StageSilent      = "silent"
)

// restartTime is how long a machine that restarts itself is down before it boots. talosctl looks for the node again
// a second after the reboot began: one that is back by then has sent its events to nobody, and talosctl waits forever.
const restartTime = 2500 * time.Millisecond

// Env is what all machines of a lab share.
type Env struct {
	StateDir string
	BinDir   string
	// VPN is the address of the proxy into the private networks.
	VPN           string
	KubernetesDir string
	// Containers tells whether pods are real: nobody has to play them then.
	Containers bool
	// BootTime is how long a boot takes until the node answers.
	BootTime time.Duration
	// PodTime is how long a pod takes to start, and to end.
	PodTime  time.Duration
	Fabric   *fabric.Fabric
	Clusters *Clusters
	Faults   *Faults
	Journal  *Journal
	// NewAPI makes the Talos API of a boot.
	NewAPI func(*Boot) API
	// etcdVersions serialises what the members of etcd record of their cluster.
	etcdVersions sync.Mutex
}

// API is the Talos API of one boot.
type API interface {
	// Serve answers on the node's public address and to other nodes from now on.
	Serve() error
	// Conn reaches the node's own services past apid.
	Conn() *grpc.ClientConn
	// Stop closes all connections.
	Stop()
}

// Status is a server as the control API shows it.
type Status struct {
	ID           int    `json:"id"`
	Name         string `json:"name"`
	Power        string `json:"power"`
	Stage        string `json:"stage"`
	Hostname     string `json:"hostname"`
	TalosVersion string `json:"talos_version"`
	Message      string `json:"message"`
}

// Machine is one emulated server.
type Machine struct {
	*Record

	// power serialises what turns the machine on and off.
	power sync.Mutex
	// images serialises what changes the image store.
	images sync.Mutex

	// The lock of the record guards these two as well.
	boot *Boot
	// cause is the sequence after which the next boot comes.
	cause string
}

// New makes a machine; it stays off until Start.
func New(env *Env, server hardware.Server) *Machine { return &Machine{Record: NewRecord(env, server)} }

// Start attaches the machine to the network and turns it on if its switch is on.
func (m *Machine) Start() error {
	m.env.Fabric.Attach(m.Hardware().ID, m)

	if err := m.Save(); err != nil {
		return err
	}

	m.power.Lock()
	defer m.power.Unlock()

	if m.Hardware().Power == hardware.On {
		m.turnOn()
	}

	return nil
}

// Listening implements fabric.Host.
func (m *Machine) Listening(port int) bool {
	boot := m.Boot()

	if isNodePort(port) {
		return boot != nil && boot.servesNodePort(port)
	}

	return boot != nil && boot.listening(port)
}

// Dial implements fabric.Host.
func (m *Machine) Dial(ctx context.Context, port int) (net.Conn, error) {
	if isNodePort(port) {
		return dialPod(), nil
	}

	return (&net.Dialer{}).DialContext(ctx, "tcp", fabric.JoinPort(m.env.Fabric.Wire(m.Hardware().ID), port))
}

// Plane is the machine config of a control plane whose kube-apiserver runs; nil for all others.
func (m *Machine) Plane() config.Provider {
	if boot := m.Boot(); boot != nil && boot.plane.isRunning() {
		return boot.Config()
	}

	return nil
}

// Boot is the running boot; nil while the machine is off.
func (m *Machine) Boot() *Boot {
	m.mu.Lock()
	defer m.mu.Unlock()

	return m.boot
}

// Status returns the state for the control API.
func (m *Machine) Status() Status {
	status := m.Record.Status()

	if boot := m.Boot(); boot != nil && boot.Configured() {
		status.Hostname = boot.Hostname()
	}

	return status
}

// Update takes a new declaration. A changed image rebuilds the machine, a changed power switch acts at once, and
// networks and firewalls change live.
func (m *Machine) Update(server hardware.Server) error {
	m.power.Lock()
	defer m.power.Unlock()

	m.mu.Lock()
	old := m.hw
	m.hw = server
	boot := m.boot
	m.mu.Unlock()

	if old.Image != server.Image {
		m.Note("rebuild", "new image %s %s", server.Image.OS, server.Image.TalosVersion)
		m.turnOff(true)

		if err := m.Disk().Wipe(); err != nil {
			return err
		}
	}

	if err := m.Save(); err != nil {
		return err
	}

	if server.Power == hardware.On {
		m.turnOn()
	} else {
		m.turnOff(true)
	}

	if boot != nil {
		boot.changed.Notify()
	}

	return nil
}

// PowerOn turns the machine on.
func (m *Machine) PowerOn() error { return m.setPower(hardware.On, false) }

// PowerOff pulls the plug.
func (m *Machine) PowerOff() error { return m.setPower(hardware.Off, true) }

// Reset pulls the plug and puts it in again.
func (m *Machine) Reset() error { return m.Restart(true, "") }

// PressPowerButton presses a button that the system hears, for a restart or to turn the server off.
func (m *Machine) PressPowerButton(restart bool) {
	boot := m.Boot()

	switch {
	case boot == nil || !boot.HandlesPowerButton():
	case restart:
		boot.Reboot(uuid.NewString(), false)
	default:
		boot.Shutdown(uuid.NewString(), true)
	}
}

// Restart turns the machine off and on: hard, or after its children ended by themselves. cause names the sequence that
// ends with the next boot; empty if there is none.
func (m *Machine) Restart(hard bool, cause string) error {
	m.power.Lock()
	defer m.power.Unlock()

	m.turnOff(hard)

	m.mu.Lock()
	m.cause = cause
	m.mu.Unlock()

	if !hard {
		time.Sleep(restartTime)
	}

	m.SetPower(hardware.On)
	m.turnOn()

	return m.Save()
}

func (m *Machine) setPower(power string, hard bool) error {
	m.power.Lock()
	defer m.power.Unlock()

	m.SetPower(power)

	if power == hardware.On {
		m.turnOn()
	} else {
		m.turnOff(hard)
	}

	return m.Save()
}

// turnOn and turnOff are called with the power lock held.
func (m *Machine) turnOn() {
	if m.Boot() != nil {
		return
	}

	boot := newBoot(m)

	m.mu.Lock()
	boot.cause, m.cause = m.cause, ""
	m.boot = boot
	m.stage, m.message = StageBooting, ""
	m.mu.Unlock()

	m.Note("power-on", "boot %s", boot.ID)
	boot.start()
}

func (m *Machine) turnOff(hard bool) {
	boot := m.Boot()
	if boot == nil {
		return
	}

	boot.stop(hard)

	m.mu.Lock()
	m.boot = nil
	m.stage, m.message = StageOff, ""
	m.mu.Unlock()

	m.Note("power-off", "boot %s", boot.ID)
}

// Halt ends the boot without touching the switch: the daemon itself ends.
func (m *Machine) Halt() {
	m.power.Lock()
	defer m.power.Unlock()

	m.turnOff(false)
}

// Delete removes the machine and its disk at once.
func (m *Machine) Delete() error {
	m.power.Lock()
	defer m.power.Unlock()

	m.env.Fabric.Detach(m.Hardware().ID)
	m.turnOff(true)

	return os.RemoveAll(m.dir)
}
