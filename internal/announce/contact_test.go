package announce

import (
	"testing"
	"time"

	"fairlead.dev/fairlead/internal/model/verdict"
)

// startWithLeases starts two proxies whose renewals are offset apart. a has just renewed its Lease.
func (l *lan) startWithLeases(offset time.Duration) (a, b *node) {
	l.hasLeases = true
	a, b, _ = l.startPair()
	a.renewed = time.Now()
	b.renewed = a.renewed.Add(-offset)
	return a, b
}

func (n *node) expectNoAddresses() {
	n.lan.t.Helper()
	if owned := n.owned(); len(owned) > 0 {
		n.lan.t.Fatalf("%s answers for %v", n.name, owned)
	}
}

func TestProxyWithoutHubYieldsBeforeItsLeaseExpires(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a, b := l.startWithLeases(time.Second)
		a.hubUnreachable = true
		a.expectToKeepAddresses(2 * verdict.RenewInterval)
		l.run(6 * time.Second)
		a.expectNoAddresses()
		a.expectProblem("YieldedToPeer", "has lost the hub and proxy b has not")

		b.hubUnreachable = true // The configuration of b stays the newer one.
		l.run(2 * verdict.LeaseDuration)
		a.expectNoAddresses()

		a.hubUnreachable, b.hubUnreachable = false, false
		l.settle()
		l.expectSharedBy(a, b)
	})
}

func TestOutageOfHubMovesNothing(t *testing.T) {
	for _, offset := range []time.Duration{0, 5 * time.Second, verdict.RenewInterval - step} {
		simulate(t, func(t *testing.T, l *lan) {
			first, second := l.startWithLeases(offset)
			first.hubUnreachable, second.hubUnreachable = true, true
			second.expectToKeepAddresses(2 * verdict.LeaseDuration)

			first.hubUnreachable = false
			second.expectToKeepAddresses(verdict.RenewInterval)
			second.hubUnreachable = false
			second.expectToKeepAddresses(verdict.LeaseDuration)
			l.expectSharedBy(first, second)
		})
	}
}

func TestOnlyCurrentProxyKeepsAddressesAcrossRestartWithoutHub(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a, b := l.startWithLeases(0)
		a.hubUnreachable = true
		a.kill()
		a.start()
		l.settle()
		l.expectSharedBy(a, b)
		l.run(verdict.RenewInterval)
		a.expectNoAddresses()

		for _, downtime := range []time.Duration{0, time.Minute} {
			a.kill()
			l.run(downtime)
			a.start()
			for range settleTime / step {
				l.run(step)
				a.expectNoAddresses()
			}
		}
	})
}

func TestDrainingProxyKeepsAddressUntilReturningPeerServesIt(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a, b, address := l.startPair()
		b.draining = true
		l.settle()
		a.isolated = true
		l.run(2 * settleTime)

		a.findings[address] = faults(1, 1)
		a.isolated = false
		l.settle()
		if a.answersOn(address) != "" || b.answersOn(address) == "" {
			t.Fatal("the address has returned to a proxy that does not serve it")
		}

		delete(a.findings, address)
		l.run(2 * returnTime)
		b.expectNoAddresses()
	})
}

func TestAddressThatNeedsTrafficStaysWithWorkingPeer(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a, b, address := l.startPair()
		untested := verdict.Finding{Impairment: verdict.Impairment{NeedsTraffic: true}}
		failing := faults(1, 1)
		failing.NeedsTraffic = true

		a.findings[address], b.findings[address] = failing, untested
		l.settle()
		a.findings[address] = untested
		l.run(time.Minute)
		if b.answersOn(address) == "" {
			t.Fatal("the address has returned to the proxy on which it failed")
		}

		b.findings[address] = failing
		l.settle()
		if a.answersOn(address) == "" {
			t.Fatal("the first proxy got no second turn")
		}
	})
}
