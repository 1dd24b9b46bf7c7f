//go:build long

package cluster_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	"fairlead.dev/fairlead/test/framework/traffic"
	"fairlead.dev/fairlead/test/real/cluster"
)

const (
	apiOutage = time.Minute
	// slowTimeout exceeds the timeouts of Helm and the plugin, so that their own errors appear.
	slowTimeout = 6 * time.Minute
)

// printState prints healthyState if the guides have had their usual effect.
const printState = `set +e; exec 2>&1
programmed='{.status.conditions[?(@.type=="fairlead.dev/Programmed")].status}'
echo "hub hello: $(kubectl get service hello -o jsonpath="$programmed")"
tenant() { kubectl --context prod-eu "$@"; }
for name in hello whoami whoami-proxied; do
  echo "$name: $(tenant get service $name -o jsonpath="$programmed {.status.loadBalancer.ingress[*].ipMode}")"
done
for name in whoami whoami-proxied; do
  curl -sS -m 5 "http://$(tenant get service $name -o jsonpath='{.status.loadBalancer.ingress[0].ip}')"
done
ready='{.items[*].status.conditions[?(@.type=="Ready")].status}'
echo "load balancers: $(kubectl get loadbalancers -A -o jsonpath="$ready")"
echo "proxies: $(kubectl get proxies -o jsonpath="$ready")"
echo "draining proxies: [$(kubectl get proxies -o jsonpath='{.items[?(@.spec.draining==true)].metadata.name}')]"
echo "drained nodes: $(tenant get nodes -o yaml | grep -c loadbalancer.cluster.x-k8s.io/disabled)"
echo "tenants: $(kubectl get tenants -o jsonpath='{.items[*].metadata.name}')"
echo "namespaces of checks: $(tenant get namespaces -o name | grep -c fairlead-check-)"`

const healthyState = `hub hello: True
hello: True Proxy
whoami: True VIP
whoami-proxied: True Proxy
Your address is 10.77.0.2
Your address is 10.77.0.2
load balancers: True True True True
proxies: True
draining proxies: []
drained nodes: 0
tenants: local prod-eu
namespaces of checks: 0`

const printDiagnostics = `set +e; exec 2>&1
kubectl get pods,services,namespaces -A -o wide
for kind in services loadbalancers proxies tenants; do
  kubectl get $kind -A -o jsonpath='{range .items[*]}{.kind} {.metadata.name} {.metadata.finalizers} {.status.conditions}{"\n"}{end}'
done
kubectl events -A --types Warning | tail -n 25
for namespace in fairlead-system fairlead-hosts; do
  for pod in $(kubectl -n $namespace get pods -o name); do
    echo "--- $pod, previous container"; kubectl -n $namespace logs $pod --previous --tail=10
    echo "--- $pod"; kubectl -n $namespace logs $pod --tail=50
  done
done
true`

// slowClusters is a hub and a tenant whose API servers are slow for Fairlead.
type slowClusters struct {
	t           *testing.T
	hub, tenant *slowAPI
	// variables select a kubeconfig with the contexts of the guides.
	variables string
	began     time.Time
}

