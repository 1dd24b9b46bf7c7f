package announce

import (
	"net/netip"
	"slices"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
)

func (n *node) expectInterface(a netip.Addr, want string) {
	n.lan.t.Helper()
	if got := n.answersOn(a); got != want {
		n.lan.t.Fatalf("%s answers for %s on %q, want %q", n.name, a, got, want)
	}
}

func TestAddressIsWithdrawnWithItsLastFrontend(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a := l.add("a")
		http := viaLayer2(address4)
		https := viaLayer2(address4)
		https.ID.Port = 443
		l.start(http, https)

		a.serve(https)
		l.expectAnswering("a", address4)

		a.serve()
		l.expectAnswering("", address4)
		l.settle()
		if a.tables[subnet4].addresses[address4] {
			t.Error("the address is still relayed")
		}
	})
}

func TestRemovedAddressIsAnnouncedUntilItsConnectionsClose(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a := l.add("a")
		web := viaLayer2(address4)
		l.start(web)

		a.dataplane.Closing = map[lb.FrontendID]int64{web.ID: 1}
		a.serve()
		a.draining = true
		l.settle()
		l.expectAnswering("a", address4)
		if !a.status().Drained {
			t.Error("the removed address delays the drain")
		}

		a.dataplane.Closing = nil
		a.reportDataplane()
		l.expectAnswering("", address4)
	})
}

func TestUpdatedFrontendStaysAnnounced(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a := l.add("a")
		web := viaLayer2(address4)
		l.start(web)

		update := lb.FrontendChange{ID: web.ID, Old: web, New: viaLayer2(address4)}
		a.process.coordinator.Apply([]lb.FrontendChange{update}, a.dataplane)
		l.expectAnswering("a", address4)
	})
}

func TestFrontendWithoutModeIsNotAnnounced(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a := l.add("a")
		l.start(frontend(address4, ""))

		l.expectAnswering("", address4)
		a.expectHealthy()
		if a.process.socket != nil || len(a.tables) > 0 {
			t.Error("a changed its host although it announces nothing")
		}
	})
}

func TestAddressOfForeignHostIsAnnouncedOnlyAfterThatHostLeaves(t *testing.T) {
	for _, taken := range []netip.Addr{address4, address6} {
		t.Run(taken.String(), func(t *testing.T) {
			simulate(t, func(t *testing.T, l *lan) {
				a, b, c := l.addThree()
				l.start(manyFrontends()...)

				l.foreign[taken] = true
				web := viaLayer2(taken)
				l.serve(append(manyFrontends(), web)...)
				l.settle()
				if owner := l.clientCache[taken]; owner != "" {
					t.Errorf("%s announced another host's address", owner)
				}
				a.expectProblem(clusterv1.ReasonDuplicateAddress, foreignMAC+" on eth0 answers for "+taken.String())
				a.expectUnreachable(web, clusterv1.ReasonDuplicateAddress, foreignMAC)

				delete(l.foreign, taken)
				l.settle()
				l.expectSharedBy(a, b, c)
				a.expectHealthy()
			})
		})
	}
}

func TestOwnerReportsLaterConflictAndWinsClientsBack(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		l.addThree()
		l.start(viaLayer2(address4))
		owner := l.ownerOf(address4)

		l.foreign[address4] = true
		l.clientCache[address4] = "foreign"
		l.run(10 * time.Second)
		owner.expectProblem(clusterv1.ReasonDuplicateAddress, foreignMAC)
		l.expectAnswering(owner.name, address4)

		delete(l.foreign, address4)
		l.settle()
		l.expectOwner(address4, owner.name)
		owner.expectHealthy()
	})
}

func TestHostAddressOfPeerIsDuplicate(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a := l.add("a")
		b := l.add("b")
		l.start(viaLayer2(address4))

		peer := b.linkOn(subnet4)
		a.serve(viaLayer2(address4), viaLayer2(peer.address.Addr()))
		l.settle()
		a.expectInterface(peer.address.Addr(), "")
		a.expectProblem(clusterv1.ReasonDuplicateAddress, peer.mac)
	})
}

