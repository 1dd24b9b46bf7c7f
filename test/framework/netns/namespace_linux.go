package netns

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"

	"github.com/vishvananda/netlink"
	vishnetns "github.com/vishvananda/netns"
	"golang.org/x/sys/unix"
)

// ErrNotRoot indicates that the process lacks the privileges to create network namespaces.
var ErrNotRoot = errors.New("network namespaces need root; run this as root (sudo)")

// Network is a set of namespaces that are created and closed together. It is not safe for
// concurrent use, except for the Namespace methods Do, Dial, Listen, ListenPacket and Start.
type Network struct {
	err error
	all []*Namespace
}

// New returns a Network without namespaces.
func New() *Network {
	n := &Network{}
	if os.Geteuid() != 0 {
		n.err = ErrNotRoot
	}
	return n
}

// Err returns the first error that occurred while building the network, if any.
func (n *Network) Err() error { return n.err }

// Close releases all namespaces. The kernel keeps each one until its sockets are closed and its
// processes have exited.
func (n *Network) Close() {
	for _, ns := range n.all {
		if ns.handle != nil {
			ns.handle.Close()
		}
		if ns.file != nil {
			ns.file.Close()
		}
	}
	n.all = nil
}

// Namespace creates a namespace and brings its loopback interface up. The name is used only in
// messages.
func (n *Network) Namespace(name string) *Namespace {
	ns := &Namespace{network: n, name: name}
	n.all = append(n.all, ns)
	n.try("creating network namespace "+name, func() (err error) {
		if ns.file, err = create(); err != nil {
			return err
		}
		if ns.handle, err = netlink.NewHandleAt(vishnetns.NsHandle(ns.file.Fd())); err != nil {
			return err
		}
		return ns.up("lo")
	})
	for _, iface := range []string{"all", "default"} { // Make link-local addresses usable immediately.
		ns.Sysctl("ipv6/conf/"+iface+"/accept_dad", "0")
		ns.Sysctl("ipv6/conf/"+iface+"/dad_transmits", "0")
	}
	return ns
}

// try calls do and records its error. It does nothing if an earlier step has failed.
func (n *Network) try(operation string, do func() error) {
	if n.err != nil {
		return
	}
	if err := do(); err != nil {
		n.err = fmt.Errorf("%s: %w", operation, err)
	}
}

// Namespace is a network namespace.
type Namespace struct {
	network *Network
	name    string
	file    *os.File
	handle  *netlink.Handle
}

// Name returns the name that identifies the namespace in messages.
func (ns *Namespace) Name() string { return ns.name }

// create returns a file for a new network namespace. The calling thread stays in its current
// namespace.
func create() (*os.File, error) {
	var file *os.File
	err := inNamespace(func() error { return unix.Unshare(unix.CLONE_NEWNET) }, func() (err error) {
		file, err = current()
		return err
	})
	return file, err
}

func current() (*os.File, error) { return os.Open("/proc/thread-self/ns/net") }

// Do calls do on a thread inside the namespace, so the sockets and processes that it creates belong
// to the namespace. Goroutines started by do run outside the namespace.
func (ns *Namespace) Do(do func() error) error {
	if ns.network.err != nil {
		return ns.network.err
	}
	return inNamespace(func() error { return unix.Setns(int(ns.file.Fd()), unix.CLONE_NEWNET) }, do)
}

// Enter permanently moves the calling thread into the namespace. The caller must call
// runtime.LockOSThread first and never unlock, so that the thread exits with the goroutine.
func (ns *Namespace) Enter() error {
	if ns.network.err != nil {
		return ns.network.err
	}
	if err := unix.Setns(int(ns.file.Fd()), unix.CLONE_NEWNET); err != nil {
		return fmt.Errorf("entering network namespace %s: %w", ns.name, err)
	}
	return nil
}

// Path returns the namespace's path under /proc. It is valid until the Network is closed.
func (ns *Namespace) Path() string { return fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), ns.file.Fd()) }

// inNamespace calls enter and then do on a locked thread, and afterward restores the thread's
// original namespace. If restoring fails, the thread stays locked so that the runtime discards it.
func inNamespace(enter, do func() error) error {
	result := make(chan error, 1)
	go func() {
		runtime.LockOSThread()
		original, err := current()
		if err != nil {
			result <- err
			return
		}
		defer original.Close()
		if err = enter(); err == nil {
			err = do()
		}
		if unix.Setns(int(original.Fd()), unix.CLONE_NEWNET) == nil {
			runtime.UnlockOSThread()
		}
		result <- err
	}()
	return <-result
}

// Sysctl sets a kernel parameter in the namespace. The path is relative to /proc/sys/net.
func (ns *Namespace) Sysctl(path, value string) {
	ns.network.try(fmt.Sprintf("setting net/%s to %s in %s", path, value, ns.name), func() error {
		return ns.Do(func() error { return os.WriteFile(filepath.Join("/proc/sys/net", path), []byte(value), 0) })
	})
}
