package ipam

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/model/diagnostic"
)

func byPort(t testing.TB, ranges ...string) Pool {
	p := pool(t, "public", 1, ranges...)
	p.ByPort, p.SharingPolicy = true, SharingAny
	return p
}

func hostsPool(ports string) Pool {
	r, err := ParsePortRange(ports)
	if err != nil {
		panic(err)
	}
	return Pool{Name: "public", Created: time.Unix(1, 0), ByPort: true, SharingPolicy: SharingAny, MaxPerTenant: Unlimited, Hosts: "edge", HostPorts: r}
}

// allocateAll mimics the manager's allocator: it calls Decide and applies the result until nothing
// changes, then releases the allocations that the LoadBalancer no longer needs. It returns the
// final Decision, with the actions applied along the way recorded in its Steps.
func allocateAll(l *Allocations, n Request) Decision {
	d, wrote := l.Decide(n, nil), map[string]Action{}
	for tries := 0; !d.IsUnchanged() && !d.IsPending(); tries++ {
		if tries == 10 {
			panic(fmt.Sprintf("decisions for %s do not converge: %+v", n.Ref, d))
		}
		for _, s := range d.Steps {
			if s.Action != Keep {
				l.Set(s.Entry)
				wrote[s.Entry.Name] = s.Action
			}
		}
		d = l.Decide(n, nil)
	}
	for i, s := range d.Steps {
		d.Steps[i].Action = cmp.Or(wrote[s.Entry.Name], s.Action)
	}
	for _, e := range d.Surplus {
		removeHolders(l, e, Entry{Holders: []Holder{{Ref: n.Ref}}})
	}
	return d
}

func names(d Decision) string {
	var out []string
	for _, s := range d.Steps {
		out = append(out, s.Entry.Name)
	}
	return strings.Join(out, " ")
}

func TestKeyNameRoundTrip(t *testing.T) {
	v4, v6 := netip.MustParseAddr("192.0.2.20"), netip.MustParseAddr("fd00::7")
	for name, w := range map[string]Key{
		"192.0.2.20":                 {Address: v4},
		"fd00-0-0-0-0-0-0-7":         {Address: v6},
		"192.0.2.20.tcp.443":         {Address: v4, Port: Port{"TCP", 443}},
		"fd00-0-0-0-0-0-0-7.udp.53":  {Address: v6, Port: Port{"UDP", 53}},
		"hosts-edge.ipv4.tcp.20001":  {Address: netip.IPv4Unspecified(), Hosts: "edge", Port: Port{"TCP", 20001}},
		"hosts-a.b-c.ipv6.sctp.9999": {Address: netip.IPv6Unspecified(), Hosts: "a.b-c", Port: Port{"SCTP", 9999}},
	} {
		if got := w.Name(); got != name {
			t.Errorf("%+v is named %s, want %s", w, got, name)
		}
		if got, err := ParseName(name); err != nil || got != w {
			t.Errorf("ParseName(%s) = %+v, %v; want %+v", name, got, err, w)
		}
	}
	for _, bad := range []string{"", "x", "192.0.2.20.tcp", "192.0.2.20.tcp.0", "192.0.2.20.TCP.80", "192.0.2.20.tcp.080", "192.0.2.20.tcp.65536", "hosts-edge.tcp.80", "hosts-edge.ipv5.tcp.80", "0.0.0.0.tcp.80"} {
		if w, err := ParseName(bad); err == nil {
			t.Errorf("ParseName(%q) = %+v, want an error", bad, w)
		}
	}
}

func TestReservedAndUsedPortsFallBackToNextPool(t *testing.T) {
	shared, dedicated := byPort(t, "192.0.2.1/32"), pool(t, "dedicated", 2, "192.0.2.10-192.0.2.20")
	shared.ReservedPorts, dedicated.MaxPerTenant = []int32{80}, 1
	l := New()
	l.SetPools([]Pool{shared, dedicated})

	system := newRequest("fairlead-system", "ingress", 80)
	system.Owner.Tenant, system.Owner.System = "", true
	for _, step := range []struct {
		request Request
		want    string
	}{
		{newRequest("a", "early", 80), "192.0.2.10"},
		{system, "192.0.2.1.tcp.80"},
		{newRequest("a", "second", 80), clusterv1.ReasonQuotaExceeded},
		{newRequest("a", "database", 5432), "192.0.2.1.tcp.5432"},
		{newRequest("b", "database", 5432), "192.0.2.11"},
	} {
		step.request.Pools = []string{shared.Name, dedicated.Name}
		if d := allocateAll(l, step.request); cmp.Or(d.Reason, names(d)) != step.want {
			t.Errorf("%s: got %+v, want %s", step.request.Ref, d, step.want)
		}
	}
}

