//go:build e2e

package nftables

import (
	"net/netip"
	"time"

	"fairlead.dev/fairlead/internal/dataplane/segment"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/netfilter/nft"
	"golang.org/x/sys/unix"
)

// Compare checks the nftables table for external changes and repairs them. Outside tests, this
// happens at most once a minute.
func (d *Dataplane) Compare() error {
	d.mu.Lock()
	commits := d.kernel.commits
	d.mu.Unlock()
	return d.compare(commits)
}

// TerminateAfterClose simulates closing the data plane while a conntrack scan still has n
// connections to terminate. It returns how many of them the scan terminates.
func (d *Dataplane) TerminateAfterClose(n int) int {
	q := &flowQueue{toTerminate: make([]flow, n)}
	for i := range q.toTerminate {
		q.toTerminate[i].protocol = unix.IPPROTO_TCP
	}
	d.terminator.process(q, time.Now(), &scanResult{})
	return len(q.toTerminate)
}

// StartSYNProxy protects ports as if they were flooded.
func (d *Dataplane) StartSYNProxy(ports ...lb.Socket) error {
	p := newSYNProxy(d.log, d.layout, d.conns, d.limiter.table.serves)
	if err := p.createTable(); err != nil {
		return err
	}
	return p.renew(ports, nil)
}

// BuildSYN returns an IP packet with a TCP SYN.
func BuildSYN(from, to netip.AddrPort) []byte { return segment.Build(from, to, nft.SYN, 0) }

// OnFlood calls hook whenever the limiter is about to protect a flooded port. Call it before Apply.
func (d *Dataplane) OnFlood(hook func()) {
	proxy := d.limiter.flood.proxy
	serves := proxy.serves
	proxy.serves = func(at lb.Socket) bool {
		defer hook()
		return serves(at)
	}
}
