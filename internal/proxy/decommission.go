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
// crashes midway, the manager still treats the proxy as in service, and the proxy serves traffic
// again when it restarts.

const (
	// oldProcessTimeout is how long decommissioning waits for the process from before the last hot
	// restart to close its connections.
	oldProcessTimeout = 10 * time.Second
	// minDrainTimeout is used instead of a drain timeout of 0, which would mean no timeout.
	minDrainTimeout = time.Millisecond
)

// purger is implemented by data planes that leave state on the host after the process exits.
type purger interface{ Purge() error }

type decommissionRequest struct {
	conn    *wire.Conn
	message hotrestart.Message
	unlock  func()
	// drainErr is set if the process from before the last hot restart may still have open
	// connections.
	drainErr error
}

// validateDecommission returns the reason to reject the request, or "" to accept it.
func (p *Proxy) validateDecommission(ctx context.Context, m hotrestart.Message) string {
	if m.Proxy != p.o.Name {
		return fmt.Sprintf("the running process is proxy %s, not %s", p.o.Name, m.Proxy)
	}
	if m.Force {
		return ""
	}
	if err := p.departure().Check(ctx); err != nil {
		return err.Error()
	}
	return ""
}

// decommission stops accepting connections. It returns when all connections have closed, the
// request's timeout expires or ctx is done.
func (p *Proxy) decommission(ctx context.Context, g *decommissionRequest, l *loop, w *writers, next *hotrestart.Listener) {
	log := p.o.Logger
	log.Info("decommissioning proxy", "proxy", p.o.Name, "timeout", g.message.Timeout)
	if release, ok := l.pause(ctx); ok {
		l.capDrainTimeouts(ctx, g.message.Timeout)
		release()
	}
	p.self.Decommission()
	waiting, cancel := context.WithTimeout(ctx, g.message.Timeout)
	defer cancel()
	tick := time.NewTicker(hotrestart.PollInterval)
	defer tick.Stop()
	for finished := false; !finished; {
		open, started := int64(0), false
		ran := l.do(waiting, func() {
			open, started = countClosing(l.observe()), l.state != nil && l.state.Decommissioning
		})
		if finished = !ran || started && open == 0; finished {
			break
		}
		g.sendProgress(open)
		select {
		case <-waiting.Done():
			finished = true
		case c := <-next.Conns():
			go hotrestart.Reject(c)
		case <-tick.C:
		}
	}
	next.Close()
	p.stopOldProcess(ctx, g)
	w.stop()
}

// sendProgress sends the number of open connections to the client. It ignores errors because the
// client may have disconnected.
func (g *decommissionRequest) sendProgress(open int64) {
	g.conn.SetDeadline(time.Now().Add(hotrestart.StepTimeout))
	g.conn.Send(hotrestart.Message{Step: hotrestart.StepConnections, Count: open})
}

// stopOldProcess tells the previous proxy process, if it is still draining after a hot restart, to
// close its remaining connections.
func (p *Proxy) stopOldProcess(ctx context.Context, g *decommissionRequest) {
	if p.oldProcess == nil {
		return
	}
	select {
	case <-p.oldProcess.Done:
		return
	default:
	}
	if err := p.oldProcess.Conn.Send(hotrestart.Message{Step: hotrestart.StepDecommission}); err != nil {
		p.o.Logger.Warn("failed to send the decommission request to the old proxy process", "err", err)
	}
	select {
	case <-p.oldProcess.Done:
	case <-time.After(oldProcessTimeout):
		g.drainErr = errors.New("an older process of this proxy still has open connections; stop that process and rerun this command")
	case <-ctx.Done():
		g.drainErr = errors.New("decommissioning was interrupted while a process from before the last restart of this proxy still had open connections; stop that process and rerun this command")
	}
}

// waitForDecommission runs in the old process after a hot restart. It calls abort if the new
// process forwards a decommission request.
func (p *Proxy) waitForDecommission(ctx context.Context, c *wire.Conn, abort func()) {
	for ctx.Err() == nil {
		m, files, err := hotrestart.Receive(c)
		hotrestart.CloseFiles(files)
		switch {
		case err == nil && m.Step == hotrestart.StepDecommission:
			p.skipDrain.Store(true)
			abort()
			return
		case err != nil && !errors.Is(err, os.ErrDeadlineExceeded):
			return
		}
		select { // Retry after a read timeout. It is harmless: the deadline that is set on c for sending also applies to reads.
		case <-ctx.Done():
		case <-time.After(hotrestart.PollInterval):
		}
	}
}

// finishDecommission clears the data plane, updates the Proxy status and replies to the command
// that requested the decommissioning. All other goroutines that write to the data plane or the hub
// must have stopped.
func (p *Proxy) finishDecommission(ctx context.Context, g *decommissionRequest) error {
	defer g.conn.Close()
	defer g.unlock()
	ctx = context.WithoutCancel(ctx)
	errs := []error{g.drainErr}
	errs = append(errs, purge(p.o.Dataplane), p.close(ctx))
	if p.o.StateDir != "" {
		errs = append(errs, checkpoint.NewWriter(p.o.env.Disk, p.o.StateDir, checkpoint.Header{Proxy: p.o.Name}).Remove())
	}
	err := errors.Join(errs...)
	if err == nil {
		err = p.departure().Publish(ctx, g.message.Force)
	}
	last := hotrestart.Message{Step: hotrestart.StepDecommissioned, Force: g.message.Force}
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
	_, inProcess := dp.(dataplane.HotRestarter)
	if d, ok := dp.(purger); ok && !inProcess {
		return d.Purge()
	}
	return nil
}

func (p *Proxy) departure() report.Departure {
	return report.Departure{Hub: p.o.Hub, Name: p.o.Name, HubUID: p.inbox.HubUID(), Logger: p.o.Logger}
}

// countClosing returns the number of connections that are still open on removed load balancer
// ports.
func countClosing(o dataplane.Observation) (n int64) {
	for _, open := range o.Closing {
		n += open
	}
	return n
}

// capDrainTimeouts reapplies the configuration with drain timeouts of at most timeout. The caller
// must first pause the reconcile loop.
func (l *loop) capDrainTimeouts(ctx context.Context, timeout time.Duration) {
	if l.applied == nil {
		return
	}
	next := capDrainTimeouts(l.applied, timeout)
	if _, err := l.o.Dataplane.Apply(ctx, next, lb.Diff(l.applied, next)); err != nil {
		l.log.Warn("failed to shorten drain timeouts; remaining connections will be closed when decommissioning ends", "err", err)
		return
	}
	l.applied = next
}

// capDrainTimeouts returns a copy of p in which no drain timeout exceeds timeout.
func capDrainTimeouts(p *lb.Config, timeout time.Duration) *lb.Config {
	timeout = max(timeout, minDrainTimeout)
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
