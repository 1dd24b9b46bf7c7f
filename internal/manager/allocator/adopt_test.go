package allocator

import (
	"net/netip"
	"slices"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/ipam"
	"fairlead.dev/fairlead/internal/model/proxystate"
)

// An address must not be reassigned while a proxy in an unknown state may still serve it for its
// current LoadBalancer.
func TestAdoptWaitsForUnverifiedPeer(t *testing.T) {
	for name, c := range map[string]struct {
		change   func(*proxystate.Proxy)
		adopts   bool
		disagree []string
		ignore   bool
	}{
		"peer is up to date":                  {change: func(*proxystate.Proxy) {}, disagree: []string{"a", "c"}},
		"peer is restarting":                  {change: func(p *proxystate.Proxy) { p.Reported = false }, disagree: []string{"a", "c"}},
		"peer is unreachable":                 {change: func(p *proxystate.Proxy) { p.Live = false }, disagree: []string{"a", "c"}},
		"pool ignores unreachable peer":       {change: func(p *proxystate.Proxy) { p.Live = false }, ignore: true, adopts: true},
		"peer is lagging":                     {change: func(p *proxystate.Proxy) { p.Applied[proxystate.Addresses] = 0 }, disagree: []string{"a", "c"}},
		"peer's reports are not yet observed": {change: func(p *proxystate.Proxy) { p.ReportsCurrent = false }, disagree: []string{"a", "c"}},
		"peer has never served":               {change: func(p *proxystate.Proxy) { p.InstanceID, p.Reported = "", false }, adopts: true},
		"peer is fenced":                      {change: func(p *proxystate.Proxy) { p.OutOfService = true }, adopts: true},
		"peer is in another pool":             {change: func(p *proxystate.Proxy) { p.Pool, p.Live = "core", false }, adopts: true},
	} {
		t.Run(name, func(t *testing.T) {
			k := newAllocator(t, newStore(1, 0), ignore, "192.0.2.0/32")
			if _, err := k.Allocate(t.Context(), newRequest(1)); err != nil {
				t.Fatal(err)
			}
			if c.ignore {
				p := ipam.Pool{Name: "public", SharingPolicy: ipam.SharingNamespace, MaxPerTenant: ipam.Unlimited, IgnoreUnreachable: true}
				p.Ranges = []ipam.Range{{First: netip.MustParseAddr("192.0.2.0"), Last: netip.MustParseAddr("192.0.2.0")}}
				k.SetPools([]ipam.Pool{p})
			}
			a := &proxystate.Proxy{Name: "a", Pool: "edge", InstanceID: "b", Live: true, Renewed: true, Reported: true, ReportsCurrent: true, Applied: proxystate.Vector{proxystate.Addresses: 99}}
			c.change(a)
			frozen := &proxystate.Proxy{Name: "c", Pool: "edge", InstanceID: "b", Live: true, Renewed: true, Reported: true, ReportsCurrent: true, HubChanged: v1alpha1.ReasonHubRestored}
			address := netip.MustParseAddr("192.0.2.0")
			claims := []ipam.Claim{{Proxy: "c", ProxyPool: "edge", Key: ipam.Key{Address: address}, Holder: ipam.Holder{Ref: newRequest(2).Ref, Ports: newRequest(2).Ports}}}
			d, err := k.Adopt(t.Context(), ipam.Key{Address: address}, claims, []*proxystate.Proxy{a, frozen})
			if err != nil {
				t.Fatal(err)
			}
			e := mustGet(k, "192.0.2.0")
			_, adopted := e.Holder(newRequest(2).Ref)
			if adopted != c.adopts || !slices.Equal(d.Conflicting, c.disagree) || len(d.Stale) > 0 || k.HasConflicts() == c.adopts {
				t.Errorf("unexpected result: adopted %v, conflicting %v, stale %v", adopted, d.Conflicting, d.Stale)
			}
		})
	}
}

// When proxies disagree about who owns an address after a hub restore, the majority wins. Proxies
// that were added after the restore do not count.
func TestNewProxiesCannotOverruleClaim(t *testing.T) {
	for _, c := range []struct {
		reason                   string
		claimantEpoch, peerEpoch int64
		resyncedPeers            int
		stale                    bool
	}{
		{v1alpha1.ReasonHubReplaced, 0, 0, 0, false},
		{v1alpha1.ReasonHubReplaced, 3, 0, 0, false},
		{v1alpha1.ReasonHubReplaced, 3, 1, 0, false},
		{v1alpha1.ReasonHubReplaced, 3, 1, 1, false},
		{v1alpha1.ReasonHubReplaced, 3, 1, 2, true},
		{v1alpha1.ReasonHubRestored, 0, 0, 0, false},
		{v1alpha1.ReasonHubRestored, 0, 1, 0, false},
		{v1alpha1.ReasonHubRestored, 0, 1, 1, false},
		{v1alpha1.ReasonHubRestored, 1, 1, 3, false},
		{v1alpha1.ReasonHubRestored, 0, 1, 2, true},
	} {
		k := newAllocator(t, newStore(1, 0), ignore, "192.0.2.0/32")
		if _, err := k.Allocate(t.Context(), newRequest(1)); err != nil {
			t.Fatal(err)
		}
		proxies := []*proxystate.Proxy{{Name: "old", Pool: "edge", InstanceID: "b", Live: true, Renewed: true, Reported: true, ReportsCurrent: true, HubChanged: c.reason, Epoch: c.claimantEpoch}}
		for i, name := range []string{"x", "y", "z"} {
			resynced := int64(0)
			if i < c.resyncedPeers {
				resynced = c.peerEpoch
			}
			proxies = append(proxies, &proxystate.Proxy{ResyncedEpoch: resynced, Name: name, Pool: "edge", InstanceID: "b", Live: true, Renewed: true, Reported: true, ReportsCurrent: true, Epoch: c.peerEpoch, Applied: proxystate.Vector{proxystate.Addresses: 99}})
		}
		address := netip.MustParseAddr("192.0.2.0")
		claimantEpoch := []ipam.Claim{{Proxy: "old", ProxyPool: "edge", Key: ipam.Key{Address: address}, Holder: ipam.Holder{Ref: newRequest(2).Ref, Ports: newRequest(2).Ports}}}
		d, err := k.Adopt(t.Context(), ipam.Key{Address: address}, claimantEpoch, proxies)
		if err != nil || slices.Equal(d.Stale, []string{"old"}) != c.stale || (len(d.Conflicting) == 4) == c.stale {
			t.Errorf("%+v: got stale %v, conflicting %v, error %v", c, d.Stale, d.Conflicting, err)
		}
	}
}
