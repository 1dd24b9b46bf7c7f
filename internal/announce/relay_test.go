package announce

import "testing"

func TestRingHasAllLiveHostsInOrder(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a, b, c := l.addThree()
		l.start(viaLayer2(address4))
		a.expectRing(b, c)
		b.expectRing(c, a)
		c.expectRing(a, b)
		for _, n := range l.nodes {
			if !n.tables[subnet4].addresses[address4] {
				t.Errorf("%s does not relay the address", n.name)
			}
		}

		b.powerOff()
		l.run(afterFailover)
		a.expectRing(c)
		c.expectRing(a)
	})
}

func TestDrainedOrStoppedProxyStaysInRing(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a, b, c := l.addThree()
		l.start(viaLayer2(address4))

		a.draining = true
		b.stop(nil)
		l.settle()
		a.expectRing(b, c)
		b.expectRing(c, a)
		c.expectRing(a, b)
	})
}

func TestReturningHostJoinsRingBeforeItAnnounces(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a, b, c := l.addThree()
		l.start(manyFrontends()...)
		a.powerOff()
		l.settle()

		a.powerOn()
		for range settleTime / step {
			l.run(step)
			if len(a.owned()) > 0 {
				a.expectRing(b, c)
				b.expectRing(c, a)
				c.expectRing(a, b)
			}
		}
		l.expectSharedBy(a, b, c)
	})
}

func TestDecommissionedProxyRelaysUntilItLeavesRing(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a, b, c := l.addThree()
		l.start(viaLayer2(address4))

		a.dataplane.Stopped = true
		a.serve()
		l.settle()
		if !a.tables[subnet4].addresses[address4] {
			t.Error("a stopped relaying while it is in the ring")
		}

		a.stop(ExitDecommissioned)
		l.settle()
		l.expectSharedBy(b, c)
		b.expectRing(c)
		if len(a.tables) > 0 {
			t.Error("a left relay tables behind")
		}
	})
}

func TestRelayTablesFollowPoolSetting(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a := l.add("a")
		b := l.add("b")
		l.start(viaLayer2(address4))

		l.pool.Relay = new(false)
		l.settle()
		l.expectSharedBy(a, b)
		if len(a.tables) > 0 {
			t.Error("a kept its relay table")
		}

		l.pool.Relay = nil
		l.settle()
		a.expectRing(b)
	})
}

func TestDeletedRelayTableIsRestored(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a := l.add("a")
		b := l.add("b")
		l.start(viaLayer2(address4))

		clear(a.tables)
		l.settle()
		a.expectRing(b)
	})
}

func TestRelayTableOfUnusedSubnetIsDeletedAtStart(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a := l.add("a")
		a.tables[otherSubnet] = &relayTable{}
		l.start(viaLayer2(address4))

		a.expectRing()
		if a.tables[otherSubnet] != nil {
			t.Error("the unused table remains")
		}
	})
}
