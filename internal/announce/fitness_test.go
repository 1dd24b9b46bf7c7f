package announce

import (
	"errors"
	"maps"
	"net/netip"
	"slices"
	"testing"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/verdict"
	"fairlead.dev/fairlead/internal/proxy/monitor"
)

// returnTime is enough for a proxy to take an address back after its first fault.
const returnTime = 7 * time.Second

type fakeFitness struct {
	node *node
	last map[netip.Addr]verdict.Finding
}

func (f *fakeFitness) Assess() (verdict.Verdict, bool) {
	defer f.node.lan.lock()()
	changed := !maps.Equal(f.last, f.node.findings)
	f.last = maps.Clone(f.node.findings)

	v := verdict.Verdict{Fitness: f.node.fitness, Addresses: f.last}
	if !f.node.renewed.IsZero() {
		v.Contact = verdict.ContactAfter(time.Since(f.node.renewed))
	}
	return v, changed
}

func (f *fakeFitness) Confirm(a netip.Addr) bool {
	defer f.node.lan.lock()()
	finding, found := f.node.unnoticed[a]
	if found {
		f.node.findings[a] = finding
		delete(f.node.unnoticed, a)
	}
	return !found
}

func (f *fakeFitness) TestAll() {
	defer f.node.lan.lock()()
	maps.Copy(f.node.findings, f.node.unnoticed)
	clear(f.node.unnoticed)
}

func (*fakeFitness) HasPort(_ lb.Protocol, a netip.AddrPort) bool { return a.Port() == 80 }

func faults(count int, margin uint8) verdict.Finding {
	return verdict.Finding{Impairment: verdict.Impairment{Faults: count, Margin: margin}, Cause: "a route is missing"}
}

// startPair starts two proxies, and returns an address that the first one owns.
func (l *lan) startPair() (a, b *node, address netip.Addr) {
	a = l.add("a")
	b = l.add("b")
	a.forwardsInKernel = true
	l.start(manyFrontends()...)
	return a, b, a.owned()[0]
}

// expectOwnerFor checks that an address does not move for some time.
func (l *lan) expectOwnerFor(d time.Duration, address netip.Addr, owner *node) {
	l.t.Helper()
	for range d / step {
		l.run(step)
		l.expectOwner(address, owner.name)
	}
}

func TestImpairedAddressMovesAloneAndReturns(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a, b, address := l.startPair()
		others := a.owned()[1:]

		a.findings[address] = faults(1, 1)
		l.run(afterFailover)
		l.expectOwnerFor(yieldGrace+2*maintenanceInterval, address, b)
		l.expectAnswering("a", others...)
		a.expectProblem(v1alpha1.ReasonAddressesYielded, "a route is missing")
		b.expectHealthy()
		if got := a.status().YieldedAddresses; !slices.Equal(got, []string{address.String()}) {
			t.Errorf("a lists %v as yielded", got)
		}

		clear(a.findings)
		l.expectOwnerFor(4*time.Second, address, b)
		l.run(3 * time.Second)
		l.expectSharedBy(a, b)
		a.expectHealthy()
	})
}

func TestAddressStaysIfItsTargetsFailForEveryProxy(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a, b, address := l.startPair()

		a.findings[address] = faults(1, 1)
		b.unnoticed[address] = faults(1, 1)
		l.expectOwnerFor(20*time.Second, address, a)
		a.expectHealthy()

		clear(b.findings)
		l.expectOwnerFor(5*time.Second, address, a)
		clear(a.findings)
		l.expectOwnerFor(20*time.Second, address, a)
	})
}

func TestYieldedAddressReturnsOnlyIfPeerBecomesWorseOrDies(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a, b, address := l.startPair()
		a.findings[address] = faults(1, 1)
		l.settle()

		b.findings[address] = faults(1, 1)
		l.expectOwnerFor(20*time.Second, address, b)
		a.expectHealthy()
		b.findings[address] = faults(2, 1)
		l.run(afterFailover)
		l.expectOwnerFor(20*time.Second, address, a)

		a.powerOff()
		l.run(afterFailover)
		l.expectOwner(address, "b")
	})
}

