package access

import (
	"context"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
)

func TestAuthenticatorStatusDecides(t *testing.T) {
	for _, c := range []struct{ status, subrequest, withSignIn, forward int }{
		{200, 0, 0, 0},
		{202, 0, 0, 202},
		{302, 500, 500, 302},
		{401, 401, 302, 401},
		{403, 403, 403, 403},
		{404, 500, 500, 404},
		{503, 500, 500, 503},
	} {
		t.Run(fmt.Sprint(c.status), func(t *testing.T) {
			f := newFixture(t)
			f.serve(lb.Backend{}, answer(c.status, "Set-Cookie", "a=1", "Set-Cookie", "b=2"))
			for _, style := range []struct {
				auth lb.ExternalAuth
				want int
			}{
				{lb.ExternalAuth{Backend: authBackend}, c.subrequest},
				{lb.ExternalAuth{Backend: authBackend, SignInURL: "/start"}, c.withSignIn},
				{lb.ExternalAuth{Backend: authBackend, Forward: true}, c.forward},
			} {
				decision := f.ask(style.auth, newRequest())
				f.equal("status", decision.Status, style.want)
				if style.want != http.StatusInternalServerError {
					f.equal("cookies", decision.ResponseHeader["Set-Cookie"], "[a=1 b=2]")
				}
			}
		})
	}
}

func TestUnusableAuthenticatorDenies(t *testing.T) {
	for name, change := range map[string]func(*fixture, *Policy){
		"stopped":      func(f *fixture, _ *Policy) { f.serve(lb.Backend{}, answer(200)).Close() },
		"missing":      func(f *fixture, _ *Policy) { clear(f.config.Backends) },
		"no endpoints": func(f *fixture, _ *Policy) { f.config.Backends[authBackend].Endpoints = nil },
		"not TLS":      func(f *fixture, _ *Policy) { f.config.Backends[authBackend].TLS = true },
		"not gRPC":     func(_ *fixture, p *Policy) { p.External.GRPC = true },
		"other tenant": func(_ *fixture, p *Policy) { p.Tenant = green },
		"dot segment":  func(_ *fixture, p *Policy) { p.External.Path = "/check/${header.next}" },
		"truncated":    func(f *fixture, _ *Policy) { f.serve(lb.Backend{}, answer(200, "Content-Length", "9")) },
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			f.serve(lb.Backend{}, answer(200))
			policy := Policy{Tenant: blue, External: &lb.ExternalAuth{Backend: authBackend}}
			change(f, &policy)
			f.equal("status", f.decide(policy, newRequest("Next", "%2e%2e/health")).Status, http.StatusInternalServerError)
		})
	}
}

func TestWaitingRequestsAreLimited(t *testing.T) {
	f := newFixture(t)
	f.serve(lb.Backend{}, answer(200))
	f.occupy(&f.checker.tenant(blue).asking, maxChecks-1)
	large := newRequest()
	large.Size = placeBytes
	f.equal("large request", f.ask(lb.ExternalAuth{Backend: authBackend}, large).Status, http.StatusServiceUnavailable)
	f.equal("small request", f.ask(lb.ExternalAuth{Backend: authBackend}, newRequest()).Status, 0)
}

func TestConnectionsToAuthenticatorsAreLimited(t *testing.T) {
	f := newFixture(t)
	f.serve(lb.Backend{}, answer(200))
	connections := &f.checker.tenant(blue).connections
	connections.Store(maxConnections)
	f.equal("status", f.ask(lb.ExternalAuth{Backend: authBackend}, newRequest()).Status, http.StatusInternalServerError)

	connections.Store(0)
	conn, err := f.checker.tenant(blue).dialer(time.Minute)(t.Context(), "tcp", f.config.Backends[authBackend].Endpoints[0].String())
	if err != nil {
		t.Fatal(err)
	}
	f.equal("open", connections.Load(), 1)
	conn.Close()
	conn.Close()
	f.equal("closed", connections.Load(), 0)
}

