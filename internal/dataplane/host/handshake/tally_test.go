package handshake

import (
	"net/netip"
	"testing"
	"time"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/model/lb"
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

func TestSumDoesNotShowTheAddressesOfAnEarlierTenant(t *testing.T) {
	port := netip.MustParseAddrPort("192.0.2.1:80")
	tableWith := func(failures int, at int64, target string) func() (map[lb.Socket]dataplane.Outcomes, error) {
		counts := newTally()
		for range failures {
			counts.add(sample{flow: flow{port: port}, target: netip.MustParseAddrPort(target), expiry: time.Unix(at, 0)}, failed)
		}
		return func() (map[lb.Socket]dataplane.Outcomes, error) { return counts.outcomes(), nil }
	}

	sums, err := Sum(tableWith(100, 1000, "10.1.0.1:80"), tableWith(1, 1060, "10.2.0.1:80"))
	got := sums[lb.Socket{Address: port.Addr(), Protocol: lb.TCP, Port: port.Port()}]
	if err != nil || got.Failed != 101 || got.Target.String() != "10.2.0.1:80" {
		t.Errorf("got %+v, %v; want 101 failures and the later target", got, err)
	}
}