func TestUnusableAddressStaysWithPeerThatRestartsSlowly(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a, b, usable := l.startPair()
		unusable := b.owned()[0]
		finding := faults(1, 1)
		finding.Unusable = true
		b.findings[unusable] = finding
		l.settle()
		expectNoTakeover := func() {
			t.Helper()
			for range settleTime / step {
				l.run(step)
				if got := l.clientCache[unusable]; got != "a" {
					t.Fatalf("clients send %s to %q, want a", unusable, got)
				}
			}
		}

		a.kill()
		expectNoTakeover()
		l.expectOwner(usable, "b")
		a.start()
		expectNoTakeover()
		l.expectOwner(unusable, "a")

		a.kill()
		expectNoTakeover()
		a.isolated = true
		l.run(time.Second)
		l.expectOwner(unusable, "b")
	})
}

func TestSharedAddressMovesOnlyByItsMargin(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a, b, address := l.startPair()

		a.findings[address] = faults(1, 2)
		l.expectOwnerFor(20*time.Second, address, a)
		a.kill()
		a.start()
		l.settle()
		l.expectOwner(address, "a")

		a.findings[address] = faults(2, 2)
		l.run(afterFailover)
		l.expectOwnerFor(time.Second, address, b)
	})
}

func TestIntermittentFaultStopsMovingAddress(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a, b, address := l.startPair()
		a.findings[address] = faults(1, 1)
		l.settle()
		clear(a.findings)
		l.run(returnTime)
		l.expectOwner(address, "a")

		for range 5 {
			a.findings[address] = faults(1, 1)
			l.settle()
			clear(a.findings)
			l.expectOwnerFor(returnTime, address, b)
		}
	})
}

func TestReturningProxyWaitsUntilItServesAddress(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a, b, address := l.startPair()
		others := a.owned()[1:]
		a.powerOff()
		l.settle()

		a.findings[address] = verdict.Finding{Impairment: verdict.Impairment{Unchecked: 1, Margin: 1}}
		a.powerOn()
		l.expectOwnerFor(3*time.Second, address, b)
		l.expectAnswering("a", others...)
		a.findings[address] = faults(1, 1)
		l.expectOwnerFor(25*time.Second, address, b)

		a.kill()
		a.start()
		l.expectOwnerFor(settleTime, address, b)

		clear(a.findings)
		l.run(returnTime)
		l.expectSharedBy(a, b)
	})
}

func TestReturningProxyTestsItsPathsFirst(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a, b, address := l.startPair()
		a.powerOff()
		l.settle()

		a.unnoticed[address] = faults(1, 1)
		a.powerOn()
		l.expectOwnerFor(20*time.Second, address, b)
		a.expectProblem(v1alpha1.ReasonAddressesYielded, "a route is missing")
	})
}

func TestRestartingProxyKeepsAddressWhoseTestWouldFail(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a, _, address := l.startPair()
		a.unnoticed[address] = faults(1, 1)
		a.kill()
		a.start()
		l.settle()
		l.expectOwner(address, "a")
	})
}

func TestFaultOfTargetsIsNotBlamedOnReturningProxy(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a, b, address := l.startPair()
		a.powerOff()
		l.settle()

		a.findings[address] = faults(1, 1)
		b.unnoticed[address] = faults(1, 1)
		a.powerOn()
		l.expectOwnerFor(20*time.Second, address, b)
		a.expectHealthy()
	})
}

func TestFaultOfBothProxiesDoesNotBlockDrain(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a, b, address := l.startPair()
		a.findings[address] = faults(1, 1)
		l.settle()
		b.findings[address] = faults(1, 1)
		l.settle()

		b.draining = true
		l.run(returnTime)
		l.expectOwnerFor(20*time.Second, address, a)
		if !b.status().Drained {
			t.Errorf("b still announces %v", b.owned())
		}
	})
}

func TestDrainingProxyKeepsAddressThatOnlyItServes(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a, b, address := l.startPair()
		b.findings[address] = faults(1, 1)
		l.settle()

		a.draining = true
		l.expectOwnerFor(settleTime, address, a)
		b.findings[b.owned()[0]] = faults(1, 1)
		l.settle()
		if a.status().Drained || len(a.owned()) != 1 {
			t.Errorf("a announces %v, and Drained is %t", a.owned(), a.status().Drained)
		}
	})
}

func TestThousandImpairedAddressesLeaveOthersInPlace(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a, _, _ := l.startPair()
		healthy := a.owned()
		frontends := slices.Clone(a.frontends)
		var impaired []netip.Addr
		for address := address6; len(impaired) < 1000; address = address.Next() {
			impaired = append(impaired, address)
			frontends = append(frontends, frontend(address, lb.AnnounceLayer2))
		}
		l.serve(frontends...)
		l.settle()

		for _, address := range impaired {
			a.findings[address] = faults(1, 1)
		}
		l.run(1500 * time.Millisecond)
		l.expectAnswering("b", impaired...)
		l.expectAnswering("a", healthy...)
	})
}

