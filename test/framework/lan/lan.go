// Package lan is the switched network for a fleet.Harness. It runs a hub and proxies in network namespaces,
// for tests and benchmarks of address announcement. It needs root, and never restarts a process.
//
//	Remote ── wan0 ── Router ── lan0 ── edge-1, edge-2, edge-3 ── back0 ── target
//	10.3.0.10        10.1.0.1           10.1.0.11 to 10.1.0.13             10.2.0.50
//
// Router is also the client on the proxies' subnet, 10.1.0.0/20. The IPv6 addresses have the form
// fd01::11. The proxies reach the hub through their loopback interfaces.
package lan

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/config/crd"
	"fairlead.dev/fairlead/config/rbac"
	"fairlead.dev/fairlead/internal/announce/layer2"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/test/framework/fleet"
	"fairlead.dev/fairlead/test/framework/netns"
	"fairlead.dev/fairlead/test/framework/testkit"
	"fairlead.dev/fairlead/test/framework/traffic"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/util/wait"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/yaml"
)

// objects defines the classes layer2, bgp and manual, and the targets.
const objects = `
{kind: AddressPool, metadata: {name: layer2}, spec: {allowedConsumers: {namespaceSelector: {}}, ranges: [10.1.1.1-10.1.14.254, "fd01::1:1-fd01::1:ffff"], requestable: true}}
{kind: AddressPool, metadata: {name: bgp}, spec: {allowedConsumers: {namespaceSelector: {}}, ranges: [10.9.0.0/24, "fd09::/64"]}}
{kind: AddressPool, metadata: {name: manual}, spec: {allowedConsumers: {namespaceSelector: {}}, ranges: [10.1.15.1-10.1.15.9]}}
{kind: LoadBalancerClass, metadata: {name: layer2}, spec: {proxy: {pool: edge}, addressPools: [layer2]}}
{kind: LoadBalancerClass, metadata: {name: bgp}, spec: {proxy: {pool: edge, announce: BGP}, addressPools: [bgp]}}
{kind: LoadBalancerClass, metadata: {name: manual}, spec: {proxy: {pool: edge, announce: None}, addressPools: [manual]}}
{kind: TargetGroup, metadata: {name: web, namespace: default, labels: {app: web}}, spec: {targets: [{name: web, uid: web, addresses: [10.2.0.50, "fd02::50"]}]}}
{kind: TargetGroup, metadata: {name: other, namespace: default, labels: {app: other}}, spec: {targets: [{name: other, uid: other, addresses: [10.2.0.51]}]}}`

// RemoteAddress is the IPv4 address of the Remote client.
const RemoteAddress = "10.3.0.10"

// Lab is a running network.
type Lab struct {
	fleet.Harness
	// API is an administrator client of the hub.
	API                    client.Client
	Switch, Router, Remote *netns.Namespace
	Proxies                []*Proxy
	// Target is the host of the targets 10.2.0.50 and 10.2.0.51. NodeHosts are those of AddNodes.
	Target    *netns.Namespace
	NodeHosts []*netns.Namespace
	// ManagerLink is the Manager's connection to the hub.
	Manager     *testkit.Process
	ManagerLink *fleet.Relay

	options Options
	// sites counts all Sites, and routedSites those without a tunnel.
	sites, routedSites int
	network            *netns.Network
}

// Proxy is a proxy process and its host.
type Proxy struct {
	*testkit.Process
	Host *netns.Namespace
	// Port is the name of the host's port on the Switch. Hub is its connection to the hub.
	Port string
	Hub  *fleet.Relay
	// MAC is the hardware address of lan0.
	MAC string
	// Envoy is nil without Options.Envoy.
	Envoy *testkit.Process

	// hostNumber is the last part of the host's addresses.
	hostNumber int
	runtimeDir string
}

