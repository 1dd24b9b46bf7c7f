//go:build e2e

package layer7test

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/dataplane/layer7/envoy"
	"fairlead.dev/fairlead/internal/model/lb"
)

func TestBurstOfAmplifiedRequestsSparesOtherTenants(t *testing.T) {
	t.Run("held by backends", func(t *testing.T) { sendBurst(t, func(*lb.Rule) {}) })
	t.Run("held by error pages", func(t *testing.T) {
		sendBurst(t, func(r *lb.Rule) {
			r.ErrorPages = &lb.ErrorPages{Backend: r.Backend, Statuses: []int{http.StatusNotFound}}
			r.Backend = backendID("broken")
		})
	})
}

func amplify(r *lb.Rule) {
	r.RequestHeaders.Set = []lb.Header{{Name: "b", Value: strings.Repeat("${header.a}", 7), Template: true}}
}

func sendBurst(t *testing.T, change func(*lb.Rule)) {
	const memoryLimit, backends, requests = 256 << 20, 20, 700
	e := newEnvoyEnv(t, 206, "--config-yaml", envoy.MemoryLimitOption(fmt.Sprint(memoryLimit)))
	e.serveBackend(backendID("broken"), http.NotFound)
	large := "A: " + strings.Repeat("a", 31_000)

	green := e.tenantHost("green", answerEmpty)
	amplify(green.Rules[0])
	hosts := []*lb.Host{green}
	for i := range backends {
		name := fmt.Sprint("sink", i)
		id := e.serveBackend(backendID(name), func(w http.ResponseWriter, r *http.Request) {
			_ = http.NewResponseController(w).Flush()
			<-r.Context().Done()
		})
		e.backends[id].MaxRequests, e.backends[id].ExtraRequests = 1250, 9
		hosts = append(hosts, e.host(name+".test", e.all(name, amplify, change)))
	}
	e.apply(hosts...)

	// This is the only count, so the burst outruns the next one on a machine of any speed.
	_, err := e.Server.(layer7.TenantLimiter).Load(t.Context())
	check(t, err)

	victim := e.begin(green.Name, "/")
	readHeaders(victim)
	var held []net.Conn
	for i := range requests {
		c := e.begin(fmt.Sprintf("sink%d.test", i%backends), "/", large)
		if readHeaders(c).status() == http.StatusOK {
			held = append(held, c)
		} else {
			c.Close()
		}
		if i%4 != 0 {
			continue
		}

		// In total, these need more than a tenant can reserve at a time.
		writeRequest(victim, green.Name, "/", large)
		if readHeaders(victim).status() != http.StatusOK {
			t.Fatalf("the other tenant is refused after %d held requests, with a heap of %d MiB", len(held), e.envoyHeap()>>20)
		}
	}
	t.Logf("%d requests are held, with a heap of %d MiB", len(held), e.envoyHeap()>>20)

	status := func(headers ...string) int { return readHeaders(e.begin("sink0.test", "/", headers...)).status() }
	e.eventually("a large request to be refused", func() bool { return status(large) == http.StatusServiceUnavailable })
	e.equal("ordinary request", status("A: "+strings.Repeat("a", 3000)), http.StatusOK)

	held[0].Close()
	e.eventually("an ended request to make room", func() bool { return status(large) == http.StatusOK })
}

func TestRequestsWithReservationsSurviveProxyRestart(t *testing.T) {
	e := newEnvoyEnv(t, 207)
	e.backend("web", lb.Backend{})
	host := e.host("a.test", e.all("web", amplify))
	e.apply(host)
	large := "A: " + strings.Repeat("a", 6000)
	socket := e.begin(host.Name, "/", large, "Connection: upgrade", "Upgrade: websocket")
	e.equal("upgrade", readHeaders(socket).status(), http.StatusSwitchingProtocols)

	upload := e.request(http.MethodPost, "http://a.test/", strings.NewReader(strings.Repeat("b", 1<<20)))
	upload.Header.Set("A", large)
	e.equal("upload", send(e.client(false), upload).status(), http.StatusOK)

	e.restart() // The new proxy listens only after Apply.
	e.equal("request without a proxy", readHeaders(e.begin(host.Name, "/", large)).status(), http.StatusOK)
	e.apply(host)

	fmt.Fprint(socket, "ping")
	answer, err := io.ReadAll(io.LimitReader(socket, 4))
	check(t, err)
	e.equal("echo", string(answer), "ping")
}
