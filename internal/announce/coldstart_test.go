package announce

import (
	"slices"
	"testing"
	"time"
)

// cutPower turns the hub and the given hosts off.
func (l *lan) cutPower(nodes ...*node) {
	for _, n := range nodes {
		n.powerOff()
		n.hubUnreachable = true
		n.awaitsConfirmation = true
	}
}

// expectSilence checks for some time that the node answers for no address.
func (n *node) expectSilence(d time.Duration) {
	n.lan.t.Helper()
	for range d / step {
		n.lan.run(step)
		if owned := n.owned(); len(owned) > 0 {
			n.lan.t.Fatalf("%s answers for %v", n.name, owned)
		}
	}
}

func TestTwoProxiesStartWithoutHub(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a, b, c := l.addThree()
		l.start(manyFrontends()...)
		l.cutPower(a, b, c)

		a.powerOn()
		a.expectSilence(time.Minute)
		b.powerOn()
		l.settle()
		l.expectSharedBy(a, b)

		b.powerOff()
		l.settle()
		l.expectSharedBy(a)
	})
}

func TestOnlyProxyStartsAlone(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a := l.add("a")
		l.start(manyFrontends()...)
		l.cutPower(a)

		a.powerOn()
		l.settle()
		l.expectSharedBy(a)
	})
}

func TestHubConfirmsRebootedProxy(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a, b, c := l.addThree()
		l.start(manyFrontends()...)
		l.cutPower(a, b, c)
		a.powerOn()
		a.expectSilence(settleTime)

		a.hubUnreachable = false
		a.dataplane.FromHub = true
		a.reportDataplane()
		l.settle()
		l.expectSharedBy(a)
	})
}

func TestHostThatMissedChangesWhileOffStaysSilent(t *testing.T) {
	for name, change := range map[string]func(absent *node, others ...*node){
		"it was fenced": func(absent *node, _ ...*node) { absent.fenced = true },
		"an address was released": func(_ *node, others ...*node) {
			for _, n := range others {
				n.serve(n.frontends[1:]...)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, l *lan) {
				a, b, c := l.addThree()
				l.start(manyFrontends()...)
				l.cutPower(a)
				change(a, b, c)
				l.settle()
				l.cutPower(b, c)

				a.powerOn()
				a.expectSilence(time.Minute)
				b.powerOn()
				a.expectSilence(time.Minute)
				c.powerOn()
				a.expectSilence(time.Minute)
				if got, want := len(b.owned())+len(c.owned()), len(b.frontends); got != want {
					t.Errorf("the current proxies answer for %d of %d addresses", got, want)
				}

				l.cutPower(b, c)
				a.expectSilence(time.Minute)
			})
		})
	}
}

func TestRebootedProxyAdvertisesNothingAlone(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		l.pool.BGP = peerWith("192.0.2.1")
		a, b, c := l.addThree()
		l.start(viaBGP(remoteAddress))
		l.cutPower(a, b, c)

		a.powerOn()
		l.run(time.Minute)
		if a.process.coordinator.Announces(remoteAddress) {
			t.Error("a advertises the address without a confirmation")
		}
		b.powerOn()
		l.settle()
		if !a.process.coordinator.Announces(remoteAddress) {
			t.Error("a does not advertise the address beside b")
		}
	})
}

func TestARPIsRestrictedBeforeSavedAddressesAreOnHost(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a := l.add("a")
		assigned := viaLayer2(otherAddress)
		assigned.AssignAddress = true

		a.newProcess().coordinator.Prepare(frontendChanges(nil, append(a.frontends, viaLayer2(address4), assigned)))
		if !slices.Equal(a.restricted, []string{"eth1"}) {
			t.Errorf("ARP is restricted on %v, want only eth1", a.restricted)
		}
	})
}

func TestARPIsRestrictedOnInterfaceThatAwaitsItsAddress(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a, _, _ := l.addThree()
		a.removeLink(subnet4)
		assigned := viaLayer2(address4)
		assigned.AssignAddress = true

		coordinator := a.newProcess().coordinator
		coordinator.Configure(l.configFor(a))
		coordinator.AwaitConfirmation()
		coordinator.Prepare(frontendChanges(nil, append(a.frontends, assigned)))
		if !slices.Equal(a.restricted, []string{"eth0"}) {
			t.Errorf("ARP is restricted on %v, want only eth0", a.restricted)
		}
	})
}
