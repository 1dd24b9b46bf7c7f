package fleet

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/telemetry/stream"
	"fairlead.dev/fairlead/test/framework/loopback"
	"fairlead.dev/fairlead/test/framework/testkit"
	"fairlead.dev/fairlead/test/framework/traffic"
	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// Components serve metrics and profiles in the hub's loopback subnet, so that parallel tests do not
// conflict. A constant such as managerHost is the last byte of that component's IP address.
const (
	metricsPort = 9400
	debugPort   = 9401
	trafficPort = 9402
	managerHost = 200
	agentHost   = 210 // An agent's address ends in agentHost plus its tenant's number.
	proxyHost   = 220 // A proxy's address ends in proxyHost plus the proxy's number.
	relayPort   = 6443
)

func (f *Fleet) subnetAddress(host int) netip.Addr {
	b := f.Hub.Subnet().Addr().As4()
	b[3] = byte(host)
	return netip.AddrFrom4(b)
}

// start runs a fairlead subcommand. host is the last byte of its metrics address in the hub's
// subnet.
func (f *Fleet) start(name string, host int, c testkit.Command, args ...string) (*Component, error) {
	address := f.subnetAddress(host)
	args = append(args, "--metrics-address="+netip.AddrPortFrom(address, loopback.Port(metricsPort)).String())
	debug := netip.AddrPortFrom(address, loopback.Port(debugPort))
	if f.options.Profiles {
		args = append(args, "--debug-address="+debug.String())
	}
	c.Name, c.Path, c.Args, c.Log = name, f.options.Binary, args, filepath.Join(f.Dir, name+".log")
	p, err := startComponent(c, f.recordCrash)
	if err == nil {
		p.Debug = debug
	}
	return p, err
}

func (f *Fleet) startManager(ctx context.Context) error {
	if err := f.writeKubeconfig(ctx, managerIdentity, nil); err != nil {
		return err
	}
	trafficFlags, err := f.publishTraffic(ctx, f.Hub, stream.Manager, managerHost)
	if err != nil {
		return err
	}
	args := append([]string{"manager", "--kubeconfig=" + f.kubeconfig(managerIdentity)}, trafficFlags...)
	f.Manager, err = f.start("manager", managerHost, testkit.Command{}, args...)
	return err
}

// publishTraffic creates the Service of a component's traffic endpoint, and returns the component's
// flags. The Service has the type ExternalName, because the component is not a Pod.
func (f *Fleet) publishTraffic(ctx context.Context, c *Cluster, endpoint stream.Endpoint, host int) (flags []string, err error) {
	if !f.options.Traffic {
		return nil, nil
	}
	address := netip.AddrPortFrom(f.subnetAddress(host), loopback.Port(trafficPort))
	err = c.API.Create(ctx, TrafficService(endpoint, address))
	return []string{"--traffic-address=" + address.String()}, client.IgnoreAlreadyExists(err)
}

// TrafficService returns the Service for a traffic endpoint that listens outside its cluster.
func TrafficService(endpoint stream.Endpoint, address netip.AddrPort) *corev1.Service {
	return &corev1.Service{
		ObjectMeta: metav1.ObjectMeta{Namespace: v1alpha1.SystemNamespace, Name: string(endpoint)},
		Spec: corev1.ServiceSpec{
			Type:         corev1.ServiceTypeExternalName,
			ExternalName: address.Addr().String(),
			Ports:        []corev1.ServicePort{{Port: int32(address.Port())}},
		},
	}
}

func (f *Fleet) startAgentsAndProxies(ctx context.Context) error {
	for i, t := range f.Tenants {
		if err := f.startAgent(ctx, t, i+1); err != nil {
			return err
		}
	}
	for i := range cmp.Or(len(f.options.HTTPDataplanes), proxyCount) {
		if err := f.createProxyAccount(ctx, i+1); err != nil {
			return err
		}
		bindAddress, flags := func(a netip.Addr) netip.Addr { return a }, []string(nil)
		if i > 0 && f.Network.topology == nil {
			bindAddress, flags = func(a netip.Addr) netip.Addr { return translate(a, i) }, f.Network.bindAs(i)
		}
		if len(f.options.HTTPDataplanes) > 0 {
			flags = append(flags, "--http-dataplane="+f.options.HTTPDataplanes[i])
		}
		if err := f.startProxy(ctx, i+1, bindAddress, flags...); err != nil {
			return err
		}
	}
	return nil
}

// RuntimeDir returns the --runtime-dir of the named proxy. It requires Options.Ingress.
func (f *Fleet) RuntimeDir(proxy string) string { return filepath.Join(f.Dir, proxy+"-runtime") }

