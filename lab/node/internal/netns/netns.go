// Package netns works in other network namespaces than the process itself.
package netns

import (
	"context"
	"net"
	"os"
	"runtime"

	"golang.org/x/sys/unix"
)

// Namespace is a network of its own; it lasts as long as it is open here or a process lives in it.
type Namespace struct{ file *os.File }

// New makes an empty one.
func New() (*Namespace, error) {
	var made *Namespace

	err := onDisposableThread(func() error {
		if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
			return os.NewSyscallError("unshare", err)
		}

		var err error

		made, err = open("/proc/thread-self/ns/net")

		return err
	})

	return made, err
}

// Of is the one in which a process lives.
func Of(pid string) (*Namespace, error) { return open("/proc/" + pid + "/ns/net") }

func open(path string) (*Namespace, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}

	return &Namespace{file}, nil
}

// Close lets go of it.
func (n *Namespace) Close() { n.file.Close() } //nolint:errcheck // only read

// Handle is its file descriptor.
func (n *Namespace) Handle() int { return int(n.file.Fd()) }

// Do works in it. What is opened there stays there, and can be used from everywhere.
func (n *Namespace) Do(work func() error) error {
	return onDisposableThread(func() error {
		if err := unix.Setns(n.Handle(), unix.CLONE_NEWNET); err != nil {
			return os.NewSyscallError("setns", err)
		}

		return work()
	})
}

// onDisposableThread works on a thread that ends afterwards, since nobody else may go on in its namespace.
func onDisposableThread(work func() error) error {
	done := make(chan error, 1)

	go func() {
		runtime.LockOSThread()

		done <- work()
	}()

	return <-done
}

// Dial connects to an address in it.
func (n *Namespace) Dial(ctx context.Context, address string) (conn net.Conn, err error) {
	err = n.Do(func() error {
		conn, err = (&net.Dialer{}).DialContext(ctx, "tcp4", address)

		return err
	})

	return conn, err
}

// Listen listens at an address in it.
func (n *Namespace) Listen(address string) (listener net.Listener, err error) {
	err = n.Do(func() error {
		listener, err = net.Listen("tcp4", address)

		return err
	})

	return listener, err
}
