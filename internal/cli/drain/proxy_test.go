package drain

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/cli/inspect"
	coordinationv1 "k8s.io/api/coordination/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// twoProxies returns the live proxies edge-1 and edge-2, which both report the given announcers.
func twoProxies(announcers ...string) *inspect.Objects {
	o := &inspect.Objects{Now: time.Now()}
	for _, name := range []string{"edge-1", "edge-2"} {
		o.Proxies = append(o.Proxies, &v1alpha1.Proxy{
			ObjectMeta: metav1.ObjectMeta{Name: name},
			Spec:       v1alpha1.ProxySpec{Pool: "edge"},
			Status: v1alpha1.ProxyStatus{
				InstanceID:   name,
				Phase:        v1alpha1.ProxyServing,
				Announcement: &v1alpha1.ProxyAnnouncement{Subnets: []v1alpha1.AnnouncementSubnet{{Announcers: announcers}}},
			},
		})
		o.Leases = append(o.Leases, &coordinationv1.Lease{
			ObjectMeta: metav1.ObjectMeta{Namespace: v1alpha1.SystemNamespace, Name: name},
			Spec:       coordinationv1.LeaseSpec{RenewTime: &metav1.MicroTime{Time: o.Now}},
		})
	}
	return o
}

func TestProxyDrainWaitsForTakeover(t *testing.T) {
	const never = time.Hour
	tests := []struct {
		name string
		// joinsAfter is when edge-1 starts to report edge-2 as an announcer.
		joinsAfter time.Duration
		peer       v1alpha1.ProxySpec
		wantState  State
		wantWait   time.Duration
	}{
		{"peer is ready", 0, v1alpha1.ProxySpec{Pool: "edge"}, Draining, 0},
		{"peer joins late", 2 * time.Second, v1alpha1.ProxySpec{Pool: "edge"}, Draining, 2 * time.Second},
		{"peer never joins", never, v1alpha1.ProxySpec{Pool: "edge"}, Rejected, takeoverTimeout},
		{"peer is draining", 0, v1alpha1.ProxySpec{Pool: "edge", Draining: true}, Rejected, 0},
		{"peer is in another pool", 0, v1alpha1.ProxySpec{Pool: "other"}, Rejected, 0},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				start := time.Now()
				read := func(context.Context) (*inspect.Objects, error) {
					o := twoProxies("edge-1")
					if time.Since(start) >= tt.joinsAfter {
						o = twoProxies("edge-1", "edge-2")
					}
					o.Proxies[1].Spec = tt.peer
					return o, nil
				}

				reportedWait := false
				d, err := WaitForTakeover(t.Context(), read, "edge-1", func() { reportedWait = true })
				if err != nil {
					t.Fatal(err)
				}

				if waited := time.Since(start); d.State != tt.wantState || waited != tt.wantWait {
					t.Errorf("got %s after %s, want %s after %s", d.State, waited, tt.wantState, tt.wantWait)
				}
				if want := tt.wantWait > 0; reportedWait != want {
					t.Errorf("onWait was called: %t, want %t", reportedWait, want)
				}
			})
		})
	}
}

func TestProxyDrainNeedsForceWithoutRelay(t *testing.T) {
	for missing, want := range map[string]State{"Relay": Rejected, "SYNProxy": Draining} {
		for i := range 2 {
			o := twoProxies("edge-1", "edge-2")
			o.Proxies[i].Status.MissingKernelFeatures = []v1alpha1.KernelFeature{{Name: missing}}
			read := func(context.Context) (*inspect.Objects, error) { return o, nil }

			d, err := WaitForTakeover(t.Context(), read, "edge-1", func() { t.Error("the drain waits") })
			if err != nil || d.State != want {
				t.Errorf("%s lacks %s: got %+v, %v, want state %s", o.Proxies[i].Name, missing, d, err, want)
			}
			if d, err := PlanProxy(o, "edge-1", true); err != nil || d.State != Draining {
				t.Errorf("%s lacks %s: got %+v, %v with --force", o.Proxies[i].Name, missing, d, err)
			}
		}
	}
}

func TestProxyDrainFollowsExternalLoadBalancers(t *testing.T) {
	for _, c := range []struct {
		own, peer string
		want      State
	}{
		{"Receiving", "", Rejected},
		{"Receiving", "Receiving", Draining},
		{"Leaving", "Receiving", Draining},
		{"", "Receiving", Drained},
	} {
		o := twoProxies()
		o.Proxies[0].Annotations = map[string]string{v1alpha1.AnnotationExternalTraffic: c.own}
		o.Proxies[1].Annotations = map[string]string{v1alpha1.AnnotationExternalTraffic: c.peer}
		o.Proxies[0].Status.Announcement.OpenConnections = new(int64(0))
		o.Proxies[0].Status.Announcement.IncomingTraffic = v1alpha1.TrafficStopped

		if got, err := PlanProxy(o, "edge-1", false); err != nil || got.State != c.want {
			t.Errorf("%+v: got %+v and error %v", c, got, err)
		}
	}
}
