package announce

import (
	"net/netip"
	"slices"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/announce/layer2"
	"fairlead.dev/fairlead/internal/model/lb"
	"k8s.io/apimachinery/pkg/util/sets"
)

// serveNew replaces the frontends by one whose address was just allocated.
func (n *node) serveNew(f *lb.Frontend) {
	n.process.coordinator.Allocated(f.ID.Address)
	n.serve(f)
}

func (n *node) expectForeign(want ...netip.Addr) {
	n.lan.t.Helper()
	if s := n.status(); !s.Foreign.Equal(sets.New(want...)) || len(s.ForeignAddresses) != len(want) {
		n.lan.t.Fatalf("%s reports the foreign addresses %v, want %v", n.name, s.ForeignAddresses, want)
	}
}

func TestForeignAddressIsTakenOverOnceItsRulesAreBack(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a := l.add("a")
		l.start()
		l.foreign[address4] = true
		a.serveNew(viaLayer2(address4))
		l.settle()
		a.expectForeign(address4)

		a.dataplane.Withheld = sets.New(address4)
		a.reportDataplane()
		delete(l.foreign, address4)
		l.settle()
		a.expectForeign()
		l.expectAnswering("", address4)

		a.dataplane.Withheld = nil
		a.reportDataplane()
		l.expectAnswering("a", address4)
	})
}

func TestServedAddressNeverBecomesForeign(t *testing.T) {
	for name, c := range map[string]struct {
		mode  lb.AnnounceMode
		event func(*node)
	}{
		"later conflict":  {lb.AnnounceLayer2, func(*node) {}},
		"suspension":      {lb.AnnounceLayer2, func(n *node) { n.serve() }},
		"routed at first": {"", func(*node) {}},
		"restart": {lb.AnnounceLayer2, func(n *node) {
			n.kill()
			n.start()
		}},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, l *lan) {
				a := l.add("a")
				l.start()
				a.serveNew(frontend(address4, c.mode))
				l.settle()

				l.foreign[address4] = true
				c.event(a)
				a.serve(viaLayer2(address4))
				l.run(10 * time.Second)
				a.expectProblem(clusterv1.ReasonDuplicateAddress, foreignMAC)
				a.expectForeign()
			})
		})
	}
}

func TestPeerIsNotForeignBeforeItReportsSubnet(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a, b := l.add("a"), l.add("b")
		l.start()
		a.hubUnreachable = true
		a.serveNew(viaLayer2(address4))
		l.run(time.Minute)
		l.expectAnswering("a", address4)

		b.serveNew(viaLayer2(address4))
		l.settle()
		b.expectForeign()
		b.expectAllReachable()
	})
}

func TestKernelOfSlowPeerDoesNotHideForeignHost(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a, b := l.add("a"), l.add("b")
		l.start(manyFrontends()...)
		l.foreign[address4] = true
		web := viaLayer2(address4)
		web.AssignAddress = true

		a.serveNew(web)
		a.process.responderOn(subnet4).hear(layer2.Claim{Address: address4}, b.linkOn(subnet4).mac)
		l.settle()
		a.expectForeign(address4)
	})
}

func TestAddressOfProxyHostIsForeignToAllProxies(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a, b := l.add("a"), l.add("b")
		l.start()
		own := a.linkOn(subnet4).address.Addr()

		a.serveNew(viaLayer2(own))
		b.serveNew(viaLayer2(own))
		l.settle()
		a.expectForeign(own)
		b.expectForeign(own)
	})
}

func TestCutOffProxyDoesNotReportControlPlaneAddressAsUnique(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a, b, _ := l.addThree()
		l.start(viaLayer2(address4))
		a.isolated = true
		l.settle()

		endpoint := viaLayer2(address4.Next())
		endpoint.ControlPlane = true
		a.serveNew(endpoint)
		b.serveNew(endpoint)
		l.settle()
		if got := a.status().UniqueAddresses; len(got) > 0 {
			t.Errorf("the proxy that is cut off reports %v as unique", got)
		}
		if len(b.status().UniqueAddresses) != 1 {
			t.Error("the connected proxy does not report the address as unique")
		}

		a.isolated = false
		l.settle()
		if len(a.status().UniqueAddresses) != 1 {
			t.Error("the proxy does not report the address as unique after its return")
		}
	})
}

