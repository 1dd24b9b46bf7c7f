package lan

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/config/rbac"
	"fairlead.dev/fairlead/internal/model/tunneladdr"
	"fairlead.dev/fairlead/test/framework/fleet"
	"fairlead.dev/fairlead/test/framework/netns"
	"fairlead.dev/fairlead/test/framework/testkit"
	"fairlead.dev/fairlead/test/framework/traffic"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const (
	connectorUser = 65532

	siteNodeName = "node"

	natRules = `nft 'table ip site {
	chain postrouting { type nat hook postrouting priority 100; oifname wan0 masquerade fully-random; }
	chain firewall { type filter hook prerouting priority 0; iifname wan0 ct state new drop; }
}'`
)

// Site is a tenant cluster with one Node and two Pods. Behind NAT, all Sites have the same Pod addresses, and
// the proxies reach them through a tunnel:
//
//	Router ── wan0 ── NAT ─┬─ the Pods web-0 and web-1    10.244.1.2 and 10.244.1.3
//	                       └─ a host for each connector   10.244.2.2 and 10.244.3.2
//
// The Node of a routed Site is on the proxies' subnet, and runs the real kube-proxy. The first such Site has the
// same Pod addresses, the second has 10.245.0.0/16, and so on.
type Site struct {
	Name string
	API  client.Client
	// A Site has either NAT or Node.
	NAT, Node, PodHost *netns.Namespace
	Pods               []*Pod
	Agent              *testkit.Process
	// HubLink and APILink are the Agent's connections to the hub and to its own cluster.
	HubLink, APILink *fleet.Relay
	Connectors       []*Connector
	Plane            *fleet.Cluster
	// Neighbor is the Site as the proxies' side of the Switch sees it.
	Neighbor Neighbor

	lab     *Lab
	options SiteOptions
	// number is the number of earlier routed Sites, or 0 behind NAT.
	number int
}

// podPrefixes returns the start of the IPv4 and the IPv6 addresses in a subnet of the Pods' network.
func (s *Site) podPrefixes(subnet int) (ipv4, ipv6 string) {
	return fmt.Sprintf("10.%d.%d.", 244+s.number, subnet), fmt.Sprintf("fd%d:%d::", 44+s.number, subnet)
}

func (s *Site) podCIDRs() (ipv4, ipv6 string) {
	return fmt.Sprintf("10.%d.0.0/16", 244+s.number), fmt.Sprintf("fd%d::/16", 44+s.number)
}

// nodeNumber returns the last part of the addresses of a routed Site's Node.
func (s *Site) nodeNumber() int { return 31 + s.number }

// SiteOptions configures a Site.
type SiteOptions struct {
	Name string
	// TargetType makes the Site a routed one. Without it, the Site has a tunnel.
	TargetType v1alpha1.TargetType
	// Classes lists the Tenant's classes, the default one first.
	Classes []string
	// DualStack gives the Pods IPv6 addresses too.
	DualStack bool
	// GatewayAPI installs the CRDs of Gateway API before the agent starts.
	GatewayAPI bool
	AgentFlags []string
	// ConnectorMemory scales the connectors' limits, but does not bound their heaps.
	ConnectorMemory int
	// ConnectionQuota is the Tenant's spec.quota.connections, unless it is 0.
	ConnectionQuota int
}

// Connector is a connector process without privileges, and its host.
type Connector struct {
	*testkit.Process
	Host *netns.Namespace
}

// TunnelOptions returns the options of a Lab for Sites.
func TunnelOptions() Options {
	return Options{Dataplane: "nftables", Proxies: 2, Envoy: true, ProxyFlags: []string{"--wireguard=userspace"}}
}

// AddSite starts a Site with a tunnel and joins it to the hub. It does not wait for the tunnel.
func (l *Lab) AddSite(ctx context.Context, name string, agentFlags ...string) (*Site, error) {
	return l.AddSiteWith(ctx, SiteOptions{Name: name, Classes: []string{"layer2"}, AgentFlags: agentFlags})
}

