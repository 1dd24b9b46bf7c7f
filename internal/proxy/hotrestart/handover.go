package hotrestart

import (
	"context"
	"fmt"
	"os"
	"reflect"
	"time"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/lb"
	"fairlead.dev/fairlead/internal/proxy/hotrestart/wire"
)

// Listener accepts connections on the hot restart socket. A nil Listener accepts none.
type Listener struct {
	listener *wire.Listener
	arrived  chan *wire.Conn
	done     chan struct{}
}

// Listen opens the Unix socket that receives hot restart and decommission requests. On failure, it
// logs the error and returns nil.
func (p *Process) Listen() *Listener {
	l, err := wire.Listen(p.StateDir, SocketName(p.Name))
	if err != nil {
		p.Logger.Error("failed to listen on the hot restart socket, so hot restarts are unavailable; to restart the proxy, stop this process before starting a new one", "err", err)
		return nil
	}
	s := &Listener{listener: l, arrived: make(chan *wire.Conn), done: make(chan struct{})}
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			select {
			case s.arrived <- c:
			case <-s.done:
				c.Close()
				return
			}
		}
	}()
	return s
}

// Close stops accepting connections.
func (s *Listener) Close() {
	if s != nil {
		close(s.done)
		s.listener.Close()
	}
}

// Conns returns the channel of accepted connections, or nil if s is nil.
func (s *Listener) Conns() chan *wire.Conn {
	if s == nil {
		return nil
	}
	return s.arrived
}

// Handshake reads the first message of a hot restart or decommission request. If the request is not
// acceptable, it sends a rejection and returns an error.
func (p *Process) Handshake(ctx context.Context, c *wire.Conn, rejectDecommission func(context.Context, Message) string) (Message, error) {
	c.SetDeadline(time.Now().Add(StepTimeout))
	hello, files, err := Receive(c)
	CloseFiles(files)
	if err != nil {
		return hello, err
	}
	reason := ""
	switch _, supported := p.Dataplane.(dataplane.HotRestarter); {
	case hello.Step == StepDecommission:
		if reason = rejectDecommission(ctx, hello); reason == "" {
			return hello, nil
		}
	case hello.Step != StepHello:
		return hello, fmt.Errorf("unexpected hot restart message %q, want %q", hello.Step, StepHello)
	case !supported:
		reason = "the data plane does not support hot restarts; stop the running process first"
	case hello.Version != ProtocolVersion:
		reason = fmt.Sprintf("the running process uses hot restart protocol version %d, not %d", ProtocolVersion, hello.Version)
	case hello.Proxy != p.Name || hello.Pool != p.Pool:
		reason = fmt.Sprintf("the running process is proxy %s in pool %s, not %s in pool %s", p.Name, p.Pool, hello.Proxy, hello.Pool)
	case hello.Dataplane != p.Dataplane.Name():
		reason = fmt.Sprintf("the running process uses data plane %s, not %s", p.Dataplane.Name(), hello.Dataplane)
	default:
		p.Logger.Info("new process requested a hot restart", "instanceID", hello.InstanceID, "version", hello.Version)
		return hello, nil
	}
	c.SetDeadline(time.Now().Add(StepTimeout))
	c.Send(Message{Step: StepRejected, Reason: reason})
	return hello, fmt.Errorf("rejected %s request: %s", hello.Step, reason)
}

// Snapshot is the state of the old process after it has paused reconciling and status reporting.
type Snapshot struct {
	// Persisted is true if the current configuration is saved on disk.
	Persisted bool
	// Serving is true if the new process must apply the saved configuration before it takes over.
	Serving   bool
	Unhealthy []lb.Probe
}

// HandOver passes the listeners and UDP flows to the new process within HandoverTimeout. The caller
// must first pause reconciling and status reporting. After an error, the caller can resume serving.
func (p *Process) HandOver(c *wire.Conn, dp dataplane.HotRestarter, s Snapshot) error {
	if !s.Persisted {
		c.Send(Message{Step: StepRejected, Reason: "the running process cannot save its configuration (checkpoint) in --state-dir"})
		return fmt.Errorf("cannot save the configuration (checkpoint) in --state-dir for the new process")
	}
	listeners := dp.Listeners()
	c.SetDeadline(time.Now().Add(HandoverTimeout))
	if err := sendSockets(c, stepListeners, listeners); err != nil {
		return fmt.Errorf("sending listeners to the new process: %w", err)
	}
	if err := c.Send(Message{Step: StepListenersDone, Serving: s.Serving, Unhealthy: s.Unhealthy}); err != nil {
		return fmt.Errorf("sending listeners to the new process: %w", err)
	}
	if _, err := Expect(c, StepReady); err != nil {
		return fmt.Errorf("waiting for the new process: %w", err)
	}
	flows := dp.Suspend()
	err := sendSockets(c, stepFlows, flows)
	if err == nil {
		err = c.Send(Message{Step: stepFlowsDone})
	}
	if err == nil {
		_, err = Expect(c, stepServing)
	}
	if err != nil {
		dp.Resume()
		return fmt.Errorf("sending UDP flows to the new process: %w", err)
	}
	dp.Yield()
	p.Logger.Info("transferred sockets to the new process", "sockets", len(listeners), "flows", len(flows))
	return nil
}

// ReportOpen sends the counts of open connections to the new process whenever they change. It
// returns true when none remain, or false when ctx is done.
func ReportOpen(ctx context.Context, c *wire.Conn, dp dataplane.HotRestarter) bool {
	var sent dataplane.OpenConnections
	connected := true
	tick := time.NewTicker(PollInterval)
	defer tick.Stop()
	for {
		open := dp.OpenConnections()
		if connected && !reflect.DeepEqual(open, sent) {
			c.SetDeadline(time.Now().Add(StepTimeout))
			connected = c.Send(Message{Step: StepConnections, Open: &open}) == nil
			c.SetDeadline(time.Time{})
			sent = open
		}
		if open.Empty() {
			return true
		}
		select {
		case <-ctx.Done():
			return false
		case <-tick.C:
		}
	}
}

// TransferLock completes the hot restart. It passes the file descriptor of the state directory lock
// to the new process, so that no third process can acquire the lock in between.
func (p *Process) TransferLock(c *wire.Conn, dp dataplane.HotRestarter, lockFile *os.File) {
	open := dp.OpenConnections()
	m, files := Message{Step: StepComplete, Open: &open}, []int(nil)
	if lockFile != nil {
		m.Files, files = []string{"lock"}, []int{int(lockFile.Fd())}
	}
	c.SetDeadline(time.Now().Add(StepTimeout))
	if err := c.Send(m, files...); err != nil {
		p.Logger.Error("failed to transfer the state directory lock; the new process has probably exited", "err", err)
	}
}

// Reject turns down a request that arrives during decommissioning, and closes c.
func Reject(c *wire.Conn) {
	defer c.Close()
	c.SetDeadline(time.Now().Add(StepTimeout))
	if _, _, err := Receive(c); err == nil {
		c.Send(Message{Step: StepRejected, Reason: "the proxy is being decommissioned; retry after its process has exited"})
	}
}
