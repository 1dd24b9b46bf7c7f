//go:build long

package cluster_test

import (
	"errors"
	"fmt"
	"net"
	"strings"
	"testing"

	"fairlead.dev/fairlead/test/framework/traffic"
	"fairlead.dev/fairlead/test/real/cluster"
)

// TestSingleNode uses one node as hub, tenant, proxy host and only target.
func TestSingleNode(t *testing.T) {
	hub, _ := setup(t)
	node := hub.Nodes[0]
	ways := []traffic.Route{
		hub.expose("cluster", "externalTrafficPolicy: Cluster"),
		hub.expose("local", "externalTrafficPolicy: Local"),
		hub.expose("pods", "allocateLoadBalancerNodePorts: false"),
	}
	if _, err := hub.fairlead("check --tenant local --tenant-kubeconfig " + hub.Kubeconfig); err != nil {
		t.Error(err)
	}
	for _, mode := range []string{"nftables", "iptables"} {
		hub.kubectl("-n kube-system get configmap kube-proxy -o yaml | sed -E 's/mode: (ip|nf)tables/mode: %s/' | kubectl replace -f -", mode)
		hub.restart("kube-system", "daemonset/kube-proxy")
		hub.eventually("kube-proxy has only rules of mode "+mode, func() error {
			return contains("the modes in use", hub.on(node, `echo "[$(
				if iptables-save -t nat | grep default/local >/dev/null; then echo iptables; fi
				if nft list table ip kube-proxy | grep default/local >/dev/null; then echo nftables; fi)]"`), "["+mode+"]")
		})
		for _, route := range ways {
			hub.waitForResponses(route) // The restart interrupted the health checks.
			for _, from := range []cluster.Host{client, node} {
				route.Dial = from.Dial
				if err := hub.request(route); err != nil {
					t.Errorf("kube-proxy mode %s, from %s: %v", mode, from.Name(), err)
				}
			}
		}
	}
}

// TestHostPortsStayOpen checks that a Service that uses a node's own address does not block the
// node's other ports.
func TestHostPortsStayOpen(t *testing.T) {
	hub, _ := setup(t)
	node := hub.Nodes[0]
	hub.kubectl("apply -f examples/proxy-hosts.yaml")
	t.Cleanup(func() { hub.deleteWhenUnused("-f examples/proxy-hosts.yaml --wait=false") })
	route := hub.expose("on-host", "loadBalancerClass: fairlead.dev/proxy-hosts")
	if route.Address.Addr() != node.IP() {
		t.Fatalf("the Service has address %s, want %s", route.Address, node.IP())
	}
	nodePort := hub.kubectl("get service on-host -o jsonpath='{.spec.ports[0].nodePort}'")
	for _, port := range []string{"6443", "10250", "10256", "9443", nodePort} {
		for _, from := range []cluster.Host{client, node} {
			conn, err := from.Dial(t.Context(), "tcp", net.JoinHostPort(node.IP().String(), port))
			if err != nil {
				t.Fatalf("from %s: %v", from.Name(), err)
			}
			conn.Close()
		}
	}
}

// TestPodTargets switches a live Service to Pod targets and then replaces all its Pods.
func TestPodTargets(t *testing.T) {
	hub, tenant := setup(t)
	route := tenant.expose("direct", "")
	oldPods := tenant.kubectl("get pods -l app=web -o name")
	report := tenant.measure(route, 0, 500, func() {
		tenant.kubectl("annotate service direct fairlead.dev/target-type=Pod")
		tenant.eventually("requests bypass kube-proxy", func() error {
			answer, err := route.Request(t.Context(), "/")
			if err != nil {
				return err
			}
			return contains("the source address", answer.Client, hub.Nodes[0].IP().String()+":")
		})
		held, err := traffic.Hold(t.Context(), traffic.Service{Routes: []traffic.Route{route}, Held: 8})
		if err != nil {
			t.Fatal(err)
		}
		defer held.Close()
		tenant.restart("default", "deployment/web")
		// The old Pods keep running while they have open connections, but must get no new ones.
		tenant.eventually("terminating Pods get no new connections", func() error {
			for range 50 {
				if answer, err := route.Request(t.Context(), "/"); err != nil || strings.Contains(oldPods, answer.Pod) {
					return fmt.Errorf("answer from %q, error %v", answer.Pod, err)
				}
			}
			return nil
		})
		tenant.measure(route, 0, 0, func() {}) // Keep sending until the preStop hooks have finished.
		if lost := held.Lost(); len(lost) > 0 {
			t.Errorf("connections to terminating Pods were lost: %v", lost)
		}
		held.Close()
		tenant.kubectl("wait --for=delete --timeout=1m %s", strings.ReplaceAll(oldPods, "\n", " "))
	})
	if problem := report.CheckFailures(); problem != "" {
		t.Error(problem)
	}
}

