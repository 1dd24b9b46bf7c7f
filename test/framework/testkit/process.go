package testkit

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"time"

	"fairlead.dev/fairlead/test/framework/poll"
)

// tailBytes is the maximum number of log bytes included in an error.
const tailBytes = 4 << 10

// Command describes a program to run.
type Command struct {
	// Name identifies the process in errors. It defaults to Path.
	Name string
	Path string
	Args []string
	// Env is appended to the parent's environment.
	Env []string
	// Dir is the working directory. It defaults to the parent's.
	Dir string
	// DropCapabilities lists Linux capabilities to remove from the command's bounding set. Setting it
	// requires root.
	DropCapabilities []uintptr
	// Attributes, if set, modifies the process attributes, for example to change the user or
	// capabilities.
	Attributes func(*syscall.SysProcAttr)
	// Host is the network namespace to run in. Nil selects the host network.
	Host Host
	// Log is the file to which stdout and stderr are appended. If it is empty, the output is
	// discarded.
	Log string
}

// Host is a network namespace in which processes can run.
type Host interface {
	// Enter moves the calling thread, which must be locked, into the namespace.
	Enter() error
	// Dial uses d to connect from the namespace. The address must be numeric.
	Dial(ctx context.Context, d net.Dialer, network, address string) (net.Conn, error)
}

// Process is a child process that can be stopped and restarted. It is safe for concurrent use.
type Process struct {
	command Command

	mu      sync.Mutex
	current *run // the most recent run; never nil after StartProcess
}

// run is one execution of a Process.
type run struct {
	cmd  *exec.Cmd
	done chan struct{}
	err  error // valid once done is closed; nil after exit status 0
}

// StartProcess starts a command. It runs in a process group of its own, so that a
// Ctrl-C in the terminal does not reach it, and is killed when this process ends.
func StartProcess(c Command) (*Process, error) {
	if c.Name == "" {
		c.Name = c.Path
	}
	p := &Process{command: c}
	if err := p.Start(); err != nil {
		return nil, err
	}
	return p, nil
}

// Start runs the command again. It returns an error if the process is still running.
func (p *Process) Start() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.current != nil && p.current.alive() {
		return fmt.Errorf("starting %s: process is already running", p.command.Name)
	}
	r, err := start(p.command)
	if err != nil {
		return fmt.Errorf("starting %s: %w", p.command.Name, err)
	}
	p.current = r
	return nil
}

func start(c Command) (*run, error) {
	cmd := exec.Command(c.Path, c.Args...)
	cmd.Dir = c.Dir
	cmd.Env = append(os.Environ(), c.Env...)
	cmd.SysProcAttr = procAttr()
	if c.Attributes != nil {
		c.Attributes(cmd.SysProcAttr)
	}
	if c.Log != "" {
		f, err := os.OpenFile(c.Log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
		if err != nil {
			return nil, err
		}
		defer f.Close() // The child has its own copy of the descriptor.
		cmd.Stdout, cmd.Stderr = f, f
	}
	r := &run{cmd: cmd, done: make(chan struct{})}
	started := make(chan error, 1)
	go func() {
		// The kernel sends the parent death signal when the forking thread exits. Lock the thread so
		// that it lives until the child has exited.
		runtime.LockOSThread()
		err := dropCapabilities(c.DropCapabilities)
		if err == nil && c.Host != nil {
			err = c.Host.Enter()
		}
		if err == nil {
			err = cmd.Start()
		}
		started <- err
		if err != nil {
			return
		}
		r.err = cmd.Wait()
		close(r.done)
	}()
	if err := <-started; err != nil {
		return nil, err
	}
	return r, nil
}

func (r *run) alive() bool {
	select {
	case <-r.done:
		return false
	default:
		return true
	}
}

func (p *Process) latest() *run {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.current
}

// Command returns the command that the process runs.
func (p *Process) Command() Command { return p.command }

// Name returns the name that identifies the process in errors.
func (p *Process) Name() string { return p.command.Name }

// PID returns the process ID of the most recent run.
func (p *Process) PID() int { return p.latest().cmd.Process.Pid }

// Running reports whether the process is alive. A paused process counts as running.
func (p *Process) Running() bool { return p.latest().alive() }

// Done returns a channel that is closed when the process exits. Each Start creates a new channel.
func (p *Process) Done() <-chan struct{} { return p.latest().done }

// Signal sends a signal to the process. The error wraps os.ErrProcessDone if the process has
// exited.
func (p *Process) Signal(s os.Signal) error {
	r := p.latest()
	if !r.alive() {
		return fmt.Errorf("signaling %s: %w", p.command.Name, os.ErrProcessDone)
	}
	if err := r.cmd.Process.Signal(s); err != nil {
		return fmt.Errorf("signaling %s: %w", p.command.Name, err)
	}
	return nil
}

// pauseTimeout limits the wait for SIGSTOP to take effect on a busy machine.
const pauseTimeout = 10 * time.Second

// Pause sends SIGSTOP and waits until the process has stopped. Its sockets stay open but are
// unresponsive.
func (p *Process) Pause() error {
	if err := p.Signal(syscall.SIGSTOP); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), pauseTimeout)
	defer cancel()
	return poll.Until(ctx, time.Millisecond, p.command.Name+" to stop", func(context.Context) error { return checkStopped(p.PID()) })
}

