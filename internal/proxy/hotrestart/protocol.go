package hotrestart

import (
	"fmt"
	"log/slog"
	"path/filepath"
	"time"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/lb"
	"fairlead.dev/fairlead/internal/proxy/hotrestart/wire"
	"golang.org/x/sys/unix"
)

// In a hot restart, a new process starts with the same name and state directory as the old one, and
// connects to a Unix socket in that directory:
//
//	new process                     old process
//	hello ────────────────────────▶ pauses its loop and flushes the checkpoint
//	◀── listeners, listenersDone    keeps accepting connections
//	applies the checkpoint; ready ▶ suspends UDP forwarding
//	◀── flows, flowsDone
//	adopts the flows; serving ────▶ closes its listeners
//	◀── complete (with the lock)    keeps watching the hub, but no longer writes
//	◀── connections                 repeated until its last connection closes
//
// If the new process fails or does not send "serving" within HandoverTimeout, the old one resumes.

// ProtocolVersion must be incremented when the messages change incompatibly.
const ProtocolVersion = 3

const (
	// StepTimeout is the default deadline for sending or receiving a message.
	StepTimeout = 10 * time.Second
	// HandoverTimeout limits how long the old process pauses while the new one loads its
	// configuration. It is short enough that the proxy's Lease does not expire.
	HandoverTimeout = 15 * time.Second
	// RetryDelay is the minimum time between a failed hot restart and the next attempt.
	RetryDelay = time.Second
	// PollInterval is how often an exiting process checks whether its connections have closed.
	PollInterval = 200 * time.Millisecond
	// LockTimeout is how long to wait for another process to unlock the state directory.
	LockTimeout = 5 * time.Second
)

// Process performs hot restarts for the current process: it takes over from a predecessor at
// startup, and later hands over to a successor.
type Process struct {
	Name, Pool, InstanceID string
	// StateDir holds the lock file and the Unix socket for hot restarts. If it is empty, hot restarts
	// are disabled.
	StateDir  string
	Dataplane dataplane.Dataplane
	Logger    *slog.Logger
}

// Step is the type of a Message.
type Step string

const (
	StepHello          Step = "hello"
	StepRejected       Step = "rejected"
	stepListeners      Step = "listeners"
	StepListenersDone  Step = "listenersDone"
	StepReady          Step = "ready"
	stepFlows          Step = "flows"
	stepFlowsDone      Step = "flowsDone"
	stepServing        Step = "serving"
	StepComplete       Step = "complete"
	StepConnections    Step = "connections"
	StepDecommission   Step = "decommission"
	StepDecommissioned Step = "decommissioned"
)

// Message is a protocol message. Step determines which fields are set.
type Message struct {
	Step Step `json:"step"`
	// These fields identify the new process in StepHello.
	Version    int    `json:"version,omitempty"`
	Proxy      string `json:"proxy,omitempty"`
	Pool       string `json:"pool,omitempty"`
	Dataplane  string `json:"dataplane,omitempty"`
	InstanceID string `json:"instanceID,omitempty"`
	// Reason is the error message in StepRejected and StepDecommissioned.
	Reason string `json:"reason,omitempty"`
	// Files describes each attached file descriptor: a listener, a UDP flow or the lock.
	Files []string `json:"files,omitempty"`
	// Serving is true if the new process must apply the saved configuration before it takes over.
	// Unhealthy lists the failing health checks. Both are set in StepListenersDone messages.
	Serving   bool       `json:"serving,omitempty"`
	Unhealthy []lb.Probe `json:"unhealthy,omitempty"`
	// Open holds the old process's connection counts in StepComplete and StepConnections.
	Open *dataplane.OpenConnections `json:"connections,omitempty"`
	// Timeout and Force are the options of StepDecommission. Count is the number of open connections
	// during decommissioning.
	Timeout time.Duration `json:"timeout,omitempty"`
	Force   bool          `json:"force,omitempty"`
	Count   int64         `json:"count,omitempty"`
}

// LockFile returns the path of a proxy's lock file.
func LockFile(dir, proxy string) string { return filepath.Join(dir, proxy+".lock") }

// SocketName returns the file name of a proxy's hot restart socket.
func SocketName(proxy string) string { return proxy + ".sock" }

// Receive reads one message and its file descriptors, which the caller must close.
func Receive(c *wire.Conn) (Message, []int, error) {
	var m Message
	files, err := c.Receive(&m, func() int { return len(m.Files) })
	return m, files, err
}

// Expect receives one message and fails unless it has the given step.
func Expect(c *wire.Conn, want Step) (Message, error) {
	m, files, err := expectFiles(c, want)
	CloseFiles(files)
	return m, err
}

// expectFiles is like Expect, but also returns the attached file descriptors, which the caller must
// close.
func expectFiles(c *wire.Conn, want Step) (Message, []int, error) {
	m, files, err := Receive(c)
	if err == nil && m.Step != want {
		CloseFiles(files)
		return m, nil, fmt.Errorf("unexpected hot restart message %q (%s), want %q", m.Step, m.Reason, want)
	}
	return m, files, err
}

// CloseFiles closes file descriptors and ignores errors.
func CloseFiles(fds []int) {
	for _, fd := range fds {
		unix.Close(fd)
	}
}

func sendSockets(c *wire.Conn, step Step, sockets []dataplane.SocketFile) error {
	for len(sockets) > 0 {
		n := min(len(sockets), wire.MaxFiles)
		m := Message{Step: step}
		fds := make([]int, n)
		for i, p := range sockets[:n] {
			m.Files = append(m.Files, p.Metadata)
			fds[i] = p.FD
		}
		if err := c.Send(m, fds...); err != nil {
			return err
		}
		sockets = sockets[n:]
	}
	return nil
}

// receiveSockets collects the sockets from consecutive messages with the given step. It also
// returns the first message with a different step.
func receiveSockets(c *wire.Conn, step Step) (sockets []dataplane.SocketFile, last Message, err error) {
	for {
		m, files, err := Receive(c)
		if err != nil {
			closeSockets(sockets)
			return nil, m, err
		}
		if m.Step != step {
			CloseFiles(files)
			return sockets, m, nil
		}
		for i, metadata := range m.Files {
			sockets = append(sockets, dataplane.SocketFile{Metadata: metadata, FD: files[i]})
		}
	}
}

func closeSockets(sockets []dataplane.SocketFile) {
	for _, p := range sockets {
		unix.Close(p.FD)
	}
}
