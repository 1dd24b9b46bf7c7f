package nftables

import (
	"errors"
	"runtime"
	"time"

	"fairlead.dev/fairlead/internal/netfilter/nl"
	"golang.org/x/sys/unix"
)

const (
	// settleDelay is the delay between an nftables update and the next conntrack scan, so that the
	// scan includes connections that were just being set up.
	settleDelay = 20 * time.Millisecond
	// The interval between conntrack scans backs off from minScanInterval to maxScanInterval while
	// the connection counts do not change.
	minScanInterval = 250 * time.Millisecond
	maxScanInterval = 2 * time.Second
	// idleScanInterval is the interval between conntrack scans when nothing is draining, but open
	// connections still carry marks that the configuration no longer uses. The scans detect when
	// those marks can be reused.
	idleScanInterval = 30 * time.Second
	// The pause after a conntrack scan is at least scanPauseFactor times the scan's CPU time, which
	// limits scans to about 3% of a core. The lower flushPauseFactor applies while the entries of a
	// failed target still have to be deleted.
	scanPauseFactor  = 30
	flushPauseFactor = 3
)

// watch counts draining connections and reverts changes that other programs make to the nftables
// table, until the data plane is closed.
func (d *Dataplane) watch() {
	runtime.LockOSThread() // CPU time is measured per thread.
	defer runtime.UnlockOSThread()
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	driftTicker := time.NewTicker(driftCheckInterval)
	defer driftTicker.Stop()
	reuseTicker := time.NewTicker(reuseInterval)
	defer reuseTicker.Stop()
	pause, took := minScanInterval, time.Duration(0)
	var next, ended time.Time // next is zero while no scan is scheduled.
	for {
		select {
		case <-d.done:
			return
		case now := <-driftTicker.C:
			d.checkDrift(now)
			d.releaseDirectDrains()
			continue
		case <-reuseTicker.C:
			d.flushReusedPorts()
			continue
		case <-d.drains.scanRequests:
			pause = minScanInterval
			soon := latest(time.Now().Add(settleDelay), ended.Add(d.pauseFactor()*took))
			if next.IsZero() || soon.Before(next) || time.Until(next) < settleDelay {
				next = soon
				timer.Reset(time.Until(next))
			}
			continue
		case <-timer.C:
		}
		began := threadCPUTime()
		result := d.scan(time.Now())
		took, ended, next = threadCPUTime()-began, time.Now(), time.Time{}
		d.metrics.observeScan(took)
		switch {
		case result.changed:
			pause = minScanInterval
		default:
			pause = min(pause*2, maxScanInterval)
		}
		switch {
		case result.timedOut:
			next = ended.Add(settleDelay)
		case result.active:
			next = ended.Add(max(pause, scanPauseFactor*took))
		case result.marksInUse:
			next = ended.Add(max(idleScanInterval, scanPauseFactor*took))
		default:
			continue
		}
		if !result.due.IsZero() && result.due.Before(next) {
			next = latest(result.due, ended.Add(max(settleDelay, scanPauseFactor*took)))
		}
		timer.Reset(time.Until(next))
	}
}

func latest(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// pauseFactor returns the minimum pause before the next conntrack scan, as a multiple of the last
// scan's CPU time. The pause is shorter while the conntrack entries of a failed target still have
// to be deleted.
func (d *Dataplane) pauseFactor() time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(d.drains.flushes) > 0 {
		return flushPauseFactor
	}
	return scanPauseFactor
}

// threadCPUTime returns the CPU time that the calling thread has used.
func threadCPUTime() time.Duration {
	var u unix.Rusage
	if err := unix.Getrusage(unix.RUSAGE_THREAD, &u); err != nil {
		return 0
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// scan counts draining connections, closes those past their drain timeout, and deletes the
// conntrack entries that would keep sending UDP packets or TCP handshakes to failed targets.
// It holds the lock for one entry at a time, so that a long dump does not delay Apply.
func (d *Dataplane) scan(now time.Time) scanResult {
	s := newScan(now, d.model, d.drains, d.addresses, &d.silence)
	d.mu.Lock()
	m, mask, needed := s.prepare()
	d.mu.Unlock()

	errs := []error{s.queueUntranslated(d.conns.flows)}
	if needed {
		errs = append(errs, dumpFlows(d.conns.flows, m, mask, func(f *flow) {
			if !f.mark.isFairlead() || f.replySource == f.vip {
				return
			}
			d.mu.Lock()
			defer d.mu.Unlock()
			s.visit(f)
		}))
	}
	for _, err := range errs {
		if err != nil && !errors.Is(err, nl.ErrInterrupted) {
			d.log.Warn("failed to list conntrack entries", "err", err)
			return scanResult{active: true}
		}
		s.incompleteDump = s.incompleteDump || err != nil
	}
	d.terminator.process(&s.queue, now, &s.result)

	d.mu.Lock()
	defer d.mu.Unlock()
	if d.closed {
		return scanResult{}
	}
	result := s.finish()
	d.collectGarbage()
	return result
}