// Resume continues a paused process.
func (p *Process) Resume() error { return p.Signal(syscall.SIGCONT) }

// Wait waits for the process to exit or ctx to end. It returns nil for exit status 0. For any other
// status, the error includes the tail of the log.
func (p *Process) Wait(ctx context.Context) error {
	r := p.latest()
	select {
	case <-r.done:
		return p.describe(r.err)
	case <-ctx.Done():
		return fmt.Errorf("waiting for %s to exit: %w", p.command.Name, ctx.Err())
	}
}

// Stop sends SIGTERM, and SIGCONT in case the process is paused. It kills the process if ctx ends
// first. It returns nil once the process has exited, regardless of the exit status.
func (p *Process) Stop(ctx context.Context) error {
	r := p.latest()
	if err := p.signalIfRunning(syscall.SIGTERM); err != nil {
		return err
	}
	_ = r.cmd.Process.Signal(syscall.SIGCONT) // The process may already have exited.
	select {
	case <-r.done:
		return nil
	case <-ctx.Done():
		return p.Kill()
	}
}

// Kill sends SIGKILL and waits for the process to exit.
func (p *Process) Kill() error {
	r := p.latest()
	if err := p.signalIfRunning(syscall.SIGKILL); err != nil {
		return err
	}
	<-r.done
	return nil
}

func (p *Process) signalIfRunning(s os.Signal) error {
	if err := p.Signal(s); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return err
	}
	return nil
}

// Restart calls Stop and then Start.
func (p *Process) Restart(ctx context.Context) error {
	if err := p.Stop(ctx); err != nil {
		return err
	}
	return p.Start()
}

// LogTail returns the end of the process's log file for use in error messages.
func (p *Process) LogTail() string {
	if p.command.Log == "" {
		return ""
	}
	f, err := os.Open(p.command.Log)
	if err != nil {
		return err.Error()
	}
	defer f.Close()
	size := int64(0)
	if info, err := f.Stat(); err == nil {
		size = info.Size()
	}
	from := max(0, size-tailBytes)
	buf := make([]byte, size-from)
	n, _ := f.ReadAt(buf, from) // A partial read is still useful.
	text := string(buf[:n])
	if _, rest, cut := strings.Cut(text, "\n"); cut && from > 0 {
		text = rest
	}
	return text
}

// describe adds the process's name and log tail to an exit error.
func (p *Process) describe(err error) error {
	if err == nil {
		return nil
	}
	if tail := p.LogTail(); tail != "" {
		return fmt.Errorf("%s: %w; tail of %s:\n%s", p.command.Name, err, p.command.Log, tail)
	}
	return fmt.Errorf("%s: %w", p.command.Name, err)
}
