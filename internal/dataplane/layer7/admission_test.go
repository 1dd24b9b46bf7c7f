package layer7

import (
	"maps"
	"net/netip"
	"reflect"
	"slices"
	"testing"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/model/lb"
)

// connectionsFrom returns count connections from one address, starting at the given port.
func connectionsFrom(address string, firstPort, count int) (connections []connection) {
	for i := range count {
		connections = append(connections, connection{remote: netip.AddrPortFrom(netip.MustParseAddr(address), uint16(firstPort+i))})
	}
	return connections
}

func quotaOf(connections int) map[lb.TenantID]lb.Limits {
	return map[lb.TenantID]lb.Limits{"a": {Connections: connections}, "b": {}}
}

func TestAdmissionResetsOnlyNewConnectionsAboveQuota(t *testing.T) {
	a := &admission{}
	round := func(quota, open int) connectionDecision {
		return a.decide(quotaOf(quota), map[lb.TenantID][]connection{"a": connectionsFrom("192.0.2.1", 0, open)}, Load{}, 1000)
	}
	if v := round(5, 8); len(v.resets) != 0 || !v.refusals["a"].Connections {
		t.Errorf("after a restart: got %+v, want a refusal and no resets", v)
	}
	if v := round(10, 9); len(v.resets)+len(v.refusals) != 0 {
		t.Errorf("below the quota: got %+v, want no refusal and no resets", v)
	}
	if v := round(2, 9); len(v.resets) != 0 {
		t.Errorf("a lower quota reset %d connections", len(v.resets))
	}

	v := round(10, 30)
	if got, want := v.usage["a"], (dataplane.Usage{Open: 10, Limit: 10, Rejected: 20}); got != want || len(v.resets) != 20 {
		t.Errorf("got usage %+v and %d resets, want %+v", got, len(v.resets), want)
	}
	if slices.ContainsFunc(connectionsFrom("192.0.2.1", 0, 9), func(c connection) bool { return v.resets[c] }) {
		t.Error("an admitted connection was reset")
	}
}

func TestAdmissionRefusesByTenantLoad(t *testing.T) {
	for _, test := range []struct {
		name        string
		quota       int
		load, other TenantLoad
		want        Refusal
		open        int
	}{
		{name: "below the quota", quota: 10, load: TenantLoad{SharedConnections: 6, Requests: 10, BackendConnections: 20}, open: 10},
		{name: "own and shared ports add up", quota: 10, load: TenantLoad{SharedConnections: 7}, want: Refusal{Connections: true}, open: 10},
		{name: "requests", quota: 10, load: TenantLoad{Requests: 11}, want: Refusal{Requests: true}, open: 11},
		{name: "idle backends", quota: 10, load: TenantLoad{BackendConnections: 21}, want: Refusal{BackendConnections: true}, open: 3},
		{name: "most of an empty proxy", load: TenantLoad{SharedConnections: 700}, open: 703},
		{
			name:  "a share of what others leave",
			load:  TenantLoad{SharedConnections: 400},
			other: TenantLoad{Requests: 500},
			want:  Refusal{Connections: true},
			open:  403,
		},
	} {
		own := map[lb.TenantID][]connection{"a": connectionsFrom("192.0.2.1", 0, 3)}
		load := Load{Tenants: map[lb.TenantID]TenantLoad{"a": test.load, "b": test.other}}
		v := new(admission).decide(quotaOf(test.quota), own, load, 1000)
		if !reflect.DeepEqual(v.refusals["a"], test.want) || v.usage["a"].Open != test.open {
			t.Errorf("%s: got %+v and %+v, want %+v and %d open", test.name, v.refusals["a"], v.usage["a"], test.want, test.open)
		}
	}
}

func TestAdmissionLimitsClientsOfSharedPorts(t *testing.T) {
	for _, test := range []struct {
		name       string
		perClient  int
		open, want map[string]int
	}{
		{name: "a large client on an empty proxy", open: map[string]int{"192.0.2.1": 700}, want: map[string]int{"192.0.2.1": 700}},
		{
			name:      "fixed limit",
			perClient: 50,
			open:      map[string]int{"192.0.2.1": 60, "192.0.2.2": 50},
			want:      map[string]int{"192.0.2.1": 50, "192.0.2.2": 50},
		},
		{
			name: "the largest clients make room",
			open: map[string]int{"192.0.2.1": 900, "192.0.2.2": 500, "192.0.2.3": 100},
			want: map[string]int{"192.0.2.1": 350, "192.0.2.2": 350, "192.0.2.3": 100},
		},
	} {
		var open []connection
		for address, count := range test.open {
			open = append(open, connectionsFrom(address, 0, count)...)
		}
		v := (&admission{perClient: test.perClient}).decide(nil, map[lb.TenantID][]connection{sharedListener: open}, Load{}, 1000)
		for address, want := range test.want {
			kept := slices.DeleteFunc(connectionsFrom(address, 0, test.open[address]), func(c connection) bool { return v.resets[c] })
			if len(kept) != want {
				t.Errorf("%s: %s keeps %d connections, want %d", test.name, address, len(kept), want)
			}
		}
	}
}

