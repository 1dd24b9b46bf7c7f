//go:build e2e

package cluster_test

import (
	"path/filepath"
	"strings"
	"testing"
)

// TestDeletionProtection deletes every object of the hub's chart without its hook, as Argo CD does with an Application.
func TestDeletionProtection(t *testing.T) {
	hub, tenant := setup(t)
	local, joined := hub.expose("protected", ""), tenant.expose("protected", "")
	hub.kubectl("wait tenant/local loadbalancerclass/edge --for=jsonpath='{.status.inUse}'=true")
	hub.kubectl(`get addresspool public -o jsonpath='{.status.allocated}' | grep -v '^0$'`)

	// The saved objects have the annotations by which Helm recognizes its own. Argo CD skips the deletion policy.
	manifests := filepath.Join(t.TempDir(), "manifests.json")
	g := guide{env: hub, variables: "export KUBECONFIG=" + hub.Kubeconfig + " MANIFESTS=" + manifests + "\n"}
	hub.on(client, g.variables+`helm get manifest fairlead -n fairlead | kubectl create --dry-run=client --validate=false -o json -f - | jq '
		select(.metadata.annotations["argocd.argoproj.io/sync-options"] // "" | contains("Delete=false") | not) |
		.metadata.labels["app.kubernetes.io/managed-by"] = "Helm" |
		.metadata.annotations += {"meta.helm.sh/release-name": "fairlead", "meta.helm.sh/release-namespace": "fairlead"}' >$MANIFESTS`)
	const listProxies = "-n fairlead-hosts get pods -o jsonpath='{.items[*].metadata.uid}'"
	proxies := hub.kubectl(listProxies)

	report := tenant.measure(joined, 4, 200, func() {
		// A failure must not leave the other tests without a hub.
		defer hub.on(client, g.variables+`kubectl apply --server-side --field-manager=helm --force-conflicts -f $MANIFESTS
			kubectl -n fairlead-system rollout status deployment --timeout=2m`)

		g.fails("kubectl delete --wait=false -f $MANIFESTS",
			`namespaces "fairlead-system" is forbidden`, `namespaces "fairlead-hosts" is forbidden`,
			`"fairlead-proxy" is forbidden`, `"fairlead-envoy" is forbidden`,
			`"public" is forbidden`, `"edge" is forbidden`, `"local" is forbidden`)
		hub.kubectl("-n fairlead-system wait pods -l app.kubernetes.io/name=fairlead --for=delete --timeout=1m")

		// Only a running proxy answers ARP requests.
		hub.on(client, "ip neighbor flush to "+local.Address.Addr().String())
		if err := hub.request(local); err != nil {
			t.Error(err)
		}
	})
	if problem := report.CheckFailures(); problem != "" {
		t.Error(problem)
	}

	if after := hub.kubectl(listProxies); after != proxies {
		t.Errorf("the Pods of the proxies changed from %s to %s", proxies, after)
	}
	const terminating = `jsonpath='{.items[?(@.metadata.deletionTimestamp)].metadata.name}'`
	if left := hub.on(client, g.variables+"kubectl get -f $MANIFESTS -o "+terminating); strings.TrimSpace(left) != "" {
		t.Errorf("these objects are terminating: %s", left)
	}
	hub.expose("restored", "")
	tenant.expose("restored", "")
}
