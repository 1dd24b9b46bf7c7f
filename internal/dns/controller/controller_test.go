package controller

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/dns"
	"fairlead.dev/fairlead/internal/kube/setup"
	"github.com/google/go-cmp/cmp"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
)

const testHost = "shop.example.com"

// fixture is a DNSRecord, its DNSZone, and a DNS server that holds one name.
type fixture struct {
	record *v1alpha1.DNSRecord
	zone   *v1alpha1.DNSZone

	onServer dns.Record
	setErr   error

	reconciler *reconciler
}

func newFixture() *fixture {
	return &fixture{
		record: &v1alpha1.DNSRecord{
			ObjectMeta: metav1.ObjectMeta{Name: "shop", Finalizers: []string{v1alpha1.FinalizerDNSRecord}},
			Spec:       v1alpha1.DNSRecordSpec{Host: testHost, ZoneName: "example", Targets: []string{"192.0.2.1"}},
		},
		zone: &v1alpha1.DNSZone{
			ObjectMeta: metav1.ObjectMeta{Name: "example"},
			Spec:       v1alpha1.DNSZoneSpec{Zone: "example.com", OwnerID: "hub-1"},
		},
	}
}

func (f *fixture) Get(context.Context, string) (dns.Record, error) { return f.onServer, nil }

func (f *fixture) Set(_ context.Context, _, desired dns.Record) error {
	if f.setErr == nil {
		f.onServer = desired
	}
	return f.setErr
}

// start stores the record and the zone. The reconciler handles all zones except those in Route 53.
func (f *fixture) start(t *testing.T) {
	t.Helper()
	scheme := runtime.NewScheme()
	if err := v1alpha1.AddToScheme(scheme); err != nil {
		t.Fatal(err)
	}
	f.reconciler = &reconciler{
		Options: Options{
			Handles:   func(zone *v1alpha1.DNSZone) bool { return zone.Spec.Route53 == nil },
			Publisher: func(context.Context, *v1alpha1.DNSZone) (dns.Publisher, error) { return f, nil },
		},
		client:  fake.NewClientBuilder().WithScheme(scheme).WithObjects(f.record, f.zone).WithStatusSubresource(f.record, f.zone).Build(),
		backoff: NewBackoff(),
	}
}

// reconcile returns the delay until the next attempt.
func (f *fixture) reconcile(t *testing.T) time.Duration {
	t.Helper()
	result, err := f.reconciler.Reconcile(t.Context(), setup.Request("", f.record.Name))
	if err != nil {
		t.Fatal(err)
	}
	return result.RequeueAfter
}

// stored returns the DNSRecord, or nil if it is gone.
func (f *fixture) stored(t *testing.T) *v1alpha1.DNSRecord {
	t.Helper()
	record := &v1alpha1.DNSRecord{}
	err := f.reconciler.client.Get(t.Context(), client.ObjectKeyFromObject(f.record), record)
	if apierrors.IsNotFound(err) {
		return nil
	}
	if err != nil {
		t.Fatal(err)
	}
	return record
}

