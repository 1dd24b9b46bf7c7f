package tunnel

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/ipam"
	"fairlead.dev/fairlead/internal/model/proxystate"
	"fairlead.dev/fairlead/internal/model/translate"
	"fairlead.dev/fairlead/internal/model/tunneladdr"
	"fairlead.dev/fairlead/internal/proxy/proxytest"
	"fairlead.dev/fairlead/internal/tunnel"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/sets"
)

func testKey(n byte) string { return tunnel.Key{n, 1}.String() }

func testConnectors(n byte) []v1alpha1.TunnelConnector {
	return []v1alpha1.TunnelConnector{
		{Ordinal: 0, Keys: v1alpha1.TunnelKeys{Current: testKey(n), Next: testKey(n + 1)}},
		{Ordinal: 1, Keys: v1alpha1.TunnelKeys{Current: testKey(n + 2)}},
	}
}

func testTenant(name, block string, connectors ...v1alpha1.TunnelConnector) *v1alpha1.Tenant {
	t := &v1alpha1.Tenant{ObjectMeta: metav1.ObjectMeta{Name: name, UID: types.UID(name)}}
	t.Status.Tunnel = &v1alpha1.TenantTunnel{AliasCIDR: block, Connectors: connectors}
	return t
}

func TestBlocksAreUniqueAndQuarantined(t *testing.T) {
	a, restored, c := testTenant("a", "240.1.0.0/16"), testTenant("b", "240.1.0.0/16"), testTenant("c", "")
	r, now := newRegistry(netip.MustParsePrefix("240.0.0.0/14"), []*v1alpha1.Tenant{restored, a}), time.Now()
	got := sets.New[string]()
	for _, stale := range []*v1alpha1.Tenant{restored, c, a, c, restored} {
		block, _ := r.allocate(stale, now)
		got.Insert(block.String())
	}
	if !got.Equal(sets.New("240.1.0.0/16", "240.2.0.0/16", "240.3.0.0/16")) {
		t.Fatalf("got blocks %v", got)
	}

	r.release(a.UID, now)
	if block, ok := r.allocate(testTenant("d", ""), now); ok {
		t.Errorf("%s was reused at once", block)
	}
	if block, _ := r.allocate(testTenant("d", ""), now.Add(quarantine)); block.String() != "240.1.0.0/16" {
		t.Errorf("got %s after the quarantine, want the block of a", block)
	}
}

func TestTenantCannotCopyOrChurnKeys(t *testing.T) {
	victim, attacker := testTenant("z", "", testConnectors(10)...), testTenant("a", "", testConnectors(20)...)
	r := newRegistry(netip.Prefix{}, []*v1alpha1.Tenant{victim, attacker})
	proxies := []*proxystate.Proxy{{Tunnel: &v1alpha1.ProxyTunnel{Keys: &testConnectors(30)[0].Keys}}}
	state, now := newTenantState(attacker), time.Now()
	accepts := func(key string) bool {
		value := fmt.Sprintf(`[{"ordinal":0,"keys":{"current":%q,"next":%q}}]`, testKey(20), key)
		got, rejection := state.acceptKeys(r, attacker, map[string]string{v1alpha1.AnnotationTunnelConnectors: value}, proxies, now)
		if rejection != "" && !slices.Equal(got, testConnectors(20)) {
			t.Errorf("rejecting %s changed the keys to %v", key, got)
		}
		return rejection == ""
	}

	respelled := testKey(10)[:42] + "B="
	for _, key := range []string{testKey(10), testKey(11), testKey(20), testKey(30), testKey(31), respelled, "x"} {
		if accepts(key) {
			t.Errorf("%s was accepted", key)
		}
	}
	for i := range byte(keyBurst + 1) {
		if got := accepts(testKey(100 + i)); got != (i < keyBurst) {
			t.Errorf("change %d: accepted is %t", i, got)
		}
	}
	if got, _ := state.acceptKeys(r, attacker, nil, proxies, now); got != nil {
		t.Errorf("a throttled Tenant keeps the revoked keys %v", got)
	}
}

