//go:build long

package kernel_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/netip"
	"os"
	"strings"
	"testing"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/test/framework/fleet"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/lan"
	"fairlead.dev/fairlead/test/framework/netns"
	"fairlead.dev/fairlead/test/framework/poll"
	"fairlead.dev/fairlead/test/framework/testkit"
	"fairlead.dev/fairlead/test/framework/traffic"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const serviceManifest = `
apiVersion: v1
kind: Service
metadata: {name: %s, namespace: default}
spec:
  type: LoadBalancer
  loadBalancerClass: fairlead.dev/edge
  ipFamilyPolicy: RequireDualStack
  selector: {app: web}
  ports: [{name: tcp, port: 80, targetPort: 8080}, {name: udp, protocol: UDP, port: 80, targetPort: 8080}]
  %s`

// guest is the network inside the virtual machine. Each node runs a proxy, as with the chart's defaults.
//
//	client ── switch ─┬─ node-1 ── web-1
//	                  └─ node-2 ── web-2
//
// The nodes' subnet, 10.1.0.0/24, is untagged. The client and the load balancers have addresses only
// in VLAN 100, which is 10.3.0.0/24. The IPv6 addresses have the form fd03::1.
type guest struct {
	settings
	api            client.Client
	network        *netns.Network
	fabric, client *netns.Namespace
	nodes          map[node]*netns.Namespace
	proxies        []*testkit.Process
}

// testNodes runs in the guest.
func testNodes(t *testing.T, settingsPath string) {
	g := startNodes(t, settingsPath)
	t.Run("VLAN", g.testVLAN)
	t.Run("IPVS", g.testIPVS)
}

// testVLAN moves the addresses to each node. It uses Pod targets, which need no kube-proxy.
func (g *guest) testVLAN(t *testing.T) {
	routes := g.expose(t, "pods", "allocateLoadBalancerNodePorts: false")
	for _, move := range []struct{ from, to node }{{1, 2}, {2, 1}} {
		t.Run("to "+move.to.name(), func(t *testing.T) {
			proxy := &v1alpha1.Proxy{ObjectMeta: metav1.ObjectMeta{Name: move.from.name()}}
			kubetest.Update(t, g.api, proxy, func(p *v1alpha1.Proxy) { p.Spec.Draining = true })
			defer kubetest.Update(t, g.api, proxy, func(p *v1alpha1.Proxy) { p.Spec.Draining = false })

			// The client is idle, so only an unsolicited announcement can update its neighbor entries.
			for _, r := range routes {
				waitForOutput(t, g.client, "ip neighbor show dev vlan100 to "+r.Name, vlanMAC(int(move.to)))
			}
			waitForAllPods(t, routes)
		})
	}
}

// testIPVS sends traffic to the node ports of the proxy's own node and of the other node.
func (g *guest) testIPVS(t *testing.T) {
	shell(t, g.fabric, "/modprobe --all ip_vs ip_vs_rr dummy")
	for n, host := range g.nodes {
		kubetest.StartProcess(t, testkit.Command{Name: "kube-proxy on " + n.name(), Host: host, Path: g.Kube, Args: []string{
			"kube-proxy", "--proxy-mode=ipvs", "--conntrack-max-per-core=0", "--ipvs-sync-period=5m",
			"--hostname-override=" + n.name(), "--cluster-cidr=" + podCIDRs, "--kubeconfig=" + g.KubeProxyKubeconfig,
		}})
	}
	for _, host := range g.nodes {
		waitForOutput(t, host, "cat /proc/net/ip_vs", "TCP")
	}

	for _, policy := range []string{"Cluster", "Local"} {
		t.Run(policy, func(t *testing.T) { g.expose(t, strings.ToLower(policy), "externalTrafficPolicy: "+policy) })
	}

	// A node would answer ARP requests for every load balancer address that kube-proxy assigned to it.
	for n, host := range g.nodes {
		out := shell(t, host, "ip -brief address show dev kube-ipvs0")
		if strings.Contains(out, "10.3.0.") || strings.Contains(out, "fd03::") {
			t.Errorf("kube-proxy assigned a load balancer address to %s: %s", n.name(), out)
		}
	}
}