func TestBothSidesOfPartitionDelayResets(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a, _, _ := l.startPair()
		for _, isolated := range []bool{true, false} {
			a.isolated = isolated
			l.run(afterFailover)
			for _, n := range l.nodes {
				if delay := n.tables[subnet4].ResetDelay; isolated != (delay > 0) {
					t.Errorf("isolated is %t, but %s delays resets by %s", isolated, n.name, delay)
				}
			}
		}
	})
}

func TestDrainedProxyReportsIncomingTraffic(t *testing.T) {
	for _, relay := range []bool{true, false} {
		simulate(t, func(t *testing.T, l *lan) {
			l.pool.Relay = &relay
			a, _, _ := l.startPair()
			expect := func(want v1alpha1.IncomingTraffic) {
				t.Helper()
				if got := a.status().IncomingTraffic; got != want {
					t.Fatalf("with relay %t, incoming traffic is %q, want %q", relay, got, want)
				}
			}

			a.draining = true
			for range 5 {
				a.arrivals++
				l.run(2 * time.Second)
			}
			expect(v1alpha1.TrafficArriving)
			l.run(quietPeriod)
			expect(v1alpha1.TrafficStopped)

			a.draining = false
			l.settle()
			expect("")
		})
	}
}

func TestHostWithoutDefaultRouteYieldsToHostWithOne(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a, b, _ := l.startPair()

		b.hasDefaultRoute = true
		l.settle()
		l.expectSharedBy(b)
		a.expectProblem(v1alpha1.ReasonNoDefaultRoute, "IPv4")

		b.hasDefaultRoute = false
		l.settle()
		l.expectSharedBy(a, b)
		a.expectHealthy()
		b.expectProblem(v1alpha1.ReasonNoDefaultRoute, "IPv4")
	})
}

func TestUnusableRouteIsWithdrawnOrDemoted(t *testing.T) {
	for router, advertising := range map[string]string{localRouter: "b c", remoteRouter: "a b c"} {
		simulate(t, func(t *testing.T, l *lan) {
			a, _, _ := l.addThree()
			l.pool.BGP = peerWith(router)
			l.start(viaBGP(remoteAddress))

			finding := faults(1, 1)
			finding.Unusable = true
			a.findings[remoteAddress] = finding
			l.settle()
			l.expectAdvertising(advertising, remoteAddress)
			if demoted := a.speaker.lastResort[remoteAddress]; demoted != (router == remoteRouter) {
				t.Errorf("with router %s, demoted is %t", router, demoted)
			}
		})
	}
}

func TestPathTestComparesBothProxies(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a, b, address := l.startPair()
		fail := func(n *node, op operation) {
			defer l.lock()()
			n.faults[op] = errors.New("broken")
		}
		expect := func(n *node, port uint16, allowed bool, want monitor.PathResult, wantTested bool) {
			t.Helper()
			canTest := func(netip.Prefix) bool { return allowed }
			got, tested := n.process.coordinator.TestPath(t.Context(), netip.AddrPortFrom(address, port), canTest)
			if got != want || tested != wantTested {
				t.Errorf("got %+v, %t, want %+v, %t", got, tested, want, wantTested)
			}
		}

		fail(a, forward)
		expect(a, 80, true, monitor.PathResult{Peer: 1}, true)
		expect(b, 80, true, monitor.PathResult{Own: 1}, true)
		expect(a, 80, false, monitor.PathResult{}, false)
		expect(a, 22, true, monitor.PathResult{}, false)
		fail(b, testPath)
		expect(a, 80, true, monitor.PathResult{}, false)
	})
}

func TestFaultTrackerReassessesOnlyAfterChange(t *testing.T) {
	fitness := &fakeFitness{node: &node{lan: &lan{}, findings: map[netip.Addr]verdict.Finding{address4: faults(1, 1)}}}
	var tracker faultTracker

	if !tracker.refresh(fitness) || tracker.verdict.Addresses[address4].Faults != 1 {
		t.Errorf("got findings %v, want a new assessment with one fault", tracker.verdict.Addresses)
	}
	if tracker.refresh(fitness) {
		t.Error("unchanged findings caused a new assessment")
	}

	tracker.invalidate()
	if !tracker.refresh(fitness) {
		t.Error("invalidate caused no new assessment")
	}
}