func TestPortNumberOfExternalLoadBalancerHasOneTenant(t *testing.T) {
	shared := byPort(t, "192.0.2.1/32")
	shared.ReservedPorts, shared.ExternalLoadBalancer = []int32{443}, true
	l := New()
	l.SetPools([]Pool{shared})

	for _, step := range []struct {
		request        Request
		protocol, want string
	}{
		{newRequest("a", "udp", 53), "UDP", "192.0.2.1.udp.53"},
		{newRequest("b", "tcp", 53), "TCP", clusterv1.ReasonPortInUse},
		{newRequest("a", "tcp", 53), "TCP", "192.0.2.1.tcp.53"},
		{newRequest("b", "quic", 443), "UDP", clusterv1.ReasonPortNotPermitted},
	} {
		step.request.Pools = []string{shared.Name}
		step.request.Ports[0].Protocol = step.protocol
		if d := allocateAll(l, step.request); cmp.Or(d.Reason, names(d)) != step.want {
			t.Errorf("%s: got %+v, want %s", step.request.Ref, d, step.want)
		}
	}
}

func TestPerPortAllocation(t *testing.T) {
	l := New()
	l.SetPools([]Pool{byPort(t, "192.0.2.0/31")})
	if d := allocateAll(l, newRequest("a", "x", 80, 443)); names(d) != "192.0.2.0.tcp.443 192.0.2.0.tcp.80" {
		t.Fatalf("unexpected decision: %+v", d)
	}
	// Another tenant shares the address if its ports differ, and gets another address if they
	// conflict.
	if d := allocateAll(l, newRequest("b", "y", 8080)); names(d) != "192.0.2.0.tcp.8080" {
		t.Fatalf("unexpected decision: %+v", d)
	}
	if d := allocateAll(l, newRequest("b", "z", 443, 8080)); names(d) != "192.0.2.1.tcp.443 192.0.2.1.tcp.8080" {
		t.Fatalf("unexpected decision: %+v", d)
	}
	// TCP and UDP ports with the same number do not conflict.
	udp := newRequest("c", "dns")
	udp.Ports = []Port{{"UDP", 443}}
	if d := allocateAll(l, udp); names(d) != "192.0.2.0.udp.443" {
		t.Fatalf("unexpected decision: %+v", d)
	}
	// The port is in use on all addresses. The message suggests a fix and names no other tenant's
	// objects.
	d := allocateAll(l, newRequest("c", "late", 443))
	if !d.IsPending() || d.Reason != clusterv1.ReasonPortInUse || !strings.Contains(d.Message, "Use other ports") || strings.Contains(d.Message, "LoadBalancer") {
		t.Fatalf("unexpected decision: %+v", d)
	}
	specific := newRequest("c", "late", 443)
	specific.Addresses = []netip.Addr{netip.MustParseAddr("192.0.2.0")}
	if d := allocateAll(l, specific); !d.IsPending() || d.Message != "Port TCP/443 of 192.0.2.0 is held by another tenant. Use another port or address." {
		t.Fatalf("unexpected decision: %+v", d)
	}
	if c := l.CountsOf("public"); c.Allocated != 6 || c.Releasing != 0 || c.Free != 2*65535-5 {
		t.Fatalf("%+v", c)
	}
	if u := l.UsageOf("b"); u.Addresses != 2 || u.Ports != 3 || u.LoadBalancers != 2 || u.PerPool["public"] != 3 {
		t.Fatalf("%+v", u)
	}
	// A released port becomes available as soon as its Address object is deleted, even if other ports
	// of the same IP address are still allocated.
	d = allocateAll(l, newRequest("a", "x", 80))
	if names(d) != "192.0.2.0.tcp.80" || len(d.Surplus) != 1 || d.Surplus[0].Name != "192.0.2.0.tcp.443" {
		t.Fatalf("unexpected decision: %+v", d)
	}
	if d := allocateAll(l, specific); !d.IsPending() || !strings.Contains(d.Message, "still being released by another tenant") {
		t.Fatalf("unexpected decision: %+v", d)
	}
	l.Delete("192.0.2.0.tcp.443")
	if d := allocateAll(l, specific); names(d) != "192.0.2.0.tcp.443" {
		t.Fatalf("unexpected decision: %+v", d)
	}
}

