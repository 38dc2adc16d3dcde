// Package container runs the real Talos of a server: in Talos' own container mode, without Docker.
package container

import (
	"context"
	"crypto/sha256"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"sync"

	"github.com/siderolabs/talos/pkg/machinery/config"

	"oxide.lab/node/internal/fabric"
	"oxide.lab/node/internal/hardware"
	"oxide.lab/node/internal/machine"
	"oxide.lab/node/internal/machineconfig"
	"oxide.lab/node/internal/registry"
)

// Host is what all containers of a lab share.
type Host struct {
	*machine.Env

	// root is the file system of a node, box the program that starts Talos in it.
	root, box string
	images    *registry.Registry
	// name tells the cgroups of this lab from those of others.
	name string
	lan  lan
}

// NewHost takes what the installation of real nodes has put into a directory, and what a killed daemon has left.
func NewHost(env *machine.Env, directory string) (*Host, error) {
	box := filepath.Join(directory, "lab-box")
	images := images{
		dir: filepath.Join(directory, "images"), tools: filepath.Join(directory, "tools"), kubernetes: env.KubernetesDir, box: box,
	}
	host := &Host{
		Env: env, root: filepath.Join(directory, "root"), box: box, images: &registry.Registry{Find: images.find},
		name: fmt.Sprintf("oxide-lab-%x", sha256.Sum256([]byte(env.StateDir)))[:18],
	}
	env.Containers = true

	left, err := newCgroups(host.name)
	if err != nil {
		return nil, err
	}

	left.remove()

	return host, nil
}

// Machine is a server with a real Talos.
type Machine struct {
	*machine.Record

	host *Host
	// power serialises what turns the machine on and off.
	power sync.Mutex

	mu   sync.Mutex
	boot *boot
}

// New makes a machine; it stays off until Start.
func (h *Host) New(server hardware.Server) *Machine {
	return &Machine{Record: machine.NewRecord(h.Env, server), host: h}
}

func (m *Machine) running() *boot {
	m.mu.Lock()
	defer m.mu.Unlock()

	return m.boot
}

// Listening implements fabric.Host: whether something answers shows when it is asked.
func (m *Machine) Listening(int) bool { return m.running() != nil }

// Dial implements fabric.Host.
func (m *Machine) Dial(ctx context.Context, port int) (net.Conn, error) {
	return m.host.lan.dial(ctx, m.Hardware(), port)
}

// Plane is the machine config of a control plane whose kube-apiserver runs; nil for all others.
func (m *Machine) Plane() config.Provider {
	if boot := m.running(); boot == nil || !boot.servesKubernetes() {
		return nil
	}

	data, err := m.Disk().Config()
	if err != nil || data == nil {
		return nil
	}

	cfg, _, err := machineconfig.Load(data)
	if err != nil || !machineconfig.IsControlPlane(cfg) {
		return nil
	}

	return cfg
}

// Start attaches the machine to the network and turns it on if its switch is on.
func (m *Machine) Start() error {
	m.host.Fabric.Attach(m.Hardware().ID, m)

	return m.set(m.Hardware().Power)
}

// set moves the power switch.
func (m *Machine) set(power string) error {
	m.power.Lock()
	defer m.power.Unlock()

	m.SetPower(power)

	if power == hardware.On {
		m.turnOn()
	} else {
		m.turnOff()
	}

	return m.Save()
}

// turnOn and turnOff are called with the power lock held.
func (m *Machine) turnOn() {
	if m.running() != nil {
		return
	}

	boot := &boot{machine: m, done: make(chan struct{})}

	m.mu.Lock()
	m.boot = boot
	m.mu.Unlock()

	m.SetStage(machine.StageBooting, "")

	m.Note("power-on", "a real Talos")

	go boot.run()
}

func (m *Machine) turnOff() {
	boot := m.running()
	if boot == nil {
		return
	}

	boot.kill()
	<-boot.done

	m.mu.Lock()
	m.boot = nil
	m.mu.Unlock()

	m.SetStage(machine.StageOff, "")

	m.Note("power-off", "")
	m.host.Clusters.Refresh()
}

// Update takes a new declaration. A changed image rebuilds the machine, a changed power switch acts at once.
func (m *Machine) Update(server hardware.Server) error {
	if m.Hardware().Image != server.Image {
		if err := m.set(hardware.Off); err != nil {
			return err
		}

		if err := m.Disk().Wipe(); err != nil {
			return err
		}
	}

	m.Declare(server)

	if boot := m.running(); boot != nil {
		if err := boot.plug(); err != nil {
			return err
		}
	}

	return m.set(server.Power)
}

// PowerOn turns the machine on.
func (m *Machine) PowerOn() error { return m.set(hardware.On) }

// PowerOff pulls the plug.
func (m *Machine) PowerOff() error { return m.set(hardware.Off) }

// Reset pulls the plug and puts it in again.
func (m *Machine) Reset() error {
	if err := m.set(hardware.Off); err != nil {
		return err
	}

	return m.set(hardware.On)
}

// PressPowerButton presses a button that the system hears: what ends it for good, or for a moment.
func (m *Machine) PressPowerButton(reboot bool) {
	if boot := m.running(); boot != nil {
		boot.end(reboot)
	}
}

// Die ends everything on the machine while its switch stays on.
func (m *Machine) Die() {
	if boot := m.running(); boot != nil {
		boot.kill()
		m.Note(machine.EventFault, "the machine is dead")
		m.SetStage(machine.StageSilent, "fault: the machine is dead")
	}
}

// Halt ends the boot without touching the switch: the daemon itself ends.
func (m *Machine) Halt() {
	m.power.Lock()
	defer m.power.Unlock()

	m.turnOff()
}

// Delete removes the machine and its disk at once.
func (m *Machine) Delete() error {
	m.power.Lock()
	defer m.power.Unlock()

	m.host.Fabric.Detach(m.Hardware().ID)
	m.turnOff()

	return os.RemoveAll(m.Dir())
}

var _ fabric.Host = (*Machine)(nil)