// TestSlowAPIServers follows two guides, drains a node and removes a proxy, while Fairlead's API requests are
// slow or fail. Every command must succeed at its first attempt.
func TestSlowAPIServers(t *testing.T) {
	c := newSlowClusters(t)
	start := c.guide("docs/getting-started.md", c.variables)
	addresses := c.guide("docs/guides/preserve-client-addresses.md", "export KUBECONFIG="+c.tenant.Kubeconfig+"\n")

	c.tenant.kubectl("label node --all %s-", excludeLabel) // The drain needs a second target.
	c.follow(start, "Install", "Expose a Service", "Join a second cluster")
	ip := c.tenant.kubectl("get service hello -o jsonpath='{.status.loadBalancer.ingress[0].ip}'")
	hello := traffic.Route{Name: "hello", Address: netip.AddrPortFrom(netip.MustParseAddr(ip), 80), Dial: client.Dial}

	c.step("drain", func() { c.drainNode(hello) })
	c.step("outage", func() { c.interruptModeSelection(hello) })
	c.follow(addresses, "Use direct forwarding", "Use the PROXY protocol")
	c.step("state after the guides", c.expectHealthyState)

	start.variables += "IMAGE=fairlead:next\n"
	c.follow(start, "Upgrade")
	c.step("removal and return of the proxy", c.removeProxy)
	c.step("end state", func() {
		c.expectHealthyState()
		if _, err := hello.Request(t.Context(), "/"); err != nil {
			t.Errorf("request to the original address: %v", err)
		}
	})

	c.follow(addresses, "Clean up")
	c.follow(start, "Uninstall")
	if err := c.hub.checkHostIsClean(); err != nil {
		t.Error(err)
	}
	expectUninstalled(c.hub.env, c.tenant.env)

	if c.hub.seed != noFaultsSeed {
		c.hub.expectFaults("fairlead-manager", "fairlead-agent", "fairlead-proxy")
		c.tenant.expectFaults("fairlead-agent")
	}
}

func newSlowClusters(t *testing.T) slowClusters {
	seed, err := strconv.ParseUint(cmp.Or(os.Getenv("FAIRLEAD_API_FAULT_SEED"), "1"), 10, 64)
	kubetest.Must(t, err)
	t.Logf("creating the clusters; FAIRLEAD_API_FAULT_SEED=%d", seed)

	c := slowClusters{t: t, began: time.Now()}
	network := newPrivateNetwork(t)
	hub, tenant := setupWith(t, func() ([2]*cluster.Cluster, error) { return create(network, cluster.Options{}) })
	c.hub, c.tenant = startSlowAPI(hub, network, seed), startSlowAPI(tenant, network, seed)
	t.Cleanup(c.hub.logFaults)
	t.Cleanup(c.tenant.logFaults)

	kubeconfig := filepath.Join(t.TempDir(), "kubeconfig")
	c.variables = fmt.Sprintf("export KUBECONFIG=%s IMAGE=fairlead:latest ADDRESSES=%s\n", kubeconfig, addressRange)
	hub.on(client, c.variables+fmt.Sprintf(`KUBECONFIG=%s:%s kubectl config view --flatten >%s
		kubectl config set-cluster hub --server https://%s
		kubectl config set-cluster tenant --server https://%s
		kubectl config rename-context tenant prod-eu
		for context in hub prod-eu; do kubectl --context $context get nodes; done`,
		hub.Kubeconfig, tenant.Kubeconfig, kubeconfig, c.hub.address, c.tenant.address))
	return c
}

func (c slowClusters) guide(path, variables string) guide {
	text, err := os.ReadFile(path)
	kubetest.Must(c.t, err)
	return guide{env: c.hub.env, text: string(text), variables: variables, sectionTimeout: slowTimeout}
}

// step logs the progress. It prints diagnostics if f causes the first failure or ends the test.
func (c slowClusters) step(name string, f func()) {
	c.t.Logf("%s, after %s: %s", time.Now().UTC().Format(time.TimeOnly), time.Since(c.began).Round(time.Second), name)
	hadFailed, returned := c.t.Failed(), false
	defer func() {
		if returned && c.t.Failed() == hadFailed {
			return
		}
		for _, s := range []*slowAPI{c.hub, c.tenant} {
			out, _ := shell(client, "export KUBECONFIG="+s.Kubeconfig+"\n"+printDiagnostics)
			c.t.Logf("cluster %s after the step %q:\n%s", s.Name, name, out)
		}
	}()

	f()
	returned = true
}

func (c slowClusters) follow(g guide, headings ...string) {
	for _, heading := range headings {
		c.step(heading, func() { g.run(heading) })
	}
}