// AddSiteWith is like AddSite, with options.
func (l *Lab) AddSiteWith(ctx context.Context, o SiteOptions) (*Site, error) {
	s := &Site{Name: o.Name, lab: l, options: o}
	l.sites++
	connect, startForwarding := s.connectNAT, s.startConnectors
	if o.TargetType != "" {
		connect, startForwarding = s.connectNode, s.startKubeProxy
	}

	if err := connect(); err != nil {
		return nil, err
	}
	for _, start := range []func(context.Context) error{s.startCluster, s.startPods, s.startAgent, startForwarding} {
		if err := start(ctx); err != nil {
			return nil, err
		}
	}
	return s, nil
}

func (s *Site) connectNAT() error {
	hostNumber := 20 + s.lab.sites
	s.NAT = s.lab.network.Namespace(s.Name)
	s.lab.plug(s.NAT, "wan0", hostNumber)
	s.Neighbor = Neighbor{Port: RouterNeighbor().Port, Address: fmt.Sprint("10.3.0.", hostNumber)}
	forward(s.NAT)
	s.NAT.Route("0.0.0.0/0", "10.3.0.1")
	s.PodHost = s.addHost("pods", 1)
	if err := s.lab.network.Err(); err != nil {
		return err
	}
	_, err := Shell(s.NAT, natRules)
	return err
}

func (s *Site) connectNode() error {
	s.number = s.lab.routedSites
	s.lab.routedSites++
	podCIDR, podCIDR6 := s.podCIDRs()

	s.Node = s.lab.network.Namespace(s.Name)
	s.Neighbor = Neighbor{Port: s.lab.plug(s.Node, "lan0", s.nodeNumber())}
	forward(s.Node)
	s.Node.Route("0.0.0.0/0", "10.1.0.1")
	s.Node.Route("::/0", "fd01::1")
	s.PodHost = s.addHost("pods", 1)
	for _, p := range s.lab.Proxies {
		p.Host.Route(podCIDR, lanAddress(s.nodeNumber(), false).String())
		p.Host.Route(podCIDR6, lanAddress(s.nodeNumber(), true).String())
	}
	return s.lab.network.Err()
}

func (s *Site) addHost(name string, subnet int) *netns.Namespace {
	gateway, host := cmp.Or(s.NAT, s.Node), s.lab.network.Namespace(s.Name+"-"+name)
	prefix, prefix6 := s.podPrefixes(subnet)
	gateway.Link(name, host, "eth0")
	gateway.Address(name, prefix+"1/24")
	host.Address("eth0", prefix+"2/24")
	host.Route("0.0.0.0/0", prefix+"1")

	if s.options.DualStack {
		gateway.Address(name, prefix6+"1/64")
		host.Address("eth0", prefix6+"2/64")
		host.Route("::/0", prefix6+"1")
	}
	return host
}

func (s *Site) startKubeProxy(ctx context.Context) error {
	if _, err := s.lab.StartRelay(s.Node, s.Plane.APIServerAddress()); err != nil {
		return err
	}
	podCIDR, podCIDR6 := s.podCIDRs()
	cidrs := []netip.Prefix{netip.MustParsePrefix(podCIDR), netip.MustParsePrefix(podCIDR6)}
	return s.lab.startKubeProxy(ctx, s.Plane, testkit.KubeProxy{Node: siteNodeName, Host: s.Node, ClusterCIDRs: cidrs})
}

func (s *Site) startConnectors(ctx context.Context) error {
	for lane := range tunneladdr.Lanes {
		if err := s.startConnector(ctx, lane); err != nil {
			return err
		}
	}
	return nil
}

