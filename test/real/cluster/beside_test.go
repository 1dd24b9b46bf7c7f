//go:build long

package cluster_test

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"strings"
	"testing"

	"fairlead.dev/fairlead/test/framework/traffic"
)

// TestBesideMetalLB runs docs/guides/trial.md. It needs an empty hub, so it must precede the tests that call setup.
func TestBesideMetalLB(t *testing.T) {
	hub, _ := setupWith(t, created)
	text, err := os.ReadFile("docs/guides/trial.md")
	if err != nil {
		t.Fatal(err)
	}
	variables := fmt.Sprintf("export KUBECONFIG=%s IMAGE=fairlead:latest ADDRESSES=%s\n", hub.Kubeconfig, addressRange)
	g := guide{env: hub, text: string(text), variables: variables}

	hub.kubectl("apply -f examples/hello.yaml")
	hub.startMetalLB()
	ip := hub.addressOf("hello")
	route := traffic.Route{Name: "hello", Address: netip.AddrPortFrom(netip.MustParseAddr(ip), 80), Dial: client.Dial}
	answers := func() error {
		_, err := route.Request(t.Context(), "/")
		return err
	}
	// A static ARP entry stands in for MetalLB's speaker.
	announce := fmt.Sprintf("ip neighbor replace %s dev eth0 lladdr %s", ip, hub.on(hub.Nodes[0], "cat /sys/class/net/eth0/address"))
	withdraw := fmt.Sprintf("ip neighbor delete %s dev eth0", ip)
	hub.on(client, announce)

	// The managed fields reveal a change of the status even if MetalLB has reverted it.
	const statusFields = `{.status.loadBalancer} {.metadata.managedFields[?(@.manager=="controller")]}`
	const allFields = statusFields + " {.metadata.annotations} {.metadata.finalizers} {.status.conditions}"
	read := func(fields string) string { return hub.kubectl("get service hello -o jsonpath='%s'", fields) }
	originalStatus, original := read(statusFields), read(allFields)
	if err := contains("MetalLB's fields", originalStatus, "f:ingress"); err != nil {
		t.Fatal(err)
	}
	untouched := func() error {
		if now := read(allFields); now != original {
			return fmt.Errorf("the Service changed from %s to %s", original, now)
		}
		return answers()
	}

	// Argo CD passes the cluster's API versions, but does not let the chart read its objects.
	g.fails("helm template charts/fairlead --set image=$IMAGE --api-versions metallb.io/v1beta1", "set agent.defaultController")

	g.run("Install")
	hub.kubectl("expose deployment hello --name later --type LoadBalancer --port 80")
	g.run("Create a Service for Fairlead")
	hub.eventually("MetalLB's Service is untouched", untouched)
	if err := errors.Join(
		contains("the address of a new Service without a class", hub.addressOf("later"), "10.77.0.18"),
		contains("the address of Fairlead's Service", hub.addressOf("trial"), "10.77.0.2"),
	); err != nil {
		t.Error(err)
	}
	if names := strings.Fields(hub.kubectl("get loadbalancers -A -o name")); len(names) != 1 {
		t.Errorf("got LoadBalancers %q, want only that of Fairlead's Service", names)
	}

	hub.on(client, withdraw)
	g.run("Take over a Service")
	hub.eventually("Fairlead serves MetalLB's address", answers)
	if now := read(statusFields); now != originalStatus {
		t.Errorf("the status changed from %s to %s", originalStatus, now)
	}

	hub.on(client, announce)
	g.run("Give the Service back")
	hub.eventually("the Service is as it was", untouched)

	// A Service that Fairlead could never serve neither blocks the removal nor keeps a finalizer.
	hub.kubectl("annotate service later fairlead.dev/class=missing")
	hub.kubectl("label service later fairlead.dev/take-over=true")
	hub.kubectl("wait service/later --for=condition=fairlead.dev/Programmed=False --timeout=1m")
	g.run("End the trial")
	if err := errors.Join(untouched(), hub.checkHostIsClean()); err != nil {
		t.Error(err)
	}
	hub.kubectl("delete service/later service/hello deployment/hello --timeout=1m")
	hub.on(client, withdraw)
}