func TestEachSubnetFailsOverSeparately(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a, b, c := l.addThree()
		l.start(viaLayer2(address4), viaLayer2(address6), viaLayer2(otherAddress))
		l.expectSharedBy(a, b, c)
		l.ownerOf(address4).expectInterface(address4, "eth0")
		l.ownerOf(address6).expectInterface(address6, "eth0")
		l.ownerOf(otherAddress).expectInterface(otherAddress, "eth1")

		a.unplug("eth1")
		b.unplug("eth0")
		c.unplug("eth0")
		l.settle()
		l.expectOwner(address4, "a")
		l.expectOwner(address6, "a")
		l.expectOwner(otherAddress, lb.Owner(otherAddress, []string{"b", "c"}))
	})
}

func TestOnlyProxiesOnSubnetShareItsAddresses(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a, b, c := l.addThree()
		l.start(manyFrontends()...)

		a.removeLink(subnet4)
		l.settle()
		l.expectSharedBy(b, c)
		a.expectHealthy() // A pool may span several subnets.

		a.addLink(0, "192.0.2.50/24")
		l.settle()
		l.expectSharedBy(a, b, c)
		b.expectRing(c, a)
	})
}

func TestAddressIsAnnouncedInSmallestSubnet(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a := l.add("a")
		a.addLink(2, "192.0.2.193/26")
		a.addLink(3, "192.0.0.1/16")
		l.start(viaLayer2(address4))

		a.expectInterface(address4, "eth2")
	})
}

func TestUnannouncedAddressIsReportedWhenApplyReturns(t *testing.T) {
	for _, f := range []*lb.Frontend{viaLayer2(remoteAddress), viaBGP(remoteAddress)} {
		simulate(t, func(t *testing.T, l *lan) {
			a := l.add("a")
			l.start()
			a.serve(viaLayer2(address4))
			a.expectHealthy()

			a.serve(f)
			a.expectUnreachable(f, clusterv1.ReasonNotAnnounced, "cannot announce")
		})
	}
}

func TestAddressOutsideOfSubnetsNeedsInterfaceInPool(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a := l.add("a")
		b := l.add("b")
		web := viaLayer2(remoteAddress)
		l.start(web)
		l.expectAnswering("", remoteAddress)
		a.expectProblem(v1alpha1.ReasonNoInterface, "192.0.2.0/24 on eth0")
		a.expectUnreachable(web, clusterv1.ReasonNotAnnounced, "not connected to that subnet")

		l.pool.Interfaces = []string{"eth9", "eth1", "eth0"}
		l.settle()
		l.expectSharedBy(a, b)
		l.ownerOf(remoteAddress).expectInterface(remoteAddress, "eth1")
		a.expectHealthy()

		a.unplug("eth1")
		l.settle()
		l.expectSharedBy(b)
		a.expectAllReachable()
	})
}

func TestPoolInterfacesExcludeOtherInterfaces(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a := l.add("a")
		l.start(viaLayer2(address4), viaLayer2(address6))

		l.pool.Interfaces = []string{"eth1"}
		l.settle()
		a.expectInterface(address4, "eth1")
		a.expectInterface(address6, "")
		if len(a.process.responders) != 1 || len(a.tables) != 1 {
			t.Error("a still uses eth0")
		}

		l.pool.Interfaces = []string{"eth9"}
		l.settle()
		l.expectAnswering("", address4, address6)
		a.expectProblem(v1alpha1.ReasonNoInterface, "interfaces [eth9] (none exists or has an address)")
	})
}

func TestARPIsRestrictedOnlyForIPv4AddressesOnHost(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a := l.add("a")
		assigned4 := viaLayer2(otherAddress)
		assigned4.AssignAddress = true
		assigned6 := viaLayer2(address6)
		assigned6.AssignAddress = true
		l.start(viaLayer2(address4), assigned4, assigned6)

		if !slices.Equal(a.restricted, []string{"eth1"}) {
			t.Errorf("ARP is restricted on %v, want only eth1", a.restricted)
		}
	})
}

func TestRestartingProxyDrainsOnlyToFitPeer(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a, b, address := l.startPair()
		if !a.process.coordinator.DrainForRestart() {
			t.Fatal("the first proxy did not drain")
		}
		l.run(time.Second)
		l.expectOwner(address, b.name)

		if b.process.coordinator.DrainForRestart() {
			t.Error("the second proxy drained to one that restarts")
		}
	})
}