func TestAuthenticatorCannotHoldARequestWithAnUpgrade(t *testing.T) {
	f := newFixture(t)
	f.serve(lb.Backend{}, func(w http.ResponseWriter, _ *http.Request) {
		conn, _, _ := http.NewResponseController(w).Hijack()
		defer conn.Close()
		fmt.Fprint(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: other\r\n\r\n")
		_ = conn.SetDeadline(time.Now().Add(30 * time.Second))
		if _, err := io.Copy(io.Discard, conn); errors.Is(err, os.ErrDeadlineExceeded) {
			t.Error("the proxy kept the connection open")
		}
	})
	f.equal("status", f.ask(lb.ExternalAuth{Backend: authBackend}, newRequest()).Status, http.StatusInternalServerError)
}

func TestTemplatesOfARequestShareOneLimit(t *testing.T) {
	f := newFixture(t)
	f.serve(lb.Backend{}, answer(200))
	auth := lb.ExternalAuth{Backend: authBackend}
	for i, want := range []int{0, 0, http.StatusInternalServerError} {
		auth.SetHeaders = append(auth.SetHeaders, lb.Header{Name: fmt.Sprint("copy-", i), Value: "${header.long}", Template: true})
		f.equal("status", f.ask(auth, newRequest("Long", strings.Repeat("x", 30<<10))).Status, want)
	}
}

func TestExpressionsOfAnAuthenticatorsHostHaveABudget(t *testing.T) {
	f := newFixture(t)
	f.serve(lb.Backend{}, answer(200))
	f.config.Listeners[0].Hosts = []*lb.Host{{Name: "shop.test", Tenant: blue, Rules: []*lb.Rule{
		{Tenant: blue, Match: lb.Match{PathType: lb.PathRegex, Path: "/oauth2.*"}, Backend: authBackend},
		{Tenant: blue, Match: lb.Match{PathType: lb.PathPrefix, Path: "/"}, Backend: authBackend},
	}}}
	policy := Policy{Tenant: blue, External: &lb.ExternalAuth{Path: "/oauth2/auth"}}
	budget := &f.checker.tenant(blue).matching
	f.equal("within the budget", f.decide(policy, newRequest()).Status, 0)
	f.equal("charged", budget.notBefore.IsZero(), false)

	budget.notBefore = time.Now().Add(time.Hour)
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	f.equal("over the budget", f.checker.Authenticate(ctx, policy, newRequest()).Status, http.StatusInternalServerError)
}

// An application that answers every path with status 200 must not take the authenticator's place.
func TestAuthenticatorsRuleMatchesAsForAClient(t *testing.T) {
	for path, match := range map[lb.Template]lb.Match{
		"/oauth2/auth":  {PathType: lb.PathPrefix, Path: "/oauth2"},
		"//oauth2/auth": {PathType: lb.PathPrefix, Path: "/oauth2"},
		"/oauth2//auth": {PathType: lb.PathExact, Path: "/oauth2/auth"},
	} {
		f := newFixture(t)
		application := lb.BackendID{Tenant: blue, Pool: "application"}
		f.serve(lb.Backend{}, answer(200))
		f.config.Backends[application] = f.config.Backends[authBackend]
		f.serve(lb.Backend{}, answer(401))
		f.config.Listeners[0].Hosts = []*lb.Host{{Name: "shop.test", Tenant: blue, Rules: []*lb.Rule{
			{Tenant: blue, Match: match, Backend: authBackend},
			{Tenant: blue, Match: lb.Match{PathType: lb.PathPrefix, Path: "/"}, Backend: application},
		}}}

		f.equal(string(path), f.ask(lb.ExternalAuth{Path: path}, newRequest()).Status, http.StatusUnauthorized)
	}
}

func TestAuthenticatorGetsNoForgedOrInternalHeaders(t *testing.T) {
	f := newFixture(t)
	seen := make(chan http.Header, 1)
	f.serve(lb.Backend{}, func(_ http.ResponseWriter, r *http.Request) { seen <- r.Header })
	forged := newRequest("Cookie", "a=1")
	removed := []string{"X_Original_URL", "X-Forwarded-Uri", "X-Forwarded-Method", "X-Fairlead-Retry", "X-Envoy-Internal", "Upgrade"}
	for _, name := range slices.Concat(removed, []string{"X-Original-URL", "X-Original-URI", "X-Original-Method", "X-Real-IP"}) {
		forged.Header.Set(name, "forged")
	}
	if decision := f.ask(lb.ExternalAuth{Backend: authBackend}, forged); !decision.Allowed() {
		t.Fatalf("got %+v, want the request to be allowed", decision)
	}

	header := <-seen
	for _, name := range removed {
		f.equal(name, header.Values(name), "[]")
	}
	for name, want := range map[string]string{
		"Cookie":            "[a=1]",
		"X-Original-URL":    "[https://shop.test/cart?id=1]",
		"X-Original-URI":    "[/cart?id=1]",
		"X-Original-Method": "[DELETE]",
		"X-Real-IP":         "[192.0.2.1]",
	} {
		f.equal(name, header.Values(name), want)
	}
}

func TestResponseHeadersReplaceTheClients(t *testing.T) {
	for _, c := range []struct {
		name         string
		auth         lb.ExternalAuth
		set, removed string
	}{
		{"none", lb.ExternalAuth{}, "[]", "[]"},
		{"listed", lb.ExternalAuth{ResponseHeaders: []string{"x-user", "x-role"}}, "[X-User]", "[X-Role X_user]"},
		{"listed, forwarded", lb.ExternalAuth{Forward: true, ResponseHeaders: []string{"x-team"}}, "[X-Team]", "[]"},
		{"all", lb.ExternalAuth{Forward: true}, "[Date X-Team X-User]", "[X_user]"},
	} {
		f := newFixture(t)
		f.serve(lb.Backend{}, answer(200, "X-User", "ann", "X-Team", "a", "Content-Type", "text/plain",
			"X-Envoy-Retry-On", "5xx", "X-Fairlead-Upgrade", "h2c", "X-Forwarded-For", "198.51.100.1"))
		c.auth.Backend = authBackend

		decision := f.ask(c.auth, newRequest("X-User", "root", "X_User", "root", "X-Role", "admin"))
		f.equal(c.name+": set", slices.Sorted(maps.Keys(decision.SetHeaders)), c.set)
		f.equal(c.name+": removed", slices.Sorted(slices.Values(decision.RemoveHeaders)), c.removed)
	}
}

func TestForwardedBody(t *testing.T) {
	for _, c := range []struct {
		name, body, length string
		limit, status      int
		seen               string
	}{
		{"not wanted", "1", "9", 0, 418, "[0] "},
		{"within the limit", "1234", "4", 4, 418, "[4] 1234"},
		{"invalid length", "1", "one", 4, 413, ""},
		{"too large", "12345", "", 4, 413, ""},
		{"not read, as for an upgrade", "", "3", 4, 413, ""},
	} {
		f := newFixture(t)
		f.serve(lb.Backend{}, func(w http.ResponseWriter, r *http.Request) {
			body, _ := io.ReadAll(r.Body)
			w.WriteHeader(http.StatusTeapot)
			fmt.Fprintf(w, "%v %s", r.Header["Content-Length"], body)
		})
		r := newRequest("Content-Length", c.length)
		r.Body = []byte(c.body)

		decision := f.ask(lb.ExternalAuth{Backend: authBackend, Forward: true, MaxBodyBytes: c.limit}, r)
		f.equal(c.name+": status", decision.Status, c.status)
		f.equal(c.name+": the authenticator's view", decision.Body, c.seen)
	}
}

func TestTLSToAuthenticator(t *testing.T) {
	f := newFixture(t)
	server := f.serve(lb.Backend{TLS: true}, func(w http.ResponseWriter, r *http.Request) { w.Header().Set("Name", r.TLS.ServerName) })
	bundle := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}))

	for _, c := range []struct {
		name       string
		verify     *lb.BackendTLS
		status     int
		serverName string
	}{
		{"not verified", nil, 0, "sso.test"},
		{"verified", &lb.BackendTLS{ServerName: "example.com", CABundle: bundle}, 0, "example.com"},
		{"other server name", &lb.BackendTLS{ServerName: "sso.test", CABundle: bundle}, 500, ""},
		{"other alternative name", &lb.BackendTLS{ServerName: "example.com", CABundle: bundle, SubjectAltNames: []string{"a.test"}}, 500, ""},
		{"unknown authority", &lb.BackendTLS{ServerName: "example.com"}, 500, ""},
	} {
		f.config.Backends[authBackend].Verify = c.verify
		decision := f.ask(lb.ExternalAuth{Backend: authBackend, Host: "sso.test:8443", ResponseHeaders: []string{"name"}}, newRequest())
		f.equal(c.name+": status", decision.Status, c.status)
		f.equal(c.name+": server name", decision.SetHeaders.Get("Name"), c.serverName)
	}
}

