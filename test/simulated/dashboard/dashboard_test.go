//go:build e2e

package dashboard

import (
	"net/netip"
	"os/exec"
	"strconv"
	"strings"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/test/framework/browser"
	"fairlead.dev/fairlead/test/framework/fleet"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/traffic"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const hostile = `</title>"><img src=x onerror="window.hacked=1"><script>window.hacked=1</script>`

func TestDashboard(t *testing.T) {
	ctx := t.Context()
	f := kubetest.StartFleet(t, fleet.Options{Binary: kubetest.Build(t, "cmd/fairlead"), Tenants: 1, Ingress: true, Traffic: true})
	tenant := f.Tenants[0]
	kubetest.Must(t, f.ApplyExample(ctx, tenant.Cluster, "web.yaml"))
	kubetest.Must(t, tenant.API.Create(ctx, fleet.WebService("billing", "no-such-class")))
	url, stop := startDashboard(t, f)
	// The resolver rules keep all traffic on loopback, and point a foreign name at it, as DNS rebinding does.
	b := browser.Start(t, exec.Command("chromium", "--host-resolver-rules=MAP attacker.test 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"))
	address, err := f.WaitForService(ctx, tenant, "web")
	kubetest.Must(t, err)
	shop, err := f.ServeIngress(ctx, tenant)
	kubetest.Must(t, err)

	generator := traffic.NewGenerator()
	defer generator.Stop()
	webAddress := netip.MustParseAddr(address.Status.LoadBalancer.Ingress[0].IP)
	generator.Add(ctx, traffic.Service{Name: "web", Rate: 20, Routes: f.Routes(webAddress, fleet.WebPort)})
	generator.Add(ctx, traffic.Service{Name: "shop", Rate: 10, Routes: shop.Routes})

	t.Log("The overview starts with the problems, which link to their explanation.")
	b.Open(url)
	b.Await(`/Service default\/billing in prod-eu\s+ClassNotFound/.test(text("main > :first-child"))`)
	b.Await(`text("#tenants").includes("prod-eu") && text("#pools").includes("public") && count("#proxies .ok") == 2`)

	t.Log("The overview charts the fleet's traffic, and shows which objects and proxies carry it.")
	b.Await(hasLine("Rate", "primary") + " && " + hasLine("Rate", "secondary") + " && " + hasLine("Latency", "secondary"))
	b.Await(`text("#busiest").includes("Service default/web") && text("#busiest").includes("Ingress default/shop")`)
	b.Await(`[...document.querySelectorAll("#proxies progress")].filter((p) => p.value > 0 && p.value < 1).length == 2`)
	b.Resize(1300)
	b.Screenshot("overview")
	b.Resize(760)
	b.Run(`[...document.querySelectorAll("#problems a")].find((a) => a.text.includes("billing")).click()`)
	b.Await(`text(".fix") && text("#path").includes("No address")`)
	b.Screenshot("problem")

	t.Log("A Route has a path and charts.")
	b.Open(url + "routes?q=shop.prod-eu")
	b.Await(`count("#list td a") == 1`)
	b.Run(`document.querySelector("#list td a").click()`)
	b.Await(`text("h1") == "Ingress default/shop" && count("path.ok, path.warning") == 8`)
	b.Await(hasLine("Rate", "primary") + " && " + hasLine("Latency", "primary"))
	b.Screenshot("route")

	t.Log("Typing filters the list, and a refresh keeps the input.")
	b.Open(url + "loadbalancers")
	b.Await(`count("#list td a") >= 3 && document.readyState == "complete"`)
	b.Await(`text("#list tr:nth-child(2)").includes("billing") && parseFloat(text("#list tr:nth-child(3) .rate")) > 0`)
	b.Screenshot("list")
	b.Run(`document.querySelector("input").focus()`)
	b.Do("Input.insertText", browser.Params{"text": "default/web"})
	b.Await(`count("#list td a") == 1 && document.activeElement.value == "default/web"`)

	t.Log("The path follows the health of a node, without reloading or scrolling.")
	b.Run(`document.querySelector("#list td a").click()`)
	b.Await(`count(".hop.ok") == 6 && count("path.ok") == 8 && text(".hop b") == "` + address.Status.LoadBalancer.Ingress[0].IP + `"`)
	b.Resize(450)
	b.Run(`window.loaded = true; scrollTo(0, 100)`)
	kubetest.Must(t, tenant.KillNode(ctx, "node-2"))
	b.Await(`text(".hop.broken").includes("node-2") && count("path.broken") == 2 && count("path.ok") == 6`)
	b.Await(`window.loaded && scrollY == 100`)
	b.Run(`scrollTo(0, 0)`)
	b.Await(hasLine("Rate", "secondary") + ` && text("[data-chart=Latency]").includes("No HTTP requests")`)
	b.Resize(735)
	b.Screenshot("path")
	b.Resize(760)

	t.Log("Failing requests appear in the error chart, and move their Route to the top.")
	b.Open(url)
	backend, err := tenant.Service(ctx, "shop")
	kubetest.Must(t, err)
	kubetest.Must(t, tenant.API.Delete(ctx, backend))
	b.Await(hasLine("Errors", "errors"))
	b.Await(`text("#busiest td") == "Ingress default/shop" && text("#busiest tr:nth-child(2) .broken")`)
	b.Screenshot("errors")

	t.Log("Tenant-supplied markup is shown as text, even without the Content-Security-Policy.")
	web, err := f.LoadBalancerFor(ctx, tenant, "web")
	kubetest.Must(t, err)
	l := &clusterv1.LoadBalancer{Spec: web.Spec}
	l.Namespace, l.Name, l.Annotations = "default", "hostile", map[string]string{v1alpha1.AnnotationOrigin: "Service/" + hostile}
	l.Spec.ClassName = "no-such-class"
	kubetest.Must(t, f.Hub.API.Create(ctx, l))
	b.Do("Page.setBypassCSP", browser.Params{"enabled": true})
	for _, path := range []string{"", "loadbalancers", "loadbalancers/" + client.ObjectKeyFromObject(l).String()} {
		b.Open(url + path)
		b.Await(`location.pathname == "/` + path + `" && text("main").includes(` + strconv.Quote(hostile) + `) && document.readyState == "complete"`)
		b.Await(`!window.hacked && count("main img, main script") == 0`)
	}
	b.Do("Page.setBypassCSP", browser.Params{"enabled": false})

	t.Log("A foreign name that resolves to loopback is refused.")
	b.Open(strings.Replace(url, "127.0.0.1", "attacker.test", 1))
	b.Await(`text("body").includes("the Host header must be") && count("main") == 0`)

	t.Log("An outage shows a banner above the last good data.")
	b.Open(url)
	b.Await(`text("#tenants") && !text("#stale") && !text("#offline")`)
	kubetest.Must(t, f.Hub.StopAPIServer(ctx))
	b.Await(`text("#stale").includes("Cannot read the hub") && text("#tenants").includes("prod-eu")`)
	b.Await(`text("#traffic .notice") && text(".legend b") == "–" && ` + hasLine("Rate", "primary"))
	b.Screenshot("outage")
	kubetest.Must(t, stop())
	b.Await(`text("#offline") && text("#tenants").includes("prod-eu")`)
}
