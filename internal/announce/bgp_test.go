package announce

import (
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/announce/bgp"
	"fairlead.dev/fairlead/internal/model/lb"
	"github.com/prometheus/client_golang/prometheus/testutil"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

const (
	localRouter  = "192.0.2.1"
	remoteRouter = "10.0.0.1"
)

func peerWith(routers ...string) *v1alpha1.BGP {
	spec := &v1alpha1.BGP{LocalASN: 65001}
	for _, address := range routers {
		spec.Peers = append(spec.Peers, v1alpha1.BGPPeer{Address: address, ASN: 65000})
	}
	return spec
}

// expectAdvertising checks the names of the nodes that advertise a route to an address.
func (l *lan) expectAdvertising(want string, a netip.Addr) {
	l.t.Helper()
	var names []string
	for _, n := range l.nodes {
		if n.speaker != nil && n.speaker.routes[a] {
			names = append(names, n.name)
		}
	}
	if got := strings.Join(names, " "); got != want {
		l.t.Fatalf("%q advertise %s, want %q", got, a, want)
	}
}

func TestEveryProxyAdvertisesUntilAddressIsRemoved(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a, b, c := l.addThree()
		l.pool.BGP = peerWith(localRouter)
		l.start(viaBGP(remoteAddress), viaBGP(address6))

		l.expectAdvertising("a b c", remoteAddress)
		l.expectAdvertising("a b c", address6)
		l.expectAnswering("", remoteAddress, address6)
		a.expectRing(b, c)
		a.expectHealthy()
		if got := a.status().BGPSummary; got != "1/1" {
			t.Errorf("got summary %q, want 1/1", got)
		}
		if got := testutil.ToFloat64(a.process.metrics.sessions); got != 1 {
			t.Errorf("the session metric is %v, want 1", got)
		}

		l.serve()
		l.expectAdvertising("", remoteAddress)
	})
}

// After a graceful restart, a router drops the routes that the new session lacks.
func TestSessionsOpenOnlyOnceRoutesAreKnown(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a, _, _ := l.addThree()
		l.pool.BGP = peerWith(localRouter)
		l.start(viaBGP(remoteAddress))

		if got := a.speaker.initialRoutes; got != 1 {
			t.Errorf("the session opened with %d routes, want 1", got)
		}
	})
}

func TestDrainingProxyWithdrawsRoutesUnlessAllDrain(t *testing.T) {
	for _, router := range []string{localRouter, remoteRouter} {
		t.Run(router, func(t *testing.T) {
			simulate(t, func(t *testing.T, l *lan) {
				a, b, c := l.addThree()
				l.pool.BGP = peerWith(router)
				l.start(viaBGP(remoteAddress))

				a.draining = true
				l.settle()
				l.expectAdvertising("b c", remoteAddress)

				b.draining = true
				c.draining = true
				l.settle()
				l.expectAdvertising("a b c", remoteAddress)
			})
		})
	}
}

func TestRouteIsLeftOnlyToPeerWithSession(t *testing.T) {
	causes := map[string]func(*node){
		"draining": func(n *node) { n.draining = true },
		"degraded": func(n *node) {
			n.fitness = v1alpha1.ProxyFailing
			n.reportDataplane()
		},
		"yielding": func(n *node) { n.findings[remoteAddress] = faults(1, 1) },
	}
	for name, impair := range causes {
		for hub, unreachable := range map[string]bool{"hub up": false, "hub down": true} {
			t.Run(name+"/"+hub, func(t *testing.T) {
				simulate(t, func(t *testing.T, l *lan) {
					a, b := l.add("a"), l.add("b")
					l.pool.BGP = peerWith(localRouter)
					established := b.session
					b.session = bgp.Session{}
					l.start(viaBGP(remoteAddress))

					impair(a)
					l.settle()
					l.expectAdvertising("a b", remoteAddress)
					if status := a.status(); status.Drained || status.Yielded[remoteAddress] {
						t.Errorf("a reports that it has left the address to b: %+v", status)
					}

					a.hubUnreachable = unreachable
					b.hubUnreachable = unreachable
					b.session = established
					l.run(afterFailover)
					l.expectAdvertising("b", remoteAddress)

					b.session = bgp.Session{}
					l.run(afterFailover)
					l.expectAdvertising("a b", remoteAddress)
				})
			})
		}
	}
}

func TestRouteIsLeftOnlyToPeerWhoseSessionCarriesItsFamily(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a, b := l.add("a"), l.add("b")
		b.session.IPv6 = false
		l.pool.BGP = peerWith(localRouter)
		l.start(viaBGP(remoteAddress), viaBGP(address6))

		a.draining = true
		l.settle()
		l.expectAdvertising("b", remoteAddress)
		l.expectAdvertising("a b", address6)
	})
}