func TestConditionNamesTheCause(t *testing.T) {
	class := proxytest.Class()
	class.ResourceVersion = "5"
	class.Status.Tunnel = &v1alpha1.ClassTunnel{
		Proxies: []v1alpha1.TunnelPeer{{Name: "p", Keys: &v1alpha1.TunnelKeys{}, Endpoint: "192.0.2.1:7981"}},
	}
	misses := func(ordinals ...int32) func(*proxystate.Proxy) {
		return func(p *proxystate.Proxy) {
			p.Reports = map[string]*v1alpha1.ProxyReport{"a": {UnreachableConnectors: ordinals}}
		}
	}
	for name, tc := range map[string]struct {
		change func(*proxystate.Proxy)
		status metav1.ConditionStatus
		text   string
	}{
		"connected":        {misses(), "True", "both"},
		"one connector":    {misses(1), "True", "fairlead-connector-1"},
		"blocked":          {misses(0, 1), "False", "192.0.2.1:7981"},
		"error":            {func(p *proxystate.Proxy) { p.Tunnel.Error = "no module" }, "False", "no module"},
		"old proxy":        {func(p *proxystate.Proxy) { p.Tunnel = nil }, "False", "upgrade"},
		"late report":      {func(p *proxystate.Proxy) { p.ReportsCurrent = false }, "Unknown", "has not reported"},
		"failed report":    {func(p *proxystate.Proxy) { p.UnconfirmedNamespaces = []string{"a"} }, "Unknown", "has not reported"},
		"keys not applied": {func(p *proxystate.Proxy) { p.Applied[proxystate.Tenants] = 4 }, "Unknown", "has not reported"},
		"no proxy":         {func(p *proxystate.Proxy) { p.Live = false }, "Unknown", "No proxy"},
	} {
		p := &proxystate.Proxy{
			Name: "p", Live: true, Renewed: true, Reported: true, ReportsCurrent: true,
			Tunnel: &v1alpha1.ProxyTunnel{}, Applied: proxystate.Vector{proxystate.Tenants: 5, proxystate.Classes: 5},
		}
		tc.change(p)
		got := evaluate(testTenant("a", "", testConnectors(1)...), 5, []poolView{{class: class, proxies: []*proxystate.Proxy{p}}})
		if got.Status != tc.status || !strings.Contains(got.Message, tc.text) {
			t.Errorf("%s: got %s %q, want %s with %q", name, got.Status, got.Message, tc.status, tc.text)
		}
	}
}

func testInputs() *inputs {
	in := &inputs{
		aliasRange:   netip.MustParsePrefix(tunneladdr.DefaultAliasRange),
		natOf:        func(string) ipam.NAT { return ipam.NAT{} },
		tenants:      []v1alpha1.Tenant{*testTenant("a", "240.1.0.0/16")},
		classes:      []*v1alpha1.LoadBalancerClass{proxytest.Class()},
		addressPools: map[string]*v1alpha1.AddressPool{"public": {ObjectMeta: metav1.ObjectMeta{Name: "public"}}},
	}
	in.classes[0].Spec.AddressPools = []string{"public"}
	for _, a := range []string{"10.0.0.1", "10.0.0.2"} {
		addresses := []netip.Addr{netip.MustParseAddr(a)}
		in.hosts = append(in.hosts, host{name: a, pool: "edge", inService: true, addresses: addresses, status: &v1alpha1.ProxyTunnel{}})
	}
	return in
}

