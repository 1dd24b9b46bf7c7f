package proxy

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"fairlead.dev/fairlead/internal/proxy/control"
	"fairlead.dev/fairlead/internal/proxy/report"
	"fairlead.dev/fairlead/internal/util/wake"
)

// ErrRemoved, as the cause of the cancellation of Run's context, says that the caller will remove the
// proxy's rules. The proxy then withdraws its addresses and BGP routes instead of keeping them for a restart.
var ErrRemoved = errors.New("the proxy is being removed from its host")

// Run serves until ctx is done or the proxy is decommissioned. In the first case, it closes the
// listeners and drains connections for up to ShutdownTimeout, and the proxy stays registered in the
// hub.
func (p *Proxy) Run(ctx context.Context) error {
	p.o.Logger.Info("starting proxy", "proxy", p.o.Name, "pool", p.o.Pool, "instanceID", p.instanceID, "dataplane", p.o.Dataplane.Name())
	if p.o.LocalAddresses != nil {
		local, err := p.o.LocalAddresses()
		if err != nil {
			return err
		}
		p.o.local = local
	}

	// The lock outlasts the last connection. A new process would not know the connections of this
	// one, and would report drains as complete too early.
	unlock, err := p.lockStateDir(ctx)
	if err != nil {
		return err
	}
	defer unlock()

	if err := p.o.purgePreviousDataplane(ctx); err != nil {
		return errors.Join(err, p.close(ctx, 0))
	}

	if p.o.Tunnels != nil {
		stopTunnels := p.o.Tunnels.Start(func() { wake.Signal(p.self.WakeReporter) })
		defer stopTunnels() // They outlast the connections.
	}

	request, err := p.serve(ctx)
	if request != nil {
		return errors.Join(err, p.finishDecommission(ctx, request))
	}
	return errors.Join(err, p.close(ctx, p.o.ShutdownTimeout))
}

// lockStateDir fails if another process of this proxy is running. If the directory is unusable, it
// only logs the error, so that the proxy can still serve traffic.
func (p *Proxy) lockStateDir(ctx context.Context) (unlock func(), err error) {
	if p.o.StateDir == "" {
		return func() {}, nil
	}

	lock, err := control.Lock(ctx, p.o.StateDir, p.o.Name, control.LockTimeout)
	switch {
	case err == nil:
		return func() { lock.Close() }, nil
	case errors.Is(err, control.ErrLocked):
		return nil, fmt.Errorf("%w; stop the running proxy or use a different --name", err)
	case ctx.Err() != nil:
		return nil, err
	}
	p.o.Logger.Error("failed to lock the state directory; make sure that no other process runs with the same --name", "err", err)
	return func() {}, nil
}

// serve runs the loop and the reporter until ctx is done, or until a decommission request has drained
// the connections. It returns that request, if any. The data planes are idle afterwards.
func (p *Proxy) serve(ctx context.Context) (*decommissionRequest, error) {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	l := p.load()

	// Shutdown does not wait for the watches, because they may be sleeping between retries.
	go p.o.Source.Watch(ctx, p.inbox, p.self)
	go p.verifier.Run(ctx)
	if p.o.Monitor != nil {
		go p.o.Monitor.Run(ctx, func() { wake.Signal(p.self.WakeReporter) })
		go l.diagnose(ctx)
	}
	if p.o.LocalAddresses != nil {
		go l.watchLocalAddresses(ctx)
	}
	if len(p.o.Repairers) > 0 {
		go l.watchRepairs(ctx)
	}
	if p.o.ReplyRoutingError != nil {
		go l.watchError(ctx, p.o.ReplyRoutingError, l.setReplyRoutingError)
	}

	var running sync.WaitGroup
	var loopErr error
	stopAnnouncer := p.startAnnouncer() // It must have its saved settings before the loop calls it.
	running.Go(func() {
		loopErr = l.run(ctx)
		stop()
	})
	running.Go(func() { l.reporter.Run(ctx) })
	running.Go(func() { report.NewLease(l.reporter).Run(ctx) })

	request := p.handleRequests(ctx, l)

	stop()
	if request != nil || errors.Is(context.Cause(ctx), ErrRemoved) {
		stopAnnouncer(ExitDecommissioned)
	} else {
		stopAnnouncer(ExitStopped)
	}
	running.Wait()
	l.flush()
	return request, loopErr
}

// close shuts down both data planes, and lets connections drain for up to timeout.
func (p *Proxy) close(ctx context.Context, timeout time.Duration) error {
	p.o.Logger.Info("stopping proxy", "proxy", p.o.Name)
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), timeout)
	defer cancel()

	var closing sync.WaitGroup
	var httpErr error
	if p.o.HTTP != nil {
		closing.Go(func() { httpErr = p.o.HTTP.Close(ctx) })
	}
	layer4Err := p.o.Dataplane.Close(ctx)
	closing.Wait()

	err := errors.Join(layer4Err, httpErr)
	if errors.Is(err, context.DeadlineExceeded) {
		p.o.Logger.Warn("shutdown timeout expired; closed the remaining connections", "timeout", timeout)
		return nil
	}
	return err
}
