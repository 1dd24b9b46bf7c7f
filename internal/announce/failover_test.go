package announce

import (
	"slices"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestProxiesShareAddressesWithOneOwnerEach(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a, b, c := l.addThree()
		l.start(manyFrontends()...)

		l.expectSharedBy(a, b, c)
		for _, n := range l.nodes {
			n.expectHealthy()
			if len(n.owned()) == 0 {
				t.Errorf("%s owns no address", n.name)
			}
		}
	})
}

func TestNewProxyWaitsForItsPeersToReport(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a := l.add("a")
		l.add("b") // It never starts.
		a.serve(viaLayer2(address4))
		a.start()

		l.run(800 * time.Millisecond)
		l.expectAnswering("", address4)

		l.settle()
		l.expectSharedBy(a)
	})
}

func TestAddressesOfDeadHostMoveAfterThreeIntervalsAndReturn(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a, b, c := l.addThree()
		a.forwardsInKernel = true // A dead host does not get the time for a restart.
		l.start(manyFrontends()...)
		owned := a.owned()

		a.powerOff()
		l.run(beforeFailover)
		l.expectAnswering("", owned...)
		l.run(afterFailover - beforeFailover)
		l.expectSharedBy(b, c)

		a.powerOn()
		l.settle()
		l.expectSharedBy(a, b, c)
	})
}

func TestFailoverNeedsNeitherHubNorQuorum(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a, b, c := l.addThree()
		l.start(manyFrontends()...)
		for _, n := range l.nodes {
			n.hubUnreachable = true
		}

		a.powerOff()
		b.powerOff()
		l.run(afterFailover)
		l.expectSharedBy(c)

		a.powerOn()
		l.settle()
		l.expectSharedBy(a, c)
	})
}

func TestAddressesOfKilledProcessMoveAfterThreeIntervals(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a, b, c := l.addThree()
		l.start(manyFrontends()...)

		a.kill()
		l.run(afterFailover)
		l.expectSharedBy(b, c)
	})
}

func TestHostThatForwardsInKernelKeepsAddressesForThreeSeconds(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a, b, c := l.addThree()
		a.forwardsInKernel = true
		l.start(manyFrontends()...)
		owned := a.owned()

		a.stop(nil)
		l.run(2500 * time.Millisecond)
		l.expectAnswering("", owned...)

		l.run(time.Second)
		l.expectSharedBy(b, c)
	})
}

func TestRestartOfProxyThatForwardsInKernelMovesNothing(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a, b, c := l.addThree()
		a.forwardsInKernel = true
		l.start(manyFrontends()...)
		ownedByB := b.owned()

		a.kill()
		l.run(time.Second)
		a.start()
		for range settleTime / step {
			l.run(step)
			if got := b.owned(); !slices.Equal(got, ownedByB) {
				t.Fatalf("b owns %v during the restart, want %v", got, ownedByB)
			}
		}
		l.expectSharedBy(a, b, c)
	})
}

func TestStoppingProxyHandsOverWithinOneInterval(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a, b, c := l.addThree()
		l.start(manyFrontends()...)

		a.stop(nil)
		if owned := a.owned(); len(owned) > 0 {
			t.Errorf("a still answers for %v", owned)
		}
		l.run(beforeFailover)
		l.expectSharedBy(b, c)

		l.settle()
		if a.process.socket != nil || len(a.process.responders) > 0 {
			t.Error("a left sockets open")
		}
	})
}

func TestAddressesMoveWhileLinkIsDown(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a, b, c := l.addThree()
		l.start(manyFrontends()...)

		a.unplug("eth0")
		l.run(afterFailover)
		l.expectSharedBy(b, c)
		a.expectProblem(v1alpha1.ReasonNoInterface, "interface eth0 is down")
		a.expectAllReachable()

		a.plugIn("eth0")
		l.settle()
		l.expectSharedBy(a, b, c)
		a.expectHealthy()
	})
}

func TestAddressIsUnreachableIfOnlyProxyLosesItsLink(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a := l.add("a")
		web := viaLayer2(address4)
		l.start(web)

		a.unplug("eth0")
		l.settle()
		a.expectUnreachable(web, clusterv1.ReasonNotAnnounced, "interface is not usable")
	})
}

func TestBothSidesOfPartitionAnnounceUntilItHeals(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a, b, c := l.addThree()
		frontends := manyFrontends()
		l.start(frontends...)

		a.isolated = true
		l.settle()
		for _, f := range frontends {
			l.expectAnswering("a "+lb.Owner(f.ID.Address, []string{"b", "c"}), f.ID.Address)
		}

		l.run(10 * time.Second)
		b.expectProblem(v1alpha1.ReasonHeartbeatsMissing, "check the switch ports")

		// Proxy a never withdrew its addresses, but it has to tell the clients about them again.
		a.isolated = false
		l.settle()
		l.expectSharedBy(a, b, c)
		for _, n := range l.nodes {
			n.expectHealthy()
		}
	})
}