func TestPortsStayOnTheirAddress(t *testing.T) {
	l := New()
	l.SetPools([]Pool{byPort(t, "192.0.2.0/30")})
	allocateAll(l, newRequest("a", "first", 80))
	allocateAll(l, newRequest("b", "x", 80, 81))
	if l.Delete("192.0.2.0.tcp.80"); names(allocateAll(l, newRequest("b", "x", 80, 81))) != "192.0.2.1.tcp.80 192.0.2.1.tcp.81" {
		t.Fatal("the LoadBalancer moved to a freed address, want it to stay")
	}
	// New ports are added on the same address. A conflict affects only the conflicting port.
	allocateAll(l, newRequest("a", "second", 82))
	taken := newRequest("a", "third", 83)
	taken.Addresses = []netip.Addr{netip.MustParseAddr("192.0.2.1")}
	allocateAll(l, taken)
	d := allocateAll(l, newRequest("b", "x", 80, 82, 83))
	if names(d) != "192.0.2.1.tcp.80 192.0.2.1.tcp.82" || d.Reason != clusterv1.ReasonPortInUse || !strings.Contains(d.Message, "TCP/83 of 192.0.2.1") {
		t.Fatalf("unexpected decision: %+v", d)
	}
	// The LoadBalancer gets a new address if none of its ports is available on the current one.
	if d := allocateAll(l, newRequest("b", "x", 83)); names(d) != "192.0.2.0.tcp.83" || len(d.Surplus) != 2 {
		t.Fatalf("unexpected decision: %+v", d)
	}
	// A recreated LoadBalancer gets its old ports back while they are still being released.
	for _, e := range l.HeldBy(Ref{"b", "x"}) {
		e.Phase = Releasing
		l.Set(e)
	}
	if d := allocateAll(l, newRequest("b", "x", 80, 82)); names(d) != "192.0.2.1.tcp.80 192.0.2.1.tcp.82" {
		t.Fatalf("unexpected decision: %+v", d)
	}
}

func TestWholeAddressAndPortEntriesConflict(t *testing.T) {
	l := New()
	l.SetPools([]Pool{byPort(t, "192.0.2.0/31")})
	allocateAll(l, newRequest("a", "x", 80))
	// The pool switches to allocating whole addresses.
	whole := pool(t, "public", 1, "192.0.2.0/31")
	l.SetPools([]Pool{whole})
	if d := allocateAll(l, newRequest("b", "y", 80)); names(d) != "192.0.2.1" {
		t.Fatalf("unexpected decision: %+v", d)
	}
	specific := newRequest("b", "z", 443)
	specific.Addresses = []netip.Addr{netip.MustParseAddr("192.0.2.0")}
	if d := allocateAll(l, specific); !d.IsPending() || d.Reason != clusterv1.ReasonAddressInUse {
		t.Fatalf("unexpected decision: %+v", d)
	}
	if c := l.CountsOf("public"); c.Free != 0 || c.Allocated != 2 {
		t.Fatalf("%+v", c)
	}
	l.Delete("192.0.2.0.tcp.80")
	if d := allocateAll(l, specific); names(d) != "192.0.2.0" {
		t.Fatalf("unexpected decision: %+v", d)
	}
	l.SetPools([]Pool{byPort(t, "192.0.2.0/31")})
	if d := allocateAll(l, newRequest("c", "n", 8080)); !d.IsPending() || d.Reason != clusterv1.ReasonPortInUse {
		t.Fatalf("unexpected decision: %+v", d)
	}
}

