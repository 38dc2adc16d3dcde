package container

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"
)

const cgroupRoot = "/sys/fs/cgroup"

// cgroups are where the processes of one container are counted: a directory in each hierarchy of the computer.
type cgroups struct {
	directories []string
	// controllers are the hierarchies of version 1, as mount(2) names them. Version 2 has none.
	controllers []string
}

// newCgroups names them: in version 1 below those of this process, in version 2 below the root.
// There, a cgroup that has processes cannot pass controllers on to its children.
func newCgroups(name string) (cgroups, error) {
	if _, err := os.Stat(filepath.Join(cgroupRoot, "cgroup.controllers")); err == nil {
		return cgroups{directories: []string{filepath.Join(cgroupRoot, name)}}, nil
	}

	var found cgroups

	data, err := os.ReadFile("/proc/self/cgroup")
	if err != nil {
		return found, err
	}

	for line := range strings.Lines(string(data)) {
		_, rest, _ := strings.Cut(strings.TrimSpace(line), ":")
		controller, own, _ := strings.Cut(rest, ":")

		folder := strings.TrimPrefix(controller, "name=")
		if controller == "" {
			folder = "unified"
		}

		if _, err := os.Stat(filepath.Join(cgroupRoot, folder)); err != nil {
			continue
		}

		found.directories = append(found.directories, filepath.Join(cgroupRoot, folder, own, name))

		if controller != "" {
			found.controllers = append(found.controllers, controller)
		}
	}

	return found, nil
}

// add makes them and puts a process in.
func (c cgroups) add(pid int) error {
	for _, directory := range c.directories {
		if err := os.MkdirAll(directory, 0o755); err != nil {
			return err
		}

		if err := c.prepare(directory); err != nil {
			return err
		}

		if err := os.WriteFile(filepath.Join(directory, "cgroup.procs"), []byte(strconv.Itoa(pid)), 0o600); err != nil {
			return err
		}
	}

	return nil
}

// prepare makes a new cgroup usable for a node.
func (c cgroups) prepare(directory string) error {
	if len(c.controllers) == 0 {
		return delegate(filepath.Dir(directory))
	}

	// In version 1, a new cpuset is empty and accepts no process.
	return errors.Join(inherit(directory, "cpuset.cpus"), inherit(directory, "cpuset.mems"))
}

// delegate enables all controllers for the children of a version 2 cgroup, from the root down.
func delegate(directory string) error {
	if directory != cgroupRoot {
		if err := delegate(filepath.Dir(directory)); err != nil {
			return err
		}
	}

	available, err := os.ReadFile(filepath.Join(directory, "cgroup.controllers"))
	if err != nil {
		return err
	}

	control := filepath.Join(directory, "cgroup.subtree_control")

	for name := range strings.FieldsSeq(string(available)) {
		if err := os.WriteFile(control, []byte("+"+name), 0o600); err != nil {
			return fmt.Errorf("enabling the cgroup controller %s: %w", name, err)
		}
	}

	return nil
}

// subtree are a directory and all in it, parents first.
func subtree(directory string) []string {
	var all []string

	filepath.WalkDir(directory, func(path string, entry fs.DirEntry, err error) error { //nolint:errcheck // gone is fine
		if err == nil && entry.IsDir() {
			all = append(all, path)
		}

		return nil
	})

	return all
}

// kill ends the processes of one cgroup.
func kill(cgroup string) {
	data, _ := os.ReadFile(filepath.Join(cgroup, "cgroup.procs"))
	for id := range strings.FieldsSeq(string(data)) {
		if pid, err := strconv.Atoi(id); err == nil && pid > 1 {
			syscall.Kill(pid, syscall.SIGKILL) //nolint:errcheck // it has ended
		}
	}
}

func inherit(directory, name string) error {
	own, err := os.ReadFile(filepath.Join(directory, name))
	if errors.Is(err, os.ErrNotExist) || len(bytes.TrimSpace(own)) > 0 {
		return nil
	}

	if err := inherit(filepath.Dir(directory), name); err != nil {
		return err
	}

	value, err := os.ReadFile(filepath.Join(filepath.Dir(directory), name))
	if err != nil {
		return err
	}

	return os.WriteFile(filepath.Join(directory, name), value, 0o600)
}

// remove takes them away with all that the container made in them, processes too.
func (c cgroups) remove() {
	for range 50 {
		left := false

		for _, directory := range c.directories {
			all := subtree(directory)
			for i := len(all) - 1; i >= 0; i-- {
				if os.Remove(all[i]) != nil {
					left = true

					kill(all[i])
				}
			}
		}

		if !left {
			break
		}

		time.Sleep(100 * time.Millisecond)
	}

	// The last server of a lab takes the lab's own with it.
	for _, directory := range c.directories {
		os.Remove(filepath.Dir(directory)) //nolint:errcheck // somebody else is in it
	}
}