// Options configures a Lab.
type Options struct {
	Dataplane string
	// Proxies is the number of proxies to start. StartProxy adds more.
	Proxies int
	// Envoy makes the proxies serve Routes with the binary from `make envoy`.
	Envoy bool
	// EnvoyMemory is Envoy's memory limit in bytes. The default is that of the manifests.
	EnvoyMemory int
	// Hub configures the control plane, except for its name and directory.
	Hub testkit.Options
	// Prepare, if set, is called before the manager starts.
	Prepare      func(*Lab) error
	ManagerFlags []string
	ProxyFlags   []string
	// Binary is the path of another build of fairlead to run.
	Binary string
	// SmallDisks gives each proxy a state directory that FillDisk can fill.
	SmallDisks bool
	// Cloud adds the class cloud, whose addresses belong to an external load balancer on the Router.
	Cloud bool
}

// Start starts a Lab with the given options.
func Start(ctx context.Context, dir string, o Options) (_ *Lab, err error) {
	l := &Lab{Harness: fleet.Harness{Dir: dir, Binary: o.Binary}, options: o, network: netns.New()}
	l.Defer(l.network.Close)
	defer func() {
		if err != nil {
			l.Close()
		}
	}()
	if l.Binary == "" {
		l.Binary, err = testkit.Build(ctx, "cmd/fairlead")
		if err != nil {
			return nil, err
		}
	}
	server, err := testkit.Build(ctx, "test/real/cluster/testpod")
	if err != nil {
		return nil, err
	}
	l.Switch, l.Router, l.Remote = l.network.Namespace("switch"), l.network.Namespace("router"), l.network.Namespace("remote")
	for _, segment := range []string{"lan0", "back0", "wan0"} {
		l.Switch.Bridge(segment)
	}
	l.Target = l.network.Namespace("target")
	l.plug(l.Target, "back0", 50)
	l.Target.Address("back0", "10.2.0.51/20")
	l.plug(l.Router, "lan0", 1)
	l.plug(l.Router, "wan0", 1)
	l.plug(l.Remote, "wan0", 10)
	forward(l.Router)
	l.Remote.Route("0.0.0.0/0", "10.3.0.1")
	l.Remote.Route("::/0", "fd03::1")
	if _, err := l.Run(l.Target, "target", "/usr/bin/env", "HOSTNAME=target", server, "serve"); err != nil {
		return nil, err
	}
	if err := l.serveProxyProtocol(); err != nil {
		return nil, err
	}
	if err := l.startHub(ctx, o); err != nil {
		return nil, err
	}
	for i := 1; i <= o.Proxies; i++ {
		if err := l.StartProxy(ctx, i, o.Dataplane); err != nil {
			return nil, err
		}
	}
	for _, p := range l.Proxies {
		err = errors.Join(err, l.WaitForProxy(ctx, p, func(px *v1alpha1.Proxy) bool { return px.Status.Announcement != nil }))
	}
	if err == nil && o.Cloud {
		err = l.startCloud(ctx)
	}
	return l, err
}

func (l *Lab) plug(host *netns.Namespace, segment string, n int) (port string) {
	port = host.Name() + "-" + segment
	l.Switch.Link(port, host, segment)
	l.Switch.AddToBridge(segment, port)
	subnet := map[string]int{"lan0": 1, "back0": 2, "wan0": 3}[segment]
	host.Address(segment, fmt.Sprintf("10.%d.0.%d/20", subnet, n), fmt.Sprintf("fd0%d::%d/64", subnet, n))
	return port
}

// AddHost adds an idle host to the proxies' subnet. Its addresses end in hostNumber, on the interface lan0.
func (l *Lab) AddHost(name string, hostNumber int) *netns.Namespace {
	host := l.network.Namespace(name)
	l.plug(host, "lan0", hostNumber)
	return host
}

// lanAddress returns the address of a host on the proxies' subnet.
func lanAddress(hostNumber int, ipv6 bool) netip.Addr {
	if ipv6 {
		return netip.MustParseAddr(fmt.Sprint("fd01::", hostNumber))
	}
	return netip.MustParseAddr(fmt.Sprint("10.1.0.", hostNumber))
}