func TestAdmissionKeepsOldestConnectionsOfIPv6Subnet(t *testing.T) {
	a := &admission{perClient: 20}
	old, recent := connectionsFrom("2001:db8::1", 0, 20), connectionsFrom("2001:db8::2", 0, 5)
	a.decide(nil, map[lb.TenantID][]connection{sharedListener: old}, Load{}, 1000)

	open := slices.Concat(recent, old, connectionsFrom("2001:db8:1::1", 0, 20))
	v := a.decide(nil, map[lb.TenantID][]connection{sharedListener: open}, Load{}, 1000)
	if len(v.resets) != len(recent) || slices.ContainsFunc(recent, func(c connection) bool { return !v.resets[c] }) {
		t.Errorf("got the resets %v, want %v", v.resets, recent)
	}
}

func TestMirrorsDivideHalfOfQuota(t *testing.T) {
	mirror := func(pool lb.PoolID) lb.Share {
		return lb.Share{Backend: lb.BackendID{Tenant: "a", Pool: pool}, Weight: 1}
	}
	pool := &lb.Pool{Group: "pods"}
	config := &lb.Config{Tenants: map[lb.TenantID]*lb.Snapshot{"a": {
		Limits: lb.Limits{Connections: 100},
		Routes: []*lb.Route{{
			Hosts:    []lb.VirtualHost{{Rules: []*lb.Rule{{Mirrors: []lb.Share{mirror("x"), mirror("y")}}}}},
			Backends: map[lb.PoolID]lb.Backend{"web": {}, "x": {}, "y": {}},
		}},
		Pools:  map[lb.PoolID]*lb.Pool{"web": pool, "x": pool, "y": pool},
		Groups: map[lb.GroupID]*lb.Group{"pods": {}},
	}}}
	compiled, _ := testCompiler(lb.AllFeatures).compile(compileInput{config: config})
	got := map[lb.PoolID]int{}
	for id, backend := range compiled.Backends {
		got[compiled.UsersOf(id)[0].Pool] = backend.MaxMirrored
	}
	if want := (map[lb.PoolID]int{"web": 0, "x": 25, "y": 25}); !maps.Equal(got, want) {
		t.Errorf("got MaxMirrored %v, want %v", got, want)
	}
}

func TestFullMemoryStopsOnlyTheLargeTenant(t *testing.T) {
	quotas := map[lb.TenantID]lb.Limits{"large": {}, "small": {}}
	tenants := map[lb.TenantID]TenantLoad{"large": {Requests: 4000}, "small": {Requests: 90}}
	for percent, want := range map[int]bool{0: false, 50: false, 72: true, 95: true} {
		load := Load{Capacity: 10_000, MemoryPercent: percent, Tenants: tenants}
		refusals := new(admission).decide(quotas, nil, load, load.Capacity).refusals
		if refusals["large"].Requests != want || refusals["small"].Requests {
			t.Errorf("with %d%% of the memory in use, got %+v", percent, refusals)
		}
	}
}

// compiledBackend takes a Route whose rules use the pool "web".
func compiledBackend(route *lb.Route) *Backend {
	route.Backends = map[lb.PoolID]lb.Backend{"web": {}}
	config := &lb.Config{Tenants: map[lb.TenantID]*lb.Snapshot{"a": {
		Routes: []*lb.Route{route},
		Pools:  map[lb.PoolID]*lb.Pool{"web": {Group: "pods"}},
		Groups: map[lb.GroupID]*lb.Group{"pods": {}},
	}}}
	compiled, _ := testCompiler(lb.AllFeatures).compile(compileInput{config: config})
	return slices.Collect(maps.Values(compiled.Backends))[0]
}

func TestCompressionKeepsTheLimitOnRequests(t *testing.T) {
	rule := &lb.Rule{Backend: lb.BackendID{Tenant: "a", Pool: "web"}, Compression: lb.Compression{Zstd: true}}
	backend := compiledBackend(&lb.Route{Hosts: []lb.VirtualHost{{Rules: []*lb.Rule{rule}}}})
	if backend.MaxRequests != defaultMaxRequests || backend.ExtraRequests != 0 {
		t.Errorf("got %+v, want the limits of a plain rule", backend)
	}
}

func TestEnlargedRequestsForUnlistedHostsCountMore(t *testing.T) {
	rule := &lb.Rule{Backend: lb.BackendID{Tenant: "a", Pool: "web"}}
	rule.RequestHeaders.Set = []lb.Header{{Name: "b", Value: "${header.a}${header.a}", Template: true}}
	if got := compiledBackend(&lb.Route{Unlisted: &lb.VirtualHost{Rules: []*lb.Rule{rule}}}).ExtraRequests; got != 2 {
		t.Errorf("got %d extra requests, want 2", got)
	}
}
