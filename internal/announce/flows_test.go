package announce

import (
	"context"
	"crypto/ecdh"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/announce/flowsync"
	"fairlead.dev/fairlead/internal/model/lb"
)

// fakeExchange is an exchange whose peers never answer.
type fakeExchange struct {
	mu     sync.Mutex
	config flowsync.Config
	losses int
}

func (*fakeExchange) Run(context.Context, *ecdh.PrivateKey) {}

func (*fakeExchange) Failing(string) bool { return true }

func (e *fakeExchange) Configure(config flowsync.Config) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.config = config
}

func (e *fakeExchange) Awaited() []string {
	e.mu.Lock()
	defer e.mu.Unlock()
	if !e.config.ForwardsDirectly {
		return nil
	}

	var names []string
	for _, p := range e.config.Peers {
		names = append(names, p.Name)
	}
	return names
}

func (e *fakeExchange) PeerLost() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.losses++
}

func (e *fakeExchange) expectLosses(t *testing.T, want int) {
	t.Helper()
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.losses != want {
		t.Errorf("PeerLost was called %d times, want %d", e.losses, want)
	}
}

func TestStartingProxyWaitsBrieflyForFlows(t *testing.T) {
	for _, tc := range []struct {
		name       string
		forwarding lb.Forwarding
		peerIsDead bool
		wantWait   bool
	}{
		{name: "direct forwarding", forwarding: lb.ForwardDirect, wantWait: true},
		{name: "NAT", forwarding: lb.ForwardNAT},
		{name: "dead peer", forwarding: lb.ForwardDirect, peerIsDead: true},
	} {
		t.Run(tc.name, func(t *testing.T) {
			simulate(t, func(t *testing.T, l *lan) {
				a, b := l.add("a"), l.add("b")
				f := viaLayer2(address4)
				f.Forwarding = tc.forwarding
				l.start(f)
				a.powerOff()
				if tc.peerIsDead {
					b.powerOff()
				}
				l.settle()

				a.exchange = &fakeExchange{}
				a.powerOn()
				isStarting := func() bool { return len(a.status().Subnets[0].Announcers) == 0 }
				l.run(flowWait - step)
				if isStarting() != tc.wantWait {
					t.Errorf("the proxy is still starting: %t, want %t", isStarting(), tc.wantWait)
				}

				l.run(300 * time.Millisecond)
				if isStarting() {
					t.Error("the proxy is still starting after the time limit")
				}
			})
		})
	}
}

func TestDataplaneLearnsOfLostPeers(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a, b, c := l.addThree()
		exchange := &fakeExchange{}
		a.exchange = exchange
		l.start(viaLayer2(address4))
		exchange.expectLosses(t, 0)

		b.powerOff()
		l.run(afterFailover)
		exchange.expectLosses(t, 1)

		c.fenced = true
		l.settle()
		exchange.expectLosses(t, 2)
	})
}

func TestLastingFailureOfFlowExchangeIsReported(t *testing.T) {
	simulate(t, func(t *testing.T, l *lan) {
		a, b := l.add("a"), l.add("b")
		a.exchange = &fakeExchange{}
		l.start(viaLayer2(address4))
		a.expectHealthy()

		l.run(flowFailureGrace + 2*maintenanceInterval)
		a.expectProblem(v1alpha1.ReasonFlowExchangeFailed, "TCP port 7980")

		b.powerOff()
		l.run(afterFailover + 2*maintenanceInterval)
		a.expectHealthy()
	})
}

func TestFlowTrackerReportsFailingAndLostPeer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		exchange := &fakeExchange{}
		tracker := flowTracker{exchange: exchange}
		config := &Config{Peers: []Peer{{Name: "b", Advertises: true}}}

		tracker.detectLostPeers(config.Peers, nil)
		tracker.trackFailures()
		if got := tracker.problem(config); got.exists() {
			t.Errorf("got problem %v during the grace period", got)
		}

		time.Sleep(flowFailureGrace)
		if got := tracker.problem(config).Reason; got != v1alpha1.ReasonFlowExchangeFailed {
			t.Errorf("got reason %q, want %q", got, v1alpha1.ReasonFlowExchangeFailed)
		}

		tracker.detectLostPeers(nil, nil)
		exchange.expectLosses(t, 1)
	})
}
