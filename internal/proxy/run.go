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
	r     *report.Reporter
	stops func()
	all   sync.WaitGroup
}

func (w *writers) start(ctx context.Context) {
	ctx, w.stops = context.WithCancel(ctx)
	w.all.Go(func() { w.r.Run(ctx) })
	w.all.Go(func() { report.NewLease(w.r).Run(ctx) })
}

// stop waits for pending writes to finish and for the checkpoint to be flushed.
func (w *writers) stop() {
	if w.stops != nil {
		w.stops()
		w.all.Wait()
		w.stops = nil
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
	log.Info("starting proxy", "proxy", p.o.Name, "pool", p.o.Pool, "instanceID", p.boot, "dataplane", p.o.Dataplane.Name())
	before, held, err := p.process.Start(ctx)
	if err != nil {
		return err
	}
	running, stop := context.WithCancel(ctx)
	defer stop()
	var l *loop
	if p.before = before; before != nil {
		defer before.Conn.Close()
		l = p.load(hotStarted, before.Unhealthy())
	} else {
		l = p.load(coldStarted, nil)
	}
	var checkpointApplied <-chan struct{}
	if l.filed != nil {
		checkpointApplied = l.first
	}
	// Shutdown does not wait for the watches, because they may be sleeping between retries.
	go p.o.Source.Watch(running, p.inbox, p.own)
	go p.verifier.Run(running)
	if p.o.Probe != nil {
		go l.diagnose(running)
	}
	looped := make(chan error, 1)
	go func() {
		err := l.run(running)
		stop()
		looped <- err
	}()

	if before != nil {
		held, err = p.process.TakeOver(running, before, checkpointApplied, l.do)
	}
	if err == nil {
		if p.o.Alone != nil {
			p.o.Alone()
		}
		err = p.reign(running, l, held, looped)
	} else {
		stop()
		if before != nil {
			before.Conn.Close() // Let the old process resume without waiting for this one to exit.
		}
		select {
		case e := <-looped:
			err = errors.Join(err, e)
		case <-time.After(max(p.o.ShutdownTimeout, time.Second)):
			return fmt.Errorf("%w; the data plane is not responding", err) // Close would block too.
		}
	}
	stop()
	if p.goodbye != nil {
		return errors.Join(err, <-looped, p.finish(ctx, p.goodbye))
	}
	err = errors.Join(err, p.close(ctx))
	if p.heir != nil {
		p.heir.Close()
	}
	return err
}

// runActive reports to the hub until the loop exits, a new process takes over or the proxy is
// decommissioned.
func (p *Proxy) reign(ctx context.Context, l *loop, held *os.File, looped <-chan error) error {
	unlock := func() {
		if held != nil {
			held.Close()
		}
	}
	w := &writers{r: l.reporter}
	w.start(ctx)
	var next *hotrestart.Listener
	switch p.o.Dataplane.(type) {
	case dataplane.Heritable, purger: // Other data planes have nothing to hand over or clean up.
		if p.o.StateDir != "" {
			next = p.process.Listen()
		}
	}
	var rested <-chan time.Time
	for {
		arrived := next.Conns()
		if rested != nil {
			arrived = nil
		}
		select {
		case err := <-looped:
			w.stop()
			unlock()
			p.leave = next
			return err
		case <-rested:
			rested = nil
		case c := <-arrived:
			came, err := p.process.Handshake(ctx, c, p.refusesLeave)
			if err != nil {
				p.o.Logger.Warn("handshake on the hot restart socket failed", "err", err)
				c.Close()
				continue
			}
			if came.Step == hotrestart.StepLeave {
				p.goodbye = &goodbye{conn: c, asked: came, unlock: unlock}
				p.leaves(ctx, p.goodbye, l, w, next)
				return nil
			}
			dp := p.o.Dataplane.(dataplane.Heritable)
			release, ok := l.hold(ctx)
			if !ok {
				c.Close()
				continue
			}
			w.stop()
			snapshot := hotrestart.Snapshot{Persisted: w.r.Persisted(), Serving: l.state != nil && l.state.Fence == nil, Unhealthy: l.verdicts().Unhealthy()}
			if err := p.process.HandOver(c, dp, snapshot); err != nil {
				p.o.Logger.Error("hot restart failed; this process keeps serving", "err", err)
				c.Close()
				w.start(ctx)
				release()
				rested = time.After(hotrestart.RetryDelay)
				continue
			}
			next.Close()
			l.follow()
			release()
			if p.o.HandedOver != nil {
				p.o.HandedOver()
			}
			p.process.TransferLock(c, dp, held)
			unlock()
			p.remain(ctx, c, dp)
			p.heir = c
			if !p.cut.Load() { // When decommissioning, Run closes c later to signal that no connections remain.
				c.Close()
			}
			return nil
		}
	}
}

// drainAfterRestart waits for this process's connections to close after a new process has taken
// over.
func (p *Proxy) remain(ctx context.Context, c *wire.Conn, dp dataplane.Heritable) {
	if p.o.HandoverTimeout > 0 {
		var cancel func()
		ctx, cancel = context.WithTimeout(ctx, p.o.HandoverTimeout)
		defer cancel()
	}
	ctx, cut := context.WithCancel(ctx)
	defer cut()
	go p.hearLeave(ctx, c, cut)
	if !hotrestart.ReportOpen(ctx, c, dp) {
		p.o.Logger.Info("closing remaining connections after hot restart: drain timed out or the process is stopping")
	}
}

// close shuts down the data plane. A process that starts in the meantime receives the counts of
// open connections.
func (p *Proxy) close(ctx context.Context) error {
	log := p.o.Logger
	log.Info("stopping proxy", "proxy", p.o.Name)
	timeout := p.o.ShutdownTimeout
	if p.goodbye != nil || p.cut.Load() {
		timeout = 0
	}
	closing, cancel := context.WithTimeout(context.WithoutCancel(ctx), timeout)
	defer cancel()
	closed := make(chan error, 1)
	go func() { closed <- p.o.Dataplane.Close(closing) }()
	defer p.leave.Close()
	for {
		select {
		case err := <-closed:
			if errors.Is(err, context.DeadlineExceeded) {
				log.Warn("shutdown timeout expired; closed the remaining connections", "timeout", timeout)
				err = nil
			}
			return err
		case c := <-p.leave.Conns():
			go func() {
				defer c.Close()
				dp := p.o.Dataplane.(dataplane.Heritable)
				if m, err := p.process.Handshake(closing, c, p.refusesLeave); err != nil || m.Step != hotrestart.StepHello {
					return
				}
				open := dp.Open()
				if c.Send(hotrestart.Message{Step: hotrestart.StepYours, Open: &open}) == nil {
					hotrestart.ReportOpen(closing, c, dp)
				}
			}()
		}
	}
}
