//go:build long

package cluster_test

import (
	"context"
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/real/cluster"
)

// virtualIP is outside the hub's address pool.
var virtualIP = netip.MustParseAddr("10.77.0.100")

// takeoverLab is a running cluster whose endpoint is virtualIP.
type takeoverLab struct {
	*endpointLab
	observer  cluster.Host
	proxyMACs []string
	api       *steadyClient
}

// TestTakeOverVirtualIP follows the guide for clusters without Cluster API, there and back. The old holders are
// keepalived with HAProxy on separate hosts, and then kube-vip on the nodes if that program is on PATH.
func TestTakeOverVirtualIP(t *testing.T) {
	l := &takeoverLab{endpointLab: newEndpointLab(t, 2)}
	balancers := l.startKeepalived()
	l.createCluster()
	l.open("migrate-control-plane.md")

	l.check("10.77.0.100:6443: changes", "The proxies of pool edge can announce")
	l.takeOver(balancers, func() { l.run("Stop keepalived") })
	l.goBack("Go back to keepalived")

	t.Log("keepalived crashes, and leaves the address on its interface.")
	l.takeOver(balancers, func() {
		for _, h := range balancers {
			l.on(h, "systemctl kill --signal=KILL keepalived")
		}
		time.Sleep(10 * time.Second) // Leave time for an unwanted takeover.
		l.waitForOutput(hubStatus, "DuplicateAddress")
		l.run("Stop keepalived")
	})

	if !cluster.HasKubeVIP() {
		t.Log("kube-vip is not on PATH, so only keepalived was tested.")
		return
	}
	manifest, err := l.network.PrepareKubeVIP(t.Context(), l.nodes, virtualIP, "--services")
	kubetest.Must(t, err)
	for _, node := range l.nodes {
		l.writeFile(node, "/etc/kubernetes/kube-vip.yaml", manifest)
	}
	l.variables += "HOSTS=$SERVERS\n"
	l.goBack("Go back to kube-vip")

	l.check("kube-vip", "also serves Services", "Audit logs")
	l.takeOver(l.nodes, func() { l.run("Stop kube-vip") })
	l.goBack("Go back to kube-vip")

	t.Log("kube-vip stays for the Services.")
	l.takeOver(l.nodes, func() {
		_, section, _ := strings.Cut(l.text, "To keep kube-vip for Services")
		_, script, _ := strings.Cut(section, "```bash\n")
		script, _, _ = strings.Cut(script, "```")
		l.sh(script)
	})
	l.goBack("Go back to kube-vip")
}

// startKeepalived boots two hosts on which systemd runs keepalived and HAProxy.
func (l *takeoverLab) startKeepalived() (balancers []cluster.Host) {
	for i, name := range []string{"lb-1", "lb-2"} {
		h, err := l.network.BootSystemdHost(l.t.Context(), name, 3+i)
		kubetest.Must(l.t, err)
		l.writeFile(h, "/etc/haproxy/haproxy.cfg", cluster.HAProxyConfig(6443, l.nodes[0].IP(), l.nodes[1].IP()))
		l.writeFile(h, "/etc/keepalived/keepalived.conf", cluster.KeepalivedConfig(virtualIP, time.Second))
		l.on(h, "chmod -x /etc/keepalived/keepalived.conf; systemctl enable --now haproxy keepalived")
		balancers = append(balancers, h)
	}
	l.variables += sshFunction(append(balancers, l.nodes...)...)
	l.variables += fmt.Sprintf("VIP=%s SERVERS=\"$CP1 $CP2\"\n", virtualIP)
	return balancers
}

func (l *takeoverLab) createCluster() {
	l.sh(`ssh root@$CP1 kubeadm init --control-plane-endpoint $VIP:6443 --upload-certs
		ssh root@$CP1 cat /etc/kubernetes/admin.conf | sed 's/kubernetes-admin@//' >prod-us.kubeconfig
		key=$(ssh root@$CP1 kubeadm init phase upload-certs --upload-certs | tail -n 1)
		ssh root@$CP2 $(ssh root@$CP1 kubeadm token create --print-join-command) --control-plane --certificate-key $key`)
	l.variables += "export KUBECONFIG=$KUBECONFIG:$PWD/prod-us.kubeconfig\n"
	l.api = l.startSteadyClient()

	var err error
	l.observer, err = l.network.AddHost("observer", 5)
	kubetest.Must(l.t, err)
	l.proxyMACs, err = cluster.MACs(l.t.Context(), l.Nodes...)
	kubetest.Must(l.t, err)
}

func (l *takeoverLab) check(texts ...string) {
	l.t.Helper()
	out := l.run("Check the cluster")
	for _, text := range texts {
		if err := contains("the report", out, text); err != nil {
			l.t.Error(err)
		}
	}
}

func (l *takeoverLab) watchARP() (_ *cluster.ARPWatch, stop func()) {
	ctx, stop := context.WithCancel(l.t.Context())
	watch, err := cluster.WatchARP(ctx, l.observer, virtualIP)
	kubetest.Must(l.t, err)
	return watch, stop
}

// takeOver prepares the endpoint and calls stopHolders. No proxy may answer before the last old holder has stopped.
func (l *takeoverLab) takeOver(holders []cluster.Host, stopHolders func()) {
	l.t.Helper()
	var standby, active []string
	for _, h := range holders {
		if l.on(h, "ip address show to "+virtualIP.String()) == "" {
			standby = append(standby, h.IP().String())
		} else {
			active = append(active, h.IP().String())
		}
	}
	l.variables += fmt.Sprintf("HOSTS=%q\n", strings.Join(append(standby, active...), " "))

	watch, stop := l.watchARP()
	defer stop()
	l.run("Prepare the endpoint")
	l.waitForOutput(explainEndpoint, "2 of 2 targets")
	if failures := l.finishStep(l.api, "the preparation"); len(failures) > 0 {
		l.t.Errorf("requests failed: %v", failures)
	}

	stopHolders()
	l.run("Verify the takeover")
	l.finishStep(l.api, "the takeover")
	l.waitForOutput(hubStatus, "No problems.")

	proxies, old := watch.Tenures(l.proxyMACs)
	_, lastOldAnswer := cluster.Silences(old)
	if len(old) == 0 || len(proxies) == 0 || proxies[0].First.Before(lastOldAnswer) {
		l.t.Fatalf("the proxies answered during %v, and the old holders during %v", proxies, old)
	}
	l.t.Logf("no host answered for %s", proxies[0].First.Sub(lastOldAnswer).Round(100*time.Millisecond))
}

// goBack follows a section of the guide, after which only an old holder may answer.
func (l *takeoverLab) goBack(section string) {
	l.t.Helper()
	l.run(section)

	watch, stop := l.watchARP()
	defer stop()
	time.Sleep(2 * time.Second) // Leave time for an unwanted answer from a proxy.
	if proxies, old := watch.Tenures(l.proxyMACs); len(proxies) > 0 || len(old) == 0 {
		l.t.Fatalf("the proxies answered during %v, and the old holders during %v", proxies, old)
	}
	l.finishStep(l.api, "the way back")
	l.sh("kubectl --context prod-us get --raw /readyz")
	if left := l.kubectl("get lb,targetgroups,addresspools -A -l fairlead.dev/endpoint -o name"); left != "" {
		l.t.Errorf("these objects remain: %s", left)
	}
}
