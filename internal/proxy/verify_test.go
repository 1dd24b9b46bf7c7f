package proxy

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/proxystate"
	"fairlead.dev/fairlead/internal/proxy/proxytest"
	"fairlead.dev/fairlead/internal/proxy/recovery"
	"fairlead.dev/fairlead/internal/proxy/watch"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/rest"
)

// After an outage, each watch that reconnects makes the proxy check whether the hub was restored
// from a backup. The proxy must not back off between such checks if they succeed.
func TestSuccessiveVerificationsDoNotBackOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t, "")
		defer w.stop()
		w.openProxyWatch()
		w.list(proxytest.Class())
		advance(time.Second)
		w.hub.disconnect()
		w.breakWatches()
		advance(time.Hour)
		const requests = 30
		n := 0
		w.hub.mu.Lock()
		w.hub.unreachable = false
		w.hub.onUID = func() {
			n++
			if n < requests {
				w.proxy.inbox.RequestVerification() // Request another check while the proxy is reading the hub's UID.
			}
		}
		w.hub.mu.Unlock()
		advance(recovery.MaxVerifyDelay + requests*2*recovery.MinVerifyDelay)
		if !w.proxy.inbox.Verified() {
			t.Errorf("hub is still unverified after %d reads", n)
		}
	})
}

// Only a 404 that names this Proxy means that the Proxy does not exist.
func TestReadHubDistinguishesNotFoundErrors(t *testing.T) {
	lacking := func(kind, name string) any {
		e := apierrors.NewNotFound(schema.GroupResource{Group: v1alpha1.GroupVersion.Group, Resource: kind}, name)
		e.ErrStatus.TypeMeta = metav1.TypeMeta{APIVersion: "v1", Kind: "Status"}
		return e.ErrStatus
	}
	scheme := runtime.NewScheme()
	for _, add := range []func(*runtime.Scheme) error{corev1.AddToScheme, v1alpha1.AddToScheme} {
		if err := add(scheme); err != nil {
			t.Fatal(err)
		}
	}
	for name, c := range map[string]struct {
		says  any
		lacks bool
	}{
		"the Proxy":     {lacking("proxies", "edge-1"), true},
		"another Proxy": {lacking("proxies", "edge-2"), false},
		"another kind":  {lacking("hubs", "edge-1"), false},
		"no details":    {metav1.Status{TypeMeta: metav1.TypeMeta{APIVersion: "v1", Kind: "Status"}, Status: metav1.StatusFailure, Reason: metav1.StatusReasonNotFound, Code: 404}, false},
		"not a Status":  {"404 page not found", false},
	} {
		t.Run(name, func(t *testing.T) {
			s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				w.Header().Set("Content-Type", "application/json")
				var message any = corev1.Namespace{TypeMeta: metav1.TypeMeta{APIVersion: "v1", Kind: "Namespace"}, ObjectMeta: metav1.ObjectMeta{UID: "one"}}
				if strings.Contains(r.URL.Path, "/proxies/") {
					if _, text := c.says.(string); text {
						w.Header().Set("Content-Type", "text/plain")
					}
					w.WriteHeader(http.StatusNotFound)
					message = c.says
				}
				if text, ok := message.(string); ok {
					io.WriteString(w, text)
					return
				}
				if err := json.NewEncoder(w).Encode(message); err != nil {
					t.Error(err)
				}
			}))
			defer s.Close()
			hub, err := watch.NewClient(&rest.Config{Host: s.URL}, scheme, "edge-1", func(string, error) {})
			if err != nil {
				t.Fatal(err)
			}
			a, err := watch.ReadHub(context.Background(), hub, "edge-1")
			if a.HubUID != "one" || (err == nil) != c.lacks {
				t.Errorf("unexpected result from ReadHub: %+v, %v", a, err)
			}
		})
	}
}

func TestProxyRejectsNonIntegerResourceVersions(t *testing.T) {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		io.WriteString(w, `{"apiVersion": "v1", "kind": "Namespace", "metadata": {"uid": "one", "resourceVersion": "a1"}}`)
	}))
	defer s.Close()
	scheme := runtime.NewScheme()
	if err := corev1.AddToScheme(scheme); err != nil {
		t.Fatal(err)
	}
	hub, err := watch.NewClient(&rest.Config{Host: s.URL}, scheme, "edge-1", func(string, error) {})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := watch.ReadHub(t.Context(), hub, "edge-1"); !errors.Is(err, proxystate.ErrUnorderedVersions) {
		t.Errorf("got error %v, want %v", err, proxystate.ErrUnorderedVersions)
	}
}

func TestSlowResponseFromOldHubDoesNotMaskNewHub(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newTestObjects()
		w := newFixture(t, "")
		defer w.stop()
		w.openProxyWatch()
		w.list(f.all()...)
		advance(time.Second)
		w.hub.mu.Lock()
		w.hub.onStatus = func() {
			w.breakWatches()
			w.hub.replace("another")
			time.Sleep(3 * time.Second)
		}
		w.hub.mu.Unlock()
		more, moreAt := proxytest.LoadBalancer("shop", "more", "192.0.2.4")
		w.set(more)
		w.set(moreAt)
		advance(10 * time.Second)
		w.expectFrozen(v1alpha1.ReasonHubReplaced)
		w.fence(&v1alpha1.Fence{By: "manager", Reason: "stale"})
		advance(time.Second)
		w.expectListeners()
		before := w.statuses()
		advance(time.Minute)
		if n := w.statuses() - before; n > 1 {
			t.Errorf("got %d writes in an idle minute, want at most 1", n)
		}
	})
}
