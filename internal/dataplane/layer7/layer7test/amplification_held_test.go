//go:build e2e

package layer7test

import (
	"fmt"
	"net/http"
	"reflect"
	"strings"
	"testing"

	"fairlead.dev/fairlead/internal/dataplane/layer7/envoy"
	"fairlead.dev/fairlead/internal/model/lb"
)

func TestHeldAmplifiedRequestsSpareOtherTenants(t *testing.T) {
	const requests = 1250 // An eighth of the default.
	e := holdLargeRequests(t, requests, func(blue *lb.Snapshot) {
		blue.Limits.Connections = requests
		for _, h := range blue.Routes[0].Hosts[:2] {
			h.Rules[0].RequestHeaders.Set = []lb.Header{{Name: "b", Value: strings.Repeat("${header.a}", 7), Template: true}}
		}
	})
	e.eventually("the requests to both backends to fill the quota", func() bool { return e.plane.Usage()[tenant].Open >= requests })
}

func TestHeldLargeRequestsSpareOtherTenantsWithoutQuota(t *testing.T) {
	holdLargeRequests(t, 2500, func(*lb.Snapshot) {})
}

// holdLargeRequests sends requests that never end until many are refused, and checks that another tenant is served.
func holdLargeRequests(t *testing.T, requests int, configure func(*lb.Snapshot)) *limitsEnv {
	const memoryLimit = 256 << 20 // An eighth of the default.
	e := newLimitsEnv(newEnvoyEnv(t, 199, "--config-yaml", envoy.MemoryLimitOption(fmt.Sprint(memoryLimit))))
	green := e.snapshot("green", landlord)

	sink := e.serveBackend(backendID("sink"), func(w http.ResponseWriter, r *http.Request) {
		_ = http.NewResponseController(w).Flush()
		<-r.Context().Done()
	})
	e.backend = e.backends[sink].Endpoints[0]
	blue := e.snapshot(tenant, landlord)
	configure(blue)

	frontend := &lb.Frontend{ID: e.plain.ID, Mode: lb.ModeHTTP}
	frontend.ID.Tenant = landlord
	config := &lb.Config{Tenants: map[lb.TenantID]*lb.Snapshot{
		tenant: blue, "green": green, landlord: {HTTPFrontends: []*lb.Frontend{frontend}},
	}}
	e.eventually("the configuration to be served", func() bool {
		problems, err := e.plane.Apply(e.Context(), config)
		return err == nil && len(problems) == 0
	})

	const batch = 100
	held := 0
	for sent := 1; sent <= requests && sent-held <= 2*batch; sent++ {
		c := e.dial(fmt.Sprint("127.0.1.", 1+sent%250), e.plain.Bind)
		writeRequest(c, fmt.Sprintf("%d.blue.test", sent%2), "/", "A: "+strings.Repeat("a", 31_000))
		if readHeaders(c).status() == http.StatusOK {
			held++
		} else {
			c.Close()
		}
		if sent%batch != 0 {
			continue
		}

		heap := e.envoyHeap()
		if heap > memoryLimit/2 { // This is not a test of bursts.
			e.awaitCount()
		}
		if status := ask(e.connect(e.plain.Bind), "0.green.test"); status != http.StatusOK {
			t.Fatalf("the other tenant gets status %d after %d held requests, with a heap of %d MiB", status, held, heap>>20)
		}
	}
	t.Logf("%d requests are held, with a heap of %d MiB", held, e.envoyHeap()>>20)
	return e
}

// awaitCount waits until the proxy has counted the tenants' requests again. Each count has its own map.
func (e *limitsEnv) awaitCount() {
	last := reflect.ValueOf(e.plane.Usage())
	e.eventually("the next count", func() bool { return reflect.ValueOf(e.plane.Usage()).Pointer() != last.Pointer() })
}