func TestProxyKeepsAddressAndPortWhenAnotherLeaves(t *testing.T) {
	in := testInputs()
	first := newPlan(in)
	in.entries, in.classes[0].Status.Tunnel = first.entries, first.classes["edge"]
	in.entries[entryName("edge")].Status.Addresses = []clusterv1.LoadBalancerAddress{{Value: "lb.example.com"}}
	in.hosts = in.hosts[1:]

	want := first.classes["edge"].Proxies[1]
	want.Endpoint, want.HostEndpoint = "lb.example.com:7982", "10.0.0.2:7981"
	if got := newPlan(in).classes["edge"].Proxies; len(got) != 1 || got[0] != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestUnneededEntryIsRemoved(t *testing.T) {
	for name, change := range map[string]func(*inputs){
		"no tunnel":     func(in *inputs) { in.tenants = nil },
		"deleted pool":  func(in *inputs) { in.retiredPools = sets.New("public") },
		"deleted class": func(in *inputs) { in.retiredClasses = sets.New("edge") },
		"own endpoints": func(in *inputs) { in.hosts[0].status.Endpoint, in.hosts[1].status.Endpoint = "a:1", "b:1" },
	} {
		in := testInputs()
		in.entries = newPlan(in).entries
		change(in)
		if p := newPlan(in); len(p.entries)+len(p.groups) > 0 {
			t.Errorf("%s: got %+v", name, p)
		}
	}
}

func TestConnectorsDialProxyHostsDirectly(t *testing.T) {
	in := testInputs()
	in.addressPools["public"].Spec.ProxyHosts = &v1alpha1.ProxyHostsSource{Pool: "edge"}
	p := newPlan(in)
	if got := p.classes["edge"].Proxies[1].Endpoint; got != "10.0.0.2:7981" || len(p.entries) > 0 {
		t.Errorf("got endpoint %q and %d entries", got, len(p.entries))
	}
}

func TestUnusedTunnelStaysForLongestDrain(t *testing.T) {
	tenant, pools := testTenant("a", "", testConnectors(1)...), []poolView{{class: &v1alpha1.LoadBalancerClass{}}}
	for timeout, want := range map[time.Duration]time.Duration{
		time.Second:      5 * time.Minute,
		20 * time.Minute: 20 * time.Minute,
		0:                time.Hour,
	} {
		balancers := []clusterv1.LoadBalancer{{Spec: clusterv1.LoadBalancerSpec{DrainTimeout: &metav1.Duration{Duration: timeout}}}}
		state, start := newTenantState(tenant), time.Now()
		for _, elapsed := range []time.Duration{0, want, want + drainMargin} {
			if got := state.isDraining(tenant, pools, balancers, start.Add(elapsed)); got != (elapsed <= want) {
				t.Errorf("drain timeout %s: draining is %t after %s", timeout, got, elapsed)
			}
		}
	}
}

func TestFailureAffectsOnlyItsPool(t *testing.T) {
	pool := func(name string, unreachable ...int32) poolView {
		class := &v1alpha1.LoadBalancerClass{ObjectMeta: metav1.ObjectMeta{Name: name, ResourceVersion: "5"}}
		class.Status.Tunnel = &v1alpha1.ClassTunnel{
			Proxies: []v1alpha1.TunnelPeer{{Name: name, Keys: &v1alpha1.TunnelKeys{}, Endpoint: "192.0.2.1:7981"}},
		}
		return poolView{class: class, proxies: []*proxystate.Proxy{{
			Name: name, Live: true, Renewed: true, Reported: true, ReportsCurrent: true,
			Tunnel: &v1alpha1.ProxyTunnel{}, Applied: proxystate.Vector{proxystate.Tenants: 5, proxystate.Classes: 5},
			Reports: map[string]*v1alpha1.ProxyReport{"a": {UnreachableConnectors: unreachable}},
		}}}
	}
	tenant, pools := testTenant("a", "", testConnectors(1)...), []poolView{pool("open"), pool("blocked", 0, 1)}
	tenant.Spec.Tunnel = true
	tenant.Status.Conditions = []metav1.Condition{{Type: v1alpha1.ConditionTunnelConnected, Status: metav1.ConditionFalse}}
	state, start := newTenantState(tenant), time.Now()
	expectDown := func(elapsed time.Duration, want ...string) {
		t.Helper()
		tenant.Status.TunnelConnectedClasses = state.connectedClasses(tenant, 5, pools, start.Add(elapsed))
		for _, class := range []string{"open", "blocked"} {
			got := translate.TunnelFailure(tenant, class, slices.Values([]*v1alpha1.TargetGroup{}))
			if (got != nil) != slices.Contains(want, class) {
				t.Errorf("class %s: got %v, want failures in %q", class, got, want)
			}
		}
	}

	expectDown(0, "blocked")
	pools[0].proxies[0].ReportsCurrent = false
	expectDown(0, "blocked")
	expectDown(reportGrace, "open", "blocked")
}

func TestSuspendedTenantHasNoMetric(t *testing.T) {
	r, tenant := &tenantReconciler{connected: NewMetric()}, testTenant("a", "")
	r.report(tenant, unknown(""))
	tenant.Spec.Suspend = true
	r.report(tenant, unknown(""))
	if r.connected.DeleteLabelValues("a") {
		t.Error("the series still exists, so the alert fires")
	}
}

func TestNewTunnelWarnsOnlyOfLastingFailure(t *testing.T) {
	const waiting, failed, connected = v1alpha1.ReasonWaitingForConnectors, clusterv1.ReasonTunnelDown, v1alpha1.ReasonTunnelConnected
	for name, tc := range map[string]struct{ reasons, want []string }{
		"healthy":       {[]string{waiting, failed, v1alpha1.ReasonConnectorUnreachable, connected}, []string{waiting, connected}},
		"blocked":       {[]string{waiting, failed, failed, failed, failed}, []string{waiting, failed}},
		"later failure": {[]string{waiting, connected, failed}, []string{waiting, connected, failed}},
	} {
		state, now := &tenantState{}, time.Now()
		var before *metav1.Condition
		var got []string
		for _, reason := range tc.reasons {
			c := metav1.Condition{Reason: reason}
			if state.takeEvent(before, c, now) {
				got = append(got, reason)
			}
			before = &c
			now = now.Add(startupGrace / 2)
		}
		if !slices.Equal(got, tc.want) {
			t.Errorf("%s: got the events %q, want %q", name, got, tc.want)
		}
	}
}

func TestClassStaysConnectedWhileOneProxyReachesConnectors(t *testing.T) {
	class := &v1alpha1.LoadBalancerClass{ObjectMeta: metav1.ObjectMeta{Name: "edge", ResourceVersion: "5"}}
	class.Status.Tunnel = &v1alpha1.ClassTunnel{}
	pool := poolView{class: class}
	for name, unreachable := range map[string][]int32{"cut-off": {0, 1}, "healthy": nil} {
		peer := v1alpha1.TunnelPeer{Name: name, Keys: &v1alpha1.TunnelKeys{}, Endpoint: "192.0.2.1:7981"}
		class.Status.Tunnel.Proxies = append(class.Status.Tunnel.Proxies, peer)
		pool.proxies = append(pool.proxies, &proxystate.Proxy{
			Name: name, Live: true, Renewed: true, Reported: true, ReportsCurrent: true,
			Tunnel: &v1alpha1.ProxyTunnel{}, Applied: proxystate.Vector{proxystate.Tenants: 5, proxystate.Classes: 5},
			Reports: map[string]*v1alpha1.ProxyReport{"a": {UnreachableConnectors: unreachable}},
		})
	}
	tenant := testTenant("a", "", testConnectors(1)...)

	if got := evaluate(tenant, 5, []poolView{pool}).Message; !strings.Contains(got, "proxy cut-off, although one answers proxy healthy") {
		t.Errorf("got the message %q, want it to name the proxy that has the fault", got)
	}
	for _, before := range [][]string{nil, {"edge"}} {
		tenant.Status.TunnelConnectedClasses = before
		if got := newTenantState(tenant).connectedClasses(tenant, 5, []poolView{pool}, time.Now()); !slices.Equal(got, before) {
			t.Errorf("got the connected classes %q, want %q", got, before)
		}
	}
}
