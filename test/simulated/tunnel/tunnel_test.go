//go:build e2e

package tunnel_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http/cookiejar"
	"slices"
	"strings"
	"testing"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/lan"
	"fairlead.dev/fairlead/test/framework/poll"
	"fairlead.dev/fairlead/test/framework/testkit"
	"fairlead.dev/fairlead/test/framework/traffic"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const (
	closedPort = 8089
	// routedFloodThreshold is the number of incomplete handshakes that a tenant without a tunnel can have.
	routedFloodThreshold = 4096
)

type twoSites struct {
	*fixture
	east, west *lan.Site
}

func TestTunnel(t *testing.T) {
	t.Parallel()
	base := start(t, nil, "east", "west")
	f := twoSites{fixture: base, east: base.sites[0], west: base.sites[1]}

	// Creating everything now lets the health checks run during the first subtests.
	for _, manifest := range []string{
		lan.Service("dual", lan.HTTPPort, "", lan.DualStack),
		lan.Service("sticky", lan.HTTPPort, "", "sessionAffinity: ClientIP"),
		lan.Service("proxied", lan.HTTPPort, "fairlead.dev/proxy-protocol: V1", ""),
		lan.Service("restricted", lan.HTTPPort, "", "loadBalancerSourceRanges: ["+lan.RemoteAddress+"/32]"),
		lan.Service("echo", lan.EchoPort, "", ""),
		lan.Service("half", lan.FirstPodPort, "", ""),
		lan.Service("closed", closedPort, "", ""),
		lan.Service("flooded", lan.CountedPort, "", ""),
		lan.Ingress("cookie", "/cookie", "nginx.ingress.kubernetes.io/affinity: cookie"),
	} {
		kubetest.Must(t, f.east.Apply(t.Context(), manifest))
	}

	f.run(t, "IdenticalAddresses", f.identicalAddresses)
	f.run(t, "IPv6Clients", f.ipv6Clients)
	f.run(t, "NoNodePorts", f.noNodePorts)
	f.run(t, "ClientIPAffinity", f.clientIPAffinity)
	f.run(t, "CookieAffinity", f.cookieAffinity)
	f.run(t, "ProxyProtocol", func(t *testing.T) { expectClientAddress(t, service(t, f.east, "proxied")) })
	f.run(t, "ForwardedFor", func(t *testing.T) { expectClientAddress(t, ingress(t, f.east, "shop")) })
	f.run(t, "SourceRanges", f.sourceRanges)
	f.run(t, "UnpublishedPort", func(t *testing.T) { expectUnreachable(t, f.fromProxies(t, f.east, lan.PrivatePort)...) })
	f.run(t, "LargeDatagrams", f.largeDatagrams)
	f.run(t, "SmallMTU", f.smallMTU)
	f.run(t, "SmallMTUWithoutICMP", f.smallMTUWithoutICMP)
	f.run(t, "LostNATMappings", f.lostNATMappings)
	f.run(t, "ConnectorRollout", f.connectorRollout)
	f.run(t, "ConnectorCrash", f.connectorCrash)
	f.run(t, "HealthChecks", f.healthChecks)
	f.run(t, "ClosedPort", f.closedPort)
	f.run(t, "SYNFlood", f.synFlood)
	f.run(t, "BlockedUDP", f.blockedUDP)
	f.run(t, "Suspension", f.suspension)
	f.run(t, "RestartWithoutHub", f.restartWithoutHub)
}

type requestFunc func(ctx context.Context, path string) (traffic.Response, error)

func overUDP(r traffic.Route) requestFunc {
	return func(ctx context.Context, text string) (traffic.Response, error) {
		flow, err := r.OpenFlow(ctx)
		if err != nil {
			return traffic.Response{}, err
		}
		defer flow.Close()
		return flow.Request(ctx, text)
	}
}

// waitForPods waits until 30 requests in a row succeed and reach the given number of Pods. A response from
// another Site fails the test at once.
func waitForPods(t *testing.T, s *lan.Site, want int, what string, request requestFunc) {
	t.Helper()
	poll.Eventually(t, timeout, fmt.Sprintf("%s to reach %d Pods of %s", what, want, s.Name), func(ctx context.Context) error {
		pods := map[string]int{}
		for range 30 {
			response, err := request(ctx, "/")
			if err != nil {
				return err
			}
			if response.Cluster != s.Name {
				t.Fatalf("%s for %s reached %+v", what, s.Name, response.Identity)
			}
			pods[response.Pod]++
		}
		if len(pods) != want {
			return fmt.Errorf("reached %v", pods)
		}
		return nil
	})
}

