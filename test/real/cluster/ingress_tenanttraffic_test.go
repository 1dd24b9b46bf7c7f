//go:build long

package cluster_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"fairlead.dev/fairlead/internal/telemetry"
	"fairlead.dev/fairlead/internal/util/backoff"
	"fairlead.dev/fairlead/test/framework/kubetest"
	promapi "github.com/prometheus/client_golang/api"
	promv1 "github.com/prometheus/client_golang/api/prometheus/v1"
	"github.com/prometheus/common/model"
	"k8s.io/client-go/tools/clientcmd"
	clientcmdapi "k8s.io/client-go/tools/clientcmd/api"
)

// TestTenantTraffic checks what a team sees of its traffic. The name of this file places the test
// before TestIngress.
func TestTenantTraffic(t *testing.T) {
	const manifests = "-f test/real/cluster/testdata/teams.yaml -f examples/failing-ingress.yaml"
	hub, tenant := setup(t)
	serveIngressesWithEnvoy(hub, tenant)
	t.Cleanup(func() {
		if t.Failed() {
			logIngressState(hub, tenant, []string{"storefront", "checkout"})
		}
		tenant.kubectl("delete --ignore-not-found --wait=false %s", manifests)
		tenant.kubectl("delete ingresses --all -n billing --timeout=1m")
		tenant.kubectl("wait --for=delete --timeout=1m ingress/storefront ingress/checkout ingress/checkout-admin service/storefront")
	})
	tenant.kubectl("create %s", manifests)
	metrics := startPrometheus(tenant)

	const ip = "jsonpath='{.status.loadBalancer.ingress[0].ip}'"
	tenant.kubectl("wait service/storefront ingress/storefront ingress/checkout ingress/checkout-admin --for=%s --timeout=2m", ip)
	ingress := tenant.kubectl("get ingress storefront -o %s", ip)
	keepRequesting(t, tenant.kubectl("get service storefront -o %s", ip), "http://storefront/")
	keepRequesting(t, ingress, "http://user:secret@storefront.example.com/cart?token=secret", "http://invoices.example.com/",
		"http://checkout.example.com/cart", "http://checkout.example.com/admin")

	alice := tenant.withToken(tenant.kubectl("create token alice"))
	t.Log("A namespace user sees the rates and the logs of that namespace.")
	tenant.eventually("top shows the traffic", func() error { return checkTop(alice) })
	tenant.eventually("the logs show the reasons", func() error { return checkLogs(alice) })

	t.Log("Other namespaces and other tenants are refused.")
	alice.fails("kubectl fairlead logs ingress/invoices -n billing", "you need permission to get ingresses in namespace billing")
	alice.fails("kubectl fairlead top -A", "you need permission to list services in all namespaces")
	otherTenant := hub.withToken(hub.kubectl("-n fairlead-system create token fairlead-agent"))
	otherTenant.fails("kubectl fairlead logs ingress/storefront --hub-namespace tenant", "permission denied")
	otherTenant.fails("kubectl fairlead top --fleet", "permission denied")
	otherTenant.fails("kubectl fairlead logs ingress/storefront", "is not served")
	fleet, err := hub.fairlead("top --fleet")
	kubetest.Must(t, errors.Join(err, contains("the administrator's top", fleet, "ingress/invoices")))
	t.Log(fleet)

	t.Log("The team's Prometheus has data for each query of the Grafana dashboard.")
	queries := append(dashboardQueries(t),
		`fairlead_http_requests_total{kind="Ingress", namespace="default", name="storefront", code="2xx"} > 0`,
		`fairlead_http_backend_errors_total{name="checkout"} > 0`,
		`fairlead_network_bytes_total{kind="Service", name="storefront", direction="received"} > 0`,
		`count(fairlead_traffic_up) == 1 and count(up == 1) == 2`,
	)
	for _, query := range queries {
		tenant.eventually("data for "+query, func() error { return hasData(t.Context(), metrics, query) })
	}

	t.Log("The recording rules answer the queries of Flagger and of alerts for ingress-nginx.")
	const canary = `namespace="default", ingress="storefront", canary!=""`
	rate := func(metric, labels string) string {
		return fmt.Sprintf("sum(rate(nginx_ingress_controller_%s{%s}[1m]))", metric, labels)
	}
	for _, query := range []string{
		rate("requests", canary+`, status!~"5.*"`) + " / " + rate("requests", canary) + " == 1",
		rate("requests", canary) + " / " + rate("requests", `ingress="storefront"`) + " < 0.6",
		rate("requests", `exported_namespace="default", ingress="checkout", status=~"5.."`) + " > 0",
		rate("response_duration_seconds_sum", canary) + " / " + rate("response_duration_seconds_count", canary) + " > 0",
		rate("ingress_upstream_latency_seconds_sum", canary) + " / " + rate("ingress_upstream_latency_seconds_count", canary) + " > 0",
		`histogram_quantile(0.95, sum by (le) (rate(nginx_ingress_controller_request_duration_seconds_bucket{ingress="storefront"}[1m]))) > 0`,
	} {
		tenant.eventually("data for "+query, func() error { return hasData(t.Context(), metrics, query) })
	}

	t.Log("Series disappear with their objects.")
	tenant.kubectl("delete ingress checkout")
	tenant.eventually("the series to disappear", func() error {
		return hasData(t.Context(), metrics, `absent(fairlead_http_requests_total{name="checkout"}) and on () fairlead_traffic_up`)
	})
}

