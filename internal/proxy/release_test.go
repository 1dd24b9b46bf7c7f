package proxy

import (
	"fmt"
	"net/netip"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/proxy/proxytest"
	"fairlead.dev/fairlead/internal/proxy/report"
	"fairlead.dev/fairlead/internal/proxy/watch"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// 192.0.2.20 is both an allocated address and the proxy host's own IP. Its release must not be
// blocked by another LoadBalancer that is served on the host's IP.
func TestHostPortsDoNotBlockAddressRelease(t *testing.T) {
	hostIP := netip.MustParseAddr("192.0.2.20")
	for name, ports := range map[string][]int32{
		"different port": {80},
		"same port":      {80, 20001}, // The other LoadBalancer takes over port 20001.
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := unstarted(t)
				w.hostAddresses = []netip.Addr{hostIP}
				w.start("")
				defer w.stop()
				web, x := proxytest.LoadBalancer("shop", "web", "192.0.2.20")
				web.Spec.Ports, x.Spec.Holders[0].Ports = nil, nil
				for _, p := range ports {
					web.Spec.Ports = append(web.Spec.Ports, clusterv1.Port{Port: p, TargetPort: 8080})
					x.Spec.Holders[0].Ports = append(x.Spec.Holders[0].Ports, fmt.Sprintf("TCP/%d", p))
				}
				game, y := proxytest.OnHosts("ops", "game", 20001)
				y.CreationTimestamp = metav1.NewTime(x.CreationTimestamp.Add(time.Minute))
				w.list(proxytest.Class(), web, x, game, y)
				advance(time.Second)
				w.dp.observe(dataplane.Observation{Closing: map[lb.FrontendID]int64{{Tenant: "shop", LoadBalancer: "web", Address: hostIP, Protocol: lb.TCP, Port: 80}: 2}})
				w.delete(web)
				x.Spec.Phase, x.Generation = v1alpha1.AddressReleasing, 2
				w.set(x)
				advance(time.Second)
				w.expectReport("shop", "192.0.2.20 Draining 2")
				w.dp.observe(dataplane.Observation{})
				advance(time.Second)
				w.expectReport("shop", "192.0.2.20 Gone 0")
				w.expectListeners("192.0.2.20:20001/TCP")
			})
		})
	}
}

// If more Addresses are being released than fit in a ProxyReport, they are reported in batches.
func TestManyReleasesAreReportedInBatches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t, "")
		defer w.stop()
		objects := []watch.Object{proxytest.Class()}
		var all []*v1alpha1.Address
		start := time.Now()
		for i := range 1200 {
			_, a := proxytest.LoadBalancer("shop", "old", fmt.Sprintf("192.0.2.7.tcp.%d", 1000+i))
			a.Spec.Address, a.Spec.Phase = "192.0.2.7", v1alpha1.AddressReleasing
			since := metav1.NewTime(start.Add(time.Duration(1200-i) * time.Second)) // the last is the oldest
			a.Spec.ReleasingSince = &since
			all, objects = append(all, a), append(objects, a)
		}
		open := lb.FrontendID{Tenant: "shop", LoadBalancer: "old", Address: netip.MustParseAddr("192.0.2.7"), Protocol: lb.TCP, Port: 2199}
		w.dp.observe(dataplane.Observation{Closing: map[lb.FrontendID]int64{open: 1}})
		w.list(objects...)
		advance(time.Second)
		freed := map[string]bool{}
		for len(freed) < len(all)-1 {
			r := w.report("shop")
			if r == nil || r.Truncated || len(r.Addresses) > report.MaxEntries {
				t.Fatalf("report is missing, truncated or too long after %d releases", len(freed))
			}
			before := len(freed)
			for _, e := range r.Addresses {
				i := slices.IndexFunc(all, func(a *v1alpha1.Address) bool { return a.Name == e.Name })
				if e.State == v1alpha1.ReportedGone && !freed[e.Name] {
					freed[e.Name] = true
					w.delete(all[i])
				}
			}
			if before == 0 && !freed["192.0.2.7.tcp.2198"] {
				t.Error("the oldest release is not in the first batch")
			}
			if len(freed) == before {
				t.Fatalf("no more addresses are reported Gone after %d releases", before)
			}
			advance(10 * time.Second)
		}
		w.expectReport("shop", "192.0.2.7.tcp.2199 Draining 1")
	})
}
