//go:build long

package cluster_test

import (
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"time"

	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/traffic"
)

// TestCilium runs a hub and a tenant with real Cilium: first beside kube-proxy, and then with the
// kube-proxy replacement and eBPF routing.
func TestCilium(t *testing.T) {
	l := newCiliumLab(t)
	l.run("MainPathsWithKubeProxy", testMainPaths)

	direct := l.hub.exposeApp("single", "direct", "", localPolicy)
	l.run("HubServiceIsDirectWithKubeProxy", func(l ciliumLab) {
		l.throughEachProxy(func() { l.hub.expectClientAddress(direct) })
	})

	l.replaceKubeProxy()
	l.run("DirectHubServiceSurvivesTheReplacement", func(l ciliumLab) { l.expectFallbackToNAT(direct) })
	l.run("MainPaths", testMainPaths)
	l.run("LocalHubServiceOnExcludedProxyNode", testLocalHubServiceOnExcludedProxyNode)
	l.run("HubNodePortsDoNotAffectTenants", testHubNodePortsDoNotAffectTenants)
	l.run("ServiceWithoutPods", testServiceWithoutPods)
	l.run("DrainKeepsConnections", testDrainKeepsConnections)
	l.run("AgentRestart", testCiliumAgentRestart)
	l.run("NetworkPoliciesInHub", testNetworkPoliciesInHub)
	l.run("NetworkPoliciesInTenant", testNetworkPoliciesInTenant)
	l.run("FairleadUnderDefaultDeny", testFairleadUnderDefaultDeny)
	l.run("UDPLeavesDeadNode", testUDPLeavesDeadNode)
}

// testMainPaths connects to each kind of Service from outside, and from Pods on all nodes.
func testMainPaths(l ciliumLab) {
	local := l.tenant.exposeApp("single", "local", "", localPolicy)
	l.tenant.expectClientAddress(local)

	routes := []traffic.Route{
		local,
		l.tenant.expose("cluster", ""),
		l.hub.expose("pods", ""),
		l.hub.exposeApp("web", "node-ports", nodePortTargets, ""),
	}
	for _, e := range []env{l.hub, l.tenant} {
		e.waitForBothPods(e.ingressAddress())
		for _, route := range routes {
			e.requestFromPods(route)
		}
	}

	out := l.hub.mustRun("check --connectivity --tenant-kubeconfig " + l.tenant.Kubeconfig)
	kubetest.Must(l.t, contains("check", out, "answered a request from a Pod on the announcing node"))
}

// expectFallbackToNAT checks that a Local Service of the hub works through both proxies, and explains
// why it hides its clients' addresses.
func (l ciliumLab) expectFallbackToNAT(route traffic.Route) {
	l.hub.waitForCondition(route, "SourceNAT", "eBPF", "PROXY protocol")
	l.hub.waitForResponses(route)
	l.throughEachProxy(func() { kubetest.Must(l.t, l.hub.request(route)) })
}

func testLocalHubServiceOnExcludedProxyNode(l ciliumLab) {
	node := l.hub.Nodes[0].Name()
	l.hub.kubectl("label node %s --overwrite %s=true", node, excludeLabel)
	l.t.Cleanup(func() { l.hub.kubectl("label node %s --overwrite %s=", node, excludeLabel) })

	l.expectFallbackToNAT(l.hub.exposeApp("single", "local", "", localPolicy))
	l.expectFallbackToNAT(l.hub.exposeApp("single", "local-node-ports", nodePortTargets, localPolicy))
}

// Cilium takes every packet for a node port before netfilter sees it, on each address that it considers the node's.
func testHubNodePortsDoNotAffectTenants(l ciliumLab) {
	l.hub.expose("private", "")
	nodePort := l.hub.kubectl("get service private -o jsonpath='{.spec.ports[0].nodePort}'")
	l.hub.on(client, fmt.Sprintf("curl -fsS -m 5 http://%s:%s", l.hub.Nodes[0].IP(), nodePort))

	route := l.tenant.expose("cluster", "")
	l.hub.on(client, fmt.Sprintf("curl -fsS -m 5 --local-port %s http://%s", nodePort, route.Address))

	for _, address := range []netip.AddrPort{route.Address, l.hub.ingressAddress()} {
		for _, port := range []string{nodePort, "10250"} {
			exposed := address.Addr().String() + ":" + port
			if _, err := shell(client, "curl -sS -m 2 http://"+exposed); err == nil {
				l.t.Errorf("the hub's node answers at %s", exposed)
			}
		}
	}
}

func testServiceWithoutPods(l ciliumLab) {
	route := l.tenant.expose("cluster", "")
	l.tenant.kubectl("create service loadbalancer empty --tcp=80:8080")
	l.t.Cleanup(func() { l.tenant.kubectl("delete service empty --timeout=1m") })

	l.expectNoFailures(l.tenant.measure(route, 0, 500, func() {
		l.hub.eventually("a proxy reports the closed node port", func() error {
			return contains("the reasons", l.hub.kubectl("-n tenant get loadbalancers -o jsonpath='{..reason}'"), "TargetsUnreachable")
		})
	}))
	l.hub.mustRun("check")
	if status, _ := l.hub.fairlead("status"); strings.Contains(status, "TargetsUnhealthy") {
		l.t.Errorf("status blames the Nodes:\n%s", status)
	}
}