func TestHostPorts(t *testing.T) {
	one, other := netip.MustParseAddr("192.0.2.20"), netip.MustParseAddr("fd00::20")
	l := New()
	l.SetPools([]Pool{hostsPool("20000-20009")})
	if d := allocateAll(l, newRequest("a", "x", 20001)); names(d) != "hosts-edge.ipv4.tcp.20001" || !d.Steps[0].Entry.IsHostPort() {
		t.Fatalf("unexpected decision: %+v", d)
	}
	if d := allocateAll(l, newRequest("a", "low", 80, 20002)); !d.IsPending() || d.Reason != clusterv1.ReasonPortNotPermitted || !strings.Contains(d.Message, "20000-20009") {
		t.Fatalf("unexpected decision: %+v", d)
	}
	if d := allocateAll(l, newRequest("b", "y", 20001)); !d.IsPending() || d.Message != "Port TCP/20001 on the hosts of proxy pool edge is held by another tenant. Use another port." {
		t.Fatalf("unexpected decision: %+v", d)
	}
	if d := allocateAll(l, newRequest("a", "z", 20001)); !d.IsPending() || !strings.Contains(d.Message, "held by LoadBalancer x") {
		t.Fatalf("unexpected decision: %+v", d)
	}
	if c := l.CountsOf("public"); c.Free != 9 || c.Allocated != 1 {
		t.Fatalf("%+v", c)
	}
	if u := l.UsageOf("a"); u.Addresses != 0 || u.Ports != 1 || u.LoadBalancers != 1 {
		t.Fatalf("%+v", u)
	}
	// Requesting one host's address allocates the port on all hosts.
	l.SetHosts(map[string][]netip.Addr{"edge": {one}}, nil)
	specific := newRequest("b", "y", 20002)
	specific.Addresses = []netip.Addr{one}
	if d := allocateAll(l, specific); names(d) != "hosts-edge.ipv4.tcp.20002" || d.Reason != "" {
		t.Fatalf("unexpected decision: %+v", d)
	}
	if d := allocateAll(l, specific); !d.IsUnchanged() || d.Reason != "" {
		t.Fatalf("unexpected decision: %+v", d)
	}
	// A pool of proxy host addresses offers IPv6 only if a proxy host has an IPv6 address.
	both := newRequest("b", "both", 20003)
	both.Families, both.RequireAllFamilies = []Family{IPv4, IPv6}, true
	if d := allocateAll(l, both); !d.IsPending() || d.Reason != clusterv1.ReasonFamilyNotInPool {
		t.Fatalf("unexpected decision: %+v", d)
	}
	l.SetHosts(map[string][]netip.Addr{"edge": {one, other}}, nil)
	if d := allocateAll(l, both); names(d) != "hosts-edge.ipv4.tcp.20003 hosts-edge.ipv6.tcp.20003" {
		t.Fatalf("unexpected decision: %+v", d)
	}
	// Existing allocations survive a smaller port range and the loss of all hosts.
	l.SetHosts(nil, nil)
	l.SetPools([]Pool{hostsPool("20008-20009")})
	for _, n := range []Request{newRequest("a", "x", 20001), specific, both} {
		if d := allocateAll(l, n); !d.IsUnchanged() {
			t.Fatalf("unexpected decision: %+v", d)
		}
	}
	if d := allocateAll(l, newRequest("a", "x", 20001, 20002)); names(d) != "hosts-edge.ipv4.tcp.20001" || d.Reason != clusterv1.ReasonPortNotPermitted {
		t.Fatalf("unexpected decision: %+v", d)
	}
	// The class and the address pool must use the same proxy pool.
	elsewhere := newRequest("c", "n", 20008)
	elsewhere.ProxyPool = "internal"
	if d := allocateAll(l, elsewhere); !d.IsPending() || d.Reason != clusterv1.ReasonNotSupported || !strings.Contains(d.Message, "pool edge") {
		t.Fatalf("unexpected decision: %+v", d)
	}
}

