package announce

import (
	"math"
	"slices"
	"testing"
	"time"

	"fairlead.dev/fairlead/internal/announce/membership"
	"github.com/prometheus/client_golang/prometheus/testutil"
)

// claimHighestVersion makes the node's heartbeats outrank every configuration.
func (n *node) claimHighestVersion() {
	n.dataplane.Version = membership.Version{Epoch: math.MaxUint64, ResourceVersion: math.MaxUint64}
	n.reportDataplane()
}

// claimFence makes the node tell a victim that it is fenced, although the hub does not say so.
func (n *node) claimFence(victim *node) {
	n.hubUnreachable = true
	config := n.lan.configFor(n)
	for i := range config.Peers {
		config.Peers[i].Fenced = config.Peers[i].Name == victim.name
	}
	n.process.coordinator.Configure(config)
	n.claimHighestVersion()
}

// expectToKeepAddresses checks that the node answers for its addresses at every step of a period.
func (n *node) expectToKeepAddresses(period time.Duration) {
	n.lan.t.Helper()
	owned := n.owned()
	for range period / step {
		n.lan.run(step)
		for _, a := range owned {
			if n.answersOn(a) == "" {
				n.lan.t.Fatalf("%s no longer answers for %s", n.name, a)
			}
		}
	}
}

func TestPeerCannotFenceProxyThatReachesHub(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a, _, liar := l.addThree()
		l.start(manyFrontends()...)

		liar.claimFence(a)
		a.expectToKeepAddresses(settleTime)
		a.expectProblem("PeerClaimIgnored", "proxy c says that this proxy is fenced")
	})
}

func TestPeerCannotOutdateProxyThatReachesHub(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a, _, liar := l.addThree()
		l.start(manyFrontends()...)

		liar.serve(append(manyFrontends(), viaLayer2(address4))...)
		liar.claimHighestVersion()
		a.expectToKeepAddresses(3 * settleTime)
		a.expectProblem("PeerClaimIgnored", "proxy c says that it has newer addresses")
	})
}

func TestFenceByPeerIsReportedAndEnds(t *testing.T) {
	for name, end := range map[string]func(victim, liar *node){
		"the hub returns":       func(victim, _ *node) { victim.hubUnreachable = false },
		"the peer falls silent": func(_, liar *node) { liar.powerOff() },
		"the peer is fenced": func(victim, liar *node) {
			liar.fenced = true
			victim.process.coordinator.Configure(victim.lan.configFor(victim))
		},
		"the peer is deleted": func(victim, liar *node) {
			config := victim.lan.configFor(victim)
			config.Peers = slices.DeleteFunc(config.Peers, func(p Peer) bool { return p.Name == liar.name })
			victim.process.coordinator.Configure(config)
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, l *lan) {
				a, _, liar := l.addThree()
				l.start(manyFrontends()...)

				a.hubUnreachable = true
				liar.claimFence(a)
				l.settle()
				if owned := a.owned(); len(owned) > 0 {
					t.Fatalf("a still answers for %v", owned)
				}
				a.expectProblem("YieldedToPeer", "proxy c says that this proxy is fenced")
				if got := testutil.ToFloat64(a.process.metrics.problem); got != 1 {
					t.Errorf("the problem metric is %v, want 1", got)
				}

				end(a, liar)
				l.run(3 * settleTime)
				if len(a.owned()) == 0 {
					t.Error("a still answers for no address")
				}
			})
		})
	}
}

func TestPeerCannotTakeIdentityOfAnother(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a := l.add("a")
		c := l.add("c")
		l.start(manyFrontends()...)

		// Neither impostor runs a proxy. In the ring, b precedes c and d follows it.
		exactCopy := l.add("b")
		exactCopy.reported = c.reported
		otherMAC := l.add("d")
		otherMAC.reported = *c.reported.DeepCopy()
		otherMAC.reported.Subnets[0].MAC = foreignMAC
		l.settle()

		l.expectSharedBy(a, c)
		a.expectRing(c)
		a.expectProblem("PeerConflict", "proxies c and b")
	})
}