func (s *Site) startCluster(ctx context.Context) (err error) {
	o := testkit.Options{
		Name:      s.Name,
		DualStack: true,
		// The Node has no kubelet, so the node lifecycle controller would evict its Pods.
		Controllers: []string{"serviceaccount", "root-ca-publisher", "clusterrole-aggregation", "endpointslice"},
	}
	installers := []fleet.Installer{rbac.InstallTenant, rbac.InstallIngress, rbac.InstallTunnel}
	if s.options.GatewayAPI {
		installers = append(installers, testkit.InstallGatewayAPI)
	}

	s.Plane, err = s.lab.StartCluster(ctx, o, installers...)
	if err != nil {
		return err
	}
	s.API = s.Plane.API
	return nil
}

func (s *Site) startAgent(ctx context.Context) (err error) {
	reach, flags := "tunnel: true", append([]string{"--tunnel"}, s.options.AgentFlags...)
	if s.Node != nil {
		podCIDR, podCIDR6 := s.podCIDRs()
		reach = fmt.Sprintf(`targetType: %s, targetCIDRs: ["%s/32", "%s/128", %q, %q]`,
			s.options.TargetType, lanAddress(s.nodeNumber(), false), lanAddress(s.nodeNumber(), true), podCIDR, podCIDR6)
		flags = s.options.AgentFlags
	}
	if s.options.ConnectionQuota > 0 {
		reach += fmt.Sprintf(", quota: {connections: %d}", s.options.ConnectionQuota)
	}
	const tenant = `{kind: Tenant, metadata: {name: %s}, spec: {%s, classes: [%s], defaultClass: %s}}`
	classes := s.options.Classes
	if err := s.lab.Apply(ctx, fmt.Sprintf(tenant, s.Name, reach, strings.Join(classes, ", "), classes[0])); err != nil {
		return err
	}

	s.HubLink, err = s.lab.StartRelay(nil, s.lab.Hub.APIServerAddress())
	if err != nil {
		return err
	}
	s.APILink, err = s.lab.StartRelay(nil, s.Plane.APIServerAddress())
	if err != nil {
		return err
	}

	agent := fleet.Agent{Tenant: s.Name, Cluster: s.Plane, HubRelay: s.HubLink, ClusterRelay: s.APILink}
	command, err := s.lab.AgentCommand(ctx, agent, append([]string{"--ingress", "--metrics-address="}, flags...)...)
	if err != nil {
		return err
	}
	s.Agent, err = s.lab.StartProcess(command)
	return err
}

func (s *Site) startConnector(ctx context.Context, lane int) error {
	host := s.addHost(fmt.Sprint("connector-", lane), 2+lane)
	if _, err := s.lab.StartRelay(host, s.Plane.APIServerAddress()); err != nil {
		return err
	}

	kubeconfig, err := s.connectorKubeconfig(ctx)
	if err != nil {
		return err
	}
	process, err := s.lab.StartProcess(testkit.Command{
		Name: host.Name(),
		Host: host,
		Dir:  filepath.Dir(s.lab.Binary), // The user may lack access to the parent directories.
		Path: "setpriv",
		Args: []string{
			fmt.Sprint("--reuid=", connectorUser), fmt.Sprint("--regid=", connectorUser),
			"--clear-groups", "--bounding-set=-all", "--no-new-privs", "--pdeathsig=keep",
			"env", "GOMEMLIMIT=off", "./" + filepath.Base(s.lab.Binary), "connector", "--kubeconfig=" + kubeconfig,
			fmt.Sprint("--memory-limit=", s.options.ConnectorMemory),
			fmt.Sprint("--name=fairlead-connector-", lane), "--metrics-address=" + metricsAddress,
		},
	})
	if err != nil {
		return err
	}
	s.Connectors = append(s.Connectors, &Connector{Process: process, Host: host})
	return nil
}

// connectorKubeconfig writes a file outside the Lab's directory, which only root can read.
func (s *Site) connectorKubeconfig(ctx context.Context) (string, error) {
	path, err := s.Plane.ServiceAccountKubeconfig(ctx, v1alpha1.SystemNamespace, "fairlead-connector")
	if err != nil {
		return "", err
	}
	content, err := os.ReadFile(path)
	if err != nil {
		return "", err
	}

	file, err := os.CreateTemp("/tmp", "fairlead-connector-")
	if err != nil {
		return "", err
	}
	s.lab.Defer(func() { os.Remove(file.Name()) })
	_, err = file.Write(content)
	return file.Name(), errors.Join(err, file.Chown(connectorUser, connectorUser), file.Close())
}

