//go:build long

package tunnel_test

import (
	"context"
	"testing"
	"time"

	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/lan"
	"fairlead.dev/fairlead/test/framework/traffic"
)

func TestTunnelMaintenance(t *testing.T) {
	f := start(t, nil, "east")
	s := f.sites[0]
	routes := []traffic.Route{service(t, s, "web"), ingress(t, s, "shop")}

	f.run(t, "ConnectorRollout", func(t *testing.T) {
		expectNoFailures(t, routes, func(ctx context.Context) error { return s.RollOut(ctx, time.Minute) })
	})
	f.run(t, "DrainedProxyRestart", func(t *testing.T) {
		expectNoFailures(t, routes, func(ctx context.Context) error { return s.RestartDrainedProxies(ctx, routes) })
	})
	f.run(t, "UDPBlockedFromTheStart", func(t *testing.T) {
		inject(t, f.Router, lan.Firewall("forward", "ip saddr 10.3.0.22 meta l4proto udp drop")) // The second Site's NAT.
		late, err := f.AddSite(t.Context(), "late")
		kubetest.Must(t, err)
		f.sites = append(f.sites, late)
		kubetest.Must(t, late.Apply(t.Context(), lan.Service("web", lan.HTTPPort, "", "")))
		f.waitForBlockedUDPCondition(t, late)
	})
	f.run(t, "UDPAllowedLater", f.waitUntilServed)
}
