//go:build long

package providertest_test

import (
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"fairlead.dev/fairlead/examples/foo-provider/api"
	"fairlead.dev/fairlead/examples/foo-provider/foo"
	"fairlead.dev/fairlead/sdk/provider"
	"fairlead.dev/fairlead/sdk/webhook"
)

// webhookOptions returns options for a FooLoadBalancer controller that calls the webhook at url.
func webhookOptions(t *testing.T, url, token string, settle time.Duration) provider.Options {
	t.Helper()
	o := webhook.Options{URL: url}
	if token != "" {
		o.Token = func() (string, error) { return token, nil }
	}
	c, err := webhook.New(o)
	if err != nil {
		t.Fatal(err)
	}
	return provider.Options{Kind: &api.FooLoadBalancer{}, Provider: c, Settle: settle, Timeout: 5 * time.Second}
}

// webhookScenarios lists the conformance tests that are worth repeating over HTTP, because they
// depend on what the provider returns.
var webhookScenarios = []string{
	"chooses an endpoint if none is set",
	"retains an adopted load balancer",
	"deletes the load balancer",
	"recreates a missing load balancer",
	"creates no duplicate after a lost response",
	"removes manually added targets",
	"syncs targets after a rejected update",
}

func TestFooProviderOverHTTP(t *testing.T) {
	t.Parallel()
	hub, controller := newHub(t)
	handler := webhook.Handler(&foo.Provider{Cloud: newCloud(t, hub)}, func() provider.Object { return &api.FooLoadBalancer{} })
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "Bearer key" {
			http.Error(w, "invalid token", http.StatusUnauthorized)
			return
		}
		handler.ServeHTTP(w, r)
	}))
	t.Cleanup(s.Close)
	conformance := newSuite(hub, controller, webhookOptions(t, s.URL, "key", foo.Settle), localNetwork(t, hub))
	conformance.Only = webhookScenarios
	conformance.Run(t)
}