func TestAuthenticatorBehindARule(t *testing.T) {
	for _, c := range []struct {
		name, listed, asked string
		change              func(*lb.Rule)
		want                int
	}{
		{"own host", "shop.test", "${host}", func(*lb.Rule) {}, 0},
		{"other host", "sso.test", "sso.test", func(*lb.Rule) {}, 0},
		{"own host behind a wildcard", "*.test", "${host}", func(*lb.Rule) {}, 0},
		{"unknown host", "shop.test", "sso.test", func(*lb.Rule) {}, 500},
		{"only a wildcard", "*.test", "sso.test", func(*lb.Rule) {}, 500},
		{"only a default backend", "*.test", "${host}", func(r *lb.Rule) { r.LastResort = true }, 500},
		{"other path", "shop.test", "${host}", func(r *lb.Rule) { r.Path = "/oauth" }, 500},
		{"other tenant", "shop.test", "${host}", func(r *lb.Rule) { r.Tenant = green }, 500},
		{"with a password", "shop.test", "${host}", func(r *lb.Rule) { r.BasicAuth = &lb.BasicAuth{} }, 500},
		{"allows the client", "shop.test", "${host}", func(r *lb.Rule) { r.Sources, r.DeniedSources = nearby, faraway }, 0},
		{"allows other clients", "shop.test", "${host}", func(r *lb.Rule) { r.Sources = faraway }, 500},
		{"denies the client", "shop.test", "${host}", func(r *lb.Rule) { r.DeniedSources = nearby }, 500},
	} {
		f := newFixture(t)
		f.serve(lb.Backend{}, answer(200))
		rule := &lb.Rule{Tenant: blue, Match: lb.Match{PathType: lb.PathPrefix, Path: "/oauth2"}, Backend: authBackend}
		c.change(rule)
		f.config.Listeners[0].Hosts = []*lb.Host{{Name: c.listed, Depth: lb.AnyLabels, Tenant: blue, Rules: []*lb.Rule{rule}}}

		f.equal(c.name, f.ask(lb.ExternalAuth{Host: lb.Template(c.asked), Path: "/oauth2/auth"}, newRequest()).Status, c.want)
	}
}