func (f twoSites) identicalAddresses(t *testing.T) {
	for _, s := range f.sites {
		web := service(t, s, "web")
		waitForPods(t, s, 2, "TCP", web.Request)
		waitForPods(t, s, 2, "UDP", overUDP(web))
		shop := ingress(t, s, "shop")
		waitForPods(t, s, 2, "HTTP", shop.Request)
	}
}

func (f twoSites) ipv6Clients(t *testing.T) {
	routes, err := f.east.ServiceRoutes(t.Context(), "dual")
	kubetest.Must(t, err)
	for _, r := range routes {
		waitForPods(t, f.east, 2, "TCP to "+r.Name, r.Request)
		waitForPods(t, f.east, 2, "UDP to "+r.Name, overUDP(r))
	}
}

func (f twoSites) noNodePorts(t *testing.T) {
	waitForResponses(t, ingress(t, f.east, "shop"))
	services := &corev1.ServiceList{}
	kubetest.Must(t, f.east.API.List(t.Context(), services))
	for _, s := range services.Items {
		if s.Spec.Type == corev1.ServiceTypeNodePort {
			t.Errorf("the agent created the NodePort Service %s/%s", s.Namespace, s.Name)
		}
	}

	groups := &v1alpha1.TargetGroupList{}
	kubetest.Must(t, f.API.List(t.Context(), groups, client.InNamespace(f.east.Name)))
	for _, g := range groups.Items {
		for _, target := range g.Spec.Targets {
			if !slices.ContainsFunc(f.east.Pods, func(p *lan.Pod) bool { return p.Address == target.TunneledAddress }) {
				t.Errorf("TargetGroup %s has %+v, want only tunneled Pods", g.Name, target)
			}
		}
	}
}

func (f twoSites) clientIPAffinity(t *testing.T) {
	sticky := service(t, f.east, "sticky")
	waitForPods(t, f.east, 1, "one client", sticky.Request)
}

func (f twoSites) cookieAffinity(t *testing.T) {
	url := fmt.Sprintf("http://%s/cookie", ingress(t, f.east, "cookie").Address)
	browser := lan.HTTPClient(f.Remote)
	request := func(context.Context, string) (traffic.Response, error) {
		var answer traffic.Response
		response, err := browser.Get(url)
		if err != nil {
			return answer, err
		}
		defer response.Body.Close()
		if err := json.NewDecoder(response.Body).Decode(&answer); err != nil {
			return answer, fmt.Errorf("status %s: %w", response.Status, err)
		}
		return answer, nil
	}
	waitForPods(t, f.east, 2, "requests without a cookie", request)

	jar, err := cookiejar.New(nil)
	kubetest.Must(t, err)
	browser.Jar = jar
	waitForPods(t, f.east, 1, "requests with a cookie", request)
}

func expectClientAddress(t *testing.T, r traffic.Route) {
	waitForResponses(t, r)
	response, err := r.Request(t.Context(), "/")
	kubetest.Must(t, err)
	if response.Client != lan.RemoteAddress {
		t.Errorf("the Pod got the client address %q, want %s", response.Client, lan.RemoteAddress)
	}
}

func (f twoSites) sourceRanges(t *testing.T) {
	restricted := service(t, f.east, "restricted")
	waitForResponses(t, restricted, lan.From(f.Router, service(t, f.east, "web")))

	// A neighbor of the proxies can also send packets for an alias to them.
	alias, err := f.east.AliasRoute(t.Context(), f.Router, lan.HTTPPort)
	kubetest.Must(t, err)
	route := alias.Address.Addr().String() + " via 10.1.0.11"
	inject(t, f.Router, lan.Fault{Cause: "ip route add " + route, Repair: "ip route delete " + route})
	expectUnreachable(t, lan.From(f.Router, restricted), alias)
}

func (f twoSites) dialEcho(t *testing.T, network string) (conn net.Conn) {
	t.Helper()
	r := service(t, f.east, "echo")
	poll.Eventually(t, timeout, "a connection to "+r.Name, func(ctx context.Context) (err error) {
		conn, err = r.Dial(ctx, network, r.Address.String())
		return err
	})
	t.Cleanup(func() { conn.Close() })
	return conn
}