// withToken returns a shell whose only credential for the cluster is the token.
func (e env) withToken(token string) guide {
	config, err := clientcmd.LoadFromFile(e.Kubeconfig)
	kubetest.Must(e.t, err)
	for name := range config.AuthInfos {
		config.AuthInfos[name] = &clientcmdapi.AuthInfo{Token: token}
	}
	path := filepath.Join(e.t.TempDir(), "kubeconfig")
	kubetest.Must(e.t, clientcmd.WriteToFile(*config, path))
	return guide{env: e, variables: "export KUBECONFIG=" + path + "\n"}
}

// keepRequesting sends each URL to port 80 of an address five times a second, until the test ends.
func keepRequesting(t *testing.T, address string, urls ...string) {
	c := &http.Client{
		Timeout:       5 * time.Second,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		Transport: &http.Transport{
			DisableKeepAlives: true,
			DialContext: func(ctx context.Context, network, _ string) (net.Conn, error) {
				return client.Dial(ctx, network, address+":80")
			},
		},
	}
	kubetest.Run(t, "client", func(ctx context.Context) error {
		for backoff.Sleep(ctx, 200*time.Millisecond) {
			for _, url := range urls {
				if response, err := c.Get(url); err == nil {
					response.Body.Close()
				}
			}
		}
		return nil
	})
}

func checkTop(user guide) error {
	out, err := shell(client, user.variables+"kubectl fairlead top -o json")
	if err != nil {
		return err
	}
	var snapshot telemetry.Snapshot
	kubetest.Must(user.t, json.Unmarshal([]byte(out), &snapshot))

	rates := map[string]telemetry.Rates{}
	for _, o := range snapshot.Objects {
		if o.Namespace != "default" {
			user.t.Fatalf("top shows an object of another namespace: %s", out)
		}
		rates[o.Kind+"/"+o.Name] = o.Rates
	}
	storefront := rates["Ingress/storefront"]
	healthy := storefront.LatencyP99Seconds > 0 && storefront.SentBytesPerSecond > 0 && storefront.ErrorsPerSecond == 0
	if !healthy || rates["Service/storefront"].ConnectionsPerSecond == 0 || rates["Ingress/checkout"].ErrorRatio() != 1 {
		return fmt.Errorf("got %s", out)
	}
	return nil
}

func checkLogs(user guide) error {
	out, err := shell(client, user.variables+`exec 2>&1
kubectl fairlead logs ingress/storefront --duration 3s -o json &
kubectl fairlead logs ingress/checkout --duration 3s --status 5xx &
kubectl fairlead logs ingress/checkout-admin --duration 3s --path /admin &
wait`)
	if strings.Contains(out, "secret") || strings.Contains(out, "invoices") {
		user.t.Fatalf("the logs have a credential or a request of another namespace:\n%s", out)
	}
	return errors.Join(err,
		contains("the logs", out, `"host":"storefront.example.com","path":"/cart","status":200`),
		contains("the logs", out, "(no healthy backend)"),
		contains("the logs", out, "(denied by the allow list)"),
	)
}

// startPrometheus scrapes all agents from a node. Debian's build has no Kubernetes service discovery.
func startPrometheus(tenant env) promv1.API {
	const address = "127.0.0.1:19090"
	t, node := tenant.t, tenant.Nodes[0]
	targets := tenant.kubectl(`-n fairlead-system get pods -l app.kubernetes.io/component=agent -o jsonpath='{range .items[*]}"{.status.podIP}:8443",{end}'`)
	rules, err := os.ReadFile("config/prometheus/ingress-nginx.yaml")
	kubetest.Must(t, err)
	config := fmt.Sprintf(`rule_files: [rules.yml]
scrape_configs:
- job_name: fairlead-agent
  scrape_interval: 2s
  honor_labels: true
  scheme: https
  tls_config: {insecure_skip_verify: true}
  authorization: {credentials: %s}
  static_configs: [{targets: [%s], labels: {namespace: fairlead-system}}]
`, tenant.kubectl("-n billing create token prometheus"), targets)

	pid := tenant.on(node, fmt.Sprintf(`cd $(mktemp -d -p /run)
echo '%s' >prometheus.yml
cat >rules.yml <<'END'
%s
END
prometheus --config.file=prometheus.yml --storage.tsdb.path=data --web.listen-address=%s >log 2>&1 &
echo $!`, config, rules, address))
	t.Cleanup(func() { tenant.on(node, "kill "+pid) })

	c, err := promapi.NewClient(promapi.Config{Address: "http://" + address, RoundTripper: &http.Transport{DialContext: node.Dial}})
	kubetest.Must(t, err)
	return promv1.NewAPI(c)
}

func hasData(ctx context.Context, prometheus promv1.API, query string) error {
	result, _, _, err := prometheus.Query(ctx, query, time.Time{})
	if err != nil {
		return err
	}
	vector, _ := result.(model.Vector)
	if len(vector) == 0 || math.IsNaN(float64(vector[0].Value)) {
		return fmt.Errorf("got %q", result)
	}
	return nil
}

func dashboardQueries(t *testing.T) (queries []string) {
	text, err := os.ReadFile("config/dashboard/traffic.json")
	kubetest.Must(t, err)
	var dashboard struct {
		Panels []struct{ Targets []struct{ Expr string } }
	}
	kubetest.Must(t, json.Unmarshal(text, &dashboard))

	variables := strings.NewReplacer("$namespace", "default", "$name", "storefront")
	for _, panel := range dashboard.Panels {
		for _, target := range panel.Targets {
			queries = append(queries, variables.Replace(target.Expr))
		}
	}
	if len(queries) != strings.Count(string(text), `"expr"`) || len(queries) == 0 {
		t.Fatalf("found only %d queries in the dashboard", len(queries))
	}
	return queries
}
