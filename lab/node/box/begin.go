package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"oxide.lab/node/internal/start"
)

// sysctls are settings of the whole computer that Talos, the kubelet and Cilium write: a node gets copies.
var sysctls = []string{
	"fs/aio-max-nr", "fs/inotify/max_user_instances", "fs/inotify/max_user_watches", "kernel/keys/root_maxbytes", "kernel/keys/root_maxkeys",
	"kernel/panic", "kernel/panic_on_oops", "kernel/pid_max", "kernel/timer_migration", "kernel/unprivileged_bpf_disabled",
	"vm/max_map_count", "vm/overcommit_memory", "vm/panic_on_oom",
}

const bootID = "kernel/random/boot_id"

// begin makes what Docker makes for Talos, and becomes Talos' init.
func begin([]string) error {
	var how start.Container
	if err := json.NewDecoder(os.NewFile(3, "how")).Decode(&how); err != nil {
		return err
	}

	if err := unix.Unshare(unix.CLONE_NEWCGROUP); err != nil {
		return err
	}

	if err := startUptime(); err != nil {
		return fmt.Errorf("time namespace: %w", err)
	}

	if err := unix.Sethostname([]byte(how.Hostname)); err != nil {
		return err
	}

	root := filepath.Join(how.Dir, "root")
	if err := mountAll(how, root); err != nil {
		return err
	}

	if err := os.Chdir(root); err != nil {
		return err
	}

	if err := unix.PivotRoot(".", "."); err != nil {
		return fmt.Errorf("pivot_root: %w", err)
	}

	if err := unix.Unmount(".", unix.MNT_DETACH); err != nil {
		return err
	}

	if err := os.Chdir("/"); err != nil {
		return err
	}

	return syscall.Exec("/sbin/init", []string{"/sbin/init"}, how.Env)
}

// startUptime makes the uptime of the next program start at zero, as after a server's boot.
func startUptime() error {
	var uptime unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &uptime); err != nil {
		return err
	}

	if err := unix.Unshare(unix.CLONE_NEWTIME); err != nil {
		return err
	}

	return os.WriteFile("/proc/self/timens_offsets", fmt.Appendf(nil, "boottime %d 0", -uptime.Sec), 0)
}

func mountAll(s start.Container, root string) error {
	at := func(path string) string { return filepath.Join(root, path) }
	own := func(path string) string { return filepath.Join(s.Dir, path) }

	var failures []error

	try := func(what string, err error) {
		if err != nil {
			failures = append(failures, fmt.Errorf("%s: %w", what, err))
		}
	}
	add := func(source, target, kind, data string, flags uintptr) {
		try(kind+" "+target, unix.Mount(source, at(target), kind, flags, data))
	}
	folder := func(path string) { try(path, os.MkdirAll(path, 0o755)) }
	bind := func(source, target string) { add(source, target, "", "", unix.MS_BIND|unix.MS_REC) }

	try("/", unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""))
	folder(root)
	add(s.Root, "", "", "", unix.MS_BIND)
	add("", "", "", "", unix.MS_BIND|unix.MS_REMOUNT|unix.MS_RDONLY)
	add("proc", "proc", "proc", "", 0)
	add("sysfs", "sys", "sysfs", "", unix.MS_RDONLY)
	add("bpf", "sys/fs/bpf", "bpf", "", 0)

	if len(s.Controllers) == 0 {
		add("cgroup2", "sys/fs/cgroup", "cgroup2", "", 0)
	} else {
		add("cgroup", "sys/fs/cgroup", "tmpfs", "mode=755", 0)
	}

	for _, controller := range s.Controllers {
		target := "sys/fs/cgroup/" + strings.TrimPrefix(controller, "name=")
		folder(at(target))
		add("cgroup", target, "cgroup", controller, 0)
	}

	add("dev", "dev", "tmpfs", "mode=755", 0)

	for name, number := range map[string]uint32{"null": 3, "zero": 5, "full": 7, "random": 8, "urandom": 9, "kmsg": 11} {
		try(name, unix.Mknod(at("dev/"+name), unix.S_IFCHR|0o666, int(unix.Mkdev(1, number))))
		try(name, os.Chmod(at("dev/"+name), 0o666))
	}

	try("tty", unix.Mknod(at("dev/tty"), unix.S_IFCHR|0o666, int(unix.Mkdev(5, 0))))

	for link, target := range map[string]string{
		"ptmx": "pts/ptmx", "fd": "/proc/self/fd", "stdin": "/proc/self/fd/0", "stdout": "/proc/self/fd/1", "stderr": "/proc/self/fd/2",
	} {
		try(link, os.Symlink(target, at("dev/"+link)))
	}

	for _, name := range []string{"pts", "shm", "mqueue"} {
		folder(at("dev/" + name))
	}

	add("devpts", "dev/pts", "devpts", "newinstance,ptmxmode=0666,mode=0620", 0)
	add("shm", "dev/shm", "tmpfs", "size=64m", 0)
	add("mqueue", "dev/mqueue", "mqueue", "", 0)

	for _, name := range []string{"run", "system", "tmp"} {
		add(name, name, "tmpfs", "mode=755", 0)
	}

	// On a server Talos mounts it, in a container nobody does.
	folder(at("run/cilium/cgroupv2"))
	add("cgroup2", "run/cilium/cgroupv2", "cgroup2", "", 0)

	folder(at("system/state"))

	for source, target := range map[string]string{"disk/ephemeral": "var", "disk/state": "system/state", "opt": "opt", "boot": "boot"} {
		bind(own(source), target)
	}

	// A layer, since Talos copies /etc without what is mounted in it.
	add("etc", "etc", "overlay", "lowerdir="+own("etc")+":"+filepath.Join(s.Root, "etc"), 0)
	try("sysctls", copySysctls(at("proc/sys"), at("run/sysctl")))

	return errors.Join(failures...)
}

// copySysctls puts copies over the files of sysctls, and a boot id of the node's own over the computer's.
func copySysctls(proc, copies string) error {
	fresh, err := os.ReadFile(filepath.Join(proc, "kernel/random/uuid"))
	if err != nil {
		return err
	}

	for _, name := range append([]string{bootID}, sysctls...) {
		value, err := os.ReadFile(filepath.Join(proc, name))
		if err != nil {
			continue
		}

		if name == bootID {
			value = fresh
		}

		own := filepath.Join(copies, name)
		if err := os.MkdirAll(filepath.Dir(own), 0o755); err != nil {
			return err
		}

		if err := os.WriteFile(own, value, 0o644); err != nil { //nolint:gosec // as in /proc
			return err
		}
	}

	return bindSysctls(proc, copies)
}

// bindSysctls shows the copies instead of the computer's settings.
func bindSysctls(proc, copies string) error {
	for _, name := range append([]string{bootID}, sysctls...) {
		err := unix.Mount(filepath.Join(copies, name), filepath.Join(proc, name), "", unix.MS_BIND, "")
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			return fmt.Errorf("%s: %w", name, err)
		}
	}

	return nil
}
