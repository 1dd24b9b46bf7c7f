package nftables

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"

	"golang.org/x/sys/unix"
)

const threadNamespace = "/proc/thread-self/ns/net"

// namespace is the network namespace in which the data plane operates.
type namespace struct{ file *os.File }

// openNamespace opens a network namespace by path or by its name in /run/netns. An empty name
// selects the calling thread's namespace.
func openNamespace(name string) (*namespace, error) {
	path := name
	switch {
	case name == "":
		path = threadNamespace
	case !strings.ContainsRune(name, '/'):
		path = filepath.Join("/run/netns", name)
	}
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	f, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("opening network namespace %s: %w", path, err)
	}
	return &namespace{f}, nil
}

// do calls f on a thread that is in the namespace. Entering one needs CAP_SYS_ADMIN, even if the thread
// is already there, so do avoids that if it can.
func (n *namespace) do(f func() error) error {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	if n.isCurrent() {
		return f()
	}

	done := make(chan error)
	go func() {
		runtime.LockOSThread() // The thread stays locked so that it exits with the goroutine.
		if err := unix.Setns(int(n.file.Fd()), unix.CLONE_NEWNET); err != nil {
			done <- fmt.Errorf("entering network namespace %s: %w", n.file.Name(), err)
			return
		}
		done <- f()
	}()
	return <-done
}

func (n *namespace) isCurrent() bool {
	wanted, wantedErr := n.file.Stat()
	current, currentErr := os.Stat(threadNamespace)
	return wantedErr == nil && currentErr == nil && os.SameFile(wanted, current)
}

func (n *namespace) close() { n.file.Close() }

// sysctls reads the named sysctls in the namespace. A missing sysctl has the value "".
func (n *namespace) sysctls(names ...string) (map[string]string, error) {
	out := map[string]string{}
	err := n.do(func() error {
		for _, name := range names {
			b, err := os.ReadFile(filepath.Join("/proc/sys", strings.ReplaceAll(name, ".", "/")))
			if err != nil && !errors.Is(err, os.ErrNotExist) {
				return fmt.Errorf("reading sysctl %s: %w", name, err)
			}
			out[name] = strings.TrimSpace(string(b))
		}
		return nil
	})
	return out, err
}
