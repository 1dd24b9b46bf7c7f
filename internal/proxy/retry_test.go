package proxy

import (
	"fmt"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"fairlead.dev/fairlead/internal/ack"
	"fairlead.dev/fairlead/internal/lb"
	"fairlead.dev/fairlead/internal/proxy/proxytest"
)

// Retries of a rejected port back off, but a change to its LoadBalancer is applied immediately.
func TestAPortThatIsRefusedForGoodIsTriedMoreAndMoreSeldom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, "")
		defer w.stop()
		w.dp.refuse[lb.Socket{Address: netip.MustParseAddr("192.0.2.1"), Protocol: lb.TCP, Port: 80}] = "PortNotPermitted"
		l, a := proxytest.LoadBalancer("shop", "web", "192.0.2.1")
		w.list(l, a, proxytest.Class())
		settle(2 * time.Minute)
		applies := func() int { _, n := w.dp.served(); return n }
		before := applies()
		settle(10 * time.Minute)
		if n := applies() - before; n < 30 || n > 90 {
			t.Errorf("got %d applies in ten minutes, want 30 to 90", n)
		}
		before = applies()
		l.Spec.Ports[0].Port, l.Generation = 8080, 2
		a.Spec.Holders[0].Ports, a.Generation = []string{"TCP/8080"}, 2
		w.set(l)
		w.set(a)
		settle(10 * time.Millisecond)
		if n := applies() - before; n == 0 || n > 2 {
			t.Errorf("got %d applies after the change, want 1 or 2", n)
		}
		if r := w.report("shop"); r != nil && len(r.Refused) > 0 {
			t.Errorf("report %+v", r)
		}
	})
}

func TestOthersChangesDoNotPutOffARefusedPort(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, "")
		defer w.stop()
		socket := lb.Socket{Address: netip.MustParseAddr("192.0.2.1"), Protocol: lb.TCP, Port: 80}
		w.dp.refuse[socket] = "PortInUse"
		l, a := proxytest.LoadBalancer("shop", "web", "192.0.2.1")
		w.list(l, a, proxytest.Class())
		settle(20 * time.Second)
		for i := range 100 {
			if i == 10 {
				w.dp.mu.Lock()
				delete(w.dp.refuse, socket)
				w.dp.mu.Unlock()
			}
			l, a := proxytest.LoadBalancer("shop", fmt.Sprint("web", i), fmt.Sprint("192.0.2.", 100+i))
			w.set(l)
			w.set(a)
			settle(500 * time.Millisecond)
		}
		if r := w.report("shop"); r != nil && len(r.Refused) > 0 {
			t.Errorf("ports are still rejected: %+v", r.Refused)
		}
	})
}

// While Apply fails, only a changed Config triggers an early retry, and those retries are
// rate-limited.
func TestAFailingApplyIsNotTriedAtEachEvent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, "")
		defer w.stop()
		l, a := proxytest.LoadBalancer("shop", "web", "192.0.2.1")
		w.list(l, a, proxytest.Class(), proxytest.TargetGroup("shop", node(1, "")))
		settle(time.Second)
		applies := func() int { _, n := w.dp.served(); return n }
		w.dp.fail(1)
		l.Spec.Ports[0].TargetPort, l.Generation = 9090, 2
		w.set(l)
		settle(time.Minute)
		before := applies()
		for i := range 1000 {
			o := l.DeepCopy()
			o.Annotations = map[string]string{"n": fmt.Sprint(i)}
			w.set(o)
			w.checker.find([]lb.Verdict{lb.Healthy, lb.Unhealthy}[i%2])
			settle(10 * time.Millisecond)
		}
		if n := applies() - before; n > 10 {
			t.Errorf("got %d applies in 10s without a Config change, want at most 10", n)
		}
		before = applies()
		l.Spec.Ports[0].TargetPort, l.Generation = 9091, 3
		w.set(l)
		settle(failedFrom + 10*time.Millisecond) // The previous attempt may have just happened.
		if n := applies() - before; n != 1 {
			t.Errorf("got %d applies after the change, want 1", n)
		}
		before = applies()
		for i := range 100 {
			l.Spec.Ports[0].TargetPort, l.Generation = int32(1000+i), int64(4+i)
			w.set(l)
			settle(10 * time.Millisecond)
		}
		if n := applies() - before; n > 12 {
			t.Errorf("got %d applies in one second, want at most 12", n)
		}
		w.dp.fail(0)
		settle(6 * time.Second)
		if st := w.status(); st.AppliedResourceVersions[ack.LoadBalancers] != fmt.Sprint(w.version) {
			t.Errorf("applied versions = %+v after recovery, want %d", st.AppliedResourceVersions, w.version)
		}
	})
}
