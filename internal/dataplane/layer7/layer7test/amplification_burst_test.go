//go:build e2e

package layer7test

import (
	"fmt"
	"net"
	"net/http"
	"strings"
	"testing"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/dataplane/layer7/envoy"
	"fairlead.dev/fairlead/internal/lb"
)

func TestBurstOfAmplifiedRequestsSparesOtherTenants(t *testing.T) {
	const memoryLimit, backends, requests = 256 << 20, 20, 1000
	e := newEnvoyEnv(t, 206, "--config-yaml", envoy.MemoryLimitOption(fmt.Sprint(memoryLimit)))
	large := "A: " + strings.Repeat("a", 31_000)
	amplify := func(r *lb.Rule) {
		r.RequestHeaders.Set = []lb.Header{{Name: "b", Value: strings.Repeat("${header.a}", 7), Template: true}}
	}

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
		hosts = append(hosts, e.host(name+".test", e.all(name, amplify)))
	}
	e.apply(hosts...)

	// This is the only count, so the burst outruns the next one on a machine of any speed.
	_, err := e.Server.(layer7.TenantLimiter).Load(t.Context())
	check(t, err)

	var held []net.Conn
	for i := range requests {
		c := e.begin(fmt.Sprintf("sink%d.test", i%backends), "/", large)
		if readHeaders(c).status() == http.StatusOK {
			held = append(held, c)
		} else {
			c.Close()
		}
		if i%backends == 0 && readHeaders(e.begin(green.Name, "/", large)).status() != http.StatusOK {
			t.Fatalf("the other tenant is refused after %d held requests, with a heap of %d MiB", len(held), e.envoyHeap()>>20)
		}
	}
	t.Logf("%d requests are held, with a heap of %d MiB", len(held), e.envoyHeap()>>20)

	status := func(headers ...string) int { return readHeaders(e.begin("sink0.test", "/", headers...)).status() }
	e.equal("large request", status(large), http.StatusServiceUnavailable)
	e.equal("large upgrade", status(large, "Connection: upgrade", "Upgrade: websocket"), http.StatusServiceUnavailable)
	e.equal("ordinary request", status("A: "+strings.Repeat("a", 3000)), http.StatusOK)

	held[0].Close()
	e.eventually("an ended request to make room", func() bool { return status(large) == http.StatusOK })
}