func forward(host *netns.Namespace) {
	host.Sysctl("ipv4/ip_forward", "1")
	host.Sysctl("ipv6/conf/all/forwarding", "1")
}

func (l *Lab) startHub(ctx context.Context, o Options) (err error) {
	o.Hub.Name = "hub"
	installers := []fleet.Installer{crd.Install, rbac.InstallHub}
	if o.Cloud {
		o.Hub.DualStack = true
		o.Hub.Controllers = []string{"namespace", "serviceaccount", "root-ca-publisher", "clusterrole-aggregation", "garbage-collector"}
		installers = append(installers, rbac.InstallExternalLoadBalancer)
	}
	l.Hub, err = l.StartCluster(ctx, o.Hub, installers...)
	if err != nil {
		return err
	}
	l.API = l.Hub.API
	if o.Prepare != nil {
		if err := o.Prepare(l); err != nil {
			return err
		}
	}

	l.ManagerLink, err = l.StartRelay(nil, l.Hub.APIServerAddress())
	if err != nil {
		return err
	}
	command, err := l.ManagerCommand(ctx, l.ManagerLink, append([]string{"--metrics-address="}, o.ManagerFlags...)...)
	if err != nil {
		return err
	}
	l.Manager, err = l.StartProcess(command)
	if err != nil {
		return err
	}
	return l.Apply(ctx, objects)
}

// StartProxy starts the proxy edge-i on a new host, whose addresses end in 10+i.
func (l *Lab) StartProxy(ctx context.Context, i int, dataplane string) error {
	name := fmt.Sprint("edge-", i)
	p := &Proxy{Host: l.network.Namespace(name), hostNumber: 10 + i, runtimeDir: filepath.Join(l.Dir, name+"-run")}
	p.Port = l.plug(p.Host, "lan0", p.hostNumber)
	l.plug(p.Host, "back0", p.hostNumber)
	forward(p.Host)
	p.Host.Sysctl("ipv4/conf/all/rp_filter", "1")
	p.Host.Route("0.0.0.0/0", "10.1.0.1")
	p.Host.Route("::/0", "fd01::1")
	ifi, err := interfaceIn(p.Host)
	if err != nil {
		return err
	}
	p.MAC = ifi.HardwareAddr.String()
	p.Hub, err = l.StartRelay(p.Host, l.Hub.APIServerAddress())
	if err != nil {
		return err
	}
	if l.options.SmallDisks {
		if err := l.mountSmallDisk(filepath.Join(l.Dir, name)); err != nil {
			return err
		}
	}
	kubeconfig, err := l.Hub.UserKubeconfig(v1alpha1.ProxyUserPrefix+name, v1alpha1.ProxyGroup)
	if err != nil {
		return err
	}

	flags := append([]string{"--metrics-address=" + metricsAddress, "--runtime-dir=" + p.runtimeDir}, l.options.ProxyFlags...)
	if l.options.Cloud {
		flags = append(flags, fmt.Sprintf("--address=%s,%s", lanAddress(p.hostNumber, false), lanAddress(p.hostNumber, true)))
	}
	if l.options.Envoy {
		flags = append(flags, "--http-dataplane=envoy")
		p.Envoy, err = l.startEnvoy(p.Host, p.runtimeDir)
		if err != nil {
			return err
		}
	}
	command := l.ProxyCommand(name, fleet.ProxyPool, dataplane, kubeconfig, flags...)
	command.Host = p.Host
	p.Process, err = l.StartProcess(command)
	l.Proxies = append(l.Proxies, p)
	return err
}

func interfaceIn(host *netns.Namespace) (ifi *net.Interface, err error) {
	err = host.Do(func() (err error) {
		ifi, err = net.InterfaceByName("lan0")
		return err
	})
	return ifi, err
}

