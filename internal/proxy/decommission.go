package proxy

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/kube/apiretry"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/proxy/checkpoint"
	"fairlead.dev/fairlead/internal/proxy/control"
	"fairlead.dev/fairlead/internal/proxy/report"
	"fairlead.dev/fairlead/internal/util/backoff"
)

// Decommissioning removes a proxy from service permanently. The client (decommission_client.go)
// requests it over the control socket:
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
	// drainPollInterval is how often decommissioning checks whether the connections have closed.
	drainPollInterval = 200 * time.Millisecond
	// minDrainTimeout is used instead of a drain timeout of 0, which would mean no timeout.
	minDrainTimeout = time.Millisecond
)

var errHTTPNotStopped = errors.New(
	"the HTTP data plane has not confirmed that it stopped serving; stop Envoy if it runs, and rerun this command")

// purger is implemented by data planes that leave state on the host after the process exits.
type purger interface{ Purge() error }

type decommissionRequest struct {
	conn    *control.Conn
	message control.Message
	// httpErr is set if the HTTP data plane may keep serving after this process exits.
	httpErr error
}

// handleRequests serves the control socket. It returns nil when ctx is done. If it accepts a
// decommission request first, it drains the connections and returns the request.
func (p *Proxy) handleRequests(ctx context.Context, l *loop) *decommissionRequest {
	listener := p.listen()
	defer listener.Close()

	for {
		select {
		case <-ctx.Done():
			return nil
		case conn := <-listener.Conns():
			request, err := p.acceptRequest(ctx, conn)
			if err != nil {
				p.o.Logger.Warn("rejected a request on the control socket", "err", err)
				conn.Close()
				continue
			}
			p.decommission(ctx, request, l, listener)
			return request
		}
	}
}

// listen opens the control socket. It returns nil if there is no usable state directory.
func (p *Proxy) listen() *control.Listener {
	if p.o.StateDir == "" || p.o.env.Listen == nil {
		return nil
	}
	listener, err := p.o.env.Listen(p.o.StateDir, p.o.Name)
	if err != nil {
		p.o.Logger.Error("failed to listen on the control socket; to decommission the proxy, stop this process first", "err", err)
	}
	return listener
}

// acceptRequest reads a decommission request. If it is not acceptable, it tells the client why and
// returns an error.
func (p *Proxy) acceptRequest(ctx context.Context, conn *control.Conn) (*decommissionRequest, error) {
	message, err := conn.Receive(control.Timeout)
	if err != nil {
		return nil, err
	}
	if err := p.validateDecommission(ctx, message); err != nil {
		conn.Send(control.Message{Step: control.StepRejected, Reason: err.Error()})
		return nil, err
	}
	return &decommissionRequest{conn: conn, message: message}, nil
}

// validateDecommission returns why a decommission request must be rejected, or nil. Unless the request is
// forced, no external load balancer may still use the proxy, and the hub must pass Departure.Check.
func (p *Proxy) validateDecommission(ctx context.Context, m control.Message) error {
	switch {
	case m.Step != control.StepDecommission:
		return fmt.Errorf("unexpected message %q, want %q", m.Step, control.StepDecommission)
	case m.Proxy != p.o.Name:
		return fmt.Errorf("the running process is proxy %s, not %s", p.o.Name, m.Proxy)
	case m.Force:
		return nil
	}

	if self, _ := p.self.Latest(); self != nil && self.ExternalTraffic() != v1alpha1.ExternalNone {
		return fmt.Errorf("external load balancers still use this proxy; run kubectl fairlead drain proxy %s first, or use --force", p.o.Name)
	}

	retrying, cancel := context.WithTimeout(ctx, apiretry.RequestTimeout)
	defer cancel()
	return apiretry.Do(retrying, func() error { return p.departure().Check(ctx) })
}

