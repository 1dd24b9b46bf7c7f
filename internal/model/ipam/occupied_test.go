package ipam

import (
	"net/netip"
	"slices"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
)

// endingIn returns addresses of 192.0.2.0/24.
func endingIn(hosts ...byte) (out []netip.Addr) {
	for _, host := range hosts {
		out = append(out, netip.AddrFrom4([4]byte{192, 0, 2, host}))
	}
	return out
}

// forEachGranularity runs a test on a pool of addresses, and on a pool of ports.
func forEachGranularity(t *testing.T, addresses string, test func(*testing.T, *Allocations)) {
	for name, byPort := range map[string]bool{"addresses": false, "ports": true} {
		t.Run(name, func(t *testing.T) {
			p := pool(t, "public", 1, addresses)
			p.ByPort = byPort
			test(t, withPools(p))
		})
	}
}

// expectHost applies the decision for a request, and checks the last byte of its address.
func expectHost(t *testing.T, l *Allocations, n Request, want byte) singleDecision {
	t.Helper()
	d := apply(l, decide(l, n))
	if d.Entry.Address != endingIn(want)[0] {
		t.Fatalf("%s got %+v, want 192.0.2.%d", n.Ref, d, want)
	}
	return d
}

func TestOccupiedAddressIsSkippedUntilAllOccupantsLeave(t *testing.T) {
	forEachGranularity(t, "192.0.2.1-192.0.2.9", func(t *testing.T, l *Allocations) {
		l.SetOccupied("proxies", Hosts{Trusted: endingIn(1)})
		l.SetOccupied("nodes", Hosts{Trusted: endingIn(1, 2)})
		expectHost(t, l, newRequest("a", "first", 80), 3)

		l.SetOccupied("nodes", Hosts{})
		expectHost(t, l, newRequest("a", "second", 80), 2)
	})
}

func TestNoRequestGetsOccupiedAddress(t *testing.T) {
	forEachGranularity(t, "192.0.2.1/32", func(t *testing.T, l *Allocations) {
		l.SetOccupied("nodes", Hosts{Trusted: endingIn(1)})
		for name, edit := range map[string]func(*Request){
			"automatic": func(*Request) {},
			"requested": func(n *Request) { n.Addresses = endingIn(1) },
			"published": func(n *Request) { n.Published = endingIn(1) },
			"provider":  func(n *Request) { n.External, n.ProxyPool = true, "" },
			"hub":       func(n *Request) { n.Owner.Tenant, n.Owner.System = "", true },
		} {
			n := newRequest("a", name, 80)
			edit(&n)
			if d := decide(l, n); d.Action != wait || d.Reason == clusterv1.ReasonAddressLost {
				t.Errorf("%s: got %+v, want the request to wait", name, d)
			}
		}
	})
}

func TestPoolLimitsClaimedAddresses(t *testing.T) {
	for name, c := range map[string]struct {
		quota, maxPerTenant int
		firstFree           byte
		overLimit           []string
	}{
		"no limit":     {Unlimited, Unlimited, 15, nil},
		"exact fit":    {3, 3, 15, nil},
		"quota":        {1, 2, 13, []string{"nodes"}},
		"maxPerTenant": {Unlimited, 2, 14, []string{"nodes"}},
		"zero quota":   {0, Unlimited, 12, []string{"nodes"}},
	} {
		t.Run(name, func(t *testing.T) {
			p := pool(t, "public", 1, "192.0.2.11-192.0.2.19")
			p.MaxPerTenant = c.maxPerTenant
			l := withPools(p)

			l.SetOccupied("nodes", Hosts{Trusted: endingIn(11), Claimed: endingIn(1, 2, 12, 13, 14), Quota: c.quota})
			expectHost(t, l, newRequest("other", "web", 80), c.firstFree)
			if got := l.CountsOf("public").OverLimit; !slices.Equal(got, c.overLimit) {
				t.Errorf("over the limit: got %v, want %v", got, c.overLimit)
			}

			l.SetOccupied("nodes", Hosts{})
			if got := l.CountsOf("public"); got.Occupied > 0 || len(got.OverLimit) > 0 {
				t.Errorf("without Nodes: got %+v", got)
			}
		})
	}
}

func TestOccupantEvictsNobody(t *testing.T) {
	forEachGranularity(t, "192.0.2.1-192.0.2.9", func(t *testing.T, l *Allocations) {
		expectHost(t, l, newRequest("a", "web", 80), 1)
		l.SetOccupied("nodes", Hosts{Trusted: endingIn(1)})
		if d := expectHost(t, l, newRequest("a", "web", 80, 443), 1); d.Reason != "" {
			t.Errorf("got problem %q", d.Message)
		}
	})
}

func TestNewPoolCountsOccupiedAddresses(t *testing.T) {
	l := New()
	l.SetOccupied("nodes", Hosts{Trusted: endingIn(1, 2)})
	l.SetOccupied("elsewhere", Hosts{Trusted: endingIn(200)})
	l.SetPools([]Pool{pool(t, "public", 1, "192.0.2.1-192.0.2.9")})
	if c := l.CountsOf("public"); c.Free != 7 || c.Occupied != 2 || !slices.Equal(c.Occupants, []string{"nodes"}) {
		t.Errorf("got %+v", c)
	}
}

func TestProxyAddressIsAvailableThroughHostPool(t *testing.T) {
	hosts := pool(t, "hosts", 2)
	hosts.ByPort, hosts.Hosts, hosts.HostPorts = true, "edge", PortRange{80, 89}
	l := withPools(pool(t, "public", 1, "192.0.2.1-192.0.2.9"), hosts)
	l.SetHosts(map[string][]netip.Addr{"edge": endingIn(1)}, nil)
	l.SetOccupied("proxies", Hosts{Trusted: endingIn(1)})

	n := newRequest("a", "web", 80)
	n.Pools, n.Addresses = []string{"public", "hosts"}, endingIn(1)
	if d := decide(l, n); !d.Entry.IsHostPort() {
		t.Errorf("got %+v, want a host port", d)
	}
}

func TestPoolSkipsHubMachinesUpToItsOwnLimit(t *testing.T) {
	p := pool(t, "public", 1, "192.0.2.1-192.0.2.100")
	p.MaxPerTenant = 2
	l := withPools(p)

	var all []byte
	for last := range byte(100) {
		all = append(all, last+1)
	}
	l.SetOccupied("machines", Hosts{Claimed: endingIn(all...), InHub: true})
	expectHost(t, l, newRequest("other", "web", 80), 51)
}
