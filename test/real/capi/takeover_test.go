//go:build long

package capi_test

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"fairlead.dev/fairlead/test/framework/kubetest"
	testcluster "fairlead.dev/fairlead/test/real/cluster"
	"sigs.k8s.io/yaml"
)

const (
	takeoverGuide = "guides/migrate-control-plane.md"
	// takeoverHosts is enough for two generations of three Machines, and for the start of a third.
	takeoverHosts = 9
	// probingTime is longer than the silence after which the proxies would take an address without a marked Machine.
	probingTime = 4 * time.Second
)

// virtualIP is outside the lab's address pools.
var virtualIP = netip.MustParseAddr("10.77.0.100")

// addressHolder is what a KubeadmControlPlane adds to its Machines so that they serve virtualIP themselves.
type addressHolder struct {
	port                        uint16
	files                       map[string]string
	beforeKubeadm, afterKubeadm string
}

// keepalivedWithHAProxy checks no health, so the address stays on a Machine's interface until it is powered off.
// Its elections take about 17 seconds, like the longest of kube-vip.
func keepalivedWithHAProxy(*lab, []testcluster.Host) addressHolder {
	const port = 8443
	const start = "haproxy -D -f /etc/haproxy/api.cfg && keepalived -f /etc/keepalived/api.conf"
	return addressHolder{
		port: port,
		files: map[string]string{
			"/etc/haproxy/api.cfg":     testcluster.HAProxyConfig(port, netip.MustParseAddr("127.0.0.1")),
			"/etc/keepalived/api.conf": testcluster.KeepalivedConfig(virtualIP, 5*time.Second),
		},
		beforeKubeadm: "[ ! -e /run/kubeadm/kubeadm.yaml ] || { " + start + "; }",
		afterKubeadm:  "[ -e /run/kubeadm/kubeadm.yaml ] || { " + start + "; }",
	}
}

// kubeVIP runs a static Pod with the lease of most templates. During "kubeadm init", admin.conf has no permissions yet.
func kubeVIP(l *lab, hosts []testcluster.Host) addressHolder {
	const path = "/etc/kubernetes/manifests/kube-vip.yaml"
	manifest, err := l.network.PrepareKubeVIP(l.t.Context(), hosts, virtualIP, "--leaseDuration=15", "--leaseRenewDuration=10", "--leaseRetry=2")
	kubetest.Must(l.t, err)
	return addressHolder{
		port:          apiServerPort,
		files:         map[string]string{path: manifest},
		beforeKubeadm: "[ ! -e /run/kubeadm/kubeadm.yaml ] || sed -i 's|path: /etc/kubernetes/admin.conf|path: /etc/kubernetes/super-admin.conf|' " + path,
		afterKubeadm:  "true",
	}
}

// TestTakeOverVirtualIP follows the guide for Cluster API, there and back. It never logs in to a Machine.
func TestTakeOverVirtualIP(t *testing.T) {
	t.Run("keepalived", func(t *testing.T) { testTakeover(t, keepalivedWithHAProxy) })
	if testcluster.HasKubeVIP() {
		t.Run("kube-vip", func(t *testing.T) { testTakeover(t, kubeVIP) })
	} else {
		t.Log("kube-vip is not on PATH, so only keepalived was tested.")
	}
}