func TestOnlyFinalStatusesAreForwardedToTheClient(t *testing.T) {
	f := newFixture(t)
	c := f.newCheck(lb.ExternalAuth{Forward: true}, newRequest())
	for status, want := range map[int]int{0: 500, 199: 500, 201: 201, 599: 599, 600: 500} {
		f.equal(fmt.Sprint(status), c.interpret(&http.Response{StatusCode: status}, "").Status, want)
	}
}

func TestInvalidTemplateDenies(t *testing.T) {
	f := newFixture(t)
	f.serve(lb.Backend{}, answer(401))
	for name, auth := range map[string]lb.ExternalAuth{
		"host":        {Host: "${unknown}"},
		"path":        {Path: "/${unknown}"},
		"header":      {SetHeaders: []lb.Header{{Name: "a", Value: "${unknown}", Template: true}}},
		"sign-in URL": {SignInURL: "/${unknown}"},
	} {
		auth.Backend = authBackend
		f.equal(name, f.ask(auth, newRequest()).Status, http.StatusInternalServerError)
	}
}

func TestSettingsSelectTheMethodAndURLForTheAuthenticator(t *testing.T) {
	f := newFixture(t)
	for want, auth := range map[string]lb.ExternalAuth{
		"GET shop.test/":                   {},
		"POST sso.test/check?id=1":         {Method: http.MethodPost, Host: "sso.test", Path: "/check?${query}"},
		"DELETE shop.test/check/cart?id=1": {Forward: true, Path: "/check/"},
	} {
		request, err := f.newCheck(auth, newRequest()).authenticatorRequest()
		f.must(err)
		f.equal("request", request.Method+" "+request.Host+request.URL.RequestURI(), want)
	}
}

