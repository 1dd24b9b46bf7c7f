package handshake

import (
	"net/netip"
	"testing"
	"time"
)

func TestTallyForgetsSamplesAndIdlePorts(t *testing.T) {
	s := sample{
		flow:   flow{port: netip.MustParseAddrPort("192.0.2.1:80"), client: netip.MustParseAddrPort("198.51.100.1:4000")},
		expiry: time.Unix(1000, 0),
	}
	counts := newTally()
	counts.add(s, failed)

	for _, step := range []struct {
		afterExpiry time.Duration
		hasSample   bool
		ports       int
	}{
		{afterExpiry: time.Millisecond, hasSample: true, ports: 1},
		{afterExpiry: deadline, ports: 1},
		{afterExpiry: idleTimeout + time.Second},
	} {
		counts.expire(s.expiry.Add(step.afterExpiry))
		if counts.has(s.flow) != step.hasSample || len(counts.outcomes()) != step.ports {
			t.Errorf("got %+v, want %+v", counts, step)
		}
	}
}