// decommission stops accepting connections. It returns when all connections have closed, the
// request's timeout expires or ctx is done.
func (p *Proxy) decommission(ctx context.Context, request *decommissionRequest, l *loop, listener *control.Listener) {
	timeout := request.message.Timeout
	p.o.Logger.Info("decommissioning proxy", "proxy", p.o.Name, "timeout", timeout)
	l.do(ctx, func() { l.layer4.capDrainTimeouts(ctx, timeout) })
	p.self.Decommission()

	deadline := time.Now().Add(timeout)
	request.httpErr = l.waitForHTTPStop(ctx)

	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	tick := time.NewTicker(drainPollInterval)
	defer tick.Stop()
	for {
		var open int64
		var stopped bool
		ran := l.do(ctx, func() {
			open = countClosing(l.o.Dataplane.Observe().Add(l.observeHTTP()))
			request.httpErr = l.checkHTTPStopped()
			stopped = l.state != nil && l.state.Decommissioning && request.httpErr == nil
		})
		if !ran || stopped && open == 0 {
			return
		}
		request.conn.Send(control.Message{Step: control.StepConnections, Count: open}) // The client may have left.

		select {
		case <-ctx.Done():
			return
		case conn := <-listener.Conns():
			go rejectDuringDecommission(conn)
		case <-tick.C:
		}
	}
}

// waitForHTTPStop waits until the HTTP data plane confirms that it has stopped serving. Envoy outlives this
// process, and would otherwise keep its listeners. The wait lasts up to httpStallTimeout, even if the drain
// timeout is shorter.
func (l *loop) waitForHTTPStop(ctx context.Context) error {
	if !l.http.dataplane.OutlivesProxy() {
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, httpStallTimeout)
	defer cancel()
	err := errHTTPNotStopped
	for {
		l.do(ctx, func() { err = l.checkHTTPStopped() })
		if err == nil || !backoff.Sleep(ctx, drainPollInterval) {
			return err
		}
	}
}

// checkHTTPStopped returns an error if the HTTP data plane may keep serving after this process exits.
func (l *loop) checkHTTPStopped() error {
	if !l.http.dataplane.OutlivesProxy() {
		return nil
	}
	requested := l.state != nil && l.state.Decommissioning
	if !requested || !l.unconfirmed.settled() {
		return errHTTPNotStopped
	}
	return nil
}

func rejectDuringDecommission(conn *control.Conn) {
	defer conn.Close()
	if _, err := conn.Receive(control.Timeout); err == nil {
		conn.Send(control.Message{Step: control.StepRejected, Reason: "the proxy is being decommissioned; retry after its process has exited"})
	}
}

// finishDecommission clears the data plane, updates the Proxy status and replies to the command
// that requested the decommissioning. All other goroutines that write to the data plane or the hub
// must have stopped.
func (p *Proxy) finishDecommission(ctx context.Context, g *decommissionRequest) error {
	defer g.conn.Close()
	ctx = context.WithoutCancel(ctx)
	errs := []error{purge(p.o.Dataplane), p.close(ctx, 0)}
	if p.o.Tunnels != nil {
		errs = append(errs, p.o.Tunnels.Remove())
	}
	if !g.message.Force {
		errs = append(errs, g.httpErr)
	}
	if p.o.StateDir != "" {
		errs = append(errs, checkpoint.NewWriter(p.o.env.Disk, p.o.StateDir, checkpoint.Header{Proxy: p.o.Name}).Remove())
	}
	err := errors.Join(errs...)
	if err == nil {
		err = p.departure().Publish(ctx, g.message.Force)
	}
	last := control.Message{Step: control.StepDecommissioned, Force: g.message.Force}
	if err != nil {
		last.Reason = err.Error()
	}
	if failed := g.conn.Send(last); failed != nil {
		p.o.Logger.Debug("client disconnected before decommissioning finished", "err", failed)
	}
	return err
}

// purge removes the state that a data plane leaves on the host. In-process data planes are skipped
// because they clean up after themselves.
func purge(dp dataplane.Dataplane) error {
	if d, ok := dp.(purger); ok && dp.Capabilities().ForwardsInKernel {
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
