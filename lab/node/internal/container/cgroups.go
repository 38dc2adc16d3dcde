package container

import (
	"bytes"
	"errors"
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
	// controllers are the old hierarchies, as mount(2) names them.
	controllers []string
}

// newCgroups names them below those of this process.
func newCgroups(name string) (cgroups, error) {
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

		// A new cpuset is empty, and takes nobody.
		for _, name := range []string{"cpuset.cpus", "cpuset.mems"} {
			if err := inherit(directory, name); err != nil {
				return err
			}
		}

		if err := os.WriteFile(filepath.Join(directory, "cgroup.procs"), []byte(strconv.Itoa(pid)), 0o600); err != nil {
			return err
		}
	}

	return nil
}

// below are a directory and all in it, parents first.
func below(directory string) []string {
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
			all := below(directory)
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