func TestFittestProxyWithSessionAdvertises(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a, b, c := l.addThree()
		c.session = bgp.Session{}
		l.pool.BGP = peerWith(localRouter)
		l.start(viaBGP(remoteAddress), viaLayer2(address4))

		a.draining = true
		b.fitness = v1alpha1.ProxyFailing
		b.reportDataplane()
		l.settle()
		l.expectAdvertising("b c", remoteAddress)
		l.expectOwner(address4, "c")
	})
}

func TestUnfitProxyWithdrawsRoutes(t *testing.T) {
	rejected := []lb.Problem{{Object: lb.ObjectRef{Address: remoteAddress}}}
	cases := []struct {
		name, router string
		dataplane    Dataplane
		fitness      v1alpha1.ProxyFitness
	}{
		{"failing", localRouter, Dataplane{}, v1alpha1.ProxyFailing},
		{"fenced", localRouter, Dataplane{Stopped: true}, v1alpha1.ProxyFit},
		{"fenced without heartbeats", remoteRouter, Dataplane{Stopped: true}, v1alpha1.ProxyFit},
		{"rejected without heartbeats", remoteRouter, Dataplane{Rejected: rejected}, v1alpha1.ProxyFit},
	}
	for _, tc := range cases {
		t.Run(tc.name, func(t *testing.T) {
			simulate(t, func(t *testing.T, l *lan) {
				a, _, _ := l.addThree()
				l.pool.BGP = peerWith(tc.router)
				l.start(viaBGP(remoteAddress))

				a.dataplane, a.fitness = tc.dataplane, tc.fitness
				a.reportDataplane()
				l.settle()
				l.expectAdvertising("b c", remoteAddress)
			})
		})
	}
}

func TestRoutesStayAdvertisedWhileOneLinkIsDown(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a, _, _ := l.addThree()
		l.pool.BGP = peerWith(localRouter, "198.51.100.1")
		l.start(viaBGP(remoteAddress))

		a.unplug("eth0")
		l.settle()
		l.expectAdvertising("a b c", remoteAddress)
	})
}

func TestRoutesOutliveProcessOnlyIfHostKeepsForwarding(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a, b, c := l.addThree()
		a.forwardsInKernel = true
		b.forwardsInKernel = true
		l.pool.BGP = peerWith(localRouter)
		l.start(viaBGP(remoteAddress))

		a.stop(nil)
		b.stop(ExitDecommissioned)
		c.stop(nil)
		l.settle()
		l.expectAdvertising("a", remoteAddress)
		for _, n := range l.nodes {
			if !n.speaker.stopped {
				t.Errorf("the speaker of %s still runs", n.name)
			}
		}
	})
}

func TestSpeakerGetsPoolSettings(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a := l.add("a")
		spec := peerWith(remoteRouter, localRouter)
		spec.Communities = []string{"65000:100"}
		spec.Peers[0].HoldTime = &metav1.Duration{Duration: time.Minute}
		spec.Peers[0].BFD = &v1alpha1.BFD{}
		spec.Peers[1].PasswordSecretRef = &v1alpha1.SecretKeyReference{Name: "bgp", Key: "password"}
		l.pool.BGP = spec
		l.passwords = map[string][]byte{localRouter: []byte("secret")}
		l.start(viaBGP(remoteAddress))

		wantGlobal := bgp.Global{
			ASN:      65001,
			RouterID: a.linkOn(subnet4).address.Addr(),
			NextHop4: netip.IPv4Unspecified(),
			NextHop6: a.linkOn(subnet6).address.Addr(),
		}
		if got := a.speaker.global; got != wantGlobal {
			t.Errorf("got settings %+v, want %+v", got, wantGlobal)
		}

		wantPeers := []bgp.Peer{{
			Address:     netip.MustParseAddr(remoteRouter),
			ASN:         65000,
			HoldTime:    time.Minute,
			BFDInterval: 300 * time.Millisecond,
		}, {
			Address:      netip.MustParseAddr(localRouter),
			ASN:          65000,
			Password:     "secret",
			HoldTime:     9 * time.Second,
			RestartTime:  30 * time.Second,
			BothFamilies: true,
		}}
		if got := a.speaker.peers; !slices.Equal(got, wantPeers) {
			t.Errorf("got peers %+v, want %+v", got, wantPeers)
		}
		if got := a.speaker.communities; !slices.Equal(got, []uint32{65000<<16 | 100}) {
			t.Errorf("got communities %v, want 65000:100", got)
		}
	})
}

func TestSpeakerIsReplacedOnlyWhenGlobalSettingsChange(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a := l.add("a")
		l.pool.BGP = peerWith(localRouter)
		web := viaBGP(remoteAddress)
		l.start(web)
		first := a.speaker

		l.pool.BGP = peerWith(localRouter, "192.0.2.2")
		l.settle()
		if first.stopped || len(first.peers) != 2 {
			t.Error("the running speaker did not get the new router")
		}

		l.pool.BGP = peerWith(localRouter)
		l.pool.BGP.LocalASN = 65002
		l.settle()
		l.expectAdvertising("a", remoteAddress)
		if !first.stopped || a.speaker.global.ASN != 65002 {
			t.Error("the speaker was not replaced")
		}

		l.pool.BGP = nil
		l.settle()
		l.expectAdvertising("", remoteAddress)
		a.expectProblem(v1alpha1.ReasonBGPSessionDown, "no BGP session can carry 203.0.113.1")
		a.expectUnreachable(web, clusterv1.ReasonNotAnnounced, "no BGP session")
	})
}

