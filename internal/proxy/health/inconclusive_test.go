package health

import (
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
)

func TestAPIServerGetsTrafficOnlyWhenReady(t *testing.T) {
	var (
		ready        error
		down         = fmt.Errorf("%w: %w", errConnecting, syscall.ECONNREFUSED)
		forbidden    = inconclusiveError{statusError(403)}
		unauthorized = inconclusiveError{statusError(401)}
		both         = []netip.Addr{a1, a2}
	)

	for name, test := range map[string]struct {
		// answers are those of the server under test, one after the other. peer is that of the other server.
		answers  []error
		peer     error
		notReady []netip.Addr
		want     lb.HealthStatus
	}{
		"joins a cluster":                  {answers: []error{down, forbidden}, peer: ready, want: lb.Unhealthy},
		"has loaded its RBAC rules":        {answers: []error{forbidden, ready}, peer: ready, notReady: both, want: lb.Healthy},
		"restarts with the others":         {answers: []error{ready, down, forbidden}, peer: forbidden, want: lb.Unhealthy},
		"starts as the first":              {answers: []error{forbidden}, peer: down, notReady: both, want: lb.Unhealthy},
		"is in a hardened cluster":         {answers: []error{forbidden}, peer: forbidden, want: lb.Healthy},
		"joins a hardened cluster":         {answers: []error{forbidden}, peer: forbidden, notReady: both[:1], want: lb.Unhealthy},
		"allows no anonymous requests":     {answers: []error{unauthorized}, peer: ready, want: lb.Healthy},
		"joins such a cluster":             {answers: []error{unauthorized}, peer: unauthorized, notReady: both[:1], want: lb.Unhealthy},
		"outlives the only ready Machine":  {answers: []error{unauthorized}, peer: down, notReady: both[:1], want: lb.Healthy},
		"has no Node, like all the others": {answers: []error{unauthorized}, peer: unauthorized, notReady: both, want: lb.Healthy},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				lenient := check
				lenient.Lenient = true
				server, peer := lb.Probe{Check: lenient, Address: a1}, lb.Probe{Check: lenient, Address: a2}
				cluster := &fakeCluster{node: fakeNode{health: test.answers[0]}, peer: fakeNode{health: test.peer}}
				c := newChecker(Options{}, cluster.probe)
				defer closeAndWait(c)
				c.SetFallbacks("t", lb.Fallbacks{lenient: {{Nodes: both, NotReady: test.notReady}}})
				c.SetProbes(probesByTenant{"t": set(server, peer)})

				for _, answer := range test.answers {
					cluster.setNode(fakeNode{health: answer})
					advance(20 * time.Second)
				}
				expectStatus(t, c, server, test.want)
			})
		})
	}
}

func TestCheckerReportsCurrentCauseOfAPIServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lenient := check
		lenient.Lenient = true
		server := lb.Probe{Check: lenient, Address: a1}
		cluster := &fakeCluster{node: fakeNode{health: fmt.Errorf("%w: %w", errConnecting, syscall.ECONNREFUSED)}}
		c := newChecker(Options{}, cluster.probe)
		defer closeAndWait(c)
		c.SetProbes(probesByTenant{"t": set(server)})
		signalsAfter := func(answer error) bool {
			cluster.setNode(fakeNode{health: answer})
			advance(20 * time.Second)
			select {
			case <-c.Changed():
				return true
			default:
				return false
			}
		}
		advance(20 * time.Second)
		<-c.Changed()

		if !signalsAfter(statusError(500)) {
			t.Error("another cause was not signaled")
		}
		if signalsAfter(statusError(500)) {
			t.Error("the same cause was signaled again")
		}

		for _, answer := range []error{inconclusiveError{statusError(401)}, nil} {
			signalsAfter(answer)
			if detail, _ := c.Detail(server); detail.Status != lb.Healthy || !errors.Is(detail.Inconclusive, answer) {
				t.Errorf("got %+v, want a healthy server with the inconclusive answer %v", detail, answer)
			}
		}
	})
}

func TestFailedChecksListsOnlyFewNames(t *testing.T) {
	for response, want := range map[string]string{
		"[+]ping ok\n[-]etcd failed: reason withheld\n[-]shutdown failed: reason withheld\n": ", failed checks: etcd, shutdown",
		strings.Repeat("[-]a failed\n", 1000):                                                ", failed checks: a, a, a",
		"[-]\x1b[2J failed\n<html>secret</html>":                                             "",
	} {
		if got := failedChecks(strings.NewReader(response)); got != want {
			t.Errorf("%.40q: got %q, want %q", response, got, want)
		}
	}
}
