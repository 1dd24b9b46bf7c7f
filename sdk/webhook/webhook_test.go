package webhook_test

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/examples/foo-provider/api"
	"fairlead.dev/fairlead/examples/foo-provider/balancer"
	"fairlead.dev/fairlead/examples/foo-provider/foo"
	"fairlead.dev/fairlead/sdk/provider"
	"fairlead.dev/fairlead/sdk/webhook"
)

// newClient starts a test server for h and returns a Client for it.
func newClient(t *testing.T, h http.Handler) *webhook.Client {
	t.Helper()
	s := httptest.NewServer(h)
	t.Cleanup(s.Close)
	c, err := webhook.New(webhook.Options{URL: s.URL + "/at", Token: func() (string, error) { return "key", nil }})
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func TestFooOverHTTP(t *testing.T) {
	cloud := balancer.New(balancer.Options{Addresses: netip.MustParsePrefix("127.0.0.5/32")})
	t.Cleanup(cloud.Close)
	h := http.StripPrefix("/at", webhook.Handler(&foo.Provider{Cloud: cloud}, func() provider.Object { return &api.FooLoadBalancer{} }))
	c := newClient(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "Bearer key" {
			t.Errorf("Authorization = %q, want the bearer token", r.Header.Get("Authorization"))
		}
		h.ServeHTTP(w, r)
	}))
	ref := provider.Ref{Owner: "owner", Object: &api.FooLoadBalancer{Spec: api.FooLoadBalancerSpec{MaxConnections: 7}}}
	if _, err := c.Describe(t.Context(), ref); !errors.Is(err, provider.ErrNotFound) {
		t.Fatalf("Describe() before Ensure() = %v, want ErrNotFound", err)
	}
	created, err := c.Ensure(t.Context(), provider.Desired{Ref: ref, Name: "default/x", Ports: []clusterv1.Port{{Port: 17443, TargetPort: 9}}})
	if err != nil || created.ID == "" || created.Endpoint != (clusterv1.Endpoint{Host: "127.0.0.5", Port: 17443}) {
		t.Fatalf("Ensure() = %+v, %v, want an ID and endpoint 127.0.0.5:17443", created, err)
	}
	if i, err := cloud.Get(created.ID, ""); err != nil || i.Owner != "owner" || i.Spec.MaxConnections != 7 {
		t.Errorf("cloud.Get() = %+v, %v, want the requested owner and MaxConnections", i, err)
	}
	ref.ID = created.ID
	if err := c.SetTargets(t.Context(), ref, []provider.Target{{Name: "a", Address: "127.0.0.1", Weight: 1, Draining: true}}); err != nil {
		t.Fatal(err)
	}
	s, err := c.Describe(t.Context(), ref)
	if err != nil || len(s.Targets) != 1 || s.Targets[0].Health != provider.TargetDraining || s.Targets[0].Connections == nil {
		t.Errorf("Describe() = %+v, %v, want one draining target with a connection count", s, err)
	}
	if err := c.Delete(t.Context(), ref); err != nil {
		t.Errorf("Delete() = %v, want nil", err)
	}
	if err := c.Delete(t.Context(), ref); !errors.Is(err, provider.ErrNotFound) {
		t.Errorf("second Delete() = %v, want ErrNotFound", err)
	}
}

// Only a well-formed error response may be treated as ErrNotFound or as a terminal error.
func TestClientClassifiesErrors(t *testing.T) {
	for name, tc := range map[string]struct {
		status             int
		body               string
		notFound, terminal bool
		message            string
	}{
		"absent":                {status: 404, body: `{"error":{"kind":"NotFound","message":"no lb-1"}}`, notFound: true, message: "no lb-1"},
		"refused":               {status: 422, body: `{"error":{"kind":"Rejected","message":"quota"}}`, terminal: true, message: "quota"},
		"failed":                {status: 500, body: `{"error":{"kind":"Failed","message":"later"}}`, message: "later"},
		"404 from a proxy":      {status: 404, body: `<html>not here</html>`, message: "404"},
		"unrelated JSON":        {status: 404, body: `{"message":"no route"}`, message: "404"},
		"a redirect":            {status: 302, body: ``, message: "302"},
		"no state":              {status: 200, body: `{}`, message: "no state"},
		"error with status 200": {status: 200, body: `{"error":{"kind":"NotFound","message":"no"}}`, message: "200"},
		"no JSON":               {status: 200, body: `ok`, message: "reading the response"},
		"truncated JSON":        {status: 200, body: `{"state":{"id":"a"`, message: "reading the response"},
	} {
		t.Run(name, func(t *testing.T) {
			c := newClient(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				w.Header().Set("Location", "/elsewhere")
				w.WriteHeader(tc.status)
				_, _ = w.Write([]byte(tc.body))
			}))
			_, err := c.Describe(t.Context(), provider.Ref{ID: "lb-1", Owner: "owner"})
			if err == nil || errors.Is(err, provider.ErrNotFound) != tc.notFound || provider.IsTerminal(err) != tc.terminal || !strings.Contains(err.Error(), tc.message) {
				t.Errorf("unexpected error: %v", err)
			}
		})
	}
	for _, bad := range []string{"", "appliance.example", "ftp://appliance.example", "http://", "http://%"} {
		if _, err := webhook.New(webhook.Options{URL: bad}); err == nil {
			t.Errorf("New() accepted invalid URL %q", bad)
		}
	}
}

func TestHandlerRejectsInvalidRequests(t *testing.T) {
	h := webhook.Handler(&foo.Provider{Cloud: balancer.New(balancer.Options{})}, func() provider.Object { return &api.FooLoadBalancer{} })
	for name, tc := range map[string]struct {
		path, body string
		status     int
	}{
		"no JSON":          {"/describe", `hello`, 422},
		"no owner":         {"/describe", `{"id":"a"}`, 422},
		"no desired state": {"/ensure", `{"owner":"o"}`, 422},
		"invalid spec":     {"/ensure", `{"owner":"o","spec":{"maxConnections":"many"}}`, 422},
		"absent":           {"/delete", `{"owner":"o","spec":{}}`, 404},
	} {
		t.Run(name, func(t *testing.T) {
			w := httptest.NewRecorder()
			h.ServeHTTP(w, httptest.NewRequest(http.MethodPost, tc.path, strings.NewReader(tc.body)))
			if w.Code != tc.status || !strings.Contains(w.Body.String(), `"error"`) {
				t.Errorf("got response %d %s, want status %d with an error", w.Code, w.Body, tc.status)
			}
		})
	}
}
