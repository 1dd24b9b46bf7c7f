package proxy

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/proxy/hotrestart"
	"fairlead.dev/fairlead/internal/proxy/hotrestart/wire"
	"fairlead.dev/fairlead/internal/proxy/report"
)

// writers runs the goroutines that write to the hub and the checkpoint. They can be restarted.
type writers struct {
	r      *report.Reporter
	cancel func()
	all    sync.WaitGroup
}

func (w *writers) start(ctx context.Context) {
	ctx, w.cancel = context.WithCancel(ctx)
	w.all.Go(func() { w.r.Run(ctx) })
	w.all.Go(func() { report.NewLease(w.r).Run(ctx) })
}

// stop waits for pending writes to finish and for the checkpoint to be flushed.
func (w *writers) stop() {
	if w.cancel != nil {
		w.cancel()
		w.all.Wait()
		w.cancel = nil
	}
}

// Run serves until ctx is done, then closes the listeners and drains connections for up to
// ShutdownTimeout. The proxy stays registered in the hub.
//
// If StateDir is set and the data plane supports hot restarts, Run replaces any running process
// with the same name. When it is replaced in turn, it returns after its last connection closes or
// HandoverTimeout expires.
func (p *Proxy) Run(ctx context.Context) error {
	log := p.o.Logger
	log.Info("starting proxy", "proxy", p.o.Name, "pool", p.o.Pool, "instanceID", p.instanceID, "dataplane", p.o.Dataplane.Name())
	if p.o.LocalAddresses != nil {
		var err error
		if p.o.local, err = p.o.LocalAddresses(); err != nil {
			return err
		}
	}
	old, lock, err := p.process.Start(ctx)
	if err != nil {
		return err
	}
	running, stop := context.WithCancel(ctx)
	defer stop()
	var l *loop
	if p.oldProcess = old; old != nil {
		defer old.Conn.Close()
		l = p.load(hotStarted, old.Unhealthy())
	} else {
		l = p.load(coldStarted, nil)
	}
	var checkpointApplied <-chan struct{}
	if l.checkpointConfig != nil {
		checkpointApplied = l.first
	}
	// Shutdown does not wait for the watches, because they may be sleeping between retries.
	go p.o.Source.Watch(running, p.inbox, p.self)
	go p.verifier.Run(running)
	if p.o.Probe != nil {
		go l.diagnose(running)
	}
	if p.o.LocalAddresses != nil {
		go l.watchLocalAddresses(running)
	}
	loopDone := make(chan error, 1)
	go func() {
		err := l.run(running)
		stop()
		loopDone <- err
	}()

	if old != nil {
		lock, err = p.process.TakeOver(running, old, checkpointApplied, l.do)
	}
	if err == nil {
		if p.o.OnActive != nil {
			p.o.OnActive()
		}
		err = p.runActive(running, l, lock, loopDone)
	} else {
		stop()
		if old != nil {
			old.Conn.Close() // Let the old process resume without waiting for this one to exit.
		}
		select {
		case e := <-loopDone:
			err = errors.Join(err, e)
		case <-time.After(max(p.o.ShutdownTimeout, time.Second)):
			return fmt.Errorf("%w; the data plane is not responding", err) // Skip closing the data plane, because that call would hang too.
		}
	}
	stop()
	if p.decommissioning != nil {
		return errors.Join(err, <-loopDone, p.finishDecommission(ctx, p.decommissioning))
	}
	err = errors.Join(err, p.close(ctx))
	if p.newProcess != nil {
		p.newProcess.Close()
	}
	return err
}

