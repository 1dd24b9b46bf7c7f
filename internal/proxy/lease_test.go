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
func (w *world) ask(question string) {
	w.hub.mu.Lock()
	defer w.hub.mu.Unlock()
	px := w.hub.proxies["edge-1"].DeepCopy()
	if px.Annotations == nil {
		px.Annotations = map[string]string{}
	}
	px.Annotations[v1alpha1.AnnotationAsked] = question
	w.hub.put(px)
}

func (w *world) renewal() string {
	w.hub.mu.Lock()
	defer w.hub.mu.Unlock()
	return w.hub.leases[watch.Key{Namespace: v1alpha1.SystemNamespace, Name: "edge-1"}].ResourceVersion
}

func TestAProxyThatIsAskedRenewsItsLeaseAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, "")
		defer w.stop()
		w.list(proxytest.Class())
		settle(13 * time.Second) // Wait for two renewals.
		before, statuses := w.renewal(), w.statuses()
		w.ask("one")
		settle(0)
		if w.renewal() == before {
			t.Fatal("the Lease was not renewed")
		}
		before = w.renewal()
		w.ask("one")
		settle(4 * time.Second)
		if w.renewal() != before {
			t.Error("one request caused two renewals")
		}
		renewals := 0
		for i := range 100 {
			w.ask(fmt.Sprint(i))
			settle(100 * time.Millisecond)
			if w.renewal() != before {
				before, renewals = w.renewal(), renewals+1
			}
		}
		if renewals < 9 || renewals > 11 {
			t.Errorf("got %d renewals in 10s of requests, want 9 to 11", renewals)
		}
		settle(report.MinRenewInterval)
		before = w.renewal()
		settle(report.RenewInterval/2 - report.MinRenewInterval - time.Millisecond)
		if w.renewal() != before {
			t.Error("the Lease was renewed too early")
		}
		settle(report.RenewInterval)
		if w.renewal() == before {
			t.Error("periodic renewals stopped after a request")
		}
		if w.statuses() != statuses {
			t.Errorf("renewal requests caused %d status writes, want 0", w.statuses()-statuses)
		}
	})
}

func TestTheLeaseIsRenewedAsSoonAsTheHubIsKnownAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, "")
		defer w.stop()
		w.list(proxytest.Class())
		settle(13 * time.Second)
		w.hub.leave()
		w.proxy.inbox.RequestVerification()
		settle(time.Minute)
		before := w.renewal()
		w.hub.comeBack()
		for !w.proxy.inbox.Verified() {
			if w.renewal() != before {
				t.Fatal("the Lease was renewed before the hub was verified")
			}
			settle(time.Millisecond)
		}
		settle(time.Millisecond)
		if w.renewal() == before {
			t.Error("the Lease was not renewed after the hub was verified")
		}
	})
}
