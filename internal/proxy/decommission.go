package proxy

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"time"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/lb"
	"fairlead.dev/fairlead/internal/proxy/checkpoint"
	"fairlead.dev/fairlead/internal/proxy/hotrestart"
	"fairlead.dev/fairlead/internal/proxy/hotrestart/wire"
	"fairlead.dev/fairlead/internal/proxy/report"
)

// A goodbye, which a restart is not. Whoever asks for it connects to the socket of the hand-over; decommission_client.go is that side.
//
//	asks                               running process
//	leave, timeout, force ───────────▶ asks the hub, and says no if that is away
//	                                   serves nothing new, removes its file, tells the hub that it leaves
//	   ◀──── open, again and again     until its last connection has ended, or they are cut
//	                                   empties the data plane
//	left ◀──────────────────────────── phase Left; its process ends
//
// Once it has begun, nobody can undo it, and who asked need not wait. If it dies in between it has not left: the manager waits for
// it, and its next process serves what the hub says.

const (
	// elderWithin is how long an older process of this proxy may take to cut what it has open.
	elderWithin = 10 * time.Second
	// drainLeast is the shortest drain: 0 means that nothing is ever cut.
	drainLeast = time.Millisecond
)

// purger is a data plane of which something outlives its process.
type purger interface{ Purge() error }

// goodbye is one in progress.
type goodbye struct {
	conn   *wire.Conn
	asked  hotrestart.Message
	unlock func()
	// open is why it can't be said that nothing is open any more.
	open error
}

// refusesLeave says why this process doesn't leave; empty: it does.
func (p *Proxy) refusesLeave(ctx context.Context, m hotrestart.Message) string {
	if m.Proxy != p.o.Name {
		return fmt.Sprintf("it is proxy %s, not %s", p.o.Name, m.Proxy)
	}
	if m.Force {
		return ""
	}
	if err := p.last().Check(ctx); err != nil {
		return err.Error()
	}
	return ""
}

// leaves serves nothing any more, and returns when nothing is open, or all that is left is to be cut. ctx ends early what it waits for.
func (p *Proxy) leaves(ctx context.Context, g *goodbye, l *loop, w *writers, next *hotrestart.Listener) {
	log := p.o.Logger
	log.Info("proxy leaves", "proxy", p.o.Name, "timeout", g.asked.Timeout)
	if release, ok := l.hold(ctx); ok {
		l.boundDrains(ctx, g.asked.Timeout)
		release()
	}
	p.own.Decommission()
	waiting, cancel := context.WithTimeout(ctx, g.asked.Timeout)
	defer cancel()
	tick := time.NewTicker(hotrestart.PollInterval)
	defer tick.Stop()
	for over := false; !over; {
		open, began := int64(0), false
		ran := l.do(waiting, func() {
			open, began = closing(p.o.Dataplane.Observe()), l.state != nil && l.state.Leaving
		})
		if over = !ran || began && open == 0; over {
			break
		}
		g.progress(open)
		select {
		case <-waiting.Done():
			over = true
		case c := <-next.Conns():
			go hotrestart.Reject(c)
		case <-tick.C:
		}
	}
	next.Close()
	p.cutElder(ctx, g)
	w.stop()
}

// progress tells who asked what is open; whether that hears it matters to nobody.
func (g *goodbye) progress(open int64) {
	g.conn.SetDeadline(time.Now().Add(hotrestart.StepTimeout))
	g.conn.Send(hotrestart.Message{Step: hotrestart.StepOpen, Count: open})
}

// cutElder has the process before this one cut what it has open still.
func (p *Proxy) cutElder(ctx context.Context, g *goodbye) {
	if p.before == nil {
		return
	}
	select {
	case <-p.before.Done:
		return
	default:
	}
	if err := p.before.Conn.Send(hotrestart.Message{Step: hotrestart.StepLeave}); err != nil {
		p.o.Logger.Warn("the process before this one can't be told that the proxy leaves", "err", err)
	}
	select {
	case <-p.before.Done:
	case <-time.After(elderWithin):
		g.open = errors.New("an older process of this proxy still has open connections: end it, and run this again")
	case <-ctx.Done():
		g.open = errors.New("the process was told to end while an older one of this proxy still had open connections: end that, and run this again")
	}
}

