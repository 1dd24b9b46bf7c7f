package nftables

import (
	"net/netip"
	"slices"
	"testing"
	"time"

	"fairlead.dev/fairlead/internal/netfilter/nl"
	"golang.org/x/sys/unix"
)

// fakeConntrack counts deletions. It fails updates with updateErr, unless they create the entry.
type fakeConntrack struct {
	deleted   int
	updateErr error
}

func (c *fakeConntrack) Do(kind, flags uint16, _ []byte, _ nl.Attrs) error {
	switch {
	case kind == nl.Conntrack<<8|ctDelete:
		c.deleted++
	case flags&unix.NLM_F_CREATE == 0:
		return c.updateErr
	}
	return nil
}

func TestTerminatorProbesTargetTwiceAndDeletesUDPFlows(t *testing.T) {
	client, target := netip.MustParseAddrPort("198.51.100.1:4000"), netip.MustParseAddrPort("10.0.0.1:80")
	conntrack := &fakeConntrack{}
	var probed []netip.AddrPort
	probe := func(_, to netip.AddrPort) error {
		probed = append(probed, to)
		return nil
	}
	term := &terminator{log: discardLog(), conn: conntrack, probe: probe}

	now := time.Now()
	flows := []flow{{protocol: unix.IPPROTO_TCP, client: client, replySource: target}, {protocol: unix.IPPROTO_UDP}}
	var first scanResult
	term.process(&flowQueue{toTerminate: flows}, now, &first)
	if conntrack.deleted != 1 {
		t.Errorf("deleted %d entries, want only the UDP flow", conntrack.deleted)
	}
	if !first.active || !first.due.Equal(now.Add(reprobeDelay)) {
		t.Errorf("got %+v, want another scan after %v", first, reprobeDelay)
	}

	var second scanResult
	term.process(&flowQueue{}, first.due, &second)
	if want := []netip.AddrPort{client, target, target}; !slices.Equal(probed, want) {
		t.Errorf("probed %v, want %v", probed, want)
	}
	if second.active {
		t.Error("another scan is requested after the second probe")
	}
}