func TestOnlyProxyWithoutRouterReportsControlPlaneAddressAsUnique(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a := l.add("a")
		l.start()

		endpoint := viaLayer2(address4)
		endpoint.ControlPlane = true
		a.serveNew(endpoint)
		l.settle()
		if len(a.status().UniqueAddresses) != 1 {
			t.Error("the proxy does not report the address as unique")
		}
	})
}

// heldBy returns a frontend on address4 that a target can still claim.
func heldBy(target string) *lb.Frontend {
	f := viaLayer2(address4)
	f.PreviousHolder = target
	return f
}

func TestTakeoverWaitsThroughElectionOfPreviousHolders(t *testing.T) {
	for name, event := range map[string]func(*node){
		"undisturbed": func(*node) {},
		"restart": func(n *node) {
			n.kill()
			n.start()
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, l *lan) {
				a := l.add("a")
				l.start()
				a.serveNew(heldBy("old-1")) // No host answers, as during an election.
				l.settle()
				a.expectForeign(address4)

				event(a)
				l.run(time.Minute)
				l.expectAnswering("", address4)
				a.expectUnreachable(heldBy("old-1"), clusterv1.ReasonDuplicateAddress, "old-1 can still claim it")

				l.foreign[address4] = true
				l.settle()
				a.serve(viaLayer2(address4)) // The deletion of the last holder has begun.
				l.run(time.Minute)
				l.expectAnswering("", address4)

				delete(l.foreign, address4)
				l.run(4 * time.Second)
				l.expectAnswering("a", address4)
			})
		})
	}
}

func TestPreviousHolderDoesNotStopAnnouncement(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a := l.add("a")
		l.start(viaLayer2(address4))
		l.serve(heldBy("old-1"))
		l.settle()
		l.expectAnswering("a", address4)

		b := l.add("b")
		b.start()
		b.serve(heldBy("old-1"))
		l.settle()
		a.powerOff()
		l.settle()
		l.expectAnswering("b", address4)

		l.foreign[address4] = true
		l.run(time.Minute)
		l.expectAnswering("b", address4)
	})
}

func TestOneTenantCannotHoldSharedAddress(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		l.add("a")
		neighbor := viaLayer2(address4)
		neighbor.ID.Port++
		l.start(heldBy("old-1"), neighbor)
		l.expectAnswering("a", address4)
	})
}

func TestRemovedAddressIsLeftToHostThatTakesItBack(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a := l.add("a")
		endpoint := viaLayer2(address4)
		l.start(endpoint)
		l.foreign[address4] = true
		l.run(10 * time.Second)
		l.expectAnswering("a", address4)

		a.dataplane.Closing = map[lb.FrontendID]int64{endpoint.ID: 1}
		a.serve()
		l.run(2 * time.Second)
		l.expectAnswering("", address4)
	})
}

// Users turn the hosts of keepalived and HAProxy into proxies.
func TestTakeoverWaitsForHolderOnProxyHost(t *testing.T) {
	for _, name := range []string{"a", "b"} {
		t.Run("on "+name, func(t *testing.T) {
			simulate(t, func(t *testing.T, l *lan) {
				proxies := map[string]*node{"a": l.add("a"), "b": l.add("b")}
				l.start()
				holder := proxies[name]
				own := holder.links
				virtualIP := holder.linkOn(subnet4)
				virtualIP.address = netip.PrefixFrom(address4, 32)
				virtualIP.isExtra = true
				setLinks := func(links ...link) {
					holder.links = links
					holder.notifyLinks()
					l.run(10 * time.Second)
				}

				setLinks(append(slices.Clone(own), virtualIP)...)
				endpoint := viaLayer2(address4)
				endpoint.ControlPlane = true
				for _, n := range proxies {
					n.serveNew(endpoint)
				}
				l.run(time.Minute)
				for _, n := range proxies {
					n.expectForeign(address4)
				}

				setLinks(own...)
				owner := proxies[l.answering(address4)]
				if owner == nil {
					t.Fatalf("%q answer after the holder has stopped, want one proxy", l.answering(address4))
				}

				setLinks(append(slices.Clone(own), virtualIP)...)
				owner.expectUnreachable(endpoint, clusterv1.ReasonDuplicateAddress, virtualIP.mac)
			})
		})
	}
}
