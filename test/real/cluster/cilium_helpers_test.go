//go:build long

package cluster_test

import (
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"sync"
	"testing"

	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/traffic"
	"fairlead.dev/fairlead/test/real/cluster"
)

const (
	localPolicy     = "externalTrafficPolicy: Local"
	nodePortTargets = "fairlead.dev/target-type: NodePort"
)

// ciliumLab is a hub and a tenant with two nodes each. Both hub nodes run a proxy and Envoy. In each
// cluster, the app "web" has a Pod on both nodes, and the app "single" only on the second.
type ciliumLab struct {
	t           *testing.T
	hub, tenant env
}

// newCiliumLab starts the clusters with Cilium beside kube-proxy.
func newCiliumLab(t *testing.T) ciliumLab {
	var (
		clusters [2]*cluster.Cluster
		errs     [2]error
		wg       sync.WaitGroup
	)
	for i, name := range []string{"hub", "tenant"} {
		wg.Go(func() {
			clusters[i], errs[i] = network.Create(t.Context(), name, 2)
			if errs[i] == nil {
				errs[i] = network.InstallCilium(t.Context(), clusters[i], cluster.CiliumWithKubeProxy)
			}
		})
	}
	wg.Wait()
	kubetest.Must(t, errors.Join(errs[:]...))
	hub, tenant := setupWith(t, func() ([2]*cluster.Cluster, error) { return clusters, installIn(clusters) })

	hub.on(client, fmt.Sprintf("KUBECONFIG=%s:%s bash test/real/cluster/testdata/ingress.sh", hub.Kubeconfig, tenant.Kubeconfig))
	hub.kubectl(`patch tenant local --type merge -p '{"spec": {"targetType": "Pod"}}'`)

	for _, e := range []env{hub, tenant} {
		e.kubectl("create ingress shop --class fairlead --rule '%s.example.com/*=shop:80'", e.Name)
		e.kubectl(`run single --image %s --labels app=single --override-type strategic --overrides '{"spec": {"nodeName": %q,
			"containers": [{"name": "single", "ports": [{"name": "http", "containerPort": 8080}]}]}}'`, cluster.EchoImage, e.Nodes[1].Name())
		e.kubectl("wait pod/single --for=condition=Ready --timeout=2m")
	}
	return ciliumLab{t: t, hub: hub, tenant: tenant}
}

func (l ciliumLab) run(name string, test func(ciliumLab)) {
	l.t.Run(name, func(t *testing.T) {
		l.t, l.hub.t, l.tenant.t = t, t, t
		test(l)
	})
}

// replaceKubeProxy switches both clusters to eBPF routing.
func (l ciliumLab) replaceKubeProxy() {
	for _, e := range []env{l.hub, l.tenant} {
		kubetest.Must(l.t, network.InstallCilium(l.t.Context(), e.Cluster, cluster.CiliumEBPF))
		for _, node := range e.Nodes {
			const modes = `curl -sS --unix-socket /run/cilium/cilium.sock http://localhost/v1/healthz |
				jq -r '."kube-proxy-replacement".mode + " " + .routing."intra-host-routing-mode"'`
			e.eventually("Cilium reports its mode", func() error { return contains("the modes", e.on(node, modes), "True BPF") })
		}
	}
}

// throughEachProxy calls check twice, each time with one proxy announcing all addresses.
func (l ciliumLab) throughEachProxy(check func()) {
	l.t.Helper()
	for _, drained := range l.hub.Nodes {
		func() {
			l.hub.mustRun("drain proxy " + drained.Name())
			defer l.hub.mustRun("drain proxy --undo " + drained.Name())
			check()
		}()
	}
}

func (l ciliumLab) expectNoFailures(report traffic.Report) {
	l.t.Helper()
	if problem := report.CheckFailures(); problem != "" {
		l.t.Error(problem)
	}
}

func (e env) mustRun(args string) string {
	e.t.Helper()
	out, err := e.fairlead(args)
	kubetest.Must(e.t, err)
	return out
}

// requestFromPods sends TCP and UDP requests from a Pod on each node of the cluster.
func (e env) requestFromPods(route traffic.Route) {
	e.t.Helper()
	for pod := range strings.FieldsSeq(e.kubectl("get pods -l app=web -o name")) {
		e.kubectl("exec %s -- testpod request %s", pod, route.Address)
	}
}

// expectClientAddress checks that the Pods see the client's own address.
func (e env) expectClientAddress(route traffic.Route) {
	e.t.Helper()
	response, err := route.Request(e.t.Context(), "/")
	kubetest.Must(e.t, err)
	kubetest.Must(e.t, contains("the source at the Pod", response.Client, client.IP().String()+":"))
}

// waitForCondition waits until "STATUS/REASON: MESSAGE" of one of a Service's conditions contains all texts.
// It sends a request each time, because proxies notice some faults only through their clients.
func (e env) waitForCondition(route traffic.Route, texts ...string) {
	e.t.Helper()
	e.eventually("the conditions of "+route.Name+" change", func() error {
		_, requestErr := route.Request(e.t.Context(), "/")
		conditions := e.kubectl(`get service %s -o jsonpath='{range .status.conditions[*]}{.status}/{.reason}: {.message}{"\n"}{end}'`, route.Name)
		for _, text := range texts {
			if err := contains("the conditions", conditions, text); err != nil {
				return errors.Join(err, requestErr)
			}
		}
		e.t.Log(conditions)
		return nil
	})
}

func (e env) ingressAddress() netip.AddrPort {
	const path = "jsonpath='{.status.loadBalancer.ingress[0].ip}'"
	return netip.AddrPortFrom(netip.MustParseAddr(e.kubectl("wait ingress/shop --for=%s --timeout=2m -o %[1]s", path)), 80)
}

// waitForBothPods waits until 30 HTTP requests in a row succeed, and reach both Pods of the app "web".
func (e env) waitForBothPods(address netip.AddrPort) {
	e.t.Helper()
	script := fmt.Sprintf(`curl -fsS --fail-early -m 2 -H 'Host: %s.example.com' -H 'Connection: close' 'http://%s/[1-30]' |
		jq -r .pod | sort -u | wc -l`, e.Name, address)
	e.eventually("both Pods answer at "+address.String(), func() error {
		count, err := shell(client, script)
		return errors.Join(err, contains("the number of Pods", count, "2"))
	})
}

// applyPolicy applies a file of the NetworkPolicy guide until the test ends.
func (e env) applyPolicy(namespace, name string) {
	e.t.Helper()
	e.kubectl("-n %s apply -f examples/network-policy/%s.yaml", namespace, name)
	e.t.Cleanup(func() { e.kubectl("-n %s delete -f examples/network-policy/%s.yaml", namespace, name) })
}
