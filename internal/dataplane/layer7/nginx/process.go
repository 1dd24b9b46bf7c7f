package nginx

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"runtime"
	"syscall"
	"time"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/util/wake"
)

const (
	configFile    = "nginx.conf"
	candidateFile = "candidate.conf"
	// previousSocket is a hard link to the socket of the previous workers. nginx deletes the original.
	previousSocket = "previous.sock"
)

// process is an nginx master process.
type process struct {
	*os.Process
	exited chan struct{}
	// served is true once the process has loaded a configuration.
	served bool
}

// start starts the nginx master process with the configuration f. nginx ends with the proxy. If it exits earlier,
// Changed is signaled, so that the next Apply starts it again.
func (s *Server) start(f *file) error {
	// A killed nginx leaves its socket behind.
	os.Remove(s.path(f.socket()))
	command := exec.Command(s.options.Binary, s.arguments(configFile)...)
	command.Stderr = layer7.MessageLog(s.options.Logger.With("program", "nginx"), slog.LevelWarn).Writer()
	if s.options.AccessLog != nil {
		// nginx opens /dev/stdout, which fails for a socket. The wrapper makes it a pipe.
		command.Stdout = struct{ io.Writer }{s.options.AccessLog}
	}
	command.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGTERM}
	// The workers of a killed master keep the pipes open.
	command.WaitDelay = 100 * time.Millisecond
	started, exited := make(chan error), make(chan struct{})
	go func() {
		// Pdeathsig is sent when the thread that started the process ends.
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		err := command.Start()
		started <- err
		if err != nil {
			return
		}
		if err := command.Wait(); err != nil {
			s.options.Logger.Error("nginx exited", "error", err)
			_ = syscall.Kill(-command.Process.Pid, syscall.SIGKILL)
		}
		close(exited)
		wake.Signal(s.changed)
	}()
	if err := <-started; err != nil {
		return err
	}
	s.process = &process{Process: command.Process, exited: exited}
	return nil
}

// reload returns once the workers with the previous configuration, which may be nil, have stopped
// accepting connections. They overlap with the new workers.
func (s *Server) reload(ctx context.Context, previous *file) error {
	link := s.path(previousSocket)
	os.Remove(link)
	if previous != nil {
		if err := os.Link(s.path(previous.socket()), link); err != nil {
			return err
		}
	}
	if err := s.process.Signal(syscall.SIGHUP); err != nil {
		return err
	}
	return s.process.await(ctx, func() bool {
		c, err := net.Dial("unix", link)
		if err == nil {
			c.Close()
		}
		return errors.Is(err, syscall.ECONNREFUSED) || errors.Is(err, syscall.ENOENT)
	})
}

// answers reports whether an nginx worker responds on a unix socket. Each configuration has a socket of its
// own, so an answer shows that nginx has loaded it, which nginx does not report otherwise.
func answers(ctx context.Context, socket string) bool {
	c, err := net.Dial("unix", socket)
	if err != nil {
		return false
	}
	defer c.Close()
	defer context.AfterFunc(ctx, func() { c.Close() })()
	_, _ = io.WriteString(c, "GET / HTTP/1.0\r\n\r\n")
	n, _ := c.Read(make([]byte, 1))
	return n == 1
}

func (p *process) await(ctx context.Context, condition func() bool) error {
	for !condition() {
		select {
		case <-time.After(10 * time.Millisecond):
		case <-p.exited:
			return errors.New("nginx exited")
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

func (p *process) hasExited() bool {
	select {
	case <-p.exited:
		return true
	default:
		return false
	}
}

// stop lets requests finish until ctx is done.
func (p *process) stop(ctx context.Context) error {
	_ = p.Signal(syscall.SIGQUIT)
	select {
	case <-p.exited:
		return nil
	case <-ctx.Done():
		_ = p.Signal(syscall.SIGTERM)
		<-p.exited
		return ctx.Err()
	}
}
