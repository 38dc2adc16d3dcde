package main

import (
	"errors"
	"os"
	"os/exec"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// crashPause is how long a kubelet that failed stays away: each of its starts leaves mounts, and a loop of them stops the computer.
const crashPause = 30 * time.Second

// kubelet runs the real one with the node's sysctls, which the container's own /proc does not show.
func kubelet(args []string) error {
	if err := unix.Mount("", "/proc", "", unix.MS_PRIVATE, ""); err != nil {
		return err
	}

	if err := bindSysctls("/proc/sys", "/var/run/sysctl"); err != nil {
		return err
	}

	// The node's disk is this computer's, which may well be 85 % full: no pod and no image has to go for that.
	args = append(args, "--eviction-hard=memory.available<100Mi", "--image-gc-high-threshold=100")

	child := exec.Command("/usr/local/bin/kubelet.real", args...)
	child.Stdout, child.Stderr = os.Stdout, os.Stderr
	child.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}

	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGTERM, syscall.SIGINT)

	if err := child.Start(); err != nil {
		return err
	}

	done := make(chan error, 1)

	go func() { done <- child.Wait() }()

	select {
	case got := <-signals:
		child.Process.Signal(got) //nolint:errcheck // it has ended

		return <-done
	case err := <-done:
		if err != nil {
			time.Sleep(crashPause)
		}

		return err
	}
}

// flags are the options of mount that are no data of the file system.
var flags = map[string]uintptr{
	"bind": unix.MS_BIND, "rbind": unix.MS_BIND | unix.MS_REC, "remount": unix.MS_REMOUNT, "ro": unix.MS_RDONLY, "rw": 0, "defaults": 0,
	"nosuid": unix.MS_NOSUID, "nodev": unix.MS_NODEV, "noexec": unix.MS_NOEXEC, "noatime": unix.MS_NOATIME, "relatime": unix.MS_RELATIME,
	"private": unix.MS_PRIVATE, "rprivate": unix.MS_PRIVATE | unix.MS_REC, "shared": unix.MS_SHARED, "rshared": unix.MS_SHARED | unix.MS_REC,
	"slave": unix.MS_SLAVE, "rslave": unix.MS_SLAVE | unix.MS_REC,
}

func mount(args []string) error {
	var (
		kind     string
		options  []string
		operands []string
	)

	for i := 0; i < len(args); i++ {
		switch arg := args[i]; {
		case (arg == "-t" || arg == "-o") && i+1 < len(args):
			i++

			if arg == "-t" {
				kind = args[i]
			} else {
				options = append(options, strings.Split(args[i], ",")...)
			}
		case strings.HasPrefix(arg, "--make-"):
			options = append(options, strings.TrimPrefix(arg, "--make-"))
		case strings.HasPrefix(arg, "--") && flags[arg[2:]] != 0:
			options = append(options, arg[2:])
		case !strings.HasPrefix(arg, "-"):
			operands = append(operands, arg)
		}
	}

	if len(operands) == 0 {
		return errors.New("no directory")
	}

	var (
		data  []string
		given uintptr
	)

	for _, option := range options {
		if flag, known := flags[option]; known {
			given |= flag
		} else {
			data = append(data, option)
		}
	}

	return unix.Mount(operands[0], operands[len(operands)-1], kind, given, strings.Join(data, ","))
}

func umount(args []string) error {
	var failures []error

	for _, arg := range args {
		if !strings.HasPrefix(arg, "-") {
			if err := unix.Unmount(arg, 0); err != nil {
				// The kubelet knows this text.
				if errors.Is(err, unix.EINVAL) {
					err = errors.New(arg + ": not mounted")
				}

				failures = append(failures, err)
			}
		}
	}

	return errors.Join(failures...)
}
