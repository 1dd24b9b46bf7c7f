//go:build long

package cluster_test

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"fairlead.dev/fairlead/test/framework/traffic"
	"fairlead.dev/fairlead/test/real/cluster"
)

// twoNodeHub is a hub whose control plane node runs the only target, so that its worker can come and go.
type twoNodeHub struct {
	env
	network              *cluster.Namespaces
	controlPlane, worker cluster.Host
	route                traffic.Route
}

// newPrivateNetwork creates a network whose client replaces the shared one until the test ends.
func newPrivateNetwork(t *testing.T) *cluster.Namespaces {
	root, err := os.Getwd()
	if err != nil {
		t.Fatal(err)
	}
	network, err := cluster.NewNamespaces(root)
	if err != nil {
		t.Fatal(err)
	}
	shared := client
	client = network.Client()
	t.Cleanup(func() {
		client = shared
		if err := network.Close(); err != nil {
			t.Error(err)
		}
	})
	return network
}

// newTwoNodeHub creates the hub in a network of its own.
func newTwoNodeHub(t *testing.T) twoNodeHub {
	network := newPrivateNetwork(t)
	e, _ := setupWith(t, func() ([2]*cluster.Cluster, error) {
		c, err := network.Create(t.Context(), "pair", 2)
		return [2]*cluster.Cluster{c, c}, err
	})
	h := twoNodeHub{env: e, network: network, controlPlane: e.Nodes[0], worker: e.Nodes[1]}
	h.kubectl(`apply -f - <<END
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      nodeName: %s
      containers:
      - name: web
        image: %s
        ports: [{name: http, containerPort: 8080}]
        resources: {requests: {cpu: 200m}} # Other Pods would starve it while they start.
END`, h.controlPlane.Name(), cluster.EchoImage)
	flags := "--create-namespace --set image=fairlead:latest --set 'addresses={" + addressRange + "}' --wait"
	for _, section := range []string{"manager", "agent", "hooks"} { // OpenShift assigns such IDs.
		flags += fmt.Sprintf(` --set-json '%s.podSecurityContext={"runAsUser": 1000680000, "runAsGroup": 0}'`, section)
	}
	h.helm("install", flags)
	return h
}

func (h twoNodeHub) helm(command, flags string) {
	h.t.Helper()
	h.on(client, fmt.Sprintf("helm %s fairlead charts/fairlead -n fairlead --kubeconfig %s %s", command, h.Kubeconfig, flags))
}

// waitForAnnouncers waits until exactly these nodes share the addresses.
func (h twoNodeHub) waitForAnnouncers(nodes ...cluster.Host) {
	h.t.Helper()
	var names []string
	for _, node := range nodes {
		names = append(names, fmt.Sprintf("%q", node.Name()))
	}
	want := "[" + strings.Join(names, ",") + "]"
	h.eventually("the announcers are "+want, func() error {
		return contains("the announcers", h.kubectl("get proxy %s -o jsonpath='{..announcers}'", nodes[0].Name()), want)
	})
}

func (h twoNodeHub) waitForSpreadReplicas() {
	h.t.Helper()
	for _, component := range []string{"manager", "agent"} {
		h.kubectl("-n fairlead-system rollout status deployment/fairlead-%s --timeout=2m", component)
		h.eventually("each node runs one "+component, func() error {
			nodes := strings.Fields(h.kubectl(
				"-n fairlead-system get pods -l app.kubernetes.io/component=%s -o jsonpath='{..spec.nodeName}'", component))
			if len(nodes) != 2 || nodes[0] == nodes[1] {
				return fmt.Errorf("the Pods are on %q", nodes)
			}
			return nil
		})
	}
}

// tablesOn lists Fairlead's nftables tables on a node.
func (h twoNodeHub) tablesOn(node cluster.Host) string {
	return h.on(node, "nft list tables | grep fairlead || true")
}

func (h twoNodeHub) waitForCleanup(node cluster.Host) {
	h.t.Helper()
	h.eventually(node.Name()+" is cleaned up", func() error {
		if tables := h.tablesOn(node); tables != "" {
			return errors.New("it has " + tables)
		}
		return contains("the phase", h.kubectl("get proxy %s -o jsonpath='{.status.phase}'", node.Name()), "Decommissioned")
	})
}

func (h twoNodeHub) deletePods(namespace string, node cluster.Host) {
	h.t.Helper()
	h.kubectl("-n %s delete pods --field-selector spec.nodeName=%s", namespace, node.Name())
}

func (h twoNodeHub) withoutLoss(held int, action func()) {
	h.t.Helper()
	report := h.measure(h.route, held, 100, action)
	if problem := report.CheckFailures(); problem != "" {
		h.t.Error(problem)
	}
}

// TestNodeLifecycle maintains, loses and replaces a node of the hub without any Fairlead command.
func TestNodeLifecycle(t *testing.T) {
	h := newTwoNodeHub(t)

	t.Run("worker", func(t *testing.T) {
		h := h
		h.t = t
		h.route = h.exposeOnWorker()
		h.drainWorker()
		h.removeProxyPod()
		h.replaceWorker()
		h.putWorkerOnStandby()
	})

	h.helm("upgrade", "--reuse-values --set proxy.enabled=false")
	for _, node := range h.Nodes {
		h.waitForCleanup(node)
	}
}