func TestReconcileReportsWhetherRecordIsPublished(t *testing.T) {
	foreign := dns.Record{Name: testHost, Targets: []string{"192.0.2.9"}, TTL: 60, Owner: "hub-2"}
	for name, c := range map[string]struct {
		change       func(*fixture)
		wantReason   string
		wantMessage  string
		wantOnServer dns.Record
	}{
		"the default TTL": {
			change:       func(*fixture) {},
			wantReason:   v1alpha1.ConditionPublished,
			wantOnServer: dns.Record{Name: testHost, Targets: []string{"192.0.2.1"}, TTL: 60, Owner: "hub-1"},
		},
		"an address at the top of a zone with its own TTL": {
			change: func(f *fixture) {
				f.record.Spec.Host = "example.com"
				f.zone.Spec.TTL = 300
			},
			wantReason:   v1alpha1.ConditionPublished,
			wantOnServer: dns.Record{Name: "example.com", Targets: []string{"192.0.2.1"}, TTL: 300, Owner: "hub-1"},
		},
		"a hostname at the top of the zone": {
			change: func(f *fixture) {
				f.record.Spec.Host = "example.com"
				f.record.Spec.Targets = []string{"lb.example.net"}
			},
			wantReason:  v1alpha1.ReasonDNSUpdateFailed,
			wantMessage: "cannot have a CNAME record",
		},
		"another owner": {
			change:       func(f *fixture) { f.onServer = foreign },
			wantReason:   v1alpha1.ReasonDNSRecordNotOwned,
			wantMessage:  "(their owner is hub-2); delete the records of shop.example.com and _fairlead.shop.example.com",
			wantOnServer: foreign,
		},
		"a pending change": {
			change:     func(f *fixture) { f.setErr = dns.ErrPending },
			wantReason: "Pending",
		},
		"a failed update": {
			change:      func(f *fixture) { f.setErr = errors.New("the server refused the update") },
			wantReason:  v1alpha1.ReasonDNSUpdateFailed,
			wantMessage: "server refused the update",
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture()
			c.change(f)
			f.start(t)

			f.reconcile(t)

			got := meta.FindStatusCondition(f.stored(t).Status.Conditions, v1alpha1.ConditionPublished)
			if got == nil || got.Reason != c.wantReason || !strings.Contains(got.Message, c.wantMessage) {
				t.Fatalf("got condition %+v, want reason %s and message %q", got, c.wantReason, c.wantMessage)
			}
			if (got.Status == metav1.ConditionTrue) != (c.wantReason == v1alpha1.ConditionPublished) {
				t.Errorf("got status %s with reason %s", got.Status, got.Reason)
			}
			if diff := cmp.Diff(c.wantOnServer, f.onServer); diff != "" {
				t.Errorf("record on the server (-want +got):\n%s", diff)
			}
		})
	}
}

func TestReconcileIgnoresRecordsOfOtherZones(t *testing.T) {
	for name, change := range map[string]func(*fixture){
		"another process handles the zone": func(f *fixture) { f.zone.Spec.Route53 = &v1alpha1.Route53{} },
		"the zone does not exist":          func(f *fixture) { f.record.Spec.ZoneName = "deleted" },
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture()
			change(f)
			f.start(t)

			delay := f.reconcile(t)

			status := f.stored(t).Status
			if delay != 0 || f.onServer.Name != "" || len(status.Conditions) > 0 {
				t.Errorf("got delay %v, record %+v and status %+v, want none", delay, f.onServer, status)
			}
		})
	}
}

func TestReconcileBacksOffAfterFailuresAndResyncsAfterSuccess(t *testing.T) {
	f := newFixture()
	f.start(t)

	f.setErr = errors.New("unreachable")
	for _, want := range []time.Duration{time.Second, 2 * time.Second, 4 * time.Second} {
		if got := f.reconcile(t); got != want {
			t.Errorf("got delay %v after a failure, want %v", got, want)
		}
	}

	f.setErr = nil
	if got := f.reconcile(t); got < Resync || got > Resync+Resync/5 {
		t.Errorf("got delay %v after a success, want about %v", got, Resync)
	}

	f.onServer.Targets = []string{"192.0.2.9"}
	f.setErr = errors.New("unreachable")
	if got := f.reconcile(t); got != time.Second {
		t.Errorf("got delay %v after a new failure, want 1s", got)
	}
}

func TestDeletedDNSRecordStaysUntilServerRemovesIt(t *testing.T) {
	f := newFixture()
	f.start(t)
	f.reconcile(t)
	if err := f.reconciler.client.Delete(t.Context(), f.stored(t)); err != nil {
		t.Fatal(err)
	}

	f.setErr = errors.New("unreachable")
	f.reconcile(t)
	if f.stored(t) == nil {
		t.Fatal("the DNSRecord is gone, but the server still has its records")
	}

	f.setErr = nil
	f.reconcile(t)
	if f.stored(t) != nil {
		t.Error("the DNSRecord still exists")
	}
	if sets := f.onServer.RRSets(); len(sets) > 0 {
		t.Errorf("the server still has %v", sets)
	}
}