// echo sends random data, and expects it back.
func echo(conn net.Conn, size int, limit time.Duration) error {
	sent, received := make([]byte, size), make([]byte, size)
	rand.Read(sent)
	conn.SetDeadline(time.Now().Add(limit))

	written := make(chan error, 1)
	go func() {
		_, err := conn.Write(sent)
		written <- err
	}()
	n, readErr := io.ReadFull(conn, received)
	if err := errors.Join(readErr, <-written); err != nil {
		return fmt.Errorf("received %d of %d bytes: %w", n, size, err)
	}
	if !bytes.Equal(sent, received) {
		return errors.New("received other data than was sent")
	}
	return nil
}

func (f twoSites) largeDatagrams(t *testing.T) {
	for _, size := range []int{1200, 1400, 8000, 30000} {
		poll.Eventually(t, timeout, fmt.Sprintf("an echo of %d bytes", size), func(context.Context) error {
			return echo(f.dialEcho(t, "udp"), size, traffic.Timeout)
		})
	}
}

// limitMTU lowers the MTU of the path between the proxies and the east Site, in both directions.
func (f twoSites) limitMTU(t *testing.T, mtu int) {
	const script = "for link in connector-0 connector-1; do ip route change $(ip -4 route show dev $link | cut -d' ' -f1) " +
		"dev $link mtu %[1]d; done; ip route change default via 10.3.0.1 mtu %[1]d"
	inject(t, f.east.NAT, lan.Fault{Cause: fmt.Sprintf(script, mtu), Repair: fmt.Sprintf(script, 1500)})

	// The hosts must not know the path's MTU from an earlier subtest.
	t.Cleanup(func() {
		for _, p := range f.Proxies {
			shell(t, p.Host, "ip route flush cache")
		}
		for _, c := range f.east.Connectors {
			shell(t, c.Host, "ip route flush cache")
		}
	})
}

func (f twoSites) smallMTU(t *testing.T) {
	f.limitMTU(t, 1280)
	kubetest.Must(t, echo(f.dialEcho(t, "tcp"), 1<<20, timeout))
}

func (f twoSites) smallMTUWithoutICMP(t *testing.T) {
	f.limitMTU(t, 1340) // The tunnel's MTU and the headers of WireGuard over IPv4.
	inject(t, f.east.NAT, lan.Firewall("postrouting", "meta l4proto icmp drop"))
	inject(t, f.Remote, lan.Firewall("input", "meta l4proto icmp drop"))
	shell(t, f.Remote, "ip route flush cache")
	kubetest.Must(t, echo(f.dialEcho(t, "tcp"), 1<<20, timeout))
}

func (f twoSites) lostNATMappings(t *testing.T) {
	conn := f.dialEcho(t, "tcp")
	kubetest.Must(t, echo(conn, 100, timeout))
	shell(t, f.east.NAT, "conntrack -D -p udp")
	kubetest.Must(t, echo(conn, 100, timeout))
}

// connectorRollout does not wait for Envoy's pooled connections. TestTunnelMaintenance does.
func (f twoSites) connectorRollout(t *testing.T) {
	routes := append(f.fromProxies(t, f.west, lan.HTTPPort), service(t, f.west, "web"))
	expectNoFailures(t, routes, func(ctx context.Context) error { return f.west.RollOut(ctx, 5*time.Second) })
}

func (f twoSites) connectorCrash(t *testing.T) {
	web := service(t, f.west, "web")
	for _, c := range f.west.Connectors {
		kill(t, c.Process)
		waitForPods(t, f.west, 2, "TCP without "+c.Name(), web.Request)
		waitForPods(t, f.west, 2, "UDP without "+c.Name(), overUDP(web))
		kubetest.Must(t, c.Start())
		kubetest.Must(t, f.west.WaitForTunnel(t.Context()))
	}
}

// healthChecks relies on nftables not retrying: each connection to the second Pod would fail.
func (f twoSites) healthChecks(t *testing.T) {
	half := service(t, f.east, "half")
	waitForPods(t, f.east, 1, "connections to a port that one Pod has closed", half.Request)
}

