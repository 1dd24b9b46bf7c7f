//go:build e2e

package layer7test

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
)

// sizeCase tests a row of the reference.
type sizeCase struct {
	// send returns the status for a request that needs a limit of size.
	send func(e *env, size int) int
	// refusal is the status above the limit.
	refusal int
	// margin covers the bytes that send does not count, such as the names of headers.
	margin int
}

func TestDocumentedSizes(t *testing.T) {
	cases := map[string]sizeCase{
		"Path and query":                              {send: sendLongPath, refusal: 414},
		"Path and all headers":                        {send: sendLargeHeader, refusal: 431, margin: 64},
		"Number of headers, on Envoy":                 {send: sendManyHeaders, refusal: 431},
		"Concurrent requests on an HTTP/2 connection": {send: sendConcurrentStreams},
		"Headers that describe a client certificate":  {send: sendLargeCertificate, refusal: 431},
		"Headers of an HTTP/1 response, on Envoy":     {send: fetchLargeHeader, refusal: 502, margin: 128},
		"Number of headers of a response, on Envoy":   {send: fetchManyHeaders, refusal: 502},
		"Body of a request that Envoy retries":        {send: sendRetriedBody, refusal: 503},
		"User name":                                   {send: sendLongUser, refusal: 401},
		"Password":                                    {send: sendLongPassword, refusal: 401},
		"Results of an authenticator's templates":     {send: sendExpandedHeader, refusal: 500},
		"Headers of an authenticator's answer":        {send: fetchLargeAnswer, refusal: 500, margin: 128},

		"Headers of a request, with those copied from an authenticator": {send: copyLargeAnswer, refusal: 500, margin: 512},
		"Request that waits for a restarting proxy":                     {send: sendDuringRestart, refusal: 503, margin: 2048},
		"Requests of a tenant that wait for authenticators":             {send: sendWaitingRequests, refusal: 503},
	}
	limits := documentedLimits(t, "Sizes", cases)
	// The tenant chooses this limit. testExternalAuth covers that of the body for an authenticator.
	cases["Body"] = sizeCase{send: sendLimitedBody, refusal: 413}
	limits["Body"] = chosenBodyLimit

	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			e, limit := newEnvoyEnv(t, 205), int(limits[name])
			e.equal("status within the limit", c.send(e, limit-c.margin), http.StatusOK)
			e.equal("status above the limit", c.send(e, limit+1), c.refusal)
		})
	}
}

const chosenBodyLimit = 1000

func filler(size int) string { return strings.Repeat("x", size) }

func sendLongPath(e *env, size int) int {
	return e.statusFrom(e.tenantHost(tenant, answerEmpty), "/?"+filler(size-2))
}

func sendLargeHeader(e *env, size int) int {
	return e.statusFrom(e.tenantHost(tenant, answerEmpty), "/"+filler(999), "A: "+filler(size-1000))
}

func sendManyHeaders(e *env, count int) int {
	return e.statusFrom(e.tenantHost(tenant, answerEmpty), "/", slices.Repeat([]string{"A: 1"}, count-1)...)
}

// sendConcurrentStreams returns 0 if the client needs a second connection.
func sendConcurrentStreams(e *env, count int) int {
	e.apply(e.tenantHost(tenant, echo("web")))
	client := e.client(true)
	for range count {
		response, err := client.RoundTrip(e.request(http.MethodGet, "https://blue.test/ticks", nil))
		if err != nil {
			return 0
		}
		defer response.Body.Close()
		e.equal("status", response.StatusCode, http.StatusOK)
		client.DialContext = func(context.Context, string, string) (net.Conn, error) { return nil, net.ErrClosed }
	}
	return http.StatusOK
}

func sendLargeCertificate(e *env, size int) int {
	h := e.tenantHost(tenant, answerEmpty)
	ca := e.issueIdentity("ca", nil)
	verifiedBy(ca, lb.ClientAuth{})(h.Rules[0])
	e.applyConfig(e.mergedConfig(h))
	client := e.clientWith(e.issueIdentity(filler(size-len("CN=CN=ca")), ca))
	return send(client, e.request(http.MethodGet, "https://blue.test/", nil)).status()
}