// runActive reports the proxy's status to the hub until the reconcile loop exits, a new process
// takes over or the proxy is decommissioned.
func (p *Proxy) runActive(ctx context.Context, l *loop, lock *os.File, loopDone <-chan error) error {
	unlock := func() {
		if lock != nil {
			lock.Close()
		}
	}
	w := &writers{r: l.reporter}
	w.start(ctx)
	stopAnnouncer := p.startAnnouncer()
	var next *hotrestart.Listener
	switch p.o.Dataplane.(type) {
	case dataplane.HotRestarter, purger: // Other data planes have nothing to hand over or clean up.
		if p.o.StateDir != "" {
			next = p.process.Listen()
		}
	}
	var cooldown <-chan time.Time
	for {
		arrived := next.Conns()
		if cooldown != nil {
			arrived = nil
		}
		select {
		case err := <-loopDone:
			stopAnnouncer(ExitStopped)
			w.stop()
			unlock()
			p.shutdownListener = next
			return err
		case <-cooldown:
			cooldown = nil
		case c := <-arrived:
			request, err := p.process.Handshake(ctx, c, p.validateDecommission)
			if err != nil {
				p.o.Logger.Warn("handshake on the hot restart socket failed", "err", err)
				c.Close()
				continue
			}
			if request.Step == hotrestart.StepDecommission {
				p.decommissioning = &decommissionRequest{conn: c, message: request, unlock: unlock}
				p.decommission(ctx, p.decommissioning, l, w, next)
				stopAnnouncer(ExitDecommissioned)
				return nil
			}
			dp := p.o.Dataplane.(dataplane.HotRestarter)
			release, ok := l.pause(ctx)
			if !ok {
				c.Close()
				continue
			}
			w.stop()
			snapshot := hotrestart.Snapshot{Persisted: w.r.Persisted(), Serving: l.state != nil && l.state.Fence == nil, Unhealthy: l.currentHealth().Unhealthy()}
			if err := p.process.HandOver(c, dp, snapshot); err != nil {
				p.o.Logger.Error("hot restart failed; this process keeps serving", "err", err)
				c.Close()
				w.start(ctx)
				release()
				cooldown = time.After(hotrestart.RetryDelay)
				continue
			}
			next.Close()
			l.markReplaced()
			release()
			stopAnnouncer(ExitReplaced)
			if p.o.OnReplaced != nil {
				p.o.OnReplaced()
			}
			p.process.TransferLock(c, dp, lock)
			unlock()
			p.drainAfterRestart(ctx, c, dp)
			p.newProcess = c
			if !p.skipDrain.Load() { // When decommissioning, Run closes c later to signal that no connections remain.
				c.Close()
			}
			return nil
		}
	}
}

// drainAfterRestart waits for this process's connections to close after a new process has taken
// over.
func (p *Proxy) drainAfterRestart(ctx context.Context, c *wire.Conn, dp dataplane.HotRestarter) {
	if p.o.HandoverTimeout > 0 {
		var cancel func()
		ctx, cancel = context.WithTimeout(ctx, p.o.HandoverTimeout)
		defer cancel()
	}
	ctx, abort := context.WithCancel(ctx)
	defer abort()
	go p.waitForDecommission(ctx, c, abort)
	httpClosed := make(chan error, 1)
	go func() { httpClosed <- p.closeHTTP(ctx) }()
	defer func() { <-httpClosed }()
	if !hotrestart.ReportOpen(ctx, c, dp) {
		p.o.Logger.Info("closing the old process's remaining connections after a hot restart, because the drain timed out or the process is stopping")
	}
}

// closeHTTP closes the layer 7 data plane, unless that has already happened.
func (p *Proxy) closeHTTP(ctx context.Context) (err error) {
	if p.o.HTTP != nil {
		p.httpClosed.Do(func() { err = p.o.HTTP.Close(ctx) })
	}
	return err
}

// close shuts down the data plane. If a new proxy process starts during the shutdown, close tells
// it how many connections are still open.
func (p *Proxy) close(ctx context.Context) error {
	log := p.o.Logger
	log.Info("stopping proxy", "proxy", p.o.Name)
	timeout := p.o.ShutdownTimeout
	if p.decommissioning != nil || p.skipDrain.Load() {
		timeout = 0
	}
	closing, cancel := context.WithTimeout(context.WithoutCancel(ctx), timeout)
	defer cancel()
	closed := make(chan error, 1)
	go func() {
		httpClosed := make(chan error, 1)
		go func() { httpClosed <- p.closeHTTP(closing) }()
		closed <- errors.Join(p.o.Dataplane.Close(closing), <-httpClosed)
	}()
	defer p.shutdownListener.Close()
	for {
		select {
		case err := <-closed:
			if errors.Is(err, context.DeadlineExceeded) {
				log.Warn("shutdown timeout expired; closed the remaining connections", "timeout", timeout)
				err = nil
			}
			return err
		case c := <-p.shutdownListener.Conns():
			go func() {
				defer c.Close()
				dp := p.o.Dataplane.(dataplane.HotRestarter)
				if m, err := p.process.Handshake(closing, c, p.validateDecommission); err != nil || m.Step != hotrestart.StepHello {
					return
				}
				open := dp.OpenConnections()
				if c.Send(hotrestart.Message{Step: hotrestart.StepComplete, Open: &open}) == nil {
					hotrestart.ReportOpen(closing, c, dp)
				}
			}()
		}
	}
}
