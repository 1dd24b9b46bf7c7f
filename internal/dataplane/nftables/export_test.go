//go:build e2e

package nftables

import (
	"time"

	"golang.org/x/sys/unix"
)

// Compare immediately runs the full drift check, which normally runs at most once a minute.
func (d *Dataplane) Compare() error {
	d.mu.Lock()
	commits := d.guarded.commits
	d.mu.Unlock()
	return d.compare(commits)
}

// TerminateAfterClose simulates a scan that has n connections queued when the data plane closes. It
// returns how many of them the scan terminates.
func (d *Dataplane) EndAfterClose(n int) int {
	s := &sweep{d: d, now: time.Now(), cut: make([]flow, n)}
	for i := range s.cut {
		s.cut[i].protocol = unix.IPPROTO_TCP
	}
	s.act()
	return len(s.cut)
}