// Run starts a program on a host, or outside the network if host is nil. Close kills it.
func (l *Lab) Run(host testkit.Host, name, path string, args ...string) (*testkit.Process, error) {
	return l.StartProcess(testkit.Command{Name: name, Path: path, Args: args, Host: host})
}

// Shell runs a script on a host and returns its output.
func Shell(host *netns.Namespace, script string) (string, error) {
	cmd := exec.Command("nsenter", "--net="+host.Path(), "sh", "-ec", script)
	cmd.Env = append(os.Environ(), "PATH="+os.Getenv("PATH")+":/usr/sbin:/sbin")
	out, err := cmd.CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%s: %s: %w: %s", host.Name(), script, err, out)
	}
	return string(out), err
}

// Close stops all processes and removes the network.
func (l *Lab) Close() { _ = l.Stop() }

// Apply applies one YAML object per line. apiVersion defaults to Fairlead's.
func (l *Lab) Apply(ctx context.Context, lines string) error { return apply(ctx, l.API, lines) }

func apply(ctx context.Context, api client.Client, lines string) error {
	for line := range strings.Lines(strings.TrimSpace(lines)) {
		o := &unstructured.Unstructured{Object: map[string]any{"apiVersion": v1alpha1.GroupVersion.String()}}
		if err := yaml.Unmarshal([]byte(line), &o.Object); err != nil {
			return err
		}
		if err := api.Apply(ctx, client.ApplyConfigurationFromUnstructured(o), client.FieldOwner("test"), client.ForceOwnership); err != nil {
			return fmt.Errorf("applying %s: %w", line, err)
		}
	}
	return nil
}

// LoadBalancer returns the manifest of a LoadBalancer for the target. fields are added to its spec.
func LoadBalancer(name, fields string) string {
	return fmt.Sprintf(`{apiVersion: cluster.x-k8s.io/v1beta1, kind: LoadBalancer, metadata: {name: %s, namespace: default}, `+
		`spec: {selector: {matchLabels: {app: web}}, ports: [{name: http, port: 80, targetPort: 8080}], %s}}`, name, fields)
}

// DualStack are the fields of a LoadBalancer with an address in each IP family.
const DualStack = "ipFamilies: [IPv4, IPv6], ipFamilyPolicy: RequireDualStack"

// Expose creates a LoadBalancer, and returns a route from a client to each of its addresses once
// they answer.
func (l *Lab) Expose(ctx context.Context, from *netns.Namespace, name, fields string) ([]traffic.Route, error) {
	return l.expose(ctx, from, name, LoadBalancer(name, fields))
}

func (l *Lab) expose(ctx context.Context, from *netns.Namespace, name, manifest string) ([]traffic.Route, error) {
	if err := l.Apply(ctx, manifest); err != nil {
		return nil, err
	}
	routes, err := l.Routes(ctx, from, name)
	if err != nil {
		return nil, err
	}
	return routes, WaitForResponses(ctx, routes)
}

// Routes waits for the addresses of a LoadBalancer and returns a route from a client to each.
func (l *Lab) Routes(ctx context.Context, from *netns.Namespace, name string) (routes []traffic.Route, err error) {
	lb := &clusterv1.LoadBalancer{}
	err = Wait(ctx, "LoadBalancer "+name+" has addresses", func() error {
		if err := l.API.Get(ctx, client.ObjectKey{Namespace: "default", Name: name}, lb); err != nil || len(lb.Status.Addresses) == 0 {
			return fmt.Errorf("%v %+v", err, lb.Status.Conditions)
		}
		return nil
	})
	for _, a := range lb.Status.Addresses {
		routes = append(routes, traffic.Route{
			Name: a.Value, Address: netip.AddrPortFrom(netip.MustParseAddr(a.Value), 80),
			Dial: dialFrom(from),
		})
	}
	return routes, err
}

// From returns a route to the same address from another client.
func From(host *netns.Namespace, r traffic.Route) traffic.Route {
	r.Dial = dialFrom(host)
	return r
}

