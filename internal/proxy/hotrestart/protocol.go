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

// A planned restart: the successor is started beside the running process, with
// the same name and state directory, and takes over through a unix socket there.
//
//	successor                          running process
//	hello ────────────────────────────▶ holds its loop, stops its writers, files what it serves
//	listeners, handed ◀──────────────── (it goes on to accept clients)
//	reads the file, Apply, ready ─────▶ suspends datagrams
//	flows, flowed ◀────────────────────
//	adopts, serving ──────────────────▶ yields: closes its listeners
//	yours, the lock ◀────────────────── follows the hub, says nothing to it
//	writes, listens here                until the last of its connections has ended,
//	merges ◀──── open, again and again  and says here what is open
//
// If it breaks before `yours`, or isn't serving in handWithin, the running process goes on as if nothing had been.

// ProtocolVersion changes when the two sides' words do.
const ProtocolVersion = 2

const (
	// StepTimeout bounds a step that nobody stands still for.
	StepTimeout = 10 * time.Second
	// HandoverTimeout bounds how long the running process stands still, the successor's first Apply included. With the age
	// that its Lease has by then it stays well below the time after which a proxy counts as silent.
	HandoverTimeout = 15 * time.Second
	// RetryDelay is how long a process goes on after a successor failed before it stands still for another.
	RetryDelay = time.Second
	// PollInterval is how often what is open is counted.
	PollInterval = 200 * time.Millisecond
	// LockTimeout is how long the lock may take that another process is about to let go of.
	LockTimeout = 5 * time.Second
)

// Process is this process's side of a hot restart, first as the new process and later as the old one.
type Process struct {
	Name, Pool, InstanceID string
	// StateDir holds the lock and the socket. If it is empty, hot restarts are disabled.
	StateDir  string
	Dataplane dataplane.Dataplane
	Logger    *slog.Logger
}

// Step names a message.
type Step string

const (
	StepHello     Step = "hello"
	StepRefused   Step = "refused"
	stepListeners Step = "listeners"
	StepHanded    Step = "handed"
	StepReady     Step = "ready"
	stepFlows     Step = "flows"
	stepFlowed    Step = "flowed"
	stepServing   Step = "serving"
	StepYours     Step = "yours"
	StepOpen      Step = "open"
	StepLeave     Step = "leave"
	StepLeft      Step = "left"
)

// Message is all that is said; which fields count depends on the step.
type Message struct {
	Step Step `json:"step"`
	// hello
	Version   int    `json:"version,omitempty"`
	Proxy     string `json:"proxy,omitempty"`
	Pool      string `json:"pool,omitempty"`
	Dataplane string `json:"dataplane,omitempty"`
	Boot      string `json:"boot,omitempty"`
	// refused; left: why it is not known to have left
	Reason string `json:"because,omitempty"`
	// listeners, flows: what the files are that come along; yours: the lock, if there is one
	Parts []string `json:"parts,omitempty"`
	// handed: Serves: there is a file to serve; Unhealthy: what must not be tried on clients
	Serves    bool       `json:"serves,omitempty"`
	Unhealthy []lb.Probe `json:"unhealthy,omitempty"`
	// yours, open
	Open *dataplane.Open `json:"open,omitempty"`
	// leave: how long what is open may run on, and whether the hub need not be told; open: how much it is
	Timeout time.Duration `json:"timeout,omitempty"`
	Force   bool          `json:"force,omitempty"`
	Count   int64         `json:"count,omitempty"`
}

func LockFile(dir, proxy string) string { return filepath.Join(dir, proxy+".lock") }
func SocketName(proxy string) string    { return proxy + ".handover" }
func Receive(c *wire.Conn) (Message, []int, error) {
	var m Message
	files, err := c.Receive(&m, func() int { return len(m.Parts) })
	return m, files, err
}

// Expect receives one message of that step.
func Expect(c *wire.Conn, want Step) (Message, error) {
	m, files, err := expectFiles(c, want)
	CloseFiles(files)
	return m, err
}

// expectFiles is expect for a message with files, which the caller gets.
func expectFiles(c *wire.Conn, want Step) (Message, []int, error) {
	m, files, err := Receive(c)
	if err == nil && m.Step != want {
		CloseFiles(files)
		return m, nil, fmt.Errorf("got %q (%s), wanted %q", m.Step, m.Reason, want)
	}
	return m, files, err
}

func CloseFiles(fds []int) {
	for _, fd := range fds {
		unix.Close(fd)
	}
}

func sendParts(c *wire.Conn, as Step, parts []dataplane.Part) error {
	for len(parts) > 0 {
		n := min(len(parts), wire.MaxFiles)
		m := Message{Step: as}
		fds := make([]int, n)
		for i, p := range parts[:n] {
			m.Parts = append(m.Parts, p.What)
			fds[i] = p.FD
		}
		if err := c.Send(m, fds...); err != nil {
			return err
		}
		parts = parts[n:]
	}
	return nil
}

// receiveParts takes messages of one step until one of another, which it returns.
func receiveParts(c *wire.Conn, of Step) (parts []dataplane.Part, last Message, err error) {
	for {
		m, files, err := Receive(c)
		if err != nil {
			closeParts(parts)
			return nil, m, err
		}
		if m.Step != of {
			CloseFiles(files)
			return parts, m, nil
		}
		for i, what := range m.Parts {
			parts = append(parts, dataplane.Part{What: what, FD: files[i]})
		}
	}
}

func closeParts(parts []dataplane.Part) {
	for _, p := range parts {
		unix.Close(p.FD)
	}
}
