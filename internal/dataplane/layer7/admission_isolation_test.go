package layer7

import (
	"context"
	"net/netip"
	"slices"
	"testing"

	"fairlead.dev/fairlead/internal/model/lb"
)

// loadedServer reports a fixed Load and records the refusals.
type loadedServer struct {
	Server
	load     Load
	refusals map[lb.TenantID]Refusal
}

func (s *loadedServer) Load(context.Context) (Load, error) { return s.load, nil }

func (s *loadedServer) Refuse(_ context.Context, refusals map[lb.TenantID]Refusal) error {
	s.refusals = refusals
	return nil
}

func TestLimitOfOwnerDoesNotCloseSharedPort(t *testing.T) {
	tenant := &lb.Snapshot{Limits: lb.Limits{Connections: 5}, Routes: []*lb.Route{{}}}
	in := &lb.Config{Tenants: map[lb.TenantID]*lb.Snapshot{"owner": tenant, "guest": tenant}}
	shared := &Listener{
		ID:    lb.FrontendID{Tenant: "owner"},
		Bind:  netip.MustParseAddrPort("192.0.2.1:80"),
		Hosts: []*lb.Host{{Tenant: "guest"}},
	}
	atLimit := TenantLoad{SharedConnections: 5}
	server := &loadedServer{load: Load{Tenants: map[lb.TenantID]TenantLoad{"owner": atLimit, "guest": atLimit}}}

	d := &Dataplane{o: Options{Server: server}}
	d.limitSettings.Store(newLimitSettings(in, &Config{Listeners: []*Listener{shared}}))
	if err := d.limitOnce(t.Context(), &limiters{}); err != nil {
		t.Fatal(err)
	}

	if server.refusals["owner"].Connections || !server.refusals["guest"].Connections {
		t.Errorf("got the refusals %+v, want one for the guest only", server.refusals)
	}
}

func TestOvershootingTenantDoesNotBlockSmallOne(t *testing.T) {
	a := &admission{}
	a.decide(quotaOf(0), nil, Load{}, 1000)

	small := connectionsFrom("192.0.2.2", 0, 9)
	open := map[lb.TenantID][]connection{"a": connectionsFrom("192.0.2.1", 0, 5000), "b": small}
	load := Load{Tenants: map[lb.TenantID]TenantLoad{"a": {Requests: 50_000}}}
	v := a.decide(quotaOf(0), open, load, 1000)

	_, isRefused := v.refusals["b"]
	if isRefused || slices.ContainsFunc(small, func(c connection) bool { return v.resets[c] }) {
		t.Errorf("the small tenant got the refusal %+v or lost a connection", v.refusals["b"])
	}
	if !v.refusals["a"].Connections || !v.refusals["a"].Requests {
		t.Errorf("the large tenant got the refusal %+v, want one for connections and requests", v.refusals["a"])
	}
}

func TestFloodOfSharedPortKeepsConnectionsOfOthers(t *testing.T) {
	a := &admission{}
	a.decide(quotaOf(0), nil, Load{}, 1000)

	own := connectionsFrom("192.0.2.2", 0, 100)
	neighbor := connectionsFrom("192.0.2.3", 0, minClientShare)
	shared := slices.Concat(connectionsFrom("192.0.2.1", 0, 5000), neighbor)
	v := a.decide(quotaOf(0), map[lb.TenantID][]connection{"b": own, sharedListener: shared}, Load{}, 1000)

	if len(v.refusals) > 0 || slices.ContainsFunc(slices.Concat(own, neighbor), func(c connection) bool { return v.resets[c] }) {
		t.Errorf("got the refusals %+v, or another client lost a connection", v.refusals)
	}
}

func TestTenantAtItsLimitDoesNotResetClientsOfSharedPorts(t *testing.T) {
	cdn := connectionsFrom("192.0.2.1", 0, 400)
	open := map[lb.TenantID][]connection{"a": connectionsFrom("192.0.2.2", 0, 800), sharedListener: cdn}
	v := (&admission{}).decide(quotaOf(0), open, Load{}, 1000)

	if slices.ContainsFunc(cdn, func(c connection) bool { return v.resets[c] }) {
		t.Error("a client of the shared port lost a connection")
	}
}

func TestOneClientCannotFillOwnAddressOfTenant(t *testing.T) {
	a := &admission{perClient: 20}
	established := connectionsFrom("192.0.2.1", 0, 20)
	a.decide(quotaOf(50), map[lb.TenantID][]connection{"a": established}, Load{}, 1000)

	excess := connectionsFrom("192.0.2.1", 20, 80)
	neighbor := connectionsFrom("192.0.2.2", 0, 20)
	open := map[lb.TenantID][]connection{
		"a": slices.Concat(neighbor, excess, established),
		"b": connectionsFrom("192.0.2.1", 100, 20),
	}
	v := a.decide(quotaOf(50), open, Load{}, 1000)

	if len(v.resets) != len(excess) || slices.ContainsFunc(excess, func(c connection) bool { return !v.resets[c] }) {
		t.Errorf("got %d resets, want exactly the %d newest connections of the large client", len(v.resets), len(excess))
	}
	if len(v.refusals) > 0 || v.usage["a"].Open != 40 {
		t.Errorf("got the refusals %+v and the usage %+v, want none and 40 open", v.refusals, v.usage["a"])
	}
}