// A port on the proxy hosts can be allocated for IPv4 before the hosts' addresses are known. If the
// hosts turn out to be IPv6-only, the port is reallocated for IPv6, provided that the LoadBalancer
// accepts either IP family.
func TestHostPortsMoveToHostFamily(t *testing.T) {
	v4, v6 := netip.MustParseAddr("192.0.2.200"), netip.MustParseAddr("2001:db8::200")
	only := func(a netip.Addr) map[string][]netip.Addr { return map[string][]netip.Addr{"edge": {a}} }
	l := New()
	pool := hostsPool("20000-20009")
	pool.MaxPerTenant = 1
	l.SetPools([]Pool{pool})
	web := newRequest("a", "web", 20001)
	allocateAll(l, web)

	l.SetHosts(nil, only(v4))
	if d := allocateAll(l, web); !d.IsUnchanged() || names(d) != "hosts-edge.ipv4.tcp.20001" {
		t.Fatalf("unexpected decision: %+v", d)
	}
	l.SetHosts(only(v6), only(v4))
	if d := allocateAll(l, web); !d.IsUnchanged() || names(d) != "hosts-edge.ipv4.tcp.20001" {
		t.Fatalf("unexpected decision: %+v", d)
	}
	four := web
	four.Families = []Family{IPv4}
	l.SetHosts(only(v6), nil)
	if d := l.Decide(four, nil); !d.IsUnchanged() || names(d) != "hosts-edge.ipv4.tcp.20001" {
		t.Fatalf("explicit IPv4 request: got %+v, want no change", d)
	}
	d := allocateAll(l, web)
	if names(d) != "hosts-edge.ipv6.tcp.20001" || len(d.Surplus) != 1 || d.Surplus[0].Name != "hosts-edge.ipv4.tcp.20001" || d.Reason != "" {
		t.Fatalf("unexpected decision: %+v", d)
	}
	l.Delete("hosts-edge.ipv4.tcp.20001")
	if d := l.Decide(web, nil); !d.IsUnchanged() || names(d) != "hosts-edge.ipv6.tcp.20001" || len(d.Surplus) > 0 {
		t.Fatalf("after freeing the IPv4 port: got %+v, want no change", d)
	}

	// When the hosts switch to IPv6, the LoadBalancer keeps its IPv4 port if the IPv6 port is taken.
	l = New()
	l.SetPools([]Pool{hostsPool("20000-20009")})
	allocateAll(l, web)
	l.SetHosts(only(v6), nil)
	allocateAll(l, newRequest("b", "first", 20001))
	if d := allocateAll(l, web); !d.IsUnchanged() || names(d) != "hosts-edge.ipv4.tcp.20001" {
		t.Fatalf("unexpected decision: %+v", d)
	}
}

// A PreferDualStack LoadBalancer releases its port in an IP family when no proxy host has an
// address of that family, and allocates the port again when one does.
func TestPreferDualStackFollowsHostFamilies(t *testing.T) {
	v4, v6 := netip.MustParseAddr("192.0.2.200"), netip.MustParseAddr("2001:db8::200")
	edge := func(all ...netip.Addr) map[string][]netip.Addr { return map[string][]netip.Addr{"edge": all} }
	const four, six = "hosts-edge.ipv4.tcp.20001", "hosts-edge.ipv6.tcp.20001"
	l := New()
	pool := hostsPool("20000-20009")
	pool.MaxPerTenant = 2
	l.SetPools([]Pool{pool})
	web := newRequest("a", "web", 20001)
	for _, c := range []struct {
		required    bool
		hosts, away map[string][]netip.Addr
		want        string
	}{
		{false, nil, nil, four + " " + six},
		{false, edge(v4), edge(v6), four + " " + six},
		{true, edge(v4), nil, four + " " + six},
		{false, edge(v4), nil, four},
		{false, edge(v4), nil, four}, // The IPv6 port, which is being released, is not allocated again.
		{false, edge(v4, v6), nil, four + " " + six},
		{false, edge(v6), nil, six},
		{false, edge(v4), nil, four}, // The hosts switch from only IPv6 to only IPv4.
	} {
		withFamilies(c.required, IPv4, IPv6)(&web)
		l.SetHosts(c.hosts, c.away)
		for range 2 {
			if d := allocateAll(l, web); names(d) != c.want || d.Reason != "" || d.MissingFamily {
				t.Fatalf("hosts %v, inactive %v: got %+v, want %s", c.hosts, c.away, d, c.want)
			}
		}
		if c.want == six {
			l.Delete(four)
		}
	}

	// The LoadBalancer keeps its current IP family if its port is already taken in the other IP
	// family.
	l = New()
	l.SetPools([]Pool{hostsPool("20000-20009")})
	l.SetHosts(edge(v6), nil)
	withFamilies(false, IPv4, IPv6)(&web)
	allocateAll(l, web)
	l.SetHosts(edge(v4), nil)
	allocateAll(l, newRequest("b", "first", 20001))
	if d := allocateAll(l, web); names(d) != six || d.Reason != clusterv1.ReasonPortInUse {
		t.Fatalf("unexpected decision: %+v", d)
	}
}

