package machine

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// While the hub is unresponsive, each worker waits for at most one request to time out. The circuit
// breaker then allows one trial request per cooldown period until the hub recovers.
func TestCircuitBreakerLimitsHubRequests(t *testing.T) {
	var hangs atomic.Bool
	var asked atomic.Int32
	hangs.Store(true)
	hub := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		asked.Add(1)
		if hangs.Load() {
			<-r.Context().Done() // until the client disconnects
			return
		}
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(http.StatusNotFound)
		_, _ = io.WriteString(w, `{"kind":"Status","apiVersion":"v1","status":"Failure","reason":"NotFound","code":404}`)
	}))
	defer hub.Close()
	scheme := runtime.NewScheme()
	if err := clusterv1.AddToScheme(scheme); err != nil {
		t.Fatal(err)
	}
	kinds := meta.NewDefaultRESTMapper(nil)
	kinds.Add(clusterv1.GroupVersion.WithKind("LoadBalancer"), meta.RESTScopeNamespace)
	live, err := client.New(&rest.Config{Host: hub.URL, QPS: -1}, client.Options{Scheme: scheme, Mapper: kinds})
	if err != nil {
		t.Fatal(err)
	}
	now := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	r := &adapter{Env: &syncer.Env{HubLive: live, Namespace: "mgmt"}, breaker: &circuitBreaker{now: func() time.Time { return now }}}
	const clusters, askers = 200, 4
	round := func(want string, most int32) {
		t.Helper()
		asked.Store(0)
		waiting := make(chan *clusterv1.LoadBalancer, clusters)
		for range clusters {
			waiting <- &clusterv1.LoadBalancer{ObjectMeta: metav1.ObjectMeta{Namespace: "clusters", Name: "api"}}
		}
		close(waiting)
		var all sync.WaitGroup
		for range askers {
			all.Go(func() {
				for l := range waiting {
					ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
					if got := r.VerifyStatus(ctx, l); !strings.Contains(got, want) {
						t.Errorf("got %q, want it to contain %q", got, want)
					}
					cancel()
				}
			})
		}
		all.Wait()
		if n := asked.Load(); n < 1 && most > 0 || n > most {
			t.Errorf("got %d requests, want at most %d", n, most)
		}
	}
	round("is unreachable", askers)
	round("is unreachable", 0)
	now = now.Add(breakerCooldown)
	round("is unreachable", 1)
	hangs.Store(false)
	now = now.Add(breakerCooldown)
	round("", clusters)
	round("has not been synced", clusters)
}

func TestCircuitBreakerIgnoresCanceledRequest(t *testing.T) {
	now := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	s := &circuitBreaker{now: func() time.Time { return now }}
	s.record(context.DeadlineExceeded)
	if s.allow() {
		t.Error("request allowed during the cooldown")
	}
	now = now.Add(breakerCooldown)
	if !s.allow() || s.allow() {
		t.Error("want exactly one trial request after the cooldown")
	}
	if s.record(context.Canceled); !s.allow() {
		t.Error("no trial request allowed after a canceled one")
	}
	s.record(nil)
	for range 2 {
		if !s.allow() {
			t.Error("request blocked after a success")
		}
	}
}
