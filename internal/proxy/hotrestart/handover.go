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

// Listener are those that want to take over.
type Listener struct {
	listener *wire.Listener
	arrived  chan *wire.Conn
	done     chan struct{}
}

// Listen listens for new processes and decommission requests. It returns nil on failure.
func (p *Process) Listen() *Listener {
	l, err := wire.Listen(p.StateDir, SocketName(p.Name))
	if err != nil {
		p.Logger.Error("the next process can't take over: it will have to wait until this one has stopped", "err", err)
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

// Close lets nobody come any more.
func (s *Listener) Close() {
	if s != nil {
		close(s.done)
		s.listener.Close()
	}
}

// chan is nil, on which nobody ever arrives, where s is.
func (s *Listener) Conns() chan *wire.Conn {
	if s == nil {
		return nil
	}
	return s.arrived
}

// Handshake hears who has come: a successor, or somebody who wants this proxy to leave. It answers a wrong one, and returns why it is.
func (p *Process) Handshake(ctx context.Context, c *wire.Conn, rejectDecommission func(context.Context, Message) string) (Message, error) {
	c.SetDeadline(time.Now().Add(StepTimeout))
	hello, files, err := Receive(c)
	CloseFiles(files)
	if err != nil {
		return hello, err
	}
	because := ""
	switch _, inside := p.Dataplane.(dataplane.Heritable); {
	case hello.Step == StepLeave:
		if because = rejectDecommission(ctx, hello); because == "" {
			return hello, nil
		}
	case hello.Step != StepHello:
		return hello, fmt.Errorf("got %q, wanted %q", hello.Step, StepHello)
	case !inside:
		because = "its data plane hands nothing over: stop it, then start the next one"
	case hello.Version != ProtocolVersion:
		because = fmt.Sprintf("it hands over in version %d, not %d", ProtocolVersion, hello.Version)
	case hello.Proxy != p.Name || hello.Pool != p.Pool:
		because = fmt.Sprintf("it is proxy %s of pool %s, not %s of %s", p.Name, p.Pool, hello.Proxy, hello.Pool)
	case hello.Dataplane != p.Dataplane.Name():
		because = fmt.Sprintf("its data plane is %s, not %s", p.Dataplane.Name(), hello.Dataplane)
	default:
		p.Logger.Info("a successor has come", "boot", hello.Boot, "version", hello.Version)
		return hello, nil
	}
	c.SetDeadline(time.Now().Add(StepTimeout))
	c.Send(Message{Step: StepRefused, Reason: because})
	return hello, fmt.Errorf("%s is refused: %s", hello.Step, because)
}

// Snapshot is the state of the old process while its loop and reporter are paused.
type Snapshot struct {
	// Persisted is true if the checkpoint is current.
	Persisted bool
	// Serving is true if the new process must apply the checkpoint before it takes over.
	Serving   bool
	Unhealthy []lb.Probe
}

// HandOver gives a successor everything, while loop and writers stand still: for handWithin at most. After an error they
// may go on as before.
func (p *Process) HandOver(c *wire.Conn, dp dataplane.Heritable, s Snapshot) error {
	if !s.Persisted {
		c.Send(Message{Step: StepRefused, Reason: "its last-good file can't be written"})
		return fmt.Errorf("handing over: what is served can't be filed")
	}
	listeners := dp.Listeners()
	c.SetDeadline(time.Now().Add(HandoverTimeout))
	if err := sendParts(c, stepListeners, listeners); err != nil {
		return fmt.Errorf("handing over listeners: %w", err)
	}
	if err := c.Send(Message{Step: StepHanded, Serves: s.Serving, Unhealthy: s.Unhealthy}); err != nil {
		return fmt.Errorf("handing over listeners: %w", err)
	}
	if _, err := Expect(c, StepReady); err != nil {
		return fmt.Errorf("waiting for the successor: %w", err)
	}
	flows := dp.Suspend()
	err := sendParts(c, stepFlows, flows)
	if err == nil {
		err = c.Send(Message{Step: stepFlowed})
	}
	if err == nil {
		_, err = Expect(c, stepServing)
	}
	if err != nil {
		dp.Resume()
		return fmt.Errorf("handing over flows: %w", err)
	}
	dp.Yield()
	p.Logger.Info("handed over", "sockets", len(listeners), "flows", len(flows))
	return nil
}

// ReportOpen says what is open until nothing is, ctx ends, or the successor has. It returns true if nothing is.
func ReportOpen(ctx context.Context, c *wire.Conn, dp dataplane.Heritable) bool {
	var told dataplane.Open
	heard := true
	tick := time.NewTicker(PollInterval)
	defer tick.Stop()
	for {
		open := dp.Open()
		if heard && !reflect.DeepEqual(open, told) {
			c.SetDeadline(time.Now().Add(StepTimeout))
			heard = c.Send(Message{Step: StepOpen, Open: &open}) == nil
			c.SetDeadline(time.Time{})
			told = open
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

// TransferLock tells the successor that it serves alone, and hands it the lock: between this process and it there is no
// moment at which a third one could have that.
func (p *Process) TransferLock(c *wire.Conn, dp dataplane.Heritable, held *os.File) {
	open := dp.Open()
	m, files := Message{Step: StepYours, Open: &open}, []int(nil)
	if held != nil {
		m.Parts, files = []string{"lock"}, []int{int(held.Fd())}
	}
	c.SetDeadline(time.Now().Add(StepTimeout))
	if err := c.Send(m, files...); err != nil {
		p.Logger.Error("the successor has died", "err", err)
	}
}

// Reject tells one who wants to take over that it can't.
func Reject(c *wire.Conn) {
	defer c.Close()
	c.SetDeadline(time.Now().Add(StepTimeout))
	if _, _, err := Receive(c); err == nil {
		c.Send(Message{Step: StepRefused, Reason: "this process leaves; start the next one when it has ended"})
	}
}