func (f twoSites) closedPort(t *testing.T) {
	closed := service(t, f.east, "closed")
	poll.Eventually(t, timeout, "connections to be refused", func(ctx context.Context) error {
		for range 30 {
			if _, err := closed.Request(ctx, "/"); traffic.KindOf(err) != traffic.FailureRefused {
				return fmt.Errorf("got the error %v", err)
			}
		}
		return nil
	})

	// Sockets that failed to connect appear only among a process's files.
	for _, c := range f.east.Connectors {
		poll.Eventually(t, timeout, c.Name()+" to close its sockets", func(context.Context) error {
			open := strings.Count(shell(t, c.Host, fmt.Sprintf("ls -l /proc/%d/fd || true", c.PID())), "socket:")
			inUse := strings.Count(shell(t, c.Host, "ss -Htuanp"), fmt.Sprintf("pid=%d,", c.PID()))
			if open-inUse >= 10 {
				return fmt.Errorf("%d sockets are open, and %d in use", open, inUse)
			}
			return nil
		})
	}
}

func (f twoSites) synFlood(t *testing.T) {
	flooded := service(t, f.east, "flooded")
	waitForResponses(t, flooded)
	connections := func() int { return int(f.east.Pods[0].Connections.Load() + f.east.Pods[1].Connections.Load()) }

	poll.Eventually(t, timeout, "the flood to stop reaching the Pods", func(ctx context.Context) error {
		before := connections()
		sent, err := f.Flood(ctx, time.Second, flooded, flooded, flooded)
		if err != nil {
			return err
		}
		reached := connections() - before
		t.Logf("%d SYNs caused %d connections to Pods", sent, reached)
		if reached >= sent/10 {
			return errors.New("the flood reaches the Pods")
		}
		return nil
	})
	if total := connections(); total >= routedFloodThreshold {
		t.Errorf("the Pods got %d connections before the protection started", total)
	}
	waitForResponses(t, flooded, service(t, f.east, "web"), service(t, f.west, "web"))
}

func (f twoSites) blockedUDP(t *testing.T) {
	inject(t, f.west.NAT, lan.Firewall("forward", "oifname wan0 meta l4proto udp drop"))
	f.waitForBlockedUDPCondition(t, f.west)
	kubetest.Must(t, f.east.WaitForTunnel(t.Context()))
	waitForResponses(t, service(t, f.east, "web"))
}

func (f twoSites) suspension(t *testing.T) {
	// The routes from the proxies bypass the load balancer, so they show that the tunnel itself is cut.
	routes := append(f.fromProxies(t, f.west, lan.HTTPPort), service(t, f.west, "web"))
	tenant, err := f.west.Tenant(t.Context())
	kubetest.Must(t, err)
	suspend := func(value bool) {
		patch := client.RawPatch(types.MergePatchType, fmt.Appendf(nil, `{"spec":{"suspend":%t}}`, value))
		kubetest.Must(t, f.API.Patch(context.Background(), tenant, patch))
	}

	suspend(true)
	t.Cleanup(func() { suspend(false) })
	poll.Eventually(t, timeout, "the tunnel to be cut", func(ctx context.Context) error { return checkUnreachable(ctx, routes) })
	waitForResponses(t, service(t, f.east, "web"))

	suspend(false)
	waitForResponses(t, routes...)
}

// restartWithoutHub restarts only the east Site, so the west Site must notice the proxies' restart by itself.
func (f twoSites) restartWithoutHub(t *testing.T) {
	var routes []traffic.Route
	for _, s := range f.sites {
		routes = append(routes, f.fromProxies(t, s, lan.HTTPPort)...)
		routes = append(routes, service(t, s, "web"), ingress(t, s, "shop"))
	}
	kubetest.Must(t, f.Hub.StopAPIServer(t.Context()))
	t.Cleanup(func() { kubetest.Must(t, f.Hub.StartAPIServer(context.Background())) })

	tenantProcesses := []*testkit.Process{f.east.Agent, f.east.Connectors[0].Process, f.east.Connectors[1].Process}
	for _, p := range tenantProcesses {
		kill(t, p)
	}
	for _, p := range f.Proxies {
		stopping, cancel := context.WithTimeout(t.Context(), timeout)
		err := p.Restart(stopping)
		cancel()
		kubetest.Must(t, err)
	}
	for _, p := range tenantProcesses {
		kubetest.Must(t, p.Start())
	}
	waitForResponses(t, routes...)
}