func TestSessionThatStaysDownIsReportedWithAdvice(t *testing.T) {
	secret := &v1alpha1.SecretKeyReference{Name: "bgp", Key: "password"}
	cases := []struct {
		name      string
		secret    *v1alpha1.SecretKeyReference
		lastError string
		want      string
	}{
		{name: "without password", want: "if the router expects a password"},
		{name: "with password", secret: secret, want: "wrong password"},
		{name: "notification", lastError: "bad peer AS", want: "bad peer AS; compare the AS numbers"},
	}
	for _, tc := range cases {
		t.Run(tc.name, func(t *testing.T) {
			simulate(t, func(t *testing.T, l *lan) {
				a := l.add("a")
				a.session = bgp.Session{LastError: tc.lastError}
				l.pool.BGP = peerWith(localRouter)
				l.pool.BGP.Peers[0].PasswordSecretRef = tc.secret
				l.passwords = map[string][]byte{localRouter: []byte("secret")}
				web := viaBGP(remoteAddress)
				l.start(web)
				a.expectHealthy()

				l.run(10 * time.Second)
				a.expectProblem(v1alpha1.ReasonBGPSessionDown, tc.want)
				a.expectUnreachable(web, clusterv1.ReasonNotAnnounced, "no BGP session")
				if got := a.status().BGPSummary; got != "0/1" {
					t.Errorf("got summary %q, want 0/1", got)
				}
			})
		})
	}
}

func TestRouterIsNotUsedWithoutItsPassword(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a := l.add("a")
		l.pool.BGP = peerWith(localRouter)
		l.pool.BGP.Peers[0].PasswordSecretRef = &v1alpha1.SecretKeyReference{Name: "bgp", Key: "password"}
		l.start(viaBGP(remoteAddress))

		a.expectProblem(v1alpha1.ReasonBGPSessionDown, "cannot read a password")
		if got := a.speaker.peers; len(got) > 0 {
			t.Errorf("the speaker has peers %+v", got)
		}
	})
}

func TestAddressIsReachableWhileAnyProxyHasSession(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a := l.add("a")
		b := l.add("b")
		a.session = bgp.Session{}
		l.pool.BGP = peerWith(localRouter)
		web := viaBGP(remoteAddress)
		l.start(web)

		l.run(10 * time.Second)
		a.expectProblem(v1alpha1.ReasonBGPSessionDown, "session with 192.0.2.1 is down")
		a.expectAllReachable()

		b.fenced = true
		l.settle()
		a.expectUnreachable(web, clusterv1.ReasonNotAnnounced, "no BGP session")
	})
}

func TestFamilyThatRouterRefusesIsUnreachable(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a, _, _ := l.addThree()
		a.session.IPv6 = false
		l.pool.BGP = peerWith(localRouter)
		web4 := viaBGP(remoteAddress)
		web6 := viaBGP(address6)
		l.start(web4, web6)

		a.expectProblem(v1alpha1.ReasonBGPSessionDown, "no BGP session can carry 2001:db8::200")
		a.expectUnreachable(web6, clusterv1.ReasonNotAnnounced, "no BGP session")
		a.expectUnreachable(web4, "", "")
	})
}

func TestAddressStaysRelayedWhenItsModeChanges(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a := l.add("a")
		l.pool.BGP = peerWith(localRouter)
		routed := viaBGP(address4)
		l.start(viaLayer2(address4), routed)

		a.serve(routed)
		l.settle()
		l.expectAnswering("", address4)
		l.expectAdvertising("a", address4)
		if !a.tables[subnet4].addresses[address4] {
			t.Error("the address is no longer relayed")
		}
	})
}

func TestBGPSessionsWithdrawRoutesBeforeReplacingSpeaker(t *testing.T) {
	var started []*fakeSpeaker
	start := func(global bgp.Global) (speaker, error) {
		s := &fakeSpeaker{node: &node{lan: &lan{}}, global: global}
		started = append(started, s)
		return s, nil
	}
	withdrawals := 0
	withdraw := func() {
		withdrawals++
		if started[0].stopped {
			t.Error("the speaker stopped before its routes were withdrawn")
		}
	}
	sessions := bgpSessions{startSpeaker: start}

	for _, asn := range []uint32{65001, 65001, 65002} {
		sessions.configure(bgpPlan{global: bgp.Global{ASN: asn}}, withdraw)
	}

	if len(started) != 2 || withdrawals != 1 {
		t.Fatalf("got %d speakers and %d withdrawals, want 2 and 1", len(started), withdrawals)
	}
	if !started[0].stopped {
		t.Error("the replaced speaker still runs")
	}
}