func TestOnlyForwardedRequestDeclaresItsEmptyBody(t *testing.T) {
	f := newFixture(t)
	for _, method := range []string{http.MethodGet, http.MethodDelete, http.MethodPost, http.MethodPut, http.MethodPatch} {
		for forward, want := range map[bool]int{true: 1, false: 0} {
			r := newRequest()
			r.Method = method
			request, err := f.newCheck(lb.ExternalAuth{Forward: forward}, r).authenticatorRequest()
			f.must(err)

			var sent strings.Builder
			f.must(request.Write(&sent))
			f.equal("lengths in "+sent.String(), strings.Count(strings.ToLower(sent.String()), "content-length: 0"), want)
		}
	}
}

func TestPathForTheAuthenticatorCannotSelectAnotherHandler(t *testing.T) {
	for uri, valid := range map[string]bool{
		"/check/a b":          true,
		"/check/a..b":         true,
		"/check?next=/../a":   true,
		"/check/../a":         false,
		"/check/%2e%2e%2fa":   false,
		`/check\..\a`:         false,
		"/check/..;/a":        false,
		"/check/%zz":          false,
		"http://other.test/a": false,
		"*":                   false,
	} {
		if _, err := parseURI(uri); (err == nil) != valid {
			t.Errorf("%s: got the error %v, want it to be valid: %t", uri, err, valid)
		}
	}
}

func TestSettingsSelectTheHeadersForTheAuthenticator(t *testing.T) {
	f := newFixture(t)
	r := newRequest("Authorization", "token", "Cookie", "a=1", "User-Agent", "curl", "Ssl-Client-Verify", "SUCCESS")
	own := []lb.Header{{Name: "literal", Value: "${host}"}, {Name: "expanded", Value: "${host}", Template: true}}

	for _, c := range []struct {
		name   string
		auth   lb.ExternalAuth
		header string
		want   []string
	}{
		{"subrequest", lb.ExternalAuth{}, "User-Agent", []string{"curl"}},
		{"subrequest", lb.ExternalAuth{}, "Ssl-Client-Verify", []string{"SUCCESS"}},
		{"subrequest", lb.ExternalAuth{}, "Ssl-Client-Cert", nil},
		{"forwarded", lb.ExternalAuth{Forward: true}, "Authorization", []string{"token"}},
		{"forwarded", lb.ExternalAuth{Forward: true}, "Cookie", nil},
		{"forwarded", lb.ExternalAuth{Forward: true}, "X-Original-URL", nil},
		{"without Go's default", lb.ExternalAuth{Forward: true}, "User-Agent", []string{""}},
		{"listed", lb.ExternalAuth{Forward: true, AllowedHeaders: []string{"cookie"}}, "Cookie", []string{"a=1"}},
		{"gRPC", lb.ExternalAuth{GRPC: true}, "X-Original-URL", nil},
		{"set", lb.ExternalAuth{SetHeaders: own}, "Literal", []string{"${host}"}},
		{"set", lb.ExternalAuth{SetHeaders: own}, "Expanded", []string{"shop.test"}},
	} {
		header, err := f.newCheck(c.auth, r).authenticatorHeader()
		f.must(err)
		if got := header.Values(c.header); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %s %q, want %q", c.name, c.header, got, c.want)
		}
	}
}
