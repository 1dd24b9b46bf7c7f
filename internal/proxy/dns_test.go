package proxy

import (
	"errors"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/proxy/proxytest"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func dnsTarget(state v1alpha1.TargetState) v1alpha1.Target {
	return v1alpha1.Target{Name: "elb", UID: "u-elb", Addresses: []string{"elb.example.com"}, State: state}
}

func (w *fixture) expectTargets(want ...string) {
	w.t.Helper()
	w.dp.mu.Lock()
	defer w.dp.mu.Unlock()
	var got []string
	if s := w.dp.config.Tenants["shop"]; s != nil {
		for _, g := range s.Groups {
			for _, m := range g.Targets {
				got = append(got, m.Address.String())
			}
		}
	}
	if !slices.Equal(got, want) {
		w.t.Errorf("targets = %v, want %v", got, want)
	}
}

func TestTargetNamesAreResolved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t, "")
		defer w.stop()
		l, a := proxytest.LoadBalancer("shop", "web", "192.0.2.1")
		w.list(l, a, proxytest.Class(), proxytest.TargetGroup("shop", dnsTarget("")))
		advance(time.Second)
		w.expectListeners("192.0.2.1:80/TCP")
		w.expectTargets()
		w.expectReport("shop") // A pending lookup is not reported.
		if !slices.Equal(w.names.wanted, []string{"elb.example.com"}) {
			t.Errorf("names to resolve = %v, want elb.example.com", w.names.wanted)
		}
		w.names.setResult("elb.example.com", errors.New("no such host"))
		advance(time.Second)
		w.expectReport("shop", "elb Unhealthy 0")
		w.names.setResult("elb.example.com", nil, "10.0.0.1", "10.0.0.2")
		advance(time.Second)
		w.expectTargets("10.0.0.1", "10.0.0.2")
		w.checker.setAll(lb.Healthy)
		advance(time.Second)
		w.expectReport("shop")
		w.names.setResult("elb.example.com", errors.New("name server is unreachable"), "10.0.0.1", "10.0.0.2")
		advance(time.Second)
		w.expectTargets("10.0.0.1", "10.0.0.2")
		w.expectReport("shop")
		w.delete(l)
		w.delete(a)
		advance(time.Second)
		if len(w.names.wanted) > 0 {
			t.Errorf("names to resolve = %v, want none", w.names.wanted)
		}
	})
}

func TestIgnoredDNSAddressesAreReported(t *testing.T) {
	for what, c := range map[string]struct {
		addresses []string
		says      string
	}{
		"outside":    {[]string{"10.0.0.1", "192.0.2.9"}, "1 of the addresses of elb.example.com"},
		"over limit": {many(70), "resolves to 70 addresses, but only 64 are used"},
	} {
		t.Run(what, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newFixture(t, "")
				defer w.stop()
				l, a := proxytest.LoadBalancer("shop", "web", "192.0.2.1")
				w.list(l, a, proxytest.Class(), &v1alpha1.Tenant{ObjectMeta: metav1.ObjectMeta{Name: "shop", UID: "t", Generation: 1}, Spec: v1alpha1.TenantSpec{TargetCIDRs: []string{"10.0.0.0/8"}}}, proxytest.TargetGroup("shop", dnsTarget("")))
				w.checker.setAll(lb.Healthy)
				w.names.setResult("elb.example.com", nil, c.addresses...)
				advance(2 * time.Second)
				r := w.report("shop")
				if r == nil || len(r.Rejected) > 0 || len(r.Degraded) != 1 || r.Degraded[0].LoadBalancer != "web" || !strings.Contains(r.Degraded[0].Problem.Message, c.says) {
					t.Errorf("report %+v", r)
				}
				w.names.setResult("elb.example.com", nil, "10.0.0.1", "fd00::1")
				advance(2 * time.Second)
				if r := w.report("shop"); r != nil && len(r.Degraded) > 0 {
					t.Errorf("report %+v", r)
				}
			})
		})
	}
}

func many(n int) []string {
	var out []string
	for i := range n {
		out = append(out, netip.AddrFrom4([4]byte{10, 0, 1, byte(i)}).String())
	}
	return out
}

func TestCheckpointTargetNamesAreResolved(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t, dir)
		l, a := proxytest.LoadBalancer("shop", "web", "192.0.2.1")
		w.list(l, a, proxytest.Class(), proxytest.TargetGroup("shop", dnsTarget("")))
		advance(time.Second)
		w.stop()
		names := w.names

		w = unstarted(t)
		w.names = names
		w.hub.disconnect()
		w.start(dir)
		defer w.stop()
		advance(time.Second)
		w.expectListeners("192.0.2.1:80/TCP")
		w.expectTargets()
		w.names.setResult("elb.example.com", nil, "10.0.0.1")
		advance(time.Second)
		w.expectTargets("10.0.0.1")
	})
}

func TestDegradationIsReportedOncePerLoadBalancer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t, "")
		defer w.stop()
		w.dp.degraded = true
		l, a := proxytest.LoadBalancer("shop", "web", "192.0.2.1")
		l.Spec.Ports = append(l.Spec.Ports, clusterv1.Port{Port: 81})
		a.Spec.Holders[0].Ports = append(a.Spec.Holders[0].Ports, "TCP/81")
		w.list(l, a, proxytest.Class())
		advance(time.Second)
		w.expectListeners("192.0.2.1:80/TCP", "192.0.2.1:81/TCP")
		r := w.report("shop")
		if r == nil || len(r.Rejected) > 0 || len(r.Degraded) != 1 || r.Degraded[0].Port != 0 || r.Degraded[0].Problem.Reason != "NotSupported" {
			t.Errorf("report %+v", r)
		}
	})
}

func TestTargetIsGoneAfterAllAddressesDrain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t, "")
		defer w.stop()
		open := func(n int64) dataplane.Observation {
			o := dataplane.Observation{}
			if n > 0 {
				o.Draining = map[lb.TenantID]map[lb.TargetKey]int64{"shop": {{UID: "u-elb", Address: netip.MustParseAddr("10.0.0.2")}: n}}
			}
			return o
		}
		l, a := proxytest.LoadBalancer("shop", "web", "192.0.2.1")
		w.names.setResult("elb.example.com", nil, "10.0.0.1", "10.0.0.2")
		w.list(l, a, proxytest.Class(), proxytest.TargetGroup("shop", dnsTarget("")))
		advance(time.Second)
		w.dp.observe(open(3))
		drained := proxytest.TargetGroup("shop", dnsTarget(v1alpha1.TargetDraining))
		drained.Generation = 2
		w.set(drained)
		advance(time.Second)
		w.expectReport("shop", "elb Draining 3", "elb Draining 0")
		w.dp.observe(open(0))
		advance(time.Second)
		w.expectReport("shop", "elb Gone 0")
		if got := w.report("shop").Targets[0].Address; got != "elb.example.com" {
			t.Errorf("reported address = %s, want elb.example.com", got)
		}
	})
}
