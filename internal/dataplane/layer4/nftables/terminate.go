package nftables

import (
	"log/slog"
	"net/netip"
	"time"

	"fairlead.dev/fairlead/internal/util/wake"
	"golang.org/x/sys/unix"
)

const (
	// reprobeDelay is the time between the two invalid TCP segments that the data plane sends to a
	// target to terminate an idle connection. The target's replies trigger the resets. Linux answers
	// such segments at most every 500 ms.
	reprobeDelay = 600 * time.Millisecond
	// terminatedRetention is how long a terminated connection stays in conntrack, so that both ends
	// receive a reset. After each packet, the kernel's timeout for closed connections applies instead.
	terminatedRetention = 5 * time.Second
	// terminateTimeout limits the time that one scan spends terminating connections, which takes one
	// netlink request each. The next scan handles the rest.
	terminateTimeout = time.Second
)

// flowQueue holds the conntrack entries that one scan has decided to change.
type flowQueue struct {
	toTerminate, toDelete []flow
	// toMark and toUnmark hold the flows in which to set and clear markTargetFailed.
	toMark, toUnmark []flow
}

// terminator carries out the decisions of a scan: it resets connections, and deletes and marks conntrack
// entries. It owns the connections that wait for a second probe. Only the goroutine that scans
// conntrack uses it, so it needs no lock.
type terminator struct {
	log  *slog.Logger
	conn conntrackWriter
	// probe is prober.probe.
	probe func(from, to netip.AddrPort) error
	// done is closed when the data plane closes.
	done <-chan struct{}

	terminated []terminatedFlow
}

// terminatedFlow is a terminated connection whose target still needs a second probe.
type terminatedFlow struct {
	flow      flow
	reprobeAt time.Time
}

// process resets the TCP connections in q.toTerminate, and deletes or marks the entries of all other
// queued flows. It stops after terminateTimeout or when the data plane closes, and then removes the
// remaining flows from q.toTerminate. It records in result when it needs the next scan.
func (t *terminator) process(q *flowQueue, now time.Time, result *scanResult) {
	end := time.Now().Add(terminateTimeout)
	shouldStop := func() bool {
		result.timedOut = result.timedOut || wake.Pending(t.done) || time.Now().After(end)
		return result.timedOut
	}

	for i := range q.toTerminate {
		f := &q.toTerminate[i]
		if shouldStop() {
			q.toTerminate = q.toTerminate[:i]
			break
		}
		if f.protocol != unix.IPPROTO_TCP {
			q.toDelete = append(q.toDelete, *f)
			continue
		}
		if err := f.terminate(t.conn); err != nil {
			t.log.Warn("failed to terminate connection", "client", f.client.String(), "err", err)
			continue
		}
		t.probe(f.vip, f.client)
		t.probe(f.replyDestination, f.replySource)
	}

	for i := range q.toDelete {
		if shouldStop() {
			break
		}
		if err := q.toDelete[i].delete(t.conn); err != nil {
			t.log.Warn("failed to delete conntrack entry", "client", q.toDelete[i].client.String(), "err", err)
		}
	}

	t.reprobe(q.toTerminate, now, result)
	t.writeFailureMarks(q.toUnmark, 0, shouldStop)
	t.writeFailureMarks(q.toMark, markTargetFailed, shouldStop)
}

// reprobe finishes resetting idle connections that were terminated. The rules can send a reset only in
// response to a packet, and the target's reply to the first probe may have become the client's reset. After
// reprobeDelay, reprobe therefore provokes another reply, which is answered with a reset for the target. It
// also records in result when the next probe is due.
func (t *terminator) reprobe(justTerminated []flow, now time.Time, result *scanResult) {
	for _, f := range justTerminated {
		if f.protocol == unix.IPPROTO_TCP {
			t.terminated = append(t.terminated, terminatedFlow{flow: f, reprobeAt: now.Add(reprobeDelay)})
		}
	}

	kept := t.terminated[:0]
	for _, c := range t.terminated {
		if c.reprobeAt.After(now) {
			kept = append(kept, c)
			result.active = true
			result.scheduleBy(c.reprobeAt)
			continue
		}
		t.probe(c.flow.replyDestination, c.flow.replySource)
	}
	clear(t.terminated[len(kept):])
	t.terminated = kept
}

// writeFailureMarks sets or clears markTargetFailed in the conntrack entries of flows, as value says. The bit keeps a
// new connection from the same client port from following the old entry to a failed or draining target.
func (t *terminator) writeFailureMarks(flows []flow, value mark, shouldStop func() bool) {
	for _, f := range flows {
		if shouldStop() {
			return
		}
		mask := markTargetFailed | f.mark&markClientReset
		if err := f.setMark(t.conn, mask, value, replaceWhenClosed()); err != nil {
			t.log.Warn("failed to mark conntrack entry", "client", f.client.String(), "err", err)
		}
	}
}