// exposeOnWorker creates Services until the worker announces the address of one.
func (h twoNodeHub) exposeOnWorker() traffic.Route {
	mac := h.on(h.worker, "cat /sys/class/net/eth0/address")
	for i := range 30 {
		route := h.expose(fmt.Sprint("web-", i), "")
		h.waitForAnnouncers(h.Nodes...)
		if strings.Contains(h.on(client, "ip neighbor show "+route.Address.Addr().String()), mac) {
			return route
		}
	}
	h.t.Fatal("the worker announces no address")
	return traffic.Route{}
}

func (h twoNodeHub) drainWorker() {
	h.withoutLoss(8, func() {
		h.kubectl("drain %s --ignore-daemonsets", h.worker.Name())
		h.waitForAnnouncers(h.controlPlane)
		h.kubectl("uncordon %s", h.worker.Name())
		h.waitForAnnouncers(h.Nodes...)
		h.waitForSpreadReplicas()

		// The held connections survive only if the restarting proxies keep their rules.
		h.helm("upgrade", "--reuse-values --set image=fairlead:next --wait")
		h.waitForSpreadReplicas()
	})
}

func (h twoNodeHub) removeProxyPod() {
	h.withoutLoss(0, func() {
		for _, effect := range []string{"NoExecute", "NoSchedule"} {
			h.kubectl("taint node %s example.com/reserved:%s", h.worker.Name(), effect)
			if effect == "NoSchedule" {
				h.deletePods("fairlead-hosts", h.worker)
			}
			h.waitForCleanup(h.worker)
			h.kubectl("taint node %s example.com/reserved-", h.worker.Name())
			h.waitForAnnouncers(h.Nodes...)
			h.waitForSpreadReplicas()
		}
	})
}

// moveLeadersToWorker restarts the other replicas until the worker runs the leading manager and agent.
func (h twoNodeHub) moveLeadersToWorker() {
	h.eventually("the worker runs both leaders", func() error {
		h.deletePods("fairlead-system", h.controlPlane)
		h.waitForSpreadReplicas()

		pods := strings.Fields(h.kubectl("-n fairlead-system get pods -o name --field-selector spec.nodeName=%s", h.worker.Name()))
		for _, lease := range []string{"fairlead-manager", "fairlead-agent"} {
			holder, _, _ := strings.Cut(h.kubectl("-n fairlead-system get lease %s -o jsonpath='{.spec.holderIdentity}'", lease), "_")
			if !slices.Contains(pods, "pod/"+holder) {
				return fmt.Errorf("%q holds the Lease %s", holder, lease)
			}
		}
		return nil
	})
}

func (h twoNodeHub) replaceWorker() {
	h.moveLeadersToWorker()
	h.on(h.worker, `nft 'table netdev unplug {
		chain in { type filter hook ingress device eth0 priority 0; drop; }
		chain out { type filter hook egress device eth0 priority 0; drop; }
	}'`)

	// The margin is for what a new Service and its first requests take without a failure.
	const maxDelay, margin = 30 * time.Second, 5 * time.Second
	start := time.Now()
	h.expose("during-outage", "")
	took := time.Since(start)
	h.t.Logf("without the leaders' node, a new Service answered after %s", took)
	if took > maxDelay+margin {
		h.t.Errorf("the delay exceeds %s", maxDelay)
	}

	h.eventually("the lost proxy is shown as such", func() error {
		return contains("the proxies", h.kubectl("get proxies"), "LeaseExpired")
	})
	h.kubectl("delete node %s", h.worker.Name())
	h.kubectl("wait proxy/%s --for=jsonpath='{.spec.fenced.by}' --timeout=2m", h.worker.Name())

	// Without its old Pod, the proxy cannot see that the Node was deleted, as on a reinstalled machine.
	h.kubectl("-n fairlead-hosts delete pods --force --field-selector spec.nodeName=%s", h.worker.Name())
	h.on(h.worker, "nft delete table netdev unplug; systemctl restart kubelet")
	h.waitForAnnouncers(h.Nodes...)
	h.waitForResponses(h.route)
	h.waitForSpreadReplicas()
	h.eventually("status reports no problem", func() error {
		_, err := h.fairlead("status")
		return err
	})
}

// putWorkerOnStandby needs a cordon, because the manager keeps two usable nodes in an announced subnet.
func (h twoNodeHub) putWorkerOnStandby() {
	h.helm("upgrade", "--reuse-values --set proxy.maxNodes=1 --wait")
	h.waitForSpreadReplicas()

	worker := h.worker.Name()
	h.withoutLoss(0, func() {
		h.kubectl("cordon %s", worker)
		h.eventually("the worker is on standby", func() error {
			return contains("the nodes on standby", h.kubectl("get nodes -l fairlead.dev/proxy=standby -o name"), worker)
		})
		h.eventually("the surplus proxy is gone", func() error {
			pods := h.kubectl("-n fairlead-hosts get pods -o name --field-selector spec.nodeName=%s", worker)
			proxy := h.kubectl("get proxy %s -o name --ignore-not-found", worker)
			tables := h.tablesOn(h.worker)
			if pods != "" || proxy != "" || tables != "" {
				return fmt.Errorf("the worker has the Pods %q, the Proxy %q and the tables %q", pods, proxy, tables)
			}
			return nil
		})

		h.kubectl("uncordon %s", worker)
		h.waitForAnnouncers(h.Nodes...)
	})
}
