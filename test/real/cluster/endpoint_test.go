//go:build long

package cluster_test

import (
	"context"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/real/cluster"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/clientcmd"
)

// endpointLab is the README's hub, with hosts for the control plane nodes of the cluster prod-us.
type endpointLab struct {
	guide
	network *cluster.Namespaces
	nodes   []cluster.Host
	// dir is the working directory of the guides' commands. It holds prod-us.kubeconfig.
	dir string
}

func newEndpointLab(t *testing.T, nodes int) *endpointLab {
	network := newPrivateNetwork(t)
	hub, _ := setupWith(t, func() ([2]*cluster.Cluster, error) {
		c, err := network.CreateWith(t.Context(), "hub", 1, cluster.Options{Families: cluster.IPv4Only})
		return [2]*cluster.Cluster{c, c}, err
	})
	hub.on(client, "helm install fairlead charts/fairlead -n fairlead --create-namespace --wait --kubeconfig "+hub.Kubeconfig+
		" --set image=fairlead:latest --set 'addresses={"+addressRange+"}'")

	hosts, config, err := network.Boot(t.Context(), "prod-us", nodes, nodes)
	kubetest.Must(t, err)
	wrapper, err := os.ReadFile("test/real/cluster/testdata/kubeadm-wrapper.sh")
	kubetest.Must(t, err)
	// Several control plane nodes need leader election, and longer timeouts on two cores.
	config = strings.NewReplacer(
		`{name: leader-elect, value: "false"}`, `{name: leader-elect-lease-duration, value: 40s}, {name: leader-elect-renew-deadline, value: 30s}`,
		`{name: unsafe-no-fsync, value: "true"}`, `{name: unsafe-no-fsync, value: "true"}, {name: election-timeout, value: "5000"}`,
	).Replace(config)

	l := &endpointLab{guide: guide{env: hub, sectionTimeout: 10 * time.Minute}, network: network, nodes: hosts.Nodes, dir: t.TempDir()}
	l.variables = fmt.Sprintf("cd %s; export KUBECONFIG=%s\n", l.dir, hub.Kubeconfig)
	for i, node := range l.nodes {
		l.writeFile(node, "/etc/kubeadm.yaml", config)
		l.writeFile(node, "/usr/local/sbin/kubeadm", string(wrapper))
		l.variables += fmt.Sprintf("CP%d=%s\n", i+1, node.IP())
	}
	l.variables += sshFunction(l.nodes...)
	return l
}

func (l *endpointLab) writeFile(h cluster.Host, path, text string) {
	l.t.Helper()
	_, err := cluster.Run(l.t.Context(), h, text, "install", "-D", "/dev/stdin", path)
	kubetest.Must(l.t, err)
}

func (l *endpointLab) open(page string) {
	text, err := os.ReadFile("docs/guides/" + page)
	kubetest.Must(l.t, err)
	l.text = string(text)
}

func (l *endpointLab) sh(script string) string {
	l.t.Helper()
	out, err := shellWithin(l.sectionTimeout, client, l.variables+"exec 2>&1\n"+script)
	kubetest.Must(l.t, err)
	return out
}

// waitForOutput waits until a command prints a text, whatever its exit code.
func (l *endpointLab) waitForOutput(command, text string) {
	l.t.Helper()
	var out string
	l.eventually(command+" prints "+text, func() error {
		out = l.sh(command + " || true")
		return contains("the output", out, text)
	})
	l.t.Logf("%s:\n%s", command, out)
}

const (
	explainEndpoint = "kubectl fairlead explain loadbalancer prod-us -n fairlead-system"
	hubStatus       = "kubectl fairlead status"
)

// steadyClient reads from prod-us ten times per second. Like a controller, it uses client-go and keeps its connection.
type steadyClient struct {
	mu       sync.Mutex
	sent     int
	failures []error
	// lastSuccess is when the last request succeeded, and longestOutage the longest time between two successes.
	lastSuccess   time.Time
	longestOutage time.Duration
}

func (l *endpointLab) startSteadyClient() *steadyClient {
	config, err := clientcmd.BuildConfigFromFlags("", filepath.Join(l.dir, "prod-us.kubeconfig"))
	kubetest.Must(l.t, err)
	config.Dial, config.QPS = client.Dial, -1
	api, err := kubernetes.NewForConfig(config)
	kubetest.Must(l.t, err)

	c := &steadyClient{lastSuccess: time.Now()}
	var running sync.WaitGroup
	l.t.Cleanup(running.Wait)
	running.Go(func() {
		for l.t.Context().Err() == nil {
			ctx, cancel := context.WithTimeout(l.t.Context(), 15*time.Second)
			c.record(api.RESTClient().Get().AbsPath("/api/v1/namespaces/default").Do(ctx).Error())
			cancel()
			time.Sleep(100 * time.Millisecond)
		}
	})
	return c
}