func startNodes(t *testing.T, settingsPath string) *guest {
	g := &guest{network: netns.New(), nodes: map[node]*netns.Namespace{}}
	t.Cleanup(g.network.Close)
	text, err := os.ReadFile(settingsPath)
	kubetest.Must(t, err)
	kubetest.Must(t, json.Unmarshal(text, &g.settings))
	g.relayAPIServer(t, net.Listen)
	g.api = kubetest.Client(t, kubetest.Config(t, g.AdminKubeconfig))

	g.fabric = g.network.Namespace("switch")
	g.fabric.Bridge("br0")
	g.client = g.addHost(t, "client", 99)
	for n := node(1); n <= nodeCount; n++ {
		g.addNode(t, n)
		g.startPod(t, n)
	}

	for n, host := range g.nodes {
		g.relayAPIServer(t, host.Listen)
		proxy := kubetest.StartProcess(t, testkit.Command{Name: "proxy on " + n.name(), Host: host, Path: g.Fairlead, Args: []string{
			"proxy", "--pool=edge", "--dataplane=nftables", "--http-dataplane=builtin", "--metrics-address=127.0.0.1:9443",
			"--name=" + n.name(), "--kubeconfig=" + g.ProxyKubeconfigs[n], "--state-dir=" + t.TempDir(),
		}})
		g.proxies = append(g.proxies, proxy)
	}
	return g
}

func (g *guest) relayAPIServer(t *testing.T, listen func(network, address string) (net.Listener, error)) {
	listener, err := listen("tcp", g.APIServer.String())
	kubetest.Must(t, err)
	relay := fleet.NewRelay(listener, g.Relay)
	t.Cleanup(relay.Close)
}

// addHost connects a host to the switch. Its addresses in the VLAN end in number.
func (g *guest) addHost(t *testing.T, name string, number int) *netns.Namespace {
	host := g.network.Namespace(name)
	g.fabric.Link(name, host, "eth0")
	g.fabric.AddToBridge("br0", name)
	kubetest.Must(t, g.network.Err())

	shell(t, host, "ip link add link eth0 name vlan100 address "+vlanMAC(number)+" type vlan id 100")
	host.Up("vlan100")
	host.Address("vlan100", fmt.Sprintf("10.3.0.%d/24", number), fmt.Sprintf("fd03::%d/64", number))
	return host
}

func vlanMAC(number int) string { return fmt.Sprintf("02:00:00:00:00:%02d", number) }

func (g *guest) addNode(t *testing.T, n node) {
	host := g.addHost(t, n.name(), int(n))
	host.Address("eth0", n.ip4()+"/24", n.ip6()+"/64")
	host.Sysctl("ipv4/ip_forward", "1")
	host.Sysctl("ipv6/conf/all/forwarding", "1")
	for other := node(1); other <= nodeCount; other++ {
		if other != n {
			host.Route(other.podIP4()+"/32", other.ip4())
			host.Route(other.podIP6()+"/128", other.ip6())
		}
	}
	g.nodes[n] = host
}

func (g *guest) startPod(t *testing.T, n node) {
	gateway4 := netip.MustParseAddr(n.podIP4()).Prev().String()
	gateway6 := netip.MustParseAddr(n.podIP6()).Prev().String()
	pod := g.network.Namespace(n.podName())
	g.nodes[n].Link("pod0", pod, "eth0")
	g.nodes[n].Address("pod0", gateway4+"/24", gateway6+"/64")
	pod.Address("eth0", n.podIP4()+"/24", n.podIP6()+"/64")
	pod.Route("0.0.0.0/0", gateway4)
	pod.Route("::/0", gateway6)
	kubetest.Must(t, g.network.Err())

	kubetest.StartProcess(t, testkit.Command{
		Name: n.podName(),
		Host: pod,
		Path: g.TestPod,
		Args: []string{"serve"},
		Env:  []string{"HOSTNAME=" + n.podName()},
	})
}