// startAgent waits for the manager to create the agent's ServiceAccount, and then starts the agent.
func (f *Fleet) startAgent(ctx context.Context, t *Tenant, number int) error {
	if err := f.writeKubeconfig(ctx, agentIdentity(t), nil); err != nil {
		return err
	}
	kubeconfig, err := t.ServiceAccountKubeconfig(ctx, v1alpha1.SystemNamespace, agentAccount)
	if err != nil {
		return err
	}
	t.agentKubeconfig = kubeconfig
	args := []string{"agent", "--tenant=" + t.Name(), "--hub-kubeconfig=" + f.kubeconfig(agentIdentity(t)), "--kubeconfig=" + kubeconfig}
	if f.options.Ingress {
		args = append(args, "--ingress")
	}
	if port := t.KubeProxyPort(); port != testkit.DefaultKubeProxyPort {
		args = append(args, fmt.Sprintf("--kube-proxy-health-port=%d", port))
	}
	trafficFlags, err := f.publishTraffic(ctx, t.Cluster, stream.Agent, agentHost+number)
	if err != nil {
		return err
	}
	args = append(args, trafficFlags...)
	t.Agent, err = f.start("agent-"+t.Name(), agentHost+number, testkit.Command{}, args...)
	return err
}

// Command returns a fairlead command that uses the hub administrator kubeconfig.
func (f *Fleet) Command(ctx context.Context, args ...string) *exec.Cmd {
	return exec.CommandContext(ctx, f.options.Binary, append(args, "--kubeconfig="+f.Hub.Kubeconfig())...)
}

// startProxy starts a proxy that cannot bind ports below 1024. When running as root, it drops
// CAP_NET_BIND_SERVICE so that the proxy behaves as it does for an unprivileged user.
func (f *Fleet) startProxy(ctx context.Context, number int, bindAddress func(netip.Addr) netip.Addr, flags ...string) error {
	name := proxyName(number)
	c, dial := testkit.Command{}, traffic.Dial(nil)
	if w := f.Network.topology; w != nil {
		c.Host, dial = w.proxyHost(number), w.dialProxy(number)
	}
	relay, err := f.relayToHub(number)
	if err != nil {
		return err
	}
	if err := f.writeKubeconfig(ctx, proxyIdentity(name), relay); err != nil {
		relay.Close()
		return err
	}
	if os.Geteuid() == 0 {
		c.DropCapabilities = []uintptr{unix.CAP_NET_BIND_SERVICE}
	}
	if f.options.Ingress {
		flags = append(flags, "--runtime-dir="+f.RuntimeDir(name))
	}
	hostAddress := netip.Addr{}
	if f.options.HostAddresses {
		hostAddress = f.Network.proxy(number)
		flags = append(flags, "--address="+hostAddress.String())
	}
	p, err := f.start(name, proxyHost+number, c, append(f.proxyArgs(name, ProxyPool), flags...)...)
	if err != nil {
		relay.Close()
		return err
	}
	f.Proxies = append(f.Proxies, &Proxy{
		Component: p, Metrics: netip.AddrPortFrom(f.subnetAddress(proxyHost+number), loopback.Port(metricsPort)),
		hostAddress: hostAddress, bindAddress: bindAddress, relay: relay, host: c.Host, dial: dial,
	})
	return nil
}

// MaxPools is the number of proxy pools for which a fleet has addresses.
const MaxPools = 30

// StartPool starts one proxy in a further pool. It does not support Options.Namespaces.
func (f *Fleet) StartPool(ctx context.Context, pool string) error {
	number := len(f.Proxies) + len(f.OtherProxies) + 1
	name := proxyName(number)
	if err := f.createProxyAccount(ctx, number); err != nil {
		return err
	}
	if err := f.writeKubeconfig(ctx, proxyIdentity(name), nil); err != nil {
		return err
	}

	p, err := f.start(name, proxyHost+number, testkit.Command{}, f.proxyArgs(name, pool)...)
	if err != nil {
		return err
	}
	f.OtherProxies = append(f.OtherProxies, p)
	return nil
}

func (f *Fleet) proxyArgs(name, pool string) []string {
	return []string{
		"proxy",
		"--announce=false", // The test network routes the addresses.
		"--name=" + name,
		"--pool=" + pool,
		"--dataplane=" + cmp.Or(f.options.Dataplane, builtin),
		"--kubeconfig=" + f.kubeconfig(proxyIdentity(name)),
		"--state-dir=" + filepath.Join(f.Dir, name),
	}
}

// relayToHub starts a TCP forwarder between a proxy and the hub, which tests can pause to simulate
// a partition. In a proxy's network namespace, it listens on the API server's address.
func (f *Fleet) relayToHub(number int) (*Relay, error) {
	if w := f.Network.topology; w != nil {
		return w.relayToProxy(number, f.Hub.APIServerAddress())
	}
	at := netip.AddrPortFrom(f.subnetAddress(proxyHost+number), loopback.Port(relayPort))
	l, err := net.Listen("tcp4", at.String())
	if err != nil {
		return nil, fmt.Errorf("relaying %s to the hub: %w", at, err)
	}
	return NewRelay(l, f.Hub.APIServerAddress()), nil
}
