//go:build long

package dashboard

import (
	"net/netip"
	"os/exec"
	"testing"

	"fairlead.dev/fairlead/test/framework/browser"
	"fairlead.dev/fairlead/test/framework/fleet"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/traffic"
)

// TestHealthyFleetShowsNoWarnings is also the source of docs/images/dashboard.png.
func TestHealthyFleetShowsNoWarnings(t *testing.T) {
	ctx := t.Context()
	f := kubetest.StartFleet(t, fleet.Options{Binary: kubetest.Build(t, "cmd/fairlead"), Tenants: 2, Ingress: true, Traffic: true})
	generator := traffic.NewGenerator()
	defer generator.Stop()
	for _, tenant := range f.Tenants {
		shop, err := f.ServeIngress(ctx, tenant)
		kubetest.Must(t, err)
		kubetest.Must(t, f.AssignIngressHost(ctx, tenant))
		kubetest.Must(t, f.ApplyExample(ctx, tenant.Cluster, "web.yaml"))
		web, err := f.WaitForService(ctx, tenant, "web")
		kubetest.Must(t, err)

		address := netip.MustParseAddr(web.Status.LoadBalancer.Ingress[0].IP)
		generator.Add(ctx, traffic.Service{Name: tenant.Name() + "/web", Rate: 15, Routes: f.Routes(address, fleet.WebPort)})
		generator.Add(ctx, traffic.Service{Name: tenant.Name() + "/shop", Rate: 35, Routes: shop.Routes})
	}

	url, _ := startDashboard(t, f)
	b := browser.Start(t, exec.Command("chromium", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"))
	b.Open(url)
	b.Await(`text("#problems").includes("No problems") && count("#busiest td a") == 4 && count("main .warning, main .broken") == 0`)
	b.Await(hasLine("Latency", "primary"))
	b.Await(`document.querySelector("[data-chart=Rate] .area.primary")?.getBBox().width > 800`) // The chart is 1000 wide.

	// The picture omits the header, whose loopback URL would mean nothing to readers.
	var height struct{ Result struct{ Value int } }
	kubetest.Must(t, b.Call("Runtime.evaluate", browser.Params{
		"expression": `document.querySelector("#tenants").offsetTop - document.querySelector("main").offsetTop - 1`,
	}, &height))
	b.Resize(height.Result.Value)
	b.Run(`document.querySelector("main").scrollIntoView()`)
	b.Screenshot("fleet")
}
