package nftables

import (
	"net/netip"
	"sync"
	"testing"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
)

func TestSYNProxyRenewsProtectionOnlyWhileFloodContinues(t *testing.T) {
	const due = synProxyTimeout/2 - time.Second
	served := lb.Socket{Address: netip.MustParseAddr("192.0.2.1"), Protocol: lb.TCP, Port: 443}
	removed := lb.Socket{Address: served.Address, Protocol: lb.TCP, Port: 80}
	model := &tableModel{sockets: map[lb.Socket]*socket{served: {have: &route{}}}}
	p := &synProxy{serves: sharedTable{mu: &sync.Mutex{}, model: model}.serves}

	for name, c := range map[string]struct {
		at      lb.Socket
		port    protectedPort
		flooded []lb.Socket
		renewed bool
	}{
		"flood continues": {
			at:      served,
			port:    protectedPort{remaining: due, syns: unansweredCookies + 5, opened: 5},
			renewed: true,
		},
		"flood continues, and its first handshakes remain": {
			at:      served,
			port:    protectedPort{remaining: due, syns: unansweredCookies},
			flooded: []lb.Socket{served},
			renewed: true,
		},
		"not due yet": {
			at:      served,
			port:    protectedPort{remaining: synProxyTimeout / 2, syns: unansweredCookies},
			flooded: []lb.Socket{served},
		},
		"flood has ended": {
			at:   served,
			port: protectedPort{remaining: due, syns: unansweredCookies - 1},
		},
		"many real clients": {
			at:   served,
			port: protectedPort{remaining: due, syns: 10 * unansweredCookies, opened: 10 * unansweredCookies},
		},
		"only accepts cookies": {
			at:   served,
			port: protectedPort{syns: unansweredCookies},
		},
		"load balancer was removed": {
			at:      removed,
			port:    protectedPort{remaining: due, syns: unansweredCookies},
			flooded: []lb.Socket{removed},
		},
	} {
		t.Run(name, func(t *testing.T) {
			got := p.portsToRenew(map[lb.Socket]protectedPort{c.at: c.port}, c.flooded)
			if c.renewed && (len(got) != 1 || got[0] != c.at) {
				t.Errorf("got the ports %v, want %v once", got, c.at)
			}
			if !c.renewed && len(got) > 0 {
				t.Errorf("got the ports %v, want none", got)
			}
		})
	}
}
