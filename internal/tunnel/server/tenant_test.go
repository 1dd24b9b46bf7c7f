package server

import (
	"net/netip"
	"slices"
	"testing"

	"fairlead.dev/fairlead/internal/model/tunneladdr"
	"fairlead.dev/fairlead/internal/tunnel"
	"fairlead.dev/fairlead/internal/tunnel/ping"
)

// simulate runs a tenant whose connectors answer with the given states, or not at all if that is Unknown.
func simulate(t *tenant, ticks int, states ...ping.State) (pings int) {
	for range ticks {
		var asked []netip.Addr
		t.tick(func(to netip.Addr, _ ping.Request) { asked = append(asked, to) })
		for _, to := range asked {
			if state := states[tunneladdr.LaneOf(to)]; state != ping.Unknown && tunneladdr.IndexOf(to) == 0 {
				t.receive(to, ping.Reply{State: state})
			}
		}
		t.steer()
		pings += len(asked)
	}
	return pings
}

func connectedTenant(phase int) *tenant {
	t := newTenant(tunnel.Tenant{Block: netip.MustParsePrefix("240.1.0.0/16")})
	t.setKeys([tunneladdr.Lanes][]tunnel.Key{{{1}, {2}}, {{3}, {4}}})
	simulate(t, 100+phase, ping.Serving, ping.Serving)
	return t
}

func TestTenantSteering(t *testing.T) {
	const silent, serving = ping.Unknown, ping.Serving
	type step struct {
		ticks         int
		first, second ping.State
	}
	for name, test := range map[string]struct {
		steps    []step
		selected int
		carrier  byte
	}{
		"a crash moves new connections":  {[]step{{16, silent, serving}}, 1, 1},
		"and later the open ones":        {[]step{{50, silent, serving}}, 1, 3},
		"a connector regains its lane":   {[]step{{60, silent, serving}, {50, serving, serving}}, 1, 1},
		"brief loss":                     {[]step{{6, silent, serving}, {50, serving, serving}}, 0, 1},
		"a starved proxy":                {[]step{{30, silent, silent}, {2, silent, serving}, {50, serving, serving}}, 0, 1},
		"a slow reconnection":            {[]step{{200, silent, silent}, {150, silent, serving}}, 1, 1},
		"a drain":                        {[]step{{5, ping.Draining, serving}}, 1, 1},
		"a drain without an alternative": {[]step{{60, serving, silent}, {50, ping.Draining, silent}}, 0, 1},
		"an exit":                        {[]step{{5, ping.Stopped, serving}}, 1, 3},
	} {
		for phase := range 100 {
			tenant := connectedTenant(phase)
			for _, s := range test.steps {
				simulate(tenant, s.ticks, s.first, s.second)
			}
			if carrier := tenant.lanes[0].carrier[0]; tenant.selected != test.selected || carrier != test.carrier {
				t.Errorf("%s, phase %d: lane %d is selected, and key %d carries lane 0", name, phase, tenant.selected, carrier)
				break
			}
		}
	}
}

func TestCutOffConnectorIsAvoidedAndReported(t *testing.T) {
	serving := ping.Reply{State: ping.Serving}
	draining := ping.Reply{State: ping.Draining}
	cutOff := ping.Reply{State: ping.Serving, CutOff: true}
	cutOffAndDraining := ping.Reply{State: ping.Draining, CutOff: true}
	for name, test := range map[string]struct {
		first, second ping.Reply
		selected      int
		firstWorks    bool
	}{
		"one is cut off":               {cutOff, serving, 1, false},
		"the Pods are down for both":   {cutOff, cutOff, 0, true},
		"a drain while they are":       {cutOffAndDraining, cutOff, 1, true},
		"a drain of the only good one": {draining, cutOff, 0, true},
	} {
		tenant := connectedTenant(0)
		for range 2 * cutOffLead {
			tenant.tick(func(netip.Addr, ping.Request) {})
			tenant.receive(ping.Address(tenant.block, 0, 0), test.first)
			tenant.receive(ping.Address(tenant.block, 1, 0), test.second)
			tenant.steer()
		}
		if works := tenant.lanes[0].works(); tenant.selected != test.selected || works != test.firstWorks {
			t.Errorf("%s: lane %d is selected, and lane 0 works: %t", name, tenant.selected, works)
		}
	}
}

func TestIdleTenantNeedsFewPings(t *testing.T) {
	if pings := simulate(connectedTenant(0), 100, ping.Serving, ping.Serving); pings > 30 {
		t.Errorf("%d pings in 10 seconds", pings)
	}
}

func TestRotationTouchesOnlyChangedKeys(t *testing.T) {
	tenant := connectedTenant(0)
	tenant.receive(ping.Address(tenant.block, 0, 1), ping.Reply{State: ping.Serving, Unsolicited: true})
	if routes := tenant.steer(); len(routes) != 1 || routes[0].PublicKey != (tunnel.Key{2}) {
		t.Fatalf("routes = %v", routes)
	}
	removed, added := tenant.setKeys([tunneladdr.Lanes][]tunnel.Key{{{2}, {5}}, {{3}, {4}}})
	if len(removed) != 1 || len(added) != 1 || len(tenant.steer()) != 0 || tenant.selected != 0 {
		t.Errorf("removed %v, added %v, selected lane %d", removed, added, tenant.selected)
	}
}

func TestOlderTenantKeepsKeyAndBlock(t *testing.T) {
	config := tunnel.ServerConfig{AliasRange: netip.MustParsePrefix("240.0.0.0/4"), Address: netip.MustParseAddr("240.0.0.2")}
	blocks := []string{"240.1.0.0/16", "240.2.0.0/16", "240.1.0.0/16", "240.0.0.0/16", "10.0.0.0/16", "241.0.0.0/8"}
	for _, block := range blocks {
		spec := tunnel.Tenant{Namespace: block, Block: netip.MustParsePrefix(block)}
		spec.Keys[0] = []tunnel.Key{{1}}
		config.Tenants = append(config.Tenants, spec)
	}
	admitted, refused := admit(config)
	older, newer := admitted[config.Tenants[0].Block], admitted[config.Tenants[1].Block]
	if !slices.Equal(refused, blocks[2:]) || len(older.Keys[0]) != 1 || len(newer.Keys[0]) != 0 {
		t.Errorf("admitted %v, refused %v", admitted, refused)
	}
}
