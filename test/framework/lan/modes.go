package lan

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"net/http"
	"strings"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/dataplane/layer7/envoy"
	"fairlead.dev/fairlead/test/framework/envoytest"
	"fairlead.dev/fairlead/test/framework/netns"
	"fairlead.dev/fairlead/test/framework/testkit"
	"fairlead.dev/fairlead/test/framework/traffic"
)

// envoyGroup is the group in the manifests. Tunnels admit Envoy by it, and faults recognize Envoy's sockets.
const envoyGroup = envoy.UserID

// routeObjects takes a name and the address of a target. As with node ports, the health check uses another
// port than the requests.
const routeObjects = `{kind: TargetGroup, metadata: {name: %[1]s, namespace: default, labels: {route: %[1]s}}, ` +
	`spec: {healthCheck: {type: TCP, port: 8081}, targets: [{name: backend, uid: backend, addresses: [%[2]s]}]}}` + "\n" +
	`{apiVersion: cluster.x-k8s.io/v1beta1, kind: LoadBalancer, metadata: {name: %[1]s, namespace: default}, ` +
	`spec: {className: layer2, ports: [{name: http, port: 80, protocol: TCP, mode: HTTP}]}}` + "\n" +
	`{kind: Route, metadata: {name: %[1]s, namespace: default}, spec: {className: layer2, loadBalancer: %[1]s, ` +
	`virtualHosts: [{rules: [{backend: web}]}], backends: [{name: web, selector: {route: %[1]s}, port: 8080}]}}`

// ExposeRoute is like Expose, for a Route and a LoadBalancer with the same name. target is an address of the Target.
func (l *Lab) ExposeRoute(ctx context.Context, from *netns.Namespace, name, target string) ([]traffic.Route, error) {
	return l.expose(ctx, from, name, fmt.Sprintf(routeObjects, name, target))
}

// Modes has a route from the Remote client for each way of forwarding. Each has the name of its LoadBalancer.
type Modes struct{ NAT, Direct, ProxyProtocol, HTTP traffic.Route }

// All returns the four routes.
func (m Modes) All() []traffic.Route {
	return []traffic.Route{m.NAT, m.Direct, m.ProxyProtocol, m.HTTP}
}

// ExposeModes adds three nodes and creates the Modes. The targets of NAT and Direct are the first two nodes.
func (l *Lab) ExposeModes(ctx context.Context) (Modes, error) {
	if err := l.AddNodes(ctx, 3); err != nil {
		return Modes{}, err
	}
	if err := l.SetNodes(ctx, Nodes{Serving: []int{1, 2}}); err != nil {
		return Modes{}, err
	}

	const class = "className: layer2"
	var m Modes
	for _, mode := range []struct {
		route          *traffic.Route
		name, manifest string
	}{
		{&m.NAT, "nat", nodesLoadBalancer("nat", clusterv1.ForwardingNAT, class)},
		{&m.Direct, "direct", nodesLoadBalancer("direct", clusterv1.ForwardingDirect, class)},
		{&m.ProxyProtocol, "proxied", strings.Replace(LoadBalancer("proxied", class+", proxyProtocol: V1"), "8080", "8081", 1)},
		{&m.HTTP, "http", fmt.Sprintf(routeObjects, "http", "10.2.0.50")},
	} {
		routes, err := l.expose(ctx, l.Remote, mode.name, mode.manifest)
		if err != nil {
			return Modes{}, fmt.Errorf("exposing %s: %w", mode.name, err)
		}
		*mode.route = routes[0]
		mode.route.Name = mode.name
	}
	return m, nil
}

// FailRemoteClient makes all connections of the Remote client to the Modes fail. It affects no other host.
func (l *Lab) FailRemoteClient(m Modes) (repair func() error, _ error) {
	faults := map[*netns.Namespace]Fault{l.Router: RepliesLost(m.NAT, m.ProxyProtocol, m.HTTP)}
	for _, node := range l.NodeHosts {
		faults[node] = AsymmetricRoute()
	}
	for host, fault := range faults {
		if _, err := Shell(host, fault.Cause); err != nil {
			return nil, err
		}
	}

	return func() error {
		for host, fault := range faults {
			if _, err := Shell(host, fault.Repair); err != nil {
				return err
			}
		}
		return nil
	}, nil
}

// MixedClients opens five connections per second to the address of r. A third of them come from the
// Remote client, and the others from the Router. Its routes are named "remote" and "near".
func (l *Lab) MixedClients(r traffic.Route) traffic.Service {
	remote, near := From(l.Remote, r), From(l.Router, r)
	remote.Name, near.Name = "remote", "near"
	return traffic.Service{Name: r.Name, Routes: []traffic.Route{remote, near, near}, Rate: 5}
}

func (l *Lab) startEnvoy(host *netns.Namespace, runtimeDir string) (*testkit.Process, error) {
	c, err := envoytest.Command("envoy-"+host.Name(), l.Dir, runtimeDir, envoytest.Options{Supervisor: l.Binary, MemoryBytes: l.options.EnvoyMemory})
	if err != nil {
		return nil, err
	}
	args := []string{fmt.Sprint("--regid=", envoyGroup), "--keep-groups", "--pdeathsig=keep", c.Path}
	return l.Run(host, c.Name, "setpriv", append(args, c.Args...)...)
}

// serveProxyProtocol answers HTTP requests with a PROXY protocol version 1 header on port 8081 of the Target.
func (l *Lab) serveProxyProtocol() error {
	return l.serve(l.Target, "tcp4", "0.0.0.0:8081", answerProxied)
}

func answerProxied(conn net.Conn) {
	conn.SetDeadline(time.Now().Add(traffic.Timeout))

	r := bufio.NewReader(conn)
	if header, err := r.ReadString('\n'); err != nil || !strings.HasPrefix(header, "PROXY ") {
		return
	}
	if _, err := http.ReadRequest(r); err == nil {
		fmt.Fprint(conn, "HTTP/1.0 200 OK\r\n\r\n"+`{"cluster": "lan", "pod": "target"}`)
	}
}
