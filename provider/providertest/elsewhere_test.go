package providertest_test

import (
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"fairlead.dev/fairlead/examples/foo-provider/api"
	"fairlead.dev/fairlead/examples/foo-provider/foo"
	"fairlead.dev/fairlead/provider"
	"fairlead.dev/fairlead/provider/webhook"
)

// elsewhere are options of a controller of FooLoadBalancers, whose calls somebody answers at a URL.
func elsewhere(t *testing.T, url, token string, settle time.Duration) provider.Options {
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

// overHTTP are the stories in which it matters what the provider itself answers.
var overHTTP = []string{
	"the provider chooses where nobody says anything", "what is adopted by ID is kept", "what is deleted is gone outside", "what vanished outside is made again",
	"a result that is lost makes no second one", "a member added by hand is removed with an event", "what can't be changed holds up no member",
}

// The suite is as good over HTTP: foo-provider passes there what may differ.
func TestFooProviderOverHTTP(t *testing.T) {
	t.Parallel()
	hub, controller := newHub(t)
	answers := webhook.Handler(&foo.Provider{Cloud: newCloud(t, hub)}, func() provider.Object { return &api.FooLoadBalancer{} })
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "Bearer key" {
			http.Error(w, "who are you?", http.StatusUnauthorized)
			return
		}
		answers.ServeHTTP(w, r)
	}))
	t.Cleanup(s.Close)
	told := suite(hub, controller, elsewhere(t, s.URL, "key", foo.Settle), here(t, hub))
	told.Only = overHTTP
	told.Run(t)
}
