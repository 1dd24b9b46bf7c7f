//go:build e2e

package layer7test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"fairlead.dev/fairlead/internal/dataplane/layer7/envoy"
	"fairlead.dev/fairlead/internal/lb"
)

func TestHeldAmplifiedRequestsSpareOtherTenants(t *testing.T) {
	// These are an eighth of the defaults.
	const memoryLimit, requests = 256 << 20, 1250
	e := newLimitsEnv(newEnvoyEnv(t, 199, "--config-yaml", envoy.MemoryLimitOption(fmt.Sprint(memoryLimit))))
	green := e.snapshot("green", landlord)

	sink := e.serveBackend(backendID("sink"), func(w http.ResponseWriter, r *http.Request) {
		_ = http.NewResponseController(w).Flush()
		<-r.Context().Done()
	})
	e.backend = e.backends[sink].Endpoints[0]
	blue := e.snapshot(tenant, landlord)
	blue.Limits.Connections = requests
	for _, h := range blue.Routes[0].Hosts[:2] {
		h.Rules[0].RequestHeaders.Set = []lb.Header{{Name: "b", Value: strings.Repeat("${header.a}", 7), Template: true}}
	}

	frontend := &lb.Frontend{ID: e.plain.ID, Mode: lb.ModeHTTP}
	frontend.ID.Tenant = landlord
	config := &lb.Config{Tenants: map[lb.TenantID]*lb.Snapshot{
		tenant: blue, "green": green, landlord: {HTTPFrontends: []*lb.Frontend{frontend}},
	}}
	e.eventually("the configuration to be served", func() bool {
		problems, err := e.plane.Apply(e.Context(), config)
		return err == nil && len(problems) == 0
	})

	victim := e.connect(e.plain.Bind)
	held := 0
	for i := range requests {
		c := e.dial(fmt.Sprint("127.0.1.", 1+i%250), e.plain.Bind)
		writeRequest(c, fmt.Sprintf("%d.blue.test", i%2), "/", "A: "+strings.Repeat("a", 31_000))
		if readHeaders(c).status() == http.StatusOK {
			held++
		} else {
			c.Close()
		}
		if status := ask(victim, "0.green.test"); status != http.StatusOK {
			t.Fatalf("the other tenant gets status %d after %d held requests, with a heap of %d MiB", status, held, e.envoyHeap()>>20)
		}
	}
	t.Logf("%d requests are held, with a heap of %d MiB", held, e.envoyHeap()>>20)
	e.eventually("the requests to both backends to fill the quota", func() bool { return e.plane.Usage()[tenant].Open >= requests })
}
