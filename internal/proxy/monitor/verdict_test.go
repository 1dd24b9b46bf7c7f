package monitor

import (
	"net/netip"
	"slices"
	"testing"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/verdict"
)

func TestContactNeedsLeaseAndConfigurationOfHub(t *testing.T) {
	run(t, func(e *env) {
		expect := func(want verdict.Contact) {
			e.t.Helper()
			if got, _ := e.Assess(); got.Contact != want {
				e.t.Errorf("got contact %d, want %d", got.Contact, want)
			}
		}

		e.LeaseRenewed(time.Now())
		expect(verdict.Unconfirmed)
		e.SetState(v1alpha1.ProxyFit, true)
		expect(verdict.Current)
		e.advance(verdict.LeaseDuration - time.Second)
		expect(verdict.Lost)
	})
}

func TestStoppedEnvoyImpairsExternalAddress(t *testing.T) {
	run(t, func(e *env) {
		ingress := frontend("ingress", ingressAddress)
		ingress.Announce, ingress.External = "", []lb.Socket{{Address: shopNode, Protocol: lb.TCP, Port: nodePort}}
		e.tenants["hub"] = &lb.Snapshot{HTTPFrontends: []*lb.Frontend{ingress}}

		// On a shared address, a tenant's rejected port would not count without OfHost.
		stopped := lb.Problem{Object: lb.ObjectRef{Namespace: "blog", Address: ingressAddress, Port: 8080}, OfHost: true}
		e.setHealth(lb.Unhealthy, lb.Healthy, stopped)
		findings := verdict.FromStatus(e.ImpairedAddresses())
		if got := findings[ingressAddress]; len(findings) != 1 || !got.OfHost || !got.IsWorseThan(1) {
			e.t.Errorf("got %+v, want only the external address, with a fault of the host", findings)
		}
	})
}

func TestSilentTunnelImpairsAddressAtOnce(t *testing.T) {
	run(t, func(e *env) {
		e.tenants["shop"].Groups["nodes"].Targets[0].TunneledAddress = netip.MustParseAddr("10.244.0.2")
		e.SetTunnels(map[lb.TenantID]bool{"shop": false, "blog": false})
		e.Assess()
		e.expect(serviceAddress, verdict.Impairment{Faults: 1, Margin: 1}, "no connector of shop")
		e.expect(ingressAddress, verdict.Impairment{Faults: 1, Margin: 2}, "") // The targets of blog are routed.
	})
}

func TestOwnerOfEntryHasFaultWhileNoConnectorAnswers(t *testing.T) {
	run(t, func(e *env) {
		entry := frontend("entry", netip.MustParseAddr("192.0.2.3"))
		entry.TunnelEntry = true
		e.tenants["system"] = &lb.Snapshot{Frontends: []*lb.Frontend{entry}}
		e.setHealth(lb.Healthy, lb.Healthy)
		expectAfter := func(d time.Duration, announces bool, faults int) {
			e.t.Helper()
			e.change(func() { e.announces = announces })
			e.advance(d)
			e.expect(entry.ID.Address, verdict.Impairment{Faults: faults, Margin: 1, NeedsTraffic: true}, "")
		}

		e.SetTunnels(map[lb.TenantID]bool{"shop": false, "blog": true})
		expectAfter(entryTurn, true, 0)
		e.SetTunnels(map[lb.TenantID]bool{"shop": false, "blog": false})
		expectAfter(entryTurn, false, 0)
		expectAfter(2*pathInterval, true, 1)
		expectAfter(entryTurn/2, false, 1)
		expectAfter(entryTurn, false, 0)
	})
}

func TestPoolWithoutProbesGetsNoTestConnections(t *testing.T) {
	run(t, func(e *env) {
		e.tenants["shop"].Pools["web"].NoProbes = true
		e.change(func() {
			e.refusedPort = nodePort
			e.clients = counts{failed: 5}
		})
		e.TestAll()
		e.diagnoseFor(30 * time.Second)
		e.expect(serviceAddress, verdict.Impairment{}, "")
		if len(e.probed) > 0 {
			e.t.Errorf("got the path tests %v", e.probed)
		}
	})
}

func TestUnconnectedTunnelIsPublishedAsUnchecked(t *testing.T) {
	run(t, func(e *env) {
		web := frontend("web", serviceAddress)
		web.Announce, web.External = "", []lb.Socket{{Address: shopNode, Protocol: lb.TCP, Port: nodePort}}
		shop := tenantWithRoutes(shopNode)
		shop.Frontends = []*lb.Frontend{web}
		e.tenants["shop"] = shop
		e.SetConnecting([]lb.TenantID{"shop"})
		e.setHealth(lb.Unchecked, lb.Healthy)

		if got := e.ImpairedAddresses(); len(got) != 1 || got[0].Unchecked == 0 {
			t.Errorf("the status lists %+v, want one unchecked address", got)
		}
	})
}

func TestDroppedUDPPortAsksPeerForDatagram(t *testing.T) {
	run(t, func(e *env) {
		dns := frontend("dns", serviceAddress)
		dns.ID.Protocol = lb.UDP
		shop := tenantWithRoutes(shopNode)
		shop.Frontends = []*lb.Frontend{dns}
		e.tenants["shop"] = shop
		e.setHealth(lb.Healthy, lb.Healthy)

		e.change(func() { e.faults = map[dataplane.PoolRef]dataplane.PathFault{shopPool: dataplane.ForwardDropped} })
		e.advance(3 * pathInterval)
		e.change(func() {
			if !slices.Contains(e.datagrams, netip.AddrPortFrom(serviceAddress, 80)) {
				t.Errorf("the proxy has asked for datagrams to %v", e.datagrams)
			}
		})
	})
}
