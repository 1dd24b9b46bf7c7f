package proxy

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/proxy/proxytest"
	"fairlead.dev/fairlead/internal/proxy/report"
	"fairlead.dev/fairlead/internal/proxy/watch"
)

// requestRenewal sets the annotation with which a manager requests a Lease renewal.
func (w *fixture) requestRenewal(value string) {
	w.hub.mu.Lock()
	defer w.hub.mu.Unlock()
	px := w.hub.proxies["edge-1"].DeepCopy()
	if px.Annotations == nil {
		px.Annotations = map[string]string{}
	}
	px.Annotations[v1alpha1.AnnotationRenewRequest] = value
	w.hub.put(px)
}

func (w *fixture) leaseVersion() string {
	w.hub.mu.Lock()
	defer w.hub.mu.Unlock()
	return w.hub.leases[watch.Key{Namespace: v1alpha1.SystemNamespace, Name: "edge-1"}].ResourceVersion
}

func TestLeaseIsRenewedOnRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t, "")
		defer w.stop()
		w.list(proxytest.Class())
		advance(13 * time.Second) // Wait for two renewals.
		before, statuses := w.leaseVersion(), w.statuses()
		w.requestRenewal("one")
		advance(0)
		if w.leaseVersion() == before {
			t.Fatal("the Lease was not renewed")
		}
		before = w.leaseVersion()
		w.requestRenewal("one")
		advance(4 * time.Second)
		if w.leaseVersion() != before {
			t.Error("one request caused two renewals")
		}
		renewals := 0
		for i := range 100 {
			w.requestRenewal(fmt.Sprint(i))
			advance(100 * time.Millisecond)
			if w.leaseVersion() != before {
				before, renewals = w.leaseVersion(), renewals+1
			}
		}
		if renewals < 9 || renewals > 11 {
			t.Errorf("got %d renewals in 10s of requests, want 9 to 11", renewals)
		}
		advance(report.MinRenewInterval)
		before = w.leaseVersion()
		advance(report.RenewInterval/2 - report.MinRenewInterval - time.Millisecond)
		if w.leaseVersion() != before {
			t.Error("the Lease was renewed too early")
		}
		advance(report.RenewInterval)
		if w.leaseVersion() == before {
			t.Error("periodic renewals stopped after a request")
		}
		if w.statuses() != statuses {
			t.Errorf("renewal requests caused %d status writes, want 0", w.statuses()-statuses)
		}
	})
}

func TestLeaseIsRenewedRightAfterVerification(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t, "")
		defer w.stop()
		w.list(proxytest.Class())
		advance(13 * time.Second)
		w.hub.disconnect()
		w.proxy.inbox.RequestVerification()
		advance(time.Minute)
		before := w.leaseVersion()
		w.hub.reconnect()
		for !w.proxy.inbox.Verified() {
			if w.leaseVersion() != before {
				t.Fatal("the Lease was renewed before the hub was verified")
			}
			advance(time.Millisecond)
		}
		advance(time.Millisecond)
		if w.leaseVersion() == before {
			t.Error("the Lease was not renewed after the hub was verified")
		}
	})
}