func (c *steadyClient) record(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.sent++
	if err != nil {
		c.failures = append(c.failures, fmt.Errorf("%s: %w", time.Now().Format(time.StampMilli), err))
		return
	}
	c.longestOutage = max(c.longestOutage, time.Since(c.lastSuccess))
	c.lastSuccess = time.Now()
}

// finishStep waits until a request succeeds, logs the results since the last call, and returns the failures.
func (l *endpointLab) finishStep(c *steadyClient, step string) (failures []error) {
	l.t.Helper()
	since := time.Now()
	l.eventually("the client works after "+step, func() error {
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.lastSuccess.Before(since) {
			return fmt.Errorf("%d requests have failed", len(c.failures))
		}

		l.t.Logf("%s: %d of %d requests failed, and the longest pause was %s", step, len(c.failures), c.sent, c.longestOutage.Round(100*time.Millisecond))
		failures = c.failures
		c.sent, c.failures, c.longestOutage = 0, nil, 0
		return nil
	})
	return failures
}

// TestEndpointWithoutClusterAPI follows the guide through the life of a cluster with three control plane nodes.
func TestEndpointWithoutClusterAPI(t *testing.T) {
	l := newEndpointLab(t, 4)
	l.open("control-plane-kubeadm.md")

	// The pool's first address belongs to another host, and must not end up in the cluster's certificates.
	taken := netip.MustParseAddr("10.77.0.200")
	l.on(client, "ip address add "+taken.String()+"/32 dev eth0")
	started := time.Now()
	out := l.run("Create the endpoint")
	t.Logf("creating the endpoint took %s", time.Since(started).Round(100*time.Millisecond))
	endpoint := l.kubectl("-n fairlead-system get lb prod-us -o jsonpath='{.status.addresses[0].value}'") + ":6443"
	if strings.HasPrefix(endpoint, taken.String()) {
		t.Fatalf("the endpoint has the address %s of another host", taken)
	}
	kubetest.Must(t, contains("the output", out, "kubeadm init --control-plane-endpoint "+endpoint))
	kubetest.Must(t, contains("the output", out, "Production needs a separate pool"))

	l.variables += "ENDPOINT=" + endpoint + "\n"
	l.run("Create the cluster")
	l.waitForOutput(explainEndpoint, "3 of 3 targets")
	l.run("Check the API servers")
	l.run("Join the cluster")

	api := l.startSteadyClient()
	l.run("Replace a node")
	if failures := l.finishStep(api, "the replacement"); len(failures) > 0 {
		t.Errorf("requests failed: %v", failures)
	}

	t.Log("The endpoint outlives the Tenant.")
	l.sh("kubectl fairlead leave prod-us --tenant-kubeconfig prod-us.kubeconfig")
	l.waitForOutput(explainEndpoint, "3 of 3 targets")
	if failures := l.finishStep(api, "leaving"); len(failures) > 0 {
		t.Errorf("requests failed: %v", failures)
	}

	t.Log("One API server loses etcd.")
	broken := l.nodes[1]
	l.on(broken, "nft 'table inet test { chain output { type filter hook output priority 0; ip daddr 127.0.0.1 tcp dport 2379 reject with tcp reset; }; }'")
	// The API server waits as long for etcd as the proxy waits for the API server, so either can give up first.
	const withCause = ` | sed -E 's/status 500, failed checks: etcd|reading the response: timed out/CAUSE/'`
	l.waitForOutput(hubStatus+withCause, broken.IP().String()+" from hub-1 (CAUSE")
	l.waitForOutput(explainEndpoint+withCause, broken.IP().String()+" unhealthy: hub-1 HTTPS:6443/readyz CAUSE")
	l.on(broken, "nft delete table inet test")

	t.Log("One API server refuses anonymous requests.")
	l.on(broken, "sed -i '/- kube-apiserver/a\\    - --anonymous-auth=false' /etc/kubernetes/manifests/kube-apiserver.yaml")
	l.waitForOutput(hubStatus, "cannot tell whether the API server "+broken.IP().String()+" is ready (status 401)")

	const deleteEndpoint = "kubectl fairlead endpoint delete prod-us"
	l.fails(deleteEndpoint, "it has healthy API servers")
	l.sh(deleteEndpoint + " --force")
	if left := l.kubectl("get lb,targetgroups -n fairlead-system -o name"); left != "" {
		t.Errorf("these objects remain: %s", left)
	}
	if _, err := shell(client, l.variables+"kubectl --kubeconfig prod-us.kubeconfig get --raw /version --request-timeout=3s"); err == nil {
		t.Error("the cluster still answers at the deleted endpoint")
	}
}
