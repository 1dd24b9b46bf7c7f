package syncer

import (
	"errors"
	"fmt"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/model/source/retention"
	v1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
)

var key = types.NamespacedName{Namespace: "default", Name: "web"}

func at(version string) *v1.Service {
	return &v1.Service{ObjectMeta: metav1.ObjectMeta{ResourceVersion: version}}
}

func TestExpectationsPendingUntilCached(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &Expectations[Key, string]{}
		if _, _, ok := m.Pending(key, nil); ok {
			t.Error("pending before any write")
		}
		m.Expect(key, "x", "100")
		for _, cached := range []string{"9", "99"} {
			if what, wait, ok := m.Pending(key, at(cached)); !ok || what != "x" || wait != CacheTimeout {
				t.Errorf("at %s: %q, %s, %t", cached, what, wait, ok)
			}
		}
		if _, _, ok := m.Pending(key, nil); !ok {
			t.Error("not pending although the object is not cached")
		}
		if _, _, ok := m.Pending(key, at("100")); ok {
			t.Error("still pending after the cache caught up")
		}
		m.Expect(key, "x", "100")
		if _, _, ok := m.Pending(key, at("no number")); ok {
			t.Error("still pending with an invalid resource version")
		}
		m.Expect(key, "x", "100")
		time.Sleep(CacheTimeout) // fake clock
		if _, _, ok := m.Pending(key, nil); ok {
			t.Error("still pending after CacheTimeout")
		}
	})
}

func TestHubProblem(t *testing.T) {
	resource := schema.GroupResource{Group: "cluster.x-k8s.io", Resource: "loadbalancers"}
	for _, c := range []struct {
		name    string
		err     error
		failing time.Duration
		reason  string
		retry   time.Duration
		tell    bool
	}{
		{"invalid is reported immediately", apierrors.NewInvalid(clusterv1.GroupVersion.WithKind("LoadBalancer").GroupKind(), "x", nil), 0, clusterv1.ReasonInvalid, RejectedRetry, true},
		{"briefly forbidden", apierrors.NewForbidden(resource, "x", nil), time.Second, ReasonRejectedByHub, RejectedRetry, false},
		{"forbidden", apierrors.NewForbidden(resource, "x", nil), ReportDelay, ReasonRejectedByHub, RejectedRetry, true},
		{"unauthorized", apierrors.NewUnauthorized("x"), ReportDelay, ReasonRejectedByHub, RejectedRetry, true},
		{"briefly unreachable", errors.New("refused"), time.Second, ReasonHubUnreachable, 0, false},
		{"unreachable", errors.New("refused"), ReportDelay, ReasonHubUnreachable, 0, true},
		{"too many requests", apierrors.NewTooManyRequests("x", 1), ReportDelay, ReasonHubUnreachable, 0, true},
		{"bad gateway", apierrors.NewGenericServerResponse(http.StatusBadGateway, "patch", resource, "x", "", 0, true), ReportDelay, ReasonHubUnreachable, 0, true},
		{"not ready", apierrors.NewServiceUnavailable("x"), ReportDelay, ReasonHubUnreachable, 0, true},
		{"too slow", apierrors.NewTimeoutError("x", 1), ReportDelay, ReasonHubUnreachable, 0, true},
		{"brief webhook failure", apierrors.NewInternalError(errors.New("x")), time.Second, ReasonRejectedByHub, ErrorRetry, false},
		{"persistent webhook failure", apierrors.NewInternalError(errors.New("x")), ReportDelay, ReasonRejectedByHub, ErrorRetry, true},
		{"bad request", apierrors.NewBadRequest("x"), ReportDelay, ReasonRejectedByHub, ErrorRetry, true},
		{"request too large", apierrors.NewRequestEntityTooLargeError("x"), ReportDelay, ReasonRejectedByHub, ErrorRetry, true},
	} {
		p, retry, visible := HubProblem(fmt.Errorf("writing: %w", c.err), c.failing)
		if p.Reason != c.reason || retry != c.retry || visible != c.tell || p.Message == "" {
			t.Errorf("%s: %+v, %s, %t", c.name, p, retry, visible)
		}
	}
}

func TestSoonest(t *testing.T) {
	for _, c := range [][3]time.Duration{{0, 0, 0}, {0, 2, 2}, {2, 0, 2}, {1, 2, 1}, {2, 1, 1}} {
		if got := Soonest(c[0], c[1]); got != c[2] {
			t.Errorf("%d, %d: %d", c[0], c[1], got)
		}
	}
}

func TestEvaluateOrphan(t *testing.T) {
	now := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	at := func(d time.Duration) string { return now.Add(d).Format(time.RFC3339) }
	for _, c := range []struct {
		e    OrphanState
		keep bool
		held time.Duration
	}{
		{OrphanState{Absent: true, Deleted: true}, false, 0},
		{OrphanState{Absent: true}, true, retention.Duration},
		{OrphanState{Absent: true, RetainUntil: at(time.Hour)}, true, time.Hour},
		{OrphanState{Absent: true, RetainUntil: at(0)}, false, 0},
		{OrphanState{Absent: true, RetainUntil: "tomorrow"}, true, retention.Duration},
		{OrphanState{Absent: true, Deleted: true, RetainUntil: at(time.Hour)}, false, 0},
		{OrphanState{Deleted: true, RetainUntil: at(0)}, true, 0},
	} {
		c.e.Now = now
		keep, until := EvaluateOrphan(c.e)
		held := time.Duration(0)
		if !until.IsZero() {
			held = until.Sub(now)
		}
		if (keep != "") != c.keep || held != c.held {
			t.Errorf("%+v: got reason %q, retained for %s", c.e, keep, held)
		}
	}
}
