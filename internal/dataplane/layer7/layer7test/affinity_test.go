//go:build e2e

package layer7test

import (
	"encoding/base64"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
)

// pods gives the backend "web" an endpoint for each name. Each answers with its name.
func (e *env) pods(names ...string) {
	var endpoints []netip.AddrPort
	for _, name := range names {
		if e.backends[backendID(name)] == nil {
			e.backend(name, lb.Backend{})
		}
		endpoints = append(endpoints, e.backends[backendID(name)].Endpoints...)
	}
	slices.SortFunc(endpoints, netip.AddrPort.Compare)
	e.backend("web", lb.Backend{Affinity: true}).Endpoints = endpoints
}

func testCookieAffinity(e *env) {
	e.pods("a", "b", "c")
	host := e.host("a.test", e.all("web", func(r *lb.Rule) {
		r.Affinity = &lb.Affinity{Cookie: &lb.AffinityCookie{Name: "route", Path: "/", SameSite: "Lax", MaxAge: time.Hour, Secure: true}}
	}))
	e.apply(host)

	first := e.get("http://a.test/")
	cookies := first.Cookies()
	if len(cookies) != 1 {
		e.Fatalf("got the cookies %v, want one", cookies)
	}
	c := cookies[0]
	e.equal("attributes", []any{c.Name, c.MaxAge, c.SameSite, c.Secure, c.HttpOnly}, []any{"route", 3600, http.SameSiteLaxMode, true, true})

	e.pods("a", "b", "c", "d", "e")
	e.apply(host)
	for range 20 {
		e.expect(first.String(), "http://a.test/", "Cookie", c.Name+"="+c.Value)
	}

	// Neither a stale nor a forged cookie reaches an endpoint outside the backend.
	e.pods("d")
	e.apply(host)
	e.eventually("the removed endpoint to lose its clients", func() bool {
		return e.get("http://a.test/", "Cookie", c.Name+"="+c.Value).String() == "d"
	})
	forged := base64.StdEncoding.EncodeToString([]byte(e.backends[backendID("e")].Endpoints[0].String()))
	e.expect("d", "http://a.test/", "Cookie", "route="+forged)
}

func testHeaderAffinity(e *env) {
	e.pods("a", "b", "c")
	e.apply(e.host("a.test", e.all("web", func(r *lb.Rule) { r.Affinity = &lb.Affinity{Header: "x-session"} })))

	first := e.get("http://a.test/")
	session := first.Header.Get("X-Session")
	if session == "" {
		e.Fatalf("got the headers %v, want X-Session", first.Header)
	}
	for range 20 {
		e.expect(first.String(), "http://a.test/", "X-Session", session)
	}
}

func testHashAffinity(e *env) {
	e.pods("a", "b", "c")
	e.backends[backendID("web")].Hashed = true
	e.apply(e.host("a.test", e.all("web", func(r *lb.Rule) { r.Affinity = &lb.Affinity{HashKey: "${param.document}"} })))

	used := map[string]bool{}
	for document := range 30 {
		url := fmt.Sprintf("http://a.test/?document=%d", document)
		pod := e.get(url).String()
		e.expect(pod, url+"&page=2")
		used[pod] = true
	}
	if len(used) < 2 {
		e.Errorf("only %v got requests", used)
	}
}

func testRuleRetries(e *env) {
	var requests atomic.Int32
	failing := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		requests.Add(1)
		w.WriteHeader(http.StatusBadGateway)
	}))
	defer failing.Close()
	e.backend("web", lb.Backend{RuleRetries: true}).Endpoints = []netip.AddrPort{netip.MustParseAddrPort(failing.Listener.Addr().String())}
	retry := func(r *lb.Rule) {
		r.Retry = &lb.Retry{Attempts: 3, Statuses: []int{http.StatusBadGateway}, Backoff: time.Millisecond}
	}
	e.apply(e.host("a.test", e.rule(lb.PathPrefix, "/retried", "web", retry), e.all("web")))

	e.expect("502", "http://a.test/retried")
	e.equal("requests with retries", requests.Swap(0), 4)
	e.expect("502", "http://a.test/")
	e.equal("requests without retries", requests.Load(), 1)
}