// expose creates a dual-stack Service, and returns a route to each address once all Pods answer there.
func (g *guest) expose(t *testing.T, name, spec string) []traffic.Route {
	t.Helper()
	return g.exposeService(t, kubetest.Parse(t, fmt.Sprintf(serviceManifest, name, spec)))
}

func (g *guest) exposeService(t *testing.T, manifest client.Object) (routes []traffic.Route) {
	t.Helper()
	kubetest.Must(t, g.api.Create(t.Context(), manifest))

	service := &corev1.Service{}
	eventually(t, "Service "+manifest.GetName()+" to be programmed", func(ctx context.Context) error {
		if err := g.api.Get(ctx, client.ObjectKeyFromObject(manifest), service); err != nil {
			return err
		}
		if len(service.Status.LoadBalancer.Ingress) != 2 {
			return fmt.Errorf("want two addresses in %+v", service.Status)
		}
		return kubetest.CheckCondition(service.Status.Conditions, "fairlead.dev/Programmed", metav1.ConditionTrue, "")
	})

	dial := func(ctx context.Context, network, address string) (net.Conn, error) {
		return g.client.Dial(ctx, net.Dialer{}, network, address)
	}
	for _, ingress := range service.Status.LoadBalancer.Ingress {
		address := netip.AddrPortFrom(netip.MustParseAddr(ingress.IP), 80)
		routes = append(routes, traffic.Route{Name: ingress.IP, Address: address, Dial: dial})
	}
	waitForAllPods(t, routes)
	return routes
}

func waitForAllPods(t *testing.T, routes []traffic.Route) {
	t.Helper()
	for _, r := range routes {
		eventually(t, "all Pods to answer at "+r.Name, func(ctx context.Context) error { return checkAllPods(ctx, r) })
	}
}

// checkAllPods sends 30 requests each over TCP and UDP. All must succeed, and every Pod must get some.
func checkAllPods(ctx context.Context, r traffic.Route) error {
	tcp, udp := map[string]int{}, map[string]int{}
	for i := range 30 {
		answer, err := r.Request(ctx, "/")
		if err != nil {
			return fmt.Errorf("TCP request %d, after answers from %v: %w", i, tcp, err)
		}
		tcp[answer.Pod]++

		flow, err := r.OpenFlow(ctx)
		if err != nil {
			return err
		}
		answer, err = flow.Request(ctx, "ping")
		flow.Close()
		if err != nil {
			return fmt.Errorf("UDP request %d, after answers from %v: %w", i, udp, err)
		}
		udp[answer.Pod]++
	}

	if len(tcp) != nodeCount || len(udp) != nodeCount {
		return fmt.Errorf("got TCP answers from %v and UDP answers from %v, want %d Pods", tcp, udp, nodeCount)
	}
	return nil
}

func shell(t *testing.T, host *netns.Namespace, script string) string {
	t.Helper()
	out, err := lan.Shell(host, script)
	kubetest.Must(t, err)
	return out
}

func waitForOutput(t *testing.T, host *netns.Namespace, script, want string) {
	t.Helper()
	eventually(t, fmt.Sprintf("%q to print %q on %s", script, want, host.Name()), func(context.Context) error {
		if out := shell(t, host, script); !strings.Contains(out, want) {
			return fmt.Errorf("output:\n%s", out)
		}
		return nil
	})
}

// eventually polls rarely, because each attempt competes with the proxies for the emulated CPU.
func eventually(t *testing.T, what string, check func(context.Context) error) {
	t.Helper()
	poll.Every(t, 2*time.Second, 8*time.Minute, what, check)
}