// Apply is like Lab.Apply, for the Site's cluster.
func (s *Site) Apply(ctx context.Context, lines string) error { return apply(ctx, s.API, lines) }

// Service returns the manifest of a Service for a Site's Pods, with the TCP and UDP port 80. fields are added to its spec.
func Service(name string, targetPort int, annotations, fields string) string {
	return fmt.Sprintf(`{apiVersion: v1, kind: Service, metadata: {name: %[1]s, namespace: default, annotations: {%[3]s}}, `+
		`spec: {type: LoadBalancer, selector: {app: web}, ports: [{name: tcp, port: 80, targetPort: %[2]d}, `+
		`{name: udp, port: 80, protocol: UDP, targetPort: %[2]d}], %[4]s}}`+"\n", name, targetPort, annotations, fields)
}

// Ingress returns the manifests of an Ingress for a Site's Pods, and of its ClusterIP Service.
func Ingress(name, path, annotations string) string {
	return fmt.Sprintf(`{apiVersion: v1, kind: Service, metadata: {name: %[1]s, namespace: default}, `+
		`spec: {selector: {app: web}, ports: [{port: 80, targetPort: %[4]d}]}}`+"\n"+
		`{apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: {name: %[1]s, namespace: default, annotations: {%[3]s}}, `+
		`spec: {ingressClassName: fairlead, rules: [{http: {paths: [{path: %[2]s, pathType: Prefix, `+
		`backend: {service: {name: %[1]s, port: {number: 80}}}}]}}]}}`+"\n", name, path, annotations, HTTPPort)
}

// ServiceRoutes waits for the addresses of a Service, and returns a route from the Remote client to each.
func (s *Site) ServiceRoutes(ctx context.Context, name string) (routes []traffic.Route, err error) {
	service := &corev1.Service{}
	err = Wait(ctx, "Service "+name+" in "+s.Name+" has addresses", func() error {
		if err := s.API.Get(ctx, client.ObjectKey{Namespace: "default", Name: name}, service); err != nil {
			return err
		}
		if len(service.Status.LoadBalancer.Ingress) < len(service.Spec.IPFamilies) {
			return fmt.Errorf("conditions: %+v", service.Status.Conditions)
		}
		return nil
	})
	for _, address := range service.Status.LoadBalancer.Ingress {
		routes = append(routes, s.route(name, address.IP))
	}
	return routes, err
}

// IngressRoute is like ServiceRoutes, for the first address of an Ingress.
func (s *Site) IngressRoute(ctx context.Context, name string) (route traffic.Route, err error) {
	err = Wait(ctx, "Ingress "+name+" in "+s.Name+" has an address", func() error {
		ingress := &networkingv1.Ingress{}
		if err := s.API.Get(ctx, client.ObjectKey{Namespace: "default", Name: name}, ingress); err != nil {
			return err
		}
		if len(ingress.Status.LoadBalancer.Ingress) == 0 {
			return errors.New("its status is empty")
		}
		route = s.route(name, ingress.Status.LoadBalancer.Ingress[0].IP)
		return nil
	})
	return route, err
}

func (s *Site) route(name, address string) traffic.Route {
	return traffic.Route{
		Name:    fmt.Sprintf("%s/%s at %s", s.Name, name, address),
		Address: netip.AddrPortFrom(netip.MustParseAddr(address), 80),
		Dial:    dialFrom(s.lab.Remote),
	}
}

// Tenant reads the Site's Tenant from the hub.
func (s *Site) Tenant(ctx context.Context) (*v1alpha1.Tenant, error) {
	tenant := &v1alpha1.Tenant{}
	return tenant, s.lab.API.Get(ctx, client.ObjectKey{Name: s.Name}, tenant)
}

