//go:build e2e

package layer7test

import (
	"crypto/tls"
	"net"
	"slices"
	"testing"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/model/lb"
)

// The limit on buffers depends on these reports. The package test/simulated/envoymemory fills Envoy's memory.
func TestEnvoyReportsLongRequests(t *testing.T) {
	e := newEnvoyEnv(t, 199)
	secure := e.backend("secure", lb.Backend{TLS: true})
	secure.TLS = false
	passthrough := &lb.Host{
		Name:             "b.test",
		Tenant:           tenant,
		Passthrough:      []lb.Share{{Backend: backendID("secure"), Weight: 1}},
		PassthroughRoute: "secure",
	}
	config := e.config(e.host("a.test", e.all("web")), passthrough)
	config.Listeners[0].Hosts = config.Listeners[0].Hosts[:1]
	e.applyConfig(config)

	reporter := e.Server.(layer7.RequestReporter)
	reporter.ReportLongRequests(true)
	check(t, e.Server.(layer7.TenantLimiter).Refuse(t.Context(), nil))

	encrypted := tls.Client(e.connect(e.secure.Bind), &tls.Config{ServerName: "b.test", InsecureSkipVerify: true})
	check(t, encrypted.Handshake())
	for route, c := range map[string]net.Conn{"web": e.begin("a.test", "/hang"), "secure": encrypted} {
		isReported := func() bool {
			return slices.ContainsFunc(reporter.LongRequests(), func(r layer7.LongRequest) bool {
				hasClient := r.ClientLocal.String() == c.RemoteAddr().String() && r.ClientRemote.String() == c.LocalAddr().String()
				hasBackend := r.BackendLocal.IsValid() && r.BackendRemote == e.backends[backendID(route)].Endpoints[0]
				return r.Route == layer7.RouteRef(tenant, route) && hasClient && hasBackend
			})
		}
		e.eventually("a report about "+route, isReported)
		c.Close()
		e.eventually("the end of "+route, func() bool { return !isReported() })
	}
}
