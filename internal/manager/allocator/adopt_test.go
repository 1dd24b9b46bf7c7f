package allocator

import (
	"net/netip"
	"slices"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/ack"
	"fairlead.dev/fairlead/internal/ipam"
)

// An address must not be reassigned while another proxy may still serve it for the current holder,
// even if that proxy cannot confirm it.
func TestAnAddressIsNotAdoptedPastAWitnessThatIsAway(t *testing.T) {
	for name, c := range map[string]struct {
		change   func(*ack.Proxy)
		adopts   bool
		disagree []string
		ignore   bool
	}{
		"peer is up to date":                  {change: func(*ack.Proxy) {}, disagree: []string{"a", "c"}},
		"peer is restarting":                  {change: func(p *ack.Proxy) { p.Reported = false }, disagree: []string{"a", "c"}},
		"peer is unreachable":                 {change: func(p *ack.Proxy) { p.Live = false }, disagree: []string{"a", "c"}},
		"pool ignores unreachable peer":       {change: func(p *ack.Proxy) { p.Live = false }, ignore: true, adopts: true},
		"peer is lagging":                     {change: func(p *ack.Proxy) { p.Through[ack.Addresses] = 0 }, disagree: []string{"a", "c"}},
		"peer's reports are not yet observed": {change: func(p *ack.Proxy) { p.Settled = false }, disagree: []string{"a", "c"}},
		"peer has never served":               {change: func(p *ack.Proxy) { p.Boot, p.Reported = "", false }, adopts: true},
		"peer is fenced":                      {change: func(p *ack.Proxy) { p.Out = true }, adopts: true},
		"peer is in another pool":             {change: func(p *ack.Proxy) { p.Pool, p.Live = "core", false }, adopts: true},
	} {
		t.Run(name, func(t *testing.T) {
			k := newKeeper(t, newStore(1, 0), ignore, "192.0.2.0/32")
			if _, err := k.Grant(t.Context(), needsOf(1)); err != nil {
				t.Fatal(err)
			}
			if c.ignore {
				p := ipam.Pool{Name: "public", Share: ipam.ShareNamespace, PerTenant: ipam.Unbounded, IgnoreSilent: true}
				p.Ranges = []ipam.Range{{First: netip.MustParseAddr("192.0.2.0"), Last: netip.MustParseAddr("192.0.2.0")}}
				k.SetPools([]ipam.Pool{p})
			}
			a := &ack.Proxy{Name: "a", Pool: "edge", Boot: "b", Live: true, Renewed: true, Reported: true, Settled: true, Through: ack.Vector{ack.Addresses: 99}}
			c.change(a)
			frozen := &ack.Proxy{Name: "c", Pool: "edge", Boot: "b", Live: true, Renewed: true, Reported: true, Settled: true, HubChanged: v1alpha1.ReasonHubRestored}
			address := netip.MustParseAddr("192.0.2.0")
			claims := []ipam.Claim{{Proxy: "c", ProxyPool: "edge", What: ipam.What{Address: address}, Holder: ipam.Holder{Ref: needsOf(2).Ref, Ports: needsOf(2).Ports}}}
			d, err := k.Adopt(t.Context(), ipam.What{Address: address}, claims, []*ack.Proxy{a, frozen})
			if err != nil {
				t.Fatal(err)
			}
			e := mustGet(k, "192.0.2.0")
			_, adopted := e.Holder(needsOf(2).Ref)
			if adopted != c.adopts || !slices.Equal(d.Disagree, c.disagree) || len(d.Stale) > 0 || k.Disputed() == c.adopts {
				t.Errorf("unexpected result: adopted %v, conflicting %v, stale %v", adopted, d.Disagree, d.Stale)
			}
		})
	}
}

// Only proxies that resynchronized after the hub changed can overrule a claim. Proxies that joined
// later cannot, regardless of their epoch.
func TestNewcomersOverruleNobody(t *testing.T) {
	for _, c := range []struct {
		why           string
		claims, there int64 // epochs of the claimant and of its peers
		saw           int   // number of peers that resynchronized
		stale         bool
	}{
		{v1alpha1.ReasonHubReplaced, 0, 0, 0, false},
		{v1alpha1.ReasonHubReplaced, 3, 0, 0, false},
		{v1alpha1.ReasonHubReplaced, 3, 1, 0, false},
		{v1alpha1.ReasonHubReplaced, 3, 1, 1, false}, // One peer does not outnumber one claimant.
		{v1alpha1.ReasonHubReplaced, 3, 1, 2, true},  // Two peers overrule a claimant from another hub.
		{v1alpha1.ReasonHubRestored, 0, 0, 0, false},
		{v1alpha1.ReasonHubRestored, 0, 1, 0, false},
		{v1alpha1.ReasonHubRestored, 0, 1, 1, false},
		{v1alpha1.ReasonHubRestored, 1, 1, 3, false},
		{v1alpha1.ReasonHubRestored, 0, 1, 2, true},
	} {
		k := newKeeper(t, newStore(1, 0), ignore, "192.0.2.0/32")
		if _, err := k.Grant(t.Context(), needsOf(1)); err != nil {
			t.Fatal(err)
		}
		proxies := []*ack.Proxy{{Name: "old", Pool: "edge", Boot: "b", Live: true, Renewed: true, Reported: true, Settled: true, HubChanged: c.why, Epoch: c.claims}}
		for i, name := range []string{"x", "y", "z"} {
			thawed := int64(0)
			if i < c.saw {
				thawed = c.there
			}
			proxies = append(proxies, &ack.Proxy{Thawed: thawed, Name: name, Pool: "edge", Boot: "b", Live: true, Renewed: true, Reported: true, Settled: true, Epoch: c.there, Through: ack.Vector{ack.Addresses: 99}})
		}
		address := netip.MustParseAddr("192.0.2.0")
		claims := []ipam.Claim{{Proxy: "old", ProxyPool: "edge", What: ipam.What{Address: address}, Holder: ipam.Holder{Ref: needsOf(2).Ref, Ports: needsOf(2).Ports}}}
		d, err := k.Adopt(t.Context(), ipam.What{Address: address}, claims, proxies)
		if err != nil || slices.Equal(d.Stale, []string{"old"}) != c.stale || (len(d.Disagree) == 4) == c.stale {
			t.Errorf("%+v: got stale %v, conflicting %v, error %v", c, d.Stale, d.Disagree, err)
		}
	}
}
