//go:build e2e || long

package cluster_test

import (
	"os"
	"regexp"
	"strings"
	"time"

	"fairlead.dev/fairlead/test/framework/kubetest"
)

// usePreloadedImage selects the image that "make dist" has built before the test, and that the nodes already have.
const usePreloadedImage = "IMAGE=fairlead:latest"

// followReadme runs the commands of the README's section "Install" with the hub and the variables of g, and then
// removes Fairlead. It needs empty clusters. setImage replaces the command that builds and pushes the image.
func followReadme(g guide, tenant env, setImage string) {
	hub, t := g.env, g.t
	readme, err := os.ReadFile("README.md")
	kubetest.Must(t, err)

	build := regexp.MustCompile(`(?m)^make dist IMAGE=\$IMAGE PUSH=true$`)
	if !build.Match(readme) {
		t.Fatal(`the README does not build with "make dist"`)
	}
	g.text = build.ReplaceAllLiteralString(string(readme), setImage)
	g.sectionTimeout = 6 * time.Minute

	out := g.run("Install")
	if err := contains("the output", out, "kubeadm init --control-plane-endpoint 10.77.0.2"); err != nil {
		t.Error(err)
	}
	if answers := strings.Count(out, `"pod":"hello-`); answers != 3 {
		t.Errorf("the Pod answered %d requests, want one each through the Service, the Gateway and the Ingress", answers)
	}
	ingress := "curl -sS -o /dev/null -w '%{http_code}' -H 'Host: hello.example.com' http://" + tenant.waitForAddress("ingress/hello")
	for _, credentials := range []string{"", " -u ann:wrong"} {
		if status := hub.on(client, ingress+credentials); status != "401" {
			t.Errorf("with the credentials %q, the Ingress answered with status %s, want 401", credentials, status)
		}
	}

	hub.on(client, g.variables+"kubectl config use-context hub")
	g.expectRefusal("helm uninstall fairlead -n fairlead", "Service default/hello in tenant prod-eu")
	if status := hub.on(client, ingress+" -u ann:hello"); status != "200" {
		t.Errorf("after the refused removal, the Ingress answered with status %s, want 200", status)
	}

	tenant.kubectl("delete -f examples/hello.yaml -f examples/gateway/hello.yaml --timeout=2m")
	hub.on(client, g.variables+`kubectl fairlead leave prod-eu --tenant-context prod-eu
		kubectl fairlead endpoint delete staging
		kubectl --context prod-eu delete -f bin/gateway-api
		helm uninstall fairlead -n fairlead --wait
		kubectl delete namespace fairlead
		kubectl delete -k config/crd`)
	if err := hub.checkHostIsClean(); err != nil {
		t.Error(err)
	}
	expectUninstalled(hub, tenant)
}