func testDrainKeepsConnections(l ciliumLab) {
	route := l.tenant.expose("cluster", "")
	l.expectNoFailures(l.tenant.measure(route, 10, 500, func() {
		for i, node := range l.hub.Nodes {
			l.hub.mustRun("drain proxy --wait=false " + node.Name())
			l.hub.eventually("the other proxy announces the address", func() error {
				return l.hub.announcedBy(route, l.hub.Nodes[1-i])
			})
			l.hub.mustRun("drain proxy --undo " + node.Name())
		}
	}))
}

// Cilium's agent serves the health check port of Local Services, but their traffic does not need it.
func testCiliumAgentRestart(l ciliumLab) {
	route := l.tenant.exposeApp("single", "local", "", localPolicy)
	healthPort := l.tenant.kubectl("get service local -o jsonpath='{.spec.healthCheckNodePort}'")

	for _, node := range l.tenant.Nodes {
		l.expectNoFailures(l.tenant.measure(route, 4, 500, func() {
			kubetest.Must(l.t, network.StopCilium(l.t.Context(), node))
			if _, err := shell(client, fmt.Sprintf("curl -sS -m 2 http://%s:%s", node.IP(), healthPort)); err == nil {
				l.t.Error("the health check port is open without Cilium's agent")
			}
			time.Sleep(10 * time.Second) // Failing checks would remove the node within 3 seconds.
			kubetest.Must(l.t, network.StartCilium(l.t.Context(), node))
			time.Sleep(5 * time.Second)
		}))
	}
}

func testNetworkPoliciesInHub(l ciliumLab) {
	route := l.hub.expose("guarded", "")

	l.hub.applyPolicy("default", "default-deny")
	l.hub.waitForCondition(route, "False/ConnectionsBlocked", "NetworkPolic")

	l.hub.applyPolicy("default", "web")
	l.hub.waitForCondition(route, "True/BackendFailing", "NetworkPolic")

	l.hub.applyPolicy("default", "web-cilium")
	l.hub.waitForBothPods(route.Address)
	l.hub.waitForBothPods(l.hub.ingressAddress())
	l.hub.waitForResponses(route)
	l.hub.waitForCondition(route, "True/Programmed")
}

func testNetworkPoliciesInTenant(l ciliumLab) {
	translated, direct := l.tenant.expose("cluster", ""), l.tenant.expose("local", localPolicy)

	l.tenant.applyPolicy("default", "default-deny")
	l.tenant.waitForCondition(translated, "False/", "NetworkPolic")
	// These Pods see their clients' addresses, so the policy may admit clients that have not connected yet.
	l.tenant.waitForCondition(direct, "ConnectionsFailing", "NetworkPolic")

	l.tenant.applyPolicy("default", "web")
	l.tenant.applyPolicy("default", "web-cilium")
	l.tenant.waitForBothPods(l.tenant.ingressAddress())
	for _, route := range []traffic.Route{translated, direct} {
		l.tenant.waitForBothPods(route.Address)
		l.tenant.waitForResponses(route)
		l.tenant.waitForCondition(route, "True/Programmed")
	}
}

func testFairleadUnderDefaultDeny(l ciliumLab) {
	for _, e := range []env{l.hub, l.tenant} {
		e.applyPolicy("fairlead-system", "fairlead")
		e.applyPolicy("fairlead-system", "default-deny")
		e.restart("fairlead-system", "deployment")
	}

	l.hub.expose("new", "")
	l.tenant.expectClientAddress(l.tenant.expose("new", localPolicy))
	l.tenant.eventually("the tenant sees its traffic", func() error {
		top, err := shell(client, "fairlead top --kubeconfig "+l.tenant.Kubeconfig)
		return errors.Join(err, contains("top", top, "new"))
	})
}

// Without kube-proxy, a node has no health port.
func testUDPLeavesDeadNode(l ciliumLab) {
	const flowCount, limit = 40, 10 * time.Second

	// The node that fails has no Pod, so the result does not depend on Cilium's own choice of Pods.
	route := l.tenant.exposeApp("single", "cluster", "", "")
	flows := make([]*traffic.Flow, flowCount)
	for i := range flows {
		flow, err := route.OpenFlow(l.t.Context())
		kubetest.Must(l.t, err)
		defer flow.Close()
		flows[i] = flow
	}
	requestOnAllFlows := func() error {
		var wg sync.WaitGroup
		errs := make([]error, len(flows))
		for i, flow := range flows {
			wg.Go(func() { _, errs[i] = flow.Request(l.t.Context(), "ping") })
		}
		wg.Wait()
		return errors.Join(errs...)
	}
	kubetest.Must(l.t, requestOnAllFlows())

	reconnect := network.Disconnect(l.tenant.Nodes[0])
	defer reconnect()
	start := time.Now()
	if requestOnAllFlows() == nil {
		l.t.Fatal("no flow used the disconnected node")
	}
	l.tenant.eventually("all flows leave the node", requestOnAllFlows)

	elapsed := time.Since(start)
	l.t.Logf("all %d flows worked again after %s", flowCount, elapsed)
	if elapsed > limit {
		l.t.Errorf("the flows needed more than %s", limit)
	}
	kubetest.Must(l.t, l.tenant.request(route))
}
