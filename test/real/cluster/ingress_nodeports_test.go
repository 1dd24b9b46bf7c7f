//go:build long

package cluster_test

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/test/framework/kubetest"
)

// TestNodePortBypassRemedies runs docs/guides/protect-node-ports.md. The client stands for any host on the
// Nodes' subnet. The name of this file places the test before TestIngress.
func TestNodePortBypassRemedies(t *testing.T) {
	const (
		companions = "services -l " + v1alpha1.LabelCompanionOf + "=admin"
		noResponse = "000"
	)
	hub, tenant := setup(t)
	text, err := os.ReadFile("docs/guides/protect-node-ports.md")
	kubetest.Must(t, err)
	address := serveAdminIngress(hub, tenant)
	ingress := "-H 'Host: admin.example.com' http://" + address
	port := tenant.kubectl("get %s -o jsonpath='{..nodePort}'", companions)

	expect := func(e env, fromNodePorts string) {
		e.t.Helper()
		for _, node := range e.Nodes {
			e.waitForHTTPStatus(fromNodePorts, fmt.Sprintf("http://%s:%s", node.IP(), port))
		}
		e.waitForHTTPStatus("401", ingress)
		e.waitForHTTPStatus("200", "-u alice:secret "+ingress)
	}

	t.Log("The node port needs no password, and the Ingress says so.")
	expect(tenant, "200")
	tenant.eventually("the bypass is reported", func() error {
		return contains("the events", strings.Join(tenant.eventsOfIngresses([]string{"admin"}), "\n"), feedback.ReasonNodePortBypass)
	})

	t.Run("no status 502 from a new Ingress", func(t *testing.T) {
		expectNoBadGateway(env{tenant.Cluster, t, tenant.hub}, address)
	})

	t.Run("firewall rule", func(t *testing.T) {
		// The rule covers only this test's port, because other tests share the Nodes.
		variables := fmt.Sprintf("PORTS=%s ALLOWED_IPV4='%s, %s' ALLOWED_IPV6=::1\n", port, hub.Nodes[0].IP(), tenant.PodCIDR)
		g := guide{env: env{tenant.Cluster, t, tenant.hub}, text: string(text), variables: variables}
		for _, node := range g.Nodes {
			g.runOn(node, "Load the firewall rule")
			t.Cleanup(func() { g.runOn(node, "Remove the firewall rule") })
		}

		expect(g.env, noResponse)
		for _, node := range g.Nodes {
			if rules := g.on(node, "nft list table inet node_ports"); strings.Contains(rules, "counter packets 0 ") {
				t.Errorf("the rule on %s has dropped nothing:\n%s", node.Name(), rules)
			}
		}
	})

	t.Run("Pod targets", func(t *testing.T) {
		g := guide{env: env{tenant.Cluster, t, tenant.hub}, text: string(text), variables: "export KUBECONFIG=" + tenant.Kubeconfig + "\n"}
		expect(g.env, "200")

		g.run("Use Pod targets")
		g.eventually("the companion is deleted", func() error {
			if left := g.kubectl("get %s -o name", companions); left != "" {
				return fmt.Errorf("%s exists", left)
			}
			return nil
		})
		expect(g.env, noResponse)
	})
}

// expectNoBadGateway requests a host from before the creation of its Ingress until that works. The Service
// gets its Pods last, as when they are deployed together.
func expectNoBadGateway(tenant env, address string) {
	tenant.t.Cleanup(func() { tenant.kubectl("delete ingress,service fresh --ignore-not-found --timeout=2m") })
	const script = `export KUBECONFIG=%s
		request() { curl -s --noproxy '*' -m 5 -o /dev/null -w '%%{http_code}\n' -H 'Host: fresh.example.com' http://%s || true; }
		request
		{
			selector=$(kubectl get service admin -o jsonpath='{.spec.selector}')
			kubectl expose deployment web --name fresh --port 80 --target-port http --selector app=none
			kubectl create ingress fresh --class fairlead --rule 'fresh.example.com/*=fresh:80'
			kubectl wait ingress/fresh --for=jsonpath='{.status.loadBalancer.ingress[0].ip}' --timeout=1m
			kubectl patch service fresh --type json -p '[{"op": "replace", "path": "/spec/selector", "value": '"$selector"'}]'
		} >/dev/null &
		served=0
		while ((served < 10 && SECONDS < 90)); do
			status=$(request)
			echo "$status"
			if [[ $status == 200 ]]; then served=$((served + 1)); fi
			sleep 0.02
		done
		wait $!`

	counts := map[string]int{}
	for status := range strings.FieldsSeq(tenant.on(client, fmt.Sprintf(script, tenant.Kubeconfig, address))) {
		counts[status]++
	}
	if counts["502"] > 0 || counts["404"] == 0 || counts["200"] == 0 {
		tenant.t.Errorf("got the statuses %v, want 404 and 200, but never 502", counts)
	}
}

// serveAdminIngress puts the ClusterIP Service "admin" behind a password until the test ends.
func serveAdminIngress(hub, tenant env) (address string) {
	const (
		annotation = " --annotation nginx.ingress.kubernetes.io/"
		password   = annotation + "auth-type=basic" + annotation + "auth-secret=admin"
		ip         = "jsonpath='{.status.loadBalancer.ingress[0].ip}'"
	)
	serveIngressesWithEnvoy(hub, tenant)
	tenant.t.Cleanup(func() { tenant.kubectl("delete ingress,service,secret admin --ignore-not-found --timeout=2m") })
	tenant.t.Cleanup(func() {
		if tenant.t.Failed() {
			logIngressState(hub, tenant, []string{"admin"})
		}
	})

	tenant.kubectl("create secret generic admin --from-literal 'auth=alice:%s'", popularHash)
	tenant.kubectl("expose deployment web --name admin --port 80 --target-port http")
	tenant.kubectl("create ingress admin --class fairlead --rule 'admin.example.com/*=admin:80' %s", password)
	tenant.kubectl("wait ingress/admin --for=%s --timeout=2m", ip)
	return tenant.kubectl("get ingress admin -o %s", ip)
}

// waitForHTTPStatus runs curl on the client until it reports the status, which is 000 without a response.
func (e env) waitForHTTPStatus(want, arguments string) {
	e.t.Helper()
	const curl = "curl -s --noproxy '*' --connect-timeout 1 -m 30 -o /dev/null -w '%{http_code}' "
	e.eventually("status "+want+" for "+arguments, func() error {
		return contains("the status", e.on(client, curl+arguments+" || true"), want)
	})
}
