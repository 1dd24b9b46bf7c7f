//go:build e2e

package cluster_test

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

const catalogMonitor = `-f - <<END
apiVersion: v1
kind: ServiceAccount
metadata: {name: catalog-monitor}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: catalog-monitor}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: fairlead-metrics-reader}
subjects: [{kind: ServiceAccount, name: catalog-monitor, namespace: default}]
END`

// TestBadPodIsAvoided has one of six Pods misbehave while it stays ready. Like TestPopularIngresses, it must run before
// TestIngress, which the name of this file ensures.
func TestBadPodIsAvoided(t *testing.T) {
	const requests = 300
	hub, tenant := setup(t)
	t.Cleanup(func() {
		if t.Failed() {
			logIngressState(hub, tenant, []string{"catalog"})
		}
		tenant.kubectl("delete --ignore-not-found --timeout=2m -f examples/balancing.yaml %s", catalogMonitor)
	})
	serveIngressesWithEnvoy(hub, tenant)
	tenant.kubectl("create %s", catalogMonitor)

	// The example's image is an alias of the test server, whose command apps can misbehave.
	const withFaults = `s#^( *)image: .*#&\n\1command: [/bin/testpod, apps]#`
	tenant.kubectl("create -f <(sed -E '%s' examples/balancing.yaml)", withFaults)
	tenant.kubectl("rollout status deployment/catalog --timeout=2m")
	c := appClient{address: tenant.waitForAddress("ingress/catalog")}

	answering := map[string]bool{}
	tenant.eventually("all Pods to answer", func() error {
		for range 30 {
			result, err := c.do(t.Context(), appCall{url: "http://catalog/", service: "web"})
			if err != nil {
				return err
			}
			answering[result.pod] = true
		}
		if len(answering) < 6 {
			return fmt.Errorf("only %v have answered", answering)
		}
		return nil
	})
	bad := tenant.kubectl("get pods -l app=catalog -o jsonpath='{.items[0].metadata.name}'")

	// Round robin would send 50 of the requests to the bad Pod.
	t.Log("A Pod that hangs gets few requests.")
	if failed := c.countFailures(t.Context(), requests, appHeaders{"X-Hang-On": bad}); failed > 25 {
		t.Errorf("%d of %d requests hung, want at most 25", failed, requests)
	}

	t.Log("Neither those impatient clients nor its own status 503 get it ejected.")
	if failed := c.countFailures(t.Context(), requests, appHeaders{"X-Unavailable-On": bad}); failed < 20 {
		t.Errorf("%d of %d requests got status 503, want about a sixth", failed, requests)
	}

	t.Log("A Pod that resets requests is ejected, and its owner can see that.")
	resets := appHeaders{"X-Reset-On": bad}
	if failed := c.countFailures(t.Context(), requests, resets); failed > 20 {
		t.Errorf("%d of %d requests were reset, want at most 20", failed, requests)
	}
	tenant.eventually("explain to name the Pod", func() error {
		c.countFailures(t.Context(), 50, resets)
		text, _ := hub.fairlead("explain ingress catalog --tenant " + tenant.Name + " --tenant-kubeconfig " + tenant.Kubeconfig)
		return contains("the output of explain", text, "has ejected the Pod "+bad)
	})

	token := tenant.kubectl("create token catalog-monitor")
	agents := tenant.kubectl("-n fairlead-system get pods -l app.kubernetes.io/component=agent -o jsonpath='{.items[*].status.podIP}'")
	tenant.eventually("the metric to grow", func() error {
		c.countFailures(t.Context(), 50, resets) // The metric grows only while the Pod is ejected.
		var lines []string
		for agent := range strings.FieldsSeq(agents) {
			const scrape = `curl -sk -H 'Authorization: Bearer %s' https://%s:8443/metrics | grep 'ejected_seconds_total.*"catalog"' || true`
			lines = append(lines, tenant.on(tenant.Nodes[0], fmt.Sprintf(scrape, token, agent)))
		}
		if line := strings.Join(lines, ""); line == "" || strings.HasSuffix(line, " 0") {
			return fmt.Errorf("got %q", line)
		}
		return nil
	})
}

// countFailures sends POST requests to the catalog at a fixed rate, and returns how many fail or take too long.
func (c appClient) countFailures(ctx context.Context, requests int, header appHeaders) int64 {
	var failed atomic.Int64
	var calls sync.WaitGroup
	tick := time.Tick(10 * time.Millisecond)
	for range requests {
		<-tick
		calls.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
			defer cancel()
			if _, err := c.do(ctx, appCall{url: "http://catalog/", method: http.MethodPost, header: header, service: "web"}); err != nil {
				failed.Add(1)
			}
		})
	}
	calls.Wait()
	return failed.Load()
}
