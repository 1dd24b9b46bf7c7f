package health

import (
	"errors"
	"net/netip"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
)

// movePod makes the health port of a1 fail with failure, and that of a2 pass after delay. ready holds the Nodes that
// the hub reports. movePod returns when a1 became Unhealthy and when a2 became Healthy, up to a minute.
func movePod(t *testing.T, failure error, delay time.Duration, ready ...netip.Addr) (removed, added time.Duration) {
	synctest.Test(t, func(*testing.T) {
		start := time.Now().Add(time.Minute)
		c := newChecker(Options{}, func(p lb.Probe) error {
			switch elapsed := time.Since(start); {
			case p == p1 && elapsed >= 0:
				return failure
			case p == p2 && elapsed < delay:
				return statusError(503)
			}
			return nil
		})
		defer closeAndWait(c)
		c.SetProbes(singleTenant(p1, p2))
		advance(time.Until(start))

		c.SetFallbacks("shop", lb.Fallbacks{check: {{Local: true, Nodes: ready}}})
		if len(ready) > 0 && ready[0] == a2 {
			c.Hint(check, ready, []netip.Addr{a1})
		}
		for time.Since(start) < time.Minute {
			advance(10 * time.Millisecond)
			if c.Statuses().Status(check, a1) == lb.Healthy {
				removed = time.Since(start)
			}
			if c.Statuses().Status(check, a2) != lb.Healthy {
				added = time.Since(start)
			}
		}
	})
	return removed, added
}

func TestLastNodeOfLocalServiceWaitsForItsSuccessor(t *testing.T) {
	for name, ready := range map[string]netip.Addr{"current hub": a2, "slow hub": a1} {
		removed, added := movePod(t, statusError(503), 5*time.Second, ready)
		if removed < added || removed > added+2*hintInterval {
			t.Errorf("%s: the old Node was removed after %s, and the new one added after %s", name, removed, added)
		}
	}
}

func TestLastNodeOfLocalServiceIsRemovedWithoutSuccessor(t *testing.T) {
	for name, c := range map[string]struct {
		failure error
		ready   []netip.Addr
		within  time.Duration
	}{
		"no Pod is ready":            {statusError(503), nil, 5 * time.Second},
		"the Node is dead":           {errors.Join(errConnecting, errTimedOut), []netip.Addr{a1}, 5 * time.Second},
		"the successor never passes": {statusError(503), []netip.Addr{a2}, handoverTimeout + hintInterval},
	} {
		if removed, _ := movePod(t, c.failure, time.Hour, c.ready...); removed > c.within {
			t.Errorf("%s: the Node was removed after %s, want at most %s", name, removed, c.within)
		}
	}
}

func TestLastNodeOfLocalServiceSurvivesStalledKubeProxy(t *testing.T) {
	if removed, _ := movePod(t, errTimedOut, time.Hour, a1); removed < time.Minute {
		t.Errorf("the only Node with a ready Pod was removed after %s", removed)
	}
}

func TestNodePortsDecideWhileEveryKubeProxyStalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var healthPorts, nodePorts sync.Map
		result := func(ports *sync.Map, address netip.Addr) error {
			value, _ := ports.Load(address)
			err, _ := value.(error)
			return err
		}
		c := newChecker(Options{}, func(p lb.Probe) error { return result(&healthPorts, p.Address) })
		defer closeAndWait(c)
		c.connect = func(to netip.AddrPort, _ lb.Check) error { return result(&nodePorts, to.Addr()) }
		expect := func(step string, first, second lb.HealthStatus) {
			t.Helper()
			advance(10 * time.Second)
			if got := c.Statuses()[check]; got[a1] != first || got[a2] != second {
				t.Fatalf("%s: got %v, want %v and %v", step, got, first, second)
			}
		}

		healthPorts.Store(a1, errTimedOut)
		healthPorts.Store(a2, errTimedOut)
		c.SetFallbacks("shop", lb.Fallbacks{check: {{Local: true, Nodes: []netip.Addr{a1, a2}, TCPPorts: [][]uint16{{30080}}}}})
		c.SetProbes(singleTenant(p1, p2))
		expect("the proxy starts during the stall", lb.Healthy, lb.Healthy)

		healthPorts.Delete(a1)
		expect("one health port answers", lb.Healthy, lb.Unhealthy)

		healthPorts.Store(a1, errTimedOut)
		expect("it stalls again", lb.Healthy, lb.Healthy)

		nodePorts.Store(a1, syscall.ECONNREFUSED)
		expect("a node port closes", lb.Unhealthy, lb.Healthy)

		healthPorts.Store(a2, statusError(503))
		expect("a handover follows the stall", lb.Unhealthy, lb.Healthy)
		expect("the handover times out", lb.Unhealthy, lb.Unhealthy)
	})
}