func testTakeover(t *testing.T, newHolder func(*lab, []testcluster.Host) addressHolder) {
	t.Setenv("GOGC", "400")
	l := startLab(t)
	l.startClusterAPI()
	hosts := l.startMachineProvider(takeoverHosts)
	l.installFairlead()
	l.startProxies()
	l.dumpOnFailure()
	l.apply(l.block(endpointGuide, "1. Create an address pool and a class", "yaml"))

	withHolder, withoutHolder := l.takeoverManifests(newHolder(l, hosts))
	l.write("my-cluster.yaml", withHolder)
	l.sh("kubectl apply -f " + l.dir + "/my-cluster.yaml")
	l.waitForControlPlane(3)
	l.saveKubeconfig()

	observer, err := l.network.AddHost("observer", 7)
	kubetest.Must(t, err)
	watch, err := testcluster.WatchARP(t.Context(), observer, virtualIP)
	kubetest.Must(t, err)
	proxyMACs, err := testcluster.MACs(t.Context(), l.proxyHosts...)
	kubetest.Must(t, err)

	out := l.sh(l.block(takeoverGuide, "With Cluster API", "sh") + l.block(takeoverGuide, "Link a load balancer", "sh"))
	if !strings.Contains(out, "can still claim it") {
		t.Fatalf("the proxies do not wait for the marked Machines:\n%s", out)
	}

	l.write("my-cluster.yaml", withoutHolder)
	l.followWithin(controlPlaneTimeout, takeoverGuide, "Roll out the control plane")
	l.waitForControlPlane(3) // This includes the deletion of the last old Machine.
	l.waitForThreeTargets(viaProxies)
	l.sh("kubectl --context my-cluster get --raw /readyz")

	proxies, old := watch.Tenures(proxyMACs)
	elections, lastOldAnswer := testcluster.Silences(old)
	if len(old) == 0 || len(proxies) == 0 || proxies[0].First.Before(lastOldAnswer) {
		t.Fatalf("the proxies answered during %v, and the old holders during %v", proxies, old)
	}
	l.logf("the old holders' elections took %v, and the takeover %s", elections, proxies[0].First.Sub(lastOldAnswer).Round(100*time.Millisecond))
	if !slices.ContainsFunc(elections, func(d time.Duration) bool { return d > probingTime }) {
		t.Error("no election was long enough to show that the proxies wait for it")
	}

	l.write("my-cluster.yaml", withHolder)
	l.goBack(watch, proxyMACs)
}

// goBack follows the guide, and waits until the rollout has deleted a Machine without Fairlead's help.
func (l *lab) goBack(watch *testcluster.ARPWatch, proxyMACs []string) {
	machines, err := l.controlPlaneMachines(l.t.Context())
	kubetest.Must(l.t, err)
	l.followWithin(controlPlaneTimeout, takeoverGuide, "Go back with Cluster API")
	deleted := time.Now()
	l.await(controlPlaneTimeout, "the rollout to continue", func(ctx context.Context) error {
		return l.checkRemaining(ctx, machines, len(machines)-1)
	})
	l.sh("kubectl --context my-cluster get --raw /readyz")

	proxies, _ := watch.Tenures(proxyMACs)
	if silences, last := testcluster.Silences(proxies); last.Sub(deleted) > probingTime {
		l.t.Errorf("the proxies still answered %s after the deletion, with the pauses %v", last.Sub(deleted), silences)
	}
}

// takeoverManifests returns my-cluster.yaml for a Cluster without workers whose endpoint is virtualIP, before and
// after the takeover.
func (l *lab) takeoverManifests(holder addressHolder) (withHolder, withoutHolder string) {
	withoutHolder = l.clusterManifest(
		"  annotations: {loadbalancer.cluster.x-k8s.io/class: control-planes}\nspec:\n",
		fmt.Sprintf("spec:\n  controlPlaneEndpoint: {host: %s, port: %d}\n", virtualIP, holder.port),
		"kind: NamespaceMachineTemplate, name: waits-for-node", "kind: NamespaceMachineTemplate, name: waits-for-bootstrap",
		"replicas: 1", "replicas: 0",
	)

	var files []map[string]string
	for path, content := range holder.files {
		files = append(files, map[string]string{"path": path, "content": content})
	}
	filesText, filesErr := yaml.Marshal(files)
	beforeText, beforeErr := yaml.Marshal([]string{holder.beforeKubeadm})
	afterText, afterErr := yaml.Marshal([]string{holder.afterKubeadm})
	kubetest.Must(l.t, errors.Join(filesErr, beforeErr, afterErr))

	indent := func(text []byte) string {
		return "    " + strings.ReplaceAll(strings.TrimSpace(string(text)), "\n", "\n    ") + "\n"
	}
	const anchor = "    preKubeadmCommands:\n"
	additions := indent(filesText) + "    postKubeadmCommands:\n" + indent(afterText) + anchor + indent(beforeText)
	return strings.Replace(withoutHolder, anchor, additions, 1), withoutHolder
}
