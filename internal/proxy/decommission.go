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

// Decommissioning removes a proxy from service permanently. The client (decommission_client.go)
// requests it over the hot restart socket:
//
//	client              running process
//	decommission ─────▶ rejects the request if the hub is unreachable, unless forced
//	                    stops accepting, deletes its checkpoint, updates its status
//	◀──── connections   repeated until all connections close or the timeout expires
//	◀─ decommissioned   after clearing the data plane and setting the final phase
//
// An accepted request cannot be canceled, and the client does not have to wait. If the process
// crashes midway, the manager still waits for the proxy, and a restart serves normally.

const (
	// oldProcessTimeout is how long the process that this one replaced may take to close its
	// connections.
	elderWithin = 10 * time.Second
	// minDrainTimeout is used instead of a drain timeout of 0, which would mean no timeout.
	drainLeast = time.Millisecond
)

// purger is implemented by data planes that leave state on the host after the process exits.
type purger interface{ Purge() error }

// decommissionRequest is an accepted request to decommission the proxy.
type goodbye struct {
	conn   *wire.Conn
	asked  hotrestart.Message
	unlock func()
	// drainErr is set if an older process may still have open connections.
	open error
}

// validateDecommission returns the reason to reject the request, or "" to accept it.
func (p *Proxy) refusesLeave(ctx context.Context, m hotrestart.Message) string {
	if m.Proxy != p.o.Name {
		return fmt.Sprintf("the running process is proxy %s, not %s", p.o.Name, m.Proxy)
	}
	if m.Force {
		return ""
	}
	if err := p.last().Check(ctx); err != nil {
		return err.Error()
	}
	return ""
}

// decommission stops accepting connections. It returns when all connections have closed, the
// request's timeout expires or ctx is done.
func (p *Proxy) leaves(ctx context.Context, g *goodbye, l *loop, w *writers, next *hotrestart.Listener) {
	log := p.o.Logger
	log.Info("decommissioning proxy", "proxy", p.o.Name, "timeout", g.asked.Timeout)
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

// sendProgress sends the number of open connections to the client. It ignores errors because the
// client may have disconnected.
func (g *goodbye) progress(open int64) {
	g.conn.SetDeadline(time.Now().Add(hotrestart.StepTimeout))
	g.conn.Send(hotrestart.Message{Step: hotrestart.StepOpen, Count: open})
}

// stopOldProcess makes the process that this one replaced close its remaining connections.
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
		p.o.Logger.Warn("failed to send the decommission request to the old proxy process", "err", err)
	}
	select {
	case <-p.before.Done:
	case <-time.After(elderWithin):
		g.open = errors.New("an older process of this proxy still has open connections; stop it and rerun this command")
	case <-ctx.Done():
		g.open = errors.New("the proxy was stopped while an older process still had open connections; stop that process and rerun this command")
	}
}

// waitForDecommission runs in a replaced process. It calls abort if the new process forwards a
// decommission request.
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
		select { // Sends share this connection's deadline, so a read timeout is harmless.
		case <-ctx.Done():
		case <-time.After(hotrestart.PollInterval):
		}
	}
}

// finishDecommission clears the data plane, updates the Proxy status and replies to the client. The
// loop and the writers must have stopped.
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
		p.o.Logger.Debug("client disconnected before decommissioning finished", "err", failed)
	}
	return err
}

// purge removes the state that a data plane leaves on the host. In-process data planes are skipped
// because they clean up after themselves.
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

// countClosing returns the number of connections that are still open on removed frontends.
func closing(o dataplane.Observation) (n int64) {
	for _, open := range o.Closing {
		n += open
	}
	return n
}

// capDrainTimeouts reapplies the configuration with drain timeouts of at most timeout. The loop
// must be paused.
func (l *loop) boundDrains(ctx context.Context, timeout time.Duration) {
	if l.applied == nil {
		return
	}
	next := boundDrains(l.applied, timeout)
	if _, err := l.o.Dataplane.Apply(ctx, next, lb.Diff(l.applied, next)); err != nil {
		l.log.Warn("failed to shorten drain timeouts; remaining connections will be closed when decommissioning ends", "err", err)
		return
	}
	l.applied = next
}

// capDrainTimeouts returns a copy of p in which no drain timeout exceeds timeout.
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