func TestPortQuotas(t *testing.T) {
	for name, c := range map[string]struct {
		quota     Quota
		perTenant int
		want      string
	}{
		"ports":        {Quota{Unlimited, Unlimited, 2}, Unlimited, "spec.quota.ports"},
		"addresses":    {Quota{Unlimited, 1, Unlimited}, Unlimited, "spec.quota.addresses"},
		"maxPerTenant": {NoQuota, 2, "holds 2 ports of pool public, and the limit is 2"},
	} {
		t.Run(name, func(t *testing.T) {
			l := New()
			p := byPort(t, "192.0.2.0/30")
			p.MaxPerTenant = c.perTenant
			l.SetPools([]Pool{p})
			allocateAll(l, newRequest("other", "x", 443))
			n := func(name string, ports ...int32) Request {
				n := newRequest("a", name, ports...)
				n.Owner.Quota = c.quota
				return n
			}
			if d := allocateAll(l, n("x", 80, 81)); len(d.Steps) != 2 {
				t.Fatalf("unexpected decision: %+v", d)
			}
			d := allocateAll(l, n("y", 443))
			if !d.IsPending() || d.Reason != clusterv1.ReasonQuotaExceeded || !strings.Contains(d.Message, c.want) {
				t.Fatalf("unexpected decision: %+v", d)
			}
			// Replacing a port needs no additional quota.
			if c.want != "holds 2 ports of pool public, and the limit is 2" {
				if d := allocateAll(l, n("x", 80, 82)); names(d) != "192.0.2.0.tcp.80 192.0.2.0.tcp.82" {
					t.Fatalf("unexpected decision: %+v", d)
				}
			}
		})
	}
}

func TestFrozenPoolKeepsPorts(t *testing.T) {
	l := New()
	l.SetPools([]Pool{byPort(t, "192.0.2.0/30")})
	allocateAll(l, newRequest("a", "x", 80, 81))
	l.SetFrozen(map[string]diagnostic.Problem{"public": {Reason: clusterv1.ReasonHubChanged, Message: "the hub has changed"}})
	if d := allocateAll(l, newRequest("a", "x", 81, 82)); names(d) != "192.0.2.0.tcp.80 192.0.2.0.tcp.81" || len(d.Surplus) > 0 || d.Reason != clusterv1.ReasonHubChanged {
		t.Fatalf("unexpected decision: %+v", d)
	}
	if d := allocateAll(l, newRequest("b", "y", 90)); !d.IsPending() || d.Reason != clusterv1.ReasonHubChanged {
		t.Fatalf("unexpected decision: %+v", d)
	}
	if got := l.Adopt(Key{Address: netip.MustParseAddr("192.0.2.3"), Port: Port{"TCP", 80}}, []Claim{{Proxy: "p", ProxyPool: "edge", Key: Key{Address: netip.MustParseAddr("192.0.2.3"), Port: Port{"TCP", 80}}, Holder: Holder{Ref: Ref{"b", "z"}, Ports: []Port{{"TCP", 80}}}}}, Peers{}); got.Action != Create || got.Entry.Name != "192.0.2.3.tcp.80" || !slices.Equal(got.Entry.Holders[0].Ports, []Port{{"TCP", 80}}) {
		t.Fatalf("%+v", got)
	}
	// A proxy reports serving a whole address, but the hub allocates it by port. That is a conflict.
	if got := l.Adopt(Key{Address: netip.MustParseAddr("192.0.2.0")}, []Claim{{Proxy: "p", ProxyPool: "edge", Key: Key{Address: netip.MustParseAddr("192.0.2.0")}, Holder: Holder{Ref: Ref{"b", "z"}, Ports: []Port{{"TCP", 99}}}}}, Peers{}); got.Action != Keep || len(got.Conflicting) != 1 {
		t.Fatalf("%+v", got)
	}
}

func TestUDPSkipsPoolThatOffersOnlyTCP(t *testing.T) {
	shared := byPort(t, "198.19.0.1/32")
	shared.OnlyTCP = true
	l := New()
	l.SetPools([]Pool{shared, pool(t, "dedicated", 2, "198.19.1.1/32")})

	for protocol, want := range map[string]string{"TCP": "198.19.0.1.tcp.53", "UDP": "198.19.1.1"} {
		n := newRequest("a", protocol, 53)
		n.Pools = []string{"public", "dedicated"}
		n.Ports[0].Protocol = protocol
		if got := names(allocateAll(l, n)); got != want {
			t.Errorf("%s got %q, want %q", protocol, got, want)
		}
	}
}
