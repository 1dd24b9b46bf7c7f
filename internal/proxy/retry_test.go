package proxy

import (
	"fmt"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/proxystate"
	"fairlead.dev/fairlead/internal/proxy/proxytest"
)

// Retries of a rejected port back off, but a change to its LoadBalancer is applied immediately.
func TestRejectedPortRetriesBackOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t, "")
		defer w.stop()
		w.dp.reject[lb.Socket{Address: netip.MustParseAddr("192.0.2.1"), Protocol: lb.TCP, Port: 80}] = "PortNotPermitted"
		l, a := proxytest.LoadBalancer("shop", "web", "192.0.2.1")
		w.list(l, a, proxytest.Class())
		advance(2 * time.Minute)
		applies := func() int { _, n := w.dp.served(); return n }
		before := applies()
		advance(10 * time.Minute)
		if n := applies() - before; n < 30 || n > 90 {
			t.Errorf("got %d applies in ten minutes, want 30 to 90", n)
		}
		before = applies()
		l.Spec.Ports[0].Port, l.Generation = 8080, 2
		a.Spec.Holders[0].Ports, a.Generation = []string{"TCP/8080"}, 2
		w.set(l)
		w.set(a)
		advance(10 * time.Millisecond)
		if n := applies() - before; n == 0 || n > 2 {
			t.Errorf("got %d applies after the change, want 1 or 2", n)
		}
		if r := w.report("shop"); r != nil && len(r.Rejected) > 0 {
			t.Errorf("report %+v", r)
		}
	})
}

func TestUnrelatedChangesDoNotDelayPortRetry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t, "")
		defer w.stop()
		socket := lb.Socket{Address: netip.MustParseAddr("192.0.2.1"), Protocol: lb.TCP, Port: 80}
		w.dp.reject[socket] = "PortInUse"
		l, a := proxytest.LoadBalancer("shop", "web", "192.0.2.1")
		w.list(l, a, proxytest.Class())
		advance(20 * time.Second)
		for i := range 100 {
			if i == 10 {
				w.dp.mu.Lock()
				delete(w.dp.reject, socket)
				w.dp.mu.Unlock()
			}
			l, a := proxytest.LoadBalancer("shop", fmt.Sprint("web", i), fmt.Sprint("192.0.2.", 100+i))
			w.set(l)
			w.set(a)
			advance(500 * time.Millisecond)
		}
		if r := w.report("shop"); r != nil && len(r.Rejected) > 0 {
			t.Errorf("ports are still rejected: %+v", r.Rejected)
		}
	})
}

// While the data plane's Apply keeps failing, the proxy retries before the backoff expires only if
// the configuration changes. Those retries are rate-limited too.
func TestFailedApplyRetriesAreRateLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t, "")
		defer w.stop()
		l, a := proxytest.LoadBalancer("shop", "web", "192.0.2.1")
		w.list(l, a, proxytest.Class(), proxytest.TargetGroup("shop", node(1, "")))
		advance(time.Second)
		applies := func() int { _, n := w.dp.served(); return n }
		w.dp.fail(1)
		l.Spec.Ports[0].TargetPort, l.Generation = 9090, 2
		w.set(l)
		advance(time.Minute)
		before := applies()
		for i := range 1000 {
			o := l.DeepCopy()
			o.Labels = map[string]string{"n": fmt.Sprint(i)}
			w.set(o)
			w.checker.setAll([]lb.HealthStatus{lb.Healthy, lb.Unhealthy}[i%2])
			advance(10 * time.Millisecond)
		}
		if n := applies() - before; n > 10 {
			t.Errorf("got %d applies in 10s without a Config change, want at most 10", n)
		}
		before = applies()
		l.Spec.Ports[0].TargetPort, l.Generation = 9091, 3
		w.set(l)
		advance(minApplyBackoff + 10*time.Millisecond)
		if n := applies() - before; n != 1 {
			t.Errorf("got %d applies after the change, want 1", n)
		}
		before = applies()
		for i := range 100 {
			l.Spec.Ports[0].TargetPort, l.Generation = int32(1000+i), int64(4+i)
			w.set(l)
			advance(10 * time.Millisecond)
		}
		if n := applies() - before; n > 12 {
			t.Errorf("got %d applies in one second, want at most 12", n)
		}
		w.dp.fail(0)
		advance(6 * time.Second)
		if st := w.status(); st.AppliedResourceVersions[proxystate.LoadBalancers] != fmt.Sprint(w.version) {
			t.Errorf("applied versions = %+v after recovery, want %d", st.AppliedResourceVersions, w.version)
		}
	})
}