func dialFrom(host *netns.Namespace) traffic.Dial {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		return host.Dial(ctx, net.Dialer{}, network, address)
	}
}

// WaitForResponses waits until ten requests in a row succeed on each route.
func WaitForResponses(ctx context.Context, routes []traffic.Route) error {
	return Wait(ctx, "the addresses answer", func() error {
		for _, r := range slices.Repeat(routes, 10) {
			if _, err := r.Request(ctx, "/"); err != nil {
				return fmt.Errorf("%s: %w", r.Name, err)
			}
		}
		return nil
	})
}

// Wait calls check until it returns nil, for up to a minute.
func Wait(ctx context.Context, what string, check func() error) (last error) {
	if wait.PollUntilContextTimeout(ctx, 100*time.Millisecond, time.Minute, true, func(context.Context) (bool, error) {
		last = check()
		return last == nil, nil
	}) != nil {
		return fmt.Errorf("waiting until %s: %w", what, errors.Join(last, ctx.Err()))
	}
	return nil
}

// WaitForProxy waits until the Proxy object satisfies ok.
func (l *Lab) WaitForProxy(ctx context.Context, p *Proxy, ok func(*v1alpha1.Proxy) bool) error {
	return Wait(ctx, "Proxy "+p.Name()+" has the expected status", func() error {
		px := &v1alpha1.Proxy{}
		if err := l.API.Get(ctx, client.ObjectKey{Name: p.Name()}, px); err != nil || !ok(px) {
			return fmt.Errorf("%v %+v %+v", err, px.Status.Announcement, px.Status.Conditions)
		}
		return nil
	})
}

// Drain sets or clears spec.draining of a Proxy.
func (l *Lab) Drain(ctx context.Context, p *Proxy, draining bool) error {
	return l.Apply(ctx, fmt.Sprintf(`{kind: Proxy, metadata: {name: %s}, spec: {draining: %t}}`, p.Name(), draining))
}

// Answering returns the proxies whose hosts answer an ARP or NDP request within 300 ms.
func (l *Lab) Answering(a netip.Addr) (out []*Proxy, err error) {
	var macs sync.Map
	var r *layer2.Responder
	local := netip.MustParseAddr("fd01::1")
	if a.Is4() {
		local = netip.MustParseAddr("10.1.0.1")
	}

	if err := l.Router.Do(func() error {
		ifi, err := net.InterfaceByName("lan0")
		if err == nil {
			r, err = layer2.Listen(ifi, local, slog.Default(), func(claim layer2.Claim) {
				if claim.Address == a {
					macs.Store(claim.MAC.String(), true)
				}
			})
		}
		return err
	}); err != nil {
		return nil, err
	}
	defer r.Close()
	r.Probe(a)
	time.Sleep(300 * time.Millisecond)
	for _, p := range l.Proxies {
		if _, ok := macs.Load(p.MAC); ok {
			out = append(out, p)
		}
	}
	return out, nil
}

// SettledOwner waits until an address is on the proxy that has it while all proxies work.
func (l *Lab) SettledOwner(ctx context.Context, a netip.Addr) (*Proxy, error) {
	var names []string
	for _, p := range l.Proxies {
		names = append(names, p.Name())
	}
	return l.Owner(ctx, a, func(p *Proxy) bool { return p.Name() == lb.Owner(a, names) })
}

// Owner waits until exactly one proxy answers for an address and ok accepts it. ok may be nil.
func (l *Lab) Owner(ctx context.Context, a netip.Addr, ok func(*Proxy) bool) (owner *Proxy, err error) {
	err = Wait(ctx, "the expected proxy answers for "+a.String(), func() error {
		all, err := l.Answering(a)
		if err != nil || len(all) != 1 {
			return fmt.Errorf("%d proxies answer: %v", len(all), err)
		}
		owner = all[0]
		if ok != nil && !ok(owner) {
			return fmt.Errorf("%s answers", owner.Name())
		}
		return nil
	})
	return owner, err
}