func TestBlockedHeartbeatsAreReported(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a := l.add("a")
		b := l.add("b")
		l.start(viaLayer2(address4))

		a.firewalled = true
		l.settle()
		l.expectAnswering("a b", address4)
		a.expectHealthy()

		l.run(10 * time.Second)
		a.expectProblem(v1alpha1.ReasonHeartbeatsMissing, "allow UDP port 7980 between 192.0.2.12 and 192.0.2.11")

		a.firewalled = false
		l.settle()
		l.expectSharedBy(a, b)
		a.expectHealthy()
	})
}

func TestHeartbeatsFollowPoolSettings(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a, b, c := l.addThree()
		l.start(manyFrontends()...)
		owned := a.owned()

		l.pool.Heartbeat = &v1alpha1.Heartbeat{Port: 9000, Interval: &metav1.Duration{Duration: time.Second}}
		l.settle()
		l.expectSharedBy(a, b, c)
		if got := a.process.socket.port; got != 9000 {
			t.Errorf("a listens on port %d, want 9000", got)
		}

		a.powerOff()
		l.run(10 * beforeFailover)
		l.expectAnswering("", owned...)
		l.run(10 * (afterFailover - beforeFailover))
		l.expectSharedBy(b, c)
	})
}

func TestChangeOfHeartbeatPortClosesPreviousSocket(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a := l.add("a")
		l.start(viaLayer2(address4))
		previous := a.process.socket

		l.pool.Heartbeat = &v1alpha1.Heartbeat{Port: 9000}
		l.settle()
		if !previous.closed {
			t.Errorf("a still listens on port %d", previous.port)
		}
	})
}

func TestDrainingProxyYieldsUnlessAllDrain(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a, b, c := l.addThree()
		l.start(manyFrontends()...)

		a.draining = true
		l.run(afterFailover)
		l.expectSharedBy(b, c)
		if !a.status().Drained || b.status().Drained {
			t.Error("want only a to be drained")
		}

		b.draining = true
		c.draining = true
		l.settle()
		l.expectSharedBy(a, b, c)
		if a.status().Drained {
			t.Error("a is drained although it announces addresses")
		}
	})
}

func TestFailingDataplaneYieldsOnlyToHealthierProxy(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a := l.add("a")
		b := l.add("b")
		l.start(manyFrontends()...)

		a.fitness = v1alpha1.ProxyFailing
		a.reportDataplane()
		l.settle()
		l.expectSharedBy(b)

		b.draining = true
		l.settle()
		l.expectSharedBy(a)

		b.draining = false
		b.fitness = v1alpha1.ProxyFailing
		b.reportDataplane()
		l.settle()
		l.expectSharedBy(a, b)
	})
}

func TestAddressMovesAloneWhenAllItsFrontendsAreRejected(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a := l.add("a")
		b := l.add("b")
		l.start(manyFrontends()...)
		owned := a.owned()
		failed := owned[0]
		second := viaLayer2(failed)
		second.ID.Port = 443
		l.serve(append(manyFrontends(), second)...)

		http := lb.Problem{Object: lb.ObjectRef{Address: failed, Port: 80}}
		https := lb.Problem{Object: lb.ObjectRef{Address: failed, Port: 443}}
		a.dataplane.Rejected = []lb.Problem{http}
		a.reportDataplane()
		l.settle()
		l.expectSharedBy(a, b)

		a.dataplane.Rejected = []lb.Problem{http, https}
		a.reportDataplane()
		l.expectAnswering("", failed)
		l.settle()
		l.expectOwner(failed, "b")
		l.expectAnswering("a", owned[1:]...)

		a.dataplane.Rejected = nil
		a.reportDataplane()
		l.settle()
		l.expectSharedBy(a, b)
	})
}

func TestOutdatedProxyYieldsAfterTwoSeconds(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a, b, c := l.addThree()
		l.start(manyFrontends()...)
		owned := a.owned()

		a.hubUnreachable = true
		newer := append(manyFrontends(), viaLayer2(address4))
		b.serve(newer...)
		c.serve(newer...)
		l.run(1500 * time.Millisecond)
		l.expectAnswering("a", owned...)
		l.run(1500 * time.Millisecond)
		l.expectSharedBy(b, c)

		a.hubUnreachable = false
		a.serve(newer...)
		l.settle()
		l.expectSharedBy(a, b, c)
	})
}

func TestOutdatedProxyKeepsAddressesIfOnlyPortsDiffer(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a := l.add("a")
		b := l.add("b")
		l.start(manyFrontends()...)

		second := viaLayer2(b.frontends[0].ID.Address)
		second.ID.Port = 443
		b.serve(append(manyFrontends(), second)...)
		l.settle()
		l.expectSharedBy(a, b)
	})
}

func TestFencedProxyWithdrawsBeforeApplyReturns(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a, b, c := l.addThree()
		l.start(manyFrontends()...)
		owned := a.owned()

		a.dataplane.Stopped = true
		a.reportDataplane()
		l.expectAnswering("", owned...)

		l.run(afterFailover)
		l.expectSharedBy(b, c)
	})
}

func TestProxyWithoutHubLearnsOfFenceFromPeers(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a, b, c := l.addThree()
		l.start(manyFrontends()...)

		a.hubUnreachable = true
		a.fenced = true
		l.settle()
		l.expectSharedBy(b, c)
		b.expectRing(c)

		a.fenced = false
		l.settle()
		l.expectSharedBy(a, b, c)
	})
}