// hearLeave is cutElder's other end.
func (p *Proxy) hearLeave(ctx context.Context, c *wire.Conn, cut func()) {
	for ctx.Err() == nil {
		m, files, err := hotrestart.Receive(c)
		hotrestart.CloseFiles(files)
		switch {
		case err == nil && m.Step == hotrestart.StepLeave:
			p.cut.Store(true)
			cut()
			return
		case err != nil && !errors.Is(err, os.ErrDeadlineExceeded):
			return
		}
		select { // A deadline of what was sent passed.
		case <-ctx.Done():
		case <-time.After(hotrestart.PollInterval):
		}
	}
}

// finish empties the data plane, says that the proxy has left, and tells who asked. The loop and the writers have ended.
func (p *Proxy) finish(ctx context.Context, g *goodbye) error {
	defer g.conn.Close()
	defer g.unlock()
	ctx = context.WithoutCancel(ctx)
	errs := []error{g.open}
	errs = append(errs, purge(p.o.Dataplane), p.close(ctx))
	if p.o.StateDir != "" {
		errs = append(errs, checkpoint.NewWriter(p.o.env.Disk, p.o.StateDir, checkpoint.Header{Proxy: p.o.Name}).Remove())
	}
	err := errors.Join(errs...)
	if err == nil {
		err = p.last().Publish(ctx, g.asked.Force)
	}
	last := hotrestart.Message{Step: hotrestart.StepLeft, Force: g.asked.Force}
	if err != nil {
		last.Reason = err.Error()
	}
	g.conn.SetDeadline(time.Now().Add(hotrestart.StepTimeout))
	if failed := g.conn.Send(last); failed != nil {
		p.o.Logger.Debug("who asked this proxy to leave did not wait", "err", failed)
	}
	return err
}

// purge takes away what outlives the process of a data plane. One that lives in its process has let go of its own.
func purge(dp dataplane.Dataplane) error {
	_, inside := dp.(dataplane.Heritable)
	if d, ok := dp.(purger); ok && !inside {
		return d.Purge()
	}
	return nil
}

func (p *Proxy) last() report.Departure {
	return report.Departure{Hub: p.o.Hub, Name: p.o.Name, HubUID: p.inbox.HubUID(), Logger: p.o.Logger}
}

// closing counts what is open of what is no longer served.
func closing(o dataplane.Observation) (n int64) {
	for _, open := range o.Closing {
		n += open
	}
	return n
}

// boundDrains lets nothing that is removed from now on run longer than timeout. The loop is held.
func (l *loop) boundDrains(ctx context.Context, timeout time.Duration) {
	if l.applied == nil {
		return
	}
	next := boundDrains(l.applied, timeout)
	if _, err := l.o.Dataplane.Apply(ctx, next, lb.Diff(l.applied, next)); err != nil {
		l.log.Warn("what is open is cut at the very end", "err", err)
		return
	}
	l.applied = next
}

// boundDrains is p with no drain longer than timeout.
func boundDrains(p *lb.Program, timeout time.Duration) *lb.Program {
	timeout = max(timeout, drainLeast)
	out := *p
	out.Tenants = make(map[lb.TenantID]*lb.Snapshot, len(p.Tenants))
	for id, t := range p.Tenants {
		bounded := *t
		bounded.Pools = maps.Clone(t.Pools)
		for id, pool := range t.Pools {
			if pool.DrainTimeout == 0 || pool.DrainTimeout > timeout {
				short := *pool
				short.DrainTimeout = timeout
				bounded.Pools[id] = &short
			}
		}
		out.Tenants[id] = &bounded
	}
	return &out
}
