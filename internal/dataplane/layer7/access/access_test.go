package access

import (
	"fmt"
	"io"
	"log"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"testing"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/model/lb"
)

const blue, green lb.TenantID = "blue", "green"

var (
	clientAddress = netip.MustParseAddr("192.0.2.1")
	localAddress  = netip.MustParseAddrPort("127.0.0.1:8443")
	nearby        = []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24")}
	faraway       = []netip.Prefix{netip.MustParsePrefix("198.51.100.0/24")}
	authBackend   = lb.BackendID{Tenant: blue, Pool: "auth"}
)

// fixture has a Checker with one listener. Tests change config directly.
type fixture struct {
	*testing.T
	checker *Checker
	config  *layer7.Config
}

func newFixture(t *testing.T) *fixture {
	f := &fixture{T: t, checker: NewChecker(slog.New(slog.DiscardHandler)), config: &layer7.Config{
		Listeners: []*layer7.Listener{{ID: lb.FrontendID{Tenant: blue, Port: 443}, Bind: localAddress}},
		Backends:  map[lb.BackendID]*layer7.Backend{},
		Passwords: map[lb.CertificateID]*lb.Passwords{},
	}}
	f.checker.Update(f.config)
	return f
}

// passwords gives a tenant a password file, and returns a policy that uses it.
func (f *fixture) passwords(id lb.TenantID, text string) Policy {
	f.config.Passwords[lb.CertificateID{Tenant: id, Name: "users"}] = lb.ParsePasswords(text)
	return Policy{Tenant: id, Basic: &lb.BasicAuth{Realm: "shop", Credentials: "users"}}
}

// serve starts the server of authBackend. It supports HTTP2 only without TLS.
func (f *fixture) serve(options lb.Backend, handler http.HandlerFunc) *httptest.Server {
	server := httptest.NewUnstartedServer(handler)
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	if options.HTTP2 {
		server.Config.Protocols = new(http.Protocols)
		server.Config.Protocols.SetUnencryptedHTTP2(true)
	}
	if options.TLS {
		server.StartTLS()
	} else {
		server.Start()
	}
	f.Cleanup(server.Close)
	f.config.Backends[authBackend] = &layer7.Backend{
		Backend:   options,
		Endpoints: []netip.AddrPort{netip.MustParseAddrPort(server.Listener.Addr().String())},
	}
	return server
}

func (f *fixture) decide(p Policy, r Request) Decision {
	return f.checker.Authenticate(f.Context(), p, r)
}

func (f *fixture) ask(auth lb.ExternalAuth, r Request) Decision {
	return f.decide(Policy{Tenant: blue, External: &auth}, r)
}

// newCheck returns the state with which ask starts, for the tests of a single step.
func (f *fixture) newCheck(auth lb.ExternalAuth, r Request) *check {
	return &check{
		Request:  r,
		policy:   Policy{Tenant: blue, External: &auth},
		config:   f.config,
		tenant:   f.checker.tenant(blue),
		log:      f.checker.log,
		listener: f.config.Listeners[0],
	}
}

// occupy takes places for the Route and client of the tests' requests.
func (f *fixture) occupy(w *waitingRoom, places int) {
	w.taken.Add(func(error) {}, places, userOf(withUser(f.Context(), "", clientAddress)).path()...)
}

func (f *fixture) must(err error) {
	f.Helper()
	if err != nil {
		f.Fatal(err)
	}
}

func (f *fixture) equal(what string, got, want any) {
	f.Helper()
	if fmt.Sprint(got) != fmt.Sprint(want) {
		f.Errorf("%s: got %v, want %v", what, got, want)
	}
}

// newRequest takes pairs of header names and values.
func newRequest(headers ...string) Request {
	r := Request{
		Client: clientAddress,
		Local:  localAddress,
		Method: http.MethodDelete,
		Scheme: "https",
		Host:   "shop.test",
		URI:    "/cart?id=1",
		Header: http.Header{},
	}
	for i := 0; i < len(headers); i += 2 {
		r.Header.Add(headers[i], headers[i+1])
	}
	return r
}

func login(user, password string) Request {
	r := newRequest()
	(&http.Request{Header: r.Header}).SetBasicAuth(user, password)
	return r
}

// answer returns an authenticator that responds with a status and pairs of header names and values.
func answer(status int, headers ...string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		for i := 0; i < len(headers); i += 2 {
			w.Header().Add(headers[i], headers[i+1])
		}
		w.WriteHeader(status)
	}
}

func TestChecksAreCombined(t *testing.T) {
	for _, c := range []struct {
		name, password string
		authenticator  int
		satisfyAny     bool
		exempt         []netip.Prefix
		want           int
	}{
		{"all: both pass", "secret", 200, false, nil, 0},
		{"all: only the password", "secret", 403, false, nil, 403},
		{"all: only the authenticator", "wrong", 200, false, nil, 401},
		{"any: only the password", "secret", 500, true, faraway, 0},
		{"any: only the authenticator", "wrong", 200, true, faraway, 0},
		{"any: only the address", "wrong", 403, true, nearby, 0},
		{"any: nothing", "wrong", 403, true, faraway, 401},
	} {
		f := newFixture(t)
		f.serve(lb.Backend{}, answer(c.authenticator))
		policy := f.passwords(blue, "ann:{PLAIN}secret")
		policy.External = &lb.ExternalAuth{Backend: authBackend, ResponseHeaders: []string{"x-user"}}
		policy.Any, policy.Exempt = c.satisfyAny, c.exempt
		r := login("ann", c.password)
		r.Header.Set("X-User", "root")

		decision := f.decide(policy, r)
		f.equal(c.name, decision.Status, c.want)
		if decision.Allowed() {
			f.equal(c.name+": removed headers", decision.RemoveHeaders, "[X-User]")
		}
	}
}