// WaitForTunnel waits until both connectors are ready, and every proxy reaches them.
func (s *Site) WaitForTunnel(ctx context.Context) error {
	return Wait(ctx, "the tunnel to "+s.Name+" is connected", func() error {
		tenant, err := s.Tenant(ctx)
		if err != nil {
			return err
		}
		if !meta.IsStatusConditionTrue(tenant.Status.Conditions, v1alpha1.ConditionTunnelConnected) {
			return fmt.Errorf("conditions: %+v", tenant.Status.Conditions)
		}

		for _, c := range s.Connectors {
			if _, err := Scrape(ctx, c.Host, "/readyz"); err != nil {
				return err
			}
		}

		reports := &v1alpha1.ProxyReportList{}
		if err := s.lab.API.List(ctx, reports, client.InNamespace(s.Name)); err != nil {
			return err
		}
		for _, report := range reports.Items {
			if len(report.UnreachableConnectors) > 0 {
				return fmt.Errorf("%s does not reach the connectors %v", report.Name, report.UnreachableConnectors)
			}
		}
		return nil
	})
}

// RollOut replaces one connector after the other. Like a StatefulSet, it waits only for their readiness.
func (s *Site) RollOut(ctx context.Context, gracePeriod time.Duration) error {
	for _, c := range s.Connectors {
		stopping, cancel := context.WithTimeout(ctx, gracePeriod)
		err := c.Restart(stopping)
		cancel()
		if err != nil {
			return err
		}
		if err := waitUntilReady(ctx, c.Host); err != nil {
			return err
		}
	}
	return nil
}

func waitUntilReady(ctx context.Context, host *netns.Namespace) error {
	return Wait(ctx, host.Name()+" is ready", func() error {
		_, err := Scrape(ctx, host, "/readyz")
		return err
	})
}

// RestartDrainedProxies drains and restarts one proxy after the other.
func (s *Site) RestartDrainedProxies(ctx context.Context, routes []traffic.Route) error {
	for _, p := range s.lab.Proxies {
		if err := s.restartDrained(ctx, p, routes); err != nil {
			return err
		}
	}
	return nil
}

func (s *Site) restartDrained(ctx context.Context, p *Proxy, routes []traffic.Route) (err error) {
	if err := s.lab.Drain(ctx, p, true); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.lab.Drain(ctx, p, false)) }()

	for _, r := range routes {
		if _, err := s.lab.Owner(ctx, r.Address.Addr(), func(owner *Proxy) bool { return owner != p }); err != nil {
			return err
		}
	}
	time.Sleep(traffic.Timeout) // The proxy's last requests end.
	if err := p.Restart(ctx); err != nil {
		return err
	}

	// The hub may still have the reports of the previous process.
	direct, err := s.AliasRoute(ctx, p.Host, HTTPPort)
	if err != nil {
		return err
	}
	return WaitForResponses(ctx, []traffic.Route{direct})
}

// AliasRoute returns a route from a host to a port on the IPv4 alias of a Pod of the Service web.
func (s *Site) AliasRoute(ctx context.Context, from *netns.Namespace, port uint16) (traffic.Route, error) {
	groups := &v1alpha1.TargetGroupList{}
	if err := s.lab.API.List(ctx, groups, client.InNamespace(s.Name)); err != nil {
		return traffic.Route{}, err
	}
	for _, g := range groups.Items {
		if v1alpha1.OriginOf(&g).Key().Name != "web" || len(g.Spec.Targets) == 0 {
			continue
		}
		alias := tunneladdr.IPv4(netip.MustParseAddr(g.Spec.Targets[0].Addresses[0]))
		name := fmt.Sprintf("%s from %s", alias, from.Name())
		return traffic.Route{Name: name, Address: netip.AddrPortFrom(alias, port), Dial: dialFrom(from)}, nil
	}
	return traffic.Route{}, fmt.Errorf("the Service web in %s has no targets", s.Name)
}