// TestHubAndTenant restarts every Fairlead component while traffic flows to a tenant cluster that
// is separate from the hub.
func TestHubAndTenant(t *testing.T) {
	hub, tenant := setup(t)
	route := tenant.expose("web", "")
	report := tenant.measure(route, 8, 2000, func() {
		hub.restart("fairlead-hosts", "daemonset/fairlead-proxy")
		hub.restart("fairlead-system", "deployment/fairlead-manager")
		tenant.restart("fairlead-system", "deployment/fairlead-agent")
		tenant.expose("after-restart", "externalTrafficPolicy: Local")
	})
	if problem := report.CheckFailures(); problem != "" {
		t.Error(problem)
	}

	// Block traffic for half a second to prove that the measurement can detect an outage.
	report = tenant.measure(route, 0, 0, func() {
		hub.on(hub.Nodes[0], "iptables -I FORWARD -j REJECT -p tcp --syn --reject-with tcp-reset; sleep 0.5; iptables -D FORWARD 1")
	})
	if report.Failed == 0 {
		t.Error("the control outage caused no failed request")
	}
}

// TestDiagnostics breaks a working Service, checks that Fairlead tells the user how to fix it, and
// applies that fix.
func TestDiagnostics(t *testing.T) {
	hub, tenant := setup(t)
	route := tenant.expose("broken", "")
	label := "kubectl --kubeconfig " + tenant.Kubeconfig + " label node --overwrite " + excludeLabel
	restoreLabels := label + "- --all && " + label + "= -l node-role.kubernetes.io/control-plane"
	drop := "POSTROUTING -t mangle -p tcp --dport 30000:32767 -j DROP"
	accept := "FORWARD -m connmark --mark 0x1b000000/0xff000000 -j ACCEPT"
	for _, c := range []struct {
		reason, advice string
		host           cluster.Host
		fault, fix     string
	}{
		{"NoTargets", excludeLabel, client, label + "=true --all", restoreLabels},
		{"TargetsUnreachable", "blocks the node port", hub.Nodes[0], "iptables -I " + drop, "iptables -D " + drop},
		{"ForwardingBlocked", "NetworkPolicies", hub.Nodes[0], "iptables -P FORWARD DROP", "iptables -A " + accept},
	} {
		condition := func() string {
			route.Request(t.Context(), "/") // The proxy only notices a forwarding problem when it gets traffic.
			return tenant.kubectl("get service broken -o jsonpath='{.status.conditions}'")
		}
		tenant.on(c.host, c.fault)
		tenant.eventually(c.reason+" is reported", func() error {
			return errors.Join(
				contains("the condition", condition(), c.reason),
				contains("the events", tenant.kubectl("events --for service/broken --types Warning"), c.advice))
		})
		status, _ := tenant.fairlead("status")
		explanation, err := tenant.explain("broken")
		if err == nil {
			t.Errorf("%s: explain exits with 0", c.reason)
		}
		if err := errors.Join(contains("status", status, c.advice), contains("explain", explanation, c.advice)); err != nil {
			t.Error(err)
		}
		tenant.on(c.host, c.fix)
		tenant.eventually(c.reason+" is cleared", func() error { return contains("the condition", condition(), `"status":"True"`) })
		tenant.waitForResponses(route)
	}
	hub.on(hub.Nodes[0], "iptables -P FORWARD ACCEPT; iptables -D "+accept)

	explanation, err := tenant.explain("broken")
	if err := errors.Join(err, contains("explain", explanation, client.IP().String())); err != nil {
		t.Error(err)
	}
}
