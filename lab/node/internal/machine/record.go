package machine

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"sync"

	"oxide.lab/node/internal/hardware"
)

// Record is what a server has whatever plays it: its declaration, its directory, its stage and its entries in the journal.
type Record struct {
	env *Env
	dir string

	mu      sync.Mutex
	hw      hardware.Server
	stage   string
	message string
}

// NewRecord is that of a server that is off.
func NewRecord(env *Env, server hardware.Server) *Record {
	return &Record{env: env, hw: server, stage: StageOff, dir: filepath.Join(env.StateDir, "machines", strconv.Itoa(server.ID))}
}

// Load reads the declaration of a server that an earlier daemon kept in its directory.
func Load(dir string) (server hardware.Server, err error) {
	data, err := os.ReadFile(filepath.Join(dir, "server.json"))
	if err != nil {
		return server, err
	}

	return server, json.Unmarshal(data, &server)
}

// Save keeps the declaration for the next daemon.
func (r *Record) Save() error {
	data, err := json.Marshal(r.Hardware())
	if err != nil {
		return err
	}

	return writeFile(filepath.Join(r.dir, "server.json"), data)
}

// Dir has everything that is kept of the server.
func (r *Record) Dir() string { return r.dir }

// Disk is the server's.
func (r *Record) Disk() Disk { return Disk{filepath.Join(r.dir, "disk")} }

// Hardware implements fabric.Host.
func (r *Record) Hardware() hardware.Server {
	r.mu.Lock()
	defer r.mu.Unlock()

	return r.hw
}

// Declare takes a new declaration.
func (r *Record) Declare(server hardware.Server) {
	r.mu.Lock()
	defer r.mu.Unlock()

	r.hw = server
}

// SetPower moves the power switch in the declaration.
func (r *Record) SetPower(power string) {
	r.mu.Lock()
	defer r.mu.Unlock()

	r.hw.Power = power
}

// Status returns the state for the control API.
func (r *Record) Status() Status {
	r.mu.Lock()
	status := Status{ID: r.hw.ID, Name: r.hw.Name, Power: r.hw.Power, Stage: r.stage, Message: r.message, Hostname: r.hw.Name}
	image := r.hw.Image
	r.mu.Unlock()

	if installed, err := r.Disk().Installed(image); err == nil {
		status.TalosVersion = installed.TalosVersion
	}

	return status
}

// SetStage changes what the control API shows.
func (r *Record) SetStage(stage, message string) {
	r.mu.Lock()
	defer r.mu.Unlock()

	r.stage, r.message = stage, message
}

// Log returns what happened to the server, oldest first.
func (r *Record) Log() []Entry { return r.env.Journal.Of(r.Hardware().ID) }

// Note records an event of interest, on stderr too.
func (r *Record) Note(event, format string, args ...any) {
	hw := r.Hardware()
	r.env.Journal.Add(hw.ID, hw.Name, event, fmt.Sprintf(format, args...))
}