func (c slowClusters) expectHealthyState() {
	ctx, cancel := context.WithTimeout(c.t.Context(), 2*time.Minute)
	defer cancel()
	err := poll.Until(ctx, 3*time.Second, "the state of a healthy run", func(context.Context) error {
		state, err := shell(client, c.variables+printState)
		if err == nil && state != healthyState {
			return fmt.Errorf("got:\n%s\nwant:\n%s", state, healthyState)
		}
		return err
	})
	if err != nil {
		c.t.Error(err)
	}
}

// drainNode checks that a drain lasts as long as the node has connections.
func (c slowClusters) drainNode(route traffic.Route) {
	t, worker := c.t, c.tenant.Nodes[1].Name()
	held, err := traffic.Hold(t.Context(), traffic.Service{Routes: []traffic.Route{route}, Held: 30})
	kubetest.Must(t, err)
	defer held.Close()

	drain := c.variables + "kubectl fairlead drain node " + worker + " --tenant prod-eu --tenant-context prod-eu --timeout 3m"
	done := make(chan error, 1)
	host := client
	go func() {
		_, err := shellWithin(slowTimeout, host, drain)
		done <- err
	}()
	c.tenant.eventually("the drain has started", func() error {
		if len(done) > 0 {
			return nil
		}
		return contains("the targets", c.hub.kubectl("get targetgroups -A -o jsonpath='{.items[*].spec.targets[*].state}'"), "Draining")
	})

	select {
	case err := <-done:
		t.Errorf("the drain ended despite open connections; error: %v", err)
	case <-time.After(20 * time.Second):
		if lost := held.Lost(); len(lost) > 0 {
			t.Errorf("the drain closed connections: %v", lost)
		}
		held.Close()
		if err := <-done; err != nil {
			t.Error(err)
		}
	}
	c.hub.on(client, drain+" --undo")
}

// interruptModeSelection stops both API servers while Fairlead selects the forwarding mode of a new Service.
// An existing Service must keep working.
func (c slowClusters) interruptModeSelection(existing traffic.Route) {
	report := c.tenant.measure(existing, 8, 1000, func() {
		c.tenant.kubectl("apply -f examples/client-address.yaml")
		c.hub.eventually("the Service has a LoadBalancer", func() error {
			return contains("the LoadBalancers", c.hub.kubectl("get loadbalancers -A -o jsonpath='{.items[*].metadata}'"), "whoami")
		})

		for _, s := range []*slowAPI{c.hub, c.tenant} {
			s.beginOutage()
			defer s.endOutage()
		}
		time.Sleep(apiOutage)
	})
	if report.Failed > 0 || len(report.Lost) > 0 {
		c.t.Errorf("the outage affected an existing Service: %s", report.String())
	}
}

// removeProxy takes the proxy off its node, and puts it back.
func (c slowClusters) removeProxy() {
	const selectNodes = `-n fairlead-hosts patch daemonset fairlead-proxy --type merge ` +
		`-p '{"spec": {"template": {"spec": {"nodeSelector": {"example.com/proxy": %s}}}}}'`
	pod := c.hub.kubectl("-n fairlead-hosts get pods -l app.kubernetes.io/component=proxy -o jsonpath='{.items[0].metadata.name}'")

	// The log disappears with the Pod.
	var log strings.Builder
	follower := client.Command(c.t.Context(),
		"kubectl", "--kubeconfig", c.hub.Kubeconfig, "-n", "fairlead-hosts", "logs", "--follow", "--tail=20", pod)
	follower.Stdout, follower.Stderr = &log, &log
	kubetest.Must(c.t, follower.Start())

	c.hub.kubectl(selectNodes, `"nowhere"`)
	c.hub.kubectl("-n fairlead-hosts wait pod/%s --for=delete --timeout=2m", pod)
	logErr := follower.Wait()
	if err := errors.Join(c.hub.checkHostIsClean(), contains("the Proxy", c.hub.kubectl("get proxies"), "Decommissioned")); err != nil {
		c.t.Errorf("%v\nthe proxy's log (%v):\n%s", err, logErr, &log)
	}
	c.hub.kubectl(selectNodes, "null")
}