func TestSignInPageReplacesPasswordPromptWithSatisfyAny(t *testing.T) {
	for _, status := range []int{http.StatusUnauthorized, http.StatusForbidden} {
		f := newFixture(t)
		f.serve(lb.Backend{}, answer(status))
		policy := f.passwords(blue, "ann:{PLAIN}secret")
		policy.External = &lb.ExternalAuth{Backend: authBackend, SignInURL: "https://login.test/"}
		policy.Any = true

		decision := f.decide(policy, newRequest())
		f.equal("status", decision.Status, http.StatusFound)
		f.equal("location", decision.ResponseHeader.Get("Location"), "https://login.test/")
		f.equal("with the password", f.decide(policy, login("ann", "secret")).Allowed(), true)
	}
}

func TestEmptyPolicyDenies(t *testing.T) {
	f := newFixture(t)
	f.equal("status", f.decide(Policy{Tenant: blue}, newRequest()).Status, http.StatusForbidden)
}

func TestUpdateKeepsOnlyTenantsWithRules(t *testing.T) {
	f := newFixture(t)
	guest, gone := f.checker.tenant(green), f.checker.tenant("gone")
	f.config.Listeners[0].Hosts = []*lb.Host{{Name: "shop.test", Tenant: blue, Rules: []*lb.Rule{{Tenant: green}}}}
	f.checker.Update(f.config)

	f.equal("kept the tenant with a rule", f.checker.tenant(green) == guest, true)
	f.equal("kept the other tenant", f.checker.tenant("gone") == gone, false)
}

func TestCacheIsBounded(t *testing.T) {
	var cache boundedCache[int, int]
	for i := range 100 {
		cache.put(i, i, 10)
	}
	if _, ok := cache.get(99); !ok || len(cache.entries) != 10 {
		t.Errorf("got %v, want 10 entries, including the last", cache.entries)
	}
}

func TestUpdateKeepsNothingForTenantsWithoutRequests(t *testing.T) {
	f := newFixture(t)
	f.checker.tenant(blue)
	f.config.Listeners[0].Hosts = []*lb.Host{{Rules: []*lb.Rule{{Tenant: blue}, {Tenant: green}}}}
	f.checker.Update(f.config)
	f.equal("tenants", len(f.checker.tenants), 1)
}

func TestAllowListReplacesThePasswordOnlyWithSatisfyAny(t *testing.T) {
	f := newFixture(t)
	rule := &lb.Rule{Tenant: blue, Sources: nearby, BasicAuth: f.passwords(blue, "").Basic}
	policy := PolicyOf(rule)
	f.equal("all: exempt clients", policy.Exempt, "[]")
	policy.Exempt = nearby
	f.equal("all: status", f.decide(policy, newRequest()).Status, http.StatusUnauthorized)

	rule.SatisfyAny = true
	f.equal("any: status", f.decide(PolicyOf(rule), newRequest()).Status, 0)
}

func TestDecisionNamesTheCheckThatFailed(t *testing.T) {
	for _, c := range []struct {
		name          string
		request       Request
		authenticator int
		satisfyAny    bool
		want          string
	}{
		{"allowed", login("ann", "secret"), 200, false, ""},
		{"no password", newRequest(), 200, false, layer7.ReasonNoPassword},
		{"wrong password", login("ann", "wrong"), 200, false, layer7.ReasonWrongPassword},
		{"unknown user", login("bob", "secret"), 200, false, layer7.ReasonWrongPassword},
		{"authenticator denies", login("ann", "secret"), 401, false, layer7.ReasonAuthenticatorDenied},
		{"authenticator fails", login("ann", "secret"), 500, false, layer7.ReasonAuthenticatorFailed},
		{"any: authenticator denies", newRequest(), 401, true, layer7.ReasonNoPassword},
		{"any: authenticator fails", newRequest(), 500, true, layer7.ReasonAuthenticatorFailed},
	} {
		f := newFixture(t)
		f.serve(lb.Backend{}, answer(c.authenticator))
		policy := f.passwords(blue, "ann:{PLAIN}secret")
		policy.External = &lb.ExternalAuth{Backend: authBackend, ResponseHeaders: []string{"authorization"}}
		policy.Any = c.satisfyAny

		decision := f.decide(policy, c.request)
		f.equal(c.name, decision.Reason, c.want)
		f.equal(c.name+": changes the request", len(decision.RemoveHeaders) > 0, decision.Allowed())
	}
}

func TestRequestBelongsToTheListenerOnItsSocket(t *testing.T) {
	f := newFixture(t)
	for bind, want := range map[string]bool{
		"127.0.0.1:8443": true,
		"0.0.0.0:8443":   true,
		"127.0.0.2:8443": false,
		"127.0.0.1:8080": false,
		"0.0.0.0:8080":   false,
	} {
		f.config.Listeners[0].Bind = netip.MustParseAddrPort(bind)
		f.equal(bind, listenerAt(f.config, localAddress) == f.config.Listeners[0], want)
	}
}