func answerWithHeader(values ...string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) { w.Header()["A"] = values }
}

func fetchLargeHeader(e *env, size int) int {
	return e.statusFrom(e.tenantHost(tenant, answerWithHeader(filler(size))), "/")
}

func fetchManyHeaders(e *env, count int) int {
	values := slices.Repeat([]string{"1"}, count-2) // The server adds Date and Content-Length.
	return e.statusFrom(e.tenantHost(tenant, answerWithHeader(values...)), "/")
}

func fetchLargeAnswer(e *env, size int) int {
	return e.statusFrom(e.authenticatedHost(tenant, answerWithHeader(filler(size))), "/")
}

func copyLargeAnswer(e *env, size int) int {
	h := e.authenticatedHost(tenant, answerWithHeader(filler(size/2)))
	h.Rules[0].ExternalAuth.ResponseHeaders = []string{"a"}
	return e.statusFrom(h, "/"+filler(1000), "B: "+filler(size/2-2*1000))
}

func (e *env) upload(h *lb.Host, size int) int {
	e.apply(h)
	return e.do(e.request(http.MethodPut, "http://"+h.Name, strings.NewReader(filler(size)))).status()
}

func sendLimitedBody(e *env, size int) int {
	h := e.tenantHost(tenant, echo("web"))
	h.Rules[0].MaxBodyBytes = chosenBodyLimit
	return e.upload(h, size)
}

func sendRetriedBody(e *env, size int) int {
	var attempts atomic.Int64
	h := e.tenantHost(tenant, func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		if attempts.Add(1) == 1 {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	})
	h.Rules[0].Retry = &lb.Retry{Attempts: 1, Statuses: []int{http.StatusServiceUnavailable}}
	e.backends[h.Rules[0].Backend].RuleRetries = true
	return e.upload(h, size)
}

func sendLongUser(e *env, size int) int { return e.signIn(filler(size), "secret") }

func sendLongPassword(e *env, size int) int { return e.signIn("ann", filler(size)) }

func (e *env) signIn(user, password string) int {
	c := e.configWithUsers(e.host("a.test", e.all("a", withPassword)))
	c.Passwords[lb.CertificateID{Tenant: tenant, Name: "users"}] = lb.ParsePasswords(user + ":{PLAIN}" + password)
	e.applyConfig(c)
	return e.get("http://a.test/", "Authorization", basicCredentials(user+":"+password)).status()
}

func sendExpandedHeader(e *env, size int) int {
	h := e.authenticatedHost(tenant, answerEmpty)
	value := strings.Repeat("${header.a}", 4) + filler(size%4)
	h.Rules[0].ExternalAuth.SetHeaders = []lb.Header{{Name: "b", Value: value, Template: true}}
	return e.statusFrom(h, "/", "A: "+filler(size/4))
}

func sendDuringRestart(e *env, size int) int {
	h := e.authenticatedHost(tenant, echo("auth"))
	h.Rules[0].ExternalAuth.MaxBodyBytes = 65535
	e.apply(h)

	e.restart()
	const headerBytes = 1000
	c := e.begin(h.Name, "/", "A: "+filler(headerBytes), fmt.Sprint("Content-Length: ", size-headerBytes))
	fmt.Fprint(c, filler(size-headerBytes))
	answer := make(chan int, 1)
	go func() { answer <- readHeaders(c).status() }()
	select {
	case code := <-answer:
		return code
	case <-time.After(2 * time.Second):
		e.apply(h)
		return <-answer
	}
}

func sendWaitingRequests(e *env, count int) int {
	slow := newGate()
	defer close(slow.open)
	h := e.authenticatedHost(lb.TenantID(fmt.Sprint("t", count)), func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Wait") != "" {
			slow.serve(w, r)
		}
	})
	e.apply(h)
	for range count - 1 {
		defer e.begin(h.Name, "/", "Wait: yes").Close()
	}
	slow.await(e, count-1)
	return readHeaders(e.begin(h.Name, "/")).status()
}
