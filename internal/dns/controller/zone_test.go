package controller

import (
	"context"
	"errors"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/dns"
	"fairlead.dev/fairlead/internal/kube/setup"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// reconcileZone returns the stored DNSZone, and the delay until the next check.
func (f *fixture) reconcileZone(t *testing.T) (*v1alpha1.DNSZone, time.Duration) {
	t.Helper()
	r := &zoneReconciler{Options: f.reconciler.Options, client: f.reconciler.client, backoff: NewBackoff()}
	result, err := r.Reconcile(t.Context(), setup.Request("", f.zone.Name))
	if err != nil {
		t.Fatal(err)
	}

	zone := &v1alpha1.DNSZone{}
	if err := r.client.Get(t.Context(), client.ObjectKeyFromObject(f.zone), zone); err != nil {
		t.Fatal(err)
	}
	return zone, result.RequeueAfter
}

// refusesUpdates is a server that answers queries without checking the credentials.
type refusesUpdates struct{ *fixture }

func (refusesUpdates) CheckUnused(context.Context, string) error { return errors.New("wrong password") }

func TestZoneReportsWhetherItCanPublish(t *testing.T) {
	usePublisher := func(f *fixture, p dns.Publisher, err error) {
		f.reconciler.Publisher = func(context.Context, *v1alpha1.DNSZone) (dns.Publisher, error) { return p, err }
	}
	for name, c := range map[string]struct {
		change func(*testing.T, *fixture)
		// want is the reason of the Ready condition, or "" if there is none.
		want string
	}{
		"working": {
			change: func(*testing.T, *fixture) {},
			want:   clusterv1.ReasonReady,
		},
		"another owner has the probed name": {
			change: func(_ *testing.T, f *fixture) { f.onServer.Owner = "hub-2" },
			want:   clusterv1.ReasonReady,
		},
		"missing Secret": {
			change: func(_ *testing.T, f *fixture) { usePublisher(f, nil, errors.New("the Secret does not exist")) },
			want:   v1alpha1.ReasonDNSZoneUnavailable,
		},
		"refused credentials": {
			change: func(_ *testing.T, f *fixture) { usePublisher(f, refusesUpdates{f}, nil) },
			want:   v1alpha1.ReasonDNSZoneUnavailable,
		},
		"duplicate": {
			change: func(t *testing.T, f *fixture) {
				first := &v1alpha1.DNSZone{ObjectMeta: metav1.ObjectMeta{Name: "a"}, Spec: f.zone.Spec}
				if err := f.reconciler.client.Create(t.Context(), first); err != nil {
					t.Fatal(err)
				}
			},
			want: v1alpha1.ReasonDuplicateDNSZone,
		},
		"handled by another process": {
			change: func(_ *testing.T, f *fixture) { f.reconciler.Handles = func(*v1alpha1.DNSZone) bool { return false } },
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture()
			f.start(t)
			c.change(t, f)

			zone, delay := f.reconcileZone(t)

			got := ""
			if ready := meta.FindStatusCondition(zone.Status.Conditions, v1alpha1.ConditionReady); ready != nil {
				got = ready.Reason
			}
			isReady := meta.IsStatusConditionTrue(zone.Status.Conditions, v1alpha1.ConditionReady)
			if got != c.want || isReady != (c.want == clusterv1.ReasonReady) {
				t.Errorf("got conditions %+v, want reason %q", zone.Status.Conditions, c.want)
			}
			if isReady != (delay >= Resync) {
				t.Errorf("got delay %v with reason %q", delay, got)
			}
			if len(f.onServer.Targets) > 0 {
				t.Errorf("the check published %+v", f.onServer)
			}
			if again, _ := f.reconcileZone(t); again.ResourceVersion != zone.ResourceVersion {
				t.Error("an unchanged status was written again")
			}
		})
	}
}

func TestZoneOfPrefersMostSpecificThenOldest(t *testing.T) {
	newZone := func(name, zone string, created int64) v1alpha1.DNSZone {
		return v1alpha1.DNSZone{ObjectMeta: metav1.ObjectMeta{Name: name, CreationTimestamp: metav1.Unix(created, 0)}, Spec: v1alpha1.DNSZoneSpec{Zone: zone}}
	}
	zones := []v1alpha1.DNSZone{newZone("new", "example.com", 2), newZone("old", "example.com", 1), newZone("sub", "apps.example.com", 3)}
	for host, want := range map[string]string{"api.example.com": "old", "shop.apps.example.com": "sub"} {
		if got := ZoneOf(zones, host).Name; got != want {
			t.Errorf("ZoneOf(%s) = %s, want %s", host, got, want)
		}
	}
}
