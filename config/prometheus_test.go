// Package config_test checks the availability and security settings of the manifests in config/.
package config_test

import (
	"os"
	"slices"
	"strings"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	appsv1 "k8s.io/api/apps/v1"
	"k8s.io/apimachinery/pkg/util/sets"
	"sigs.k8s.io/yaml"
)

// Prometheus sends its token to every Pod that it scrapes, so it must not discover Pods outside
// Fairlead's namespaces.
func TestPrometheusScrapesOnlyFairleadNamespaces(t *testing.T) {
	var namespaces []string
	for _, file := range []string{"manager/manager.yaml", "agent/agent.yaml", "proxy/proxy.yaml"} {
		for _, w := range workloads(t, file) {
			if !slices.Contains(namespaces, w.Namespace) {
				namespaces = append(namespaces, w.Namespace)
			}
		}
	}
	file := struct {
		Jobs []struct {
			Name string `json:"job_name"`
			Kube []struct {
				Role       string
				Namespaces struct{ Names []string }
			} `json:"kubernetes_sd_configs"`
		} `json:"scrape_configs"`
	}{}
	if err := yaml.Unmarshal(read(t, "prometheus/scrape.yaml"), &file); err != nil {
		t.Fatal(err)
	}
	found := 0
	for _, job := range file.Jobs {
		for _, k := range job.Kube {
			found++
			if len(k.Namespaces.Names) == 0 || !sets.New(namespaces...).HasAll(k.Namespaces.Names...) {
				t.Errorf("job %s discovers role %s in namespaces %q, want some of %q", job.Name, k.Role, k.Namespaces.Names, namespaces)
			}
		}
	}
	if found == 0 {
		t.Error("scrape.yaml has no kubernetes_sd_configs")
	}
}

// Alerts must also fire when a metric is missing, and may refer only to condition reasons that the
// API defines.
func TestAlertExpressions(t *testing.T) {
	expressions, reasons := map[string]string{}, []string{
		clusterv1.ReasonPending, clusterv1.ReasonNoProxies, clusterv1.ReasonWaitingForProxies, clusterv1.ReasonPartiallyServed, clusterv1.ReasonNotServed,
		clusterv1.ReasonHubChanged, clusterv1.ReasonWaitingForService, clusterv1.ReasonServiceRejected,
	}
	file := struct {
		Groups []struct {
			Rules []struct{ Alert, Expr string }
		}
	}{}
	if err := yaml.Unmarshal(read(t, "prometheus/rules.yaml"), &file); err != nil {
		t.Fatal(err)
	}
	for _, g := range file.Groups {
		for _, r := range g.Rules {
			expressions[r.Alert] = r.Expr
		}
	}
	for alert, part := range map[string]string{
		"FairleadLoadBalancerNotReady": `{reason=~"` + strings.Join(reasons, "|") + `"}`,
		"FairleadAgentDisconnected":    `(up{job="fairlead-agent"}) unless`,
		"FairleadManagerNoLeader":      `absent(`,
		"FairleadTunnelDisconnected":   `(fairlead_tenant_tunnel_connected) == 0`,
	} {
		if !strings.Contains(expressions[alert], part) {
			t.Errorf("expression of alert %s does not contain %s: %s", alert, part, expressions[alert])
		}
	}
}

// workloads returns the Deployments and DaemonSets in a file.
func workloads(t *testing.T, file string) []appsv1.DaemonSet {
	t.Helper()
	var all []appsv1.DaemonSet
	for _, document := range strings.Split(string(read(t, file)), "\n---\n") {
		w := appsv1.DaemonSet{} // A Deployment decodes into a DaemonSet too.
		if err := yaml.Unmarshal([]byte(document), &w); err != nil {
			t.Fatalf("%s: %v", file, err)
		}
		if w.Kind == "Deployment" || w.Kind == "DaemonSet" {
			all = append(all, w)
		}
	}
	if len(all) != 1 {
		t.Fatalf("%s: got %d workloads, want 1", file, len(all))
	}
	return all
}

func read(t *testing.T, file string) []byte {
	t.Helper()
	b, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return b
}
