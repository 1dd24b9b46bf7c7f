package fleet

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/telemetry/stream"
	"fairlead.dev/fairlead/test/framework/loopback"
	"fairlead.dev/fairlead/test/framework/testkit"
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
)

func (f *Fleet) subnetAddress(host int) netip.Addr {
	b := f.Hub.Subnet().Addr().As4()
	b[3] = byte(host)
	return netip.AddrFrom4(b)
}

// start runs and supervises a component. host is the last byte of its metrics address in the hub's
// subnet.
func (f *Fleet) start(c testkit.Command, host int) (*Component, error) {
	address := f.subnetAddress(host)
	c.Args = append(c.Args, "--metrics-address="+netip.AddrPortFrom(address, loopback.Port(metricsPort)).String())
	debug := netip.AddrPortFrom(address, loopback.Port(debugPort))
	if f.options.Profiles {
		c.Args = append(c.Args, "--debug-address="+debug.String())
	}
	process, err := f.StartProcess(c)
	if err != nil {
		return nil, err
	}

	p := superviseProcess(process, f.recordCrash)
	p.Debug = debug
	f.OnStop(p.kill)
	return p, nil
}

func (f *Fleet) startManager(ctx context.Context) error { return f.startManagerWith(ctx, nil) }

// RestartManagerWith replaces the manager with one that has further flags.
func (f *Fleet) RestartManagerWith(ctx context.Context, flags ...string) error {
	if err := f.Manager.Stop(ctx); err != nil {
		return err
	}
	return f.startManagerWith(ctx, flags)
}

func (f *Fleet) startManagerWith(ctx context.Context, further []string) error {
	flags, err := f.publishTraffic(ctx, f.Hub, stream.Manager, managerHost)
	if err != nil {
		return err
	}
	command, err := f.ManagerCommand(ctx, nil, append(flags, further...)...)
	if err != nil {
		return err
	}
	f.Manager, err = f.start(command, managerHost)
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

func (f *Fleet) startAgent(ctx context.Context, t *Tenant, number int) error {
	flags, err := f.publishTraffic(ctx, t.Cluster, stream.Agent, agentHost+number)
	if err != nil {
		return err
	}
	if f.options.Ingress {
		flags = append(flags, "--ingress")
	}
	if port := t.KubeProxyPort(); port != testkit.DefaultKubeProxyPort {
		flags = append(flags, fmt.Sprintf("--kube-proxy-health-port=%d", port))
	}

	command, err := f.AgentCommand(ctx, Agent{Tenant: t.Name(), Cluster: t.Cluster}, flags...)
	if err != nil {
		return err
	}
	t.Agent, err = f.start(command, agentHost+number)
	return err
}

// Command returns a fairlead command that uses the hub administrator kubeconfig.
func (f *Fleet) Command(ctx context.Context, args ...string) *exec.Cmd {
	return exec.CommandContext(ctx, f.Binary, append(args, "--kubeconfig="+f.Hub.Kubeconfig())...)
}

// startProxy starts a proxy that cannot bind ports below 1024. When running as root, it drops
// CAP_NET_BIND_SERVICE so that the proxy behaves as it does for an unprivileged user.
func (f *Fleet) startProxy(ctx context.Context, number int, bindAddress func(netip.Addr) netip.Addr, flags ...string) (err error) {
	name := proxyName(number)
	p := &Proxy{
		Metrics:     netip.AddrPortFrom(f.subnetAddress(proxyHost+number), loopback.Port(metricsPort)),
		bindAddress: bindAddress,
	}
	if w := f.Network.topology; w != nil {
		p.host, p.dial = w.proxyHost(number), w.dialProxy(number)
	}
	if f.options.Ingress {
		flags = append(flags, "--runtime-dir="+f.RuntimeDir(name))
	}
	if f.options.HostAddresses {
		p.hostAddress = f.Network.proxy(number)
		flags = append(flags, "--address="+p.hostAddress.String())
	}

	p.relay, err = f.StartRelay(p.host, f.Hub.APIServerAddress())
	if err != nil {
		return err
	}
	kubeconfig, err := f.registerProxy(ctx, name, p.relay)
	if err != nil {
		return err
	}

	command := f.routedProxyCommand(name, ProxyPool, kubeconfig, flags...)
	command.Host = p.host
	if os.Geteuid() == 0 {
		command.DropCapabilities = []uintptr{unix.CAP_NET_BIND_SERVICE}
	}
	p.Component, err = f.start(command, proxyHost+number)
	if err != nil {
		return err
	}
	f.Proxies = append(f.Proxies, p)
	return nil
}

// MaxPools is the number of proxy pools for which a fleet has addresses.
const MaxPools = 30

// StartPool starts one proxy in a further pool. It does not support Options.Namespaces.
func (f *Fleet) StartPool(ctx context.Context, pool string) error {
	number := len(f.Proxies) + len(f.OtherProxies) + 1
	name := proxyName(number)
	kubeconfig, err := f.registerProxy(ctx, name, nil)
	if err != nil {
		return err
	}

	p, err := f.start(f.routedProxyCommand(name, pool, kubeconfig), proxyHost+number)
	if err != nil {
		return err
	}
	f.OtherProxies = append(f.OtherProxies, p)
	return nil
}

func proxyName(number int) string { return fmt.Sprintf("edge-%d", number) }

// routedProxyCommand turns announcement off, because a Fleet's network routes the addresses.
func (f *Fleet) routedProxyCommand(name, pool, kubeconfig string, flags ...string) testkit.Command {
	return f.ProxyCommand(name, pool, cmp.Or(f.options.Dataplane, "builtin"), kubeconfig, append(flags, "--announce=false")...)
}

// registerProxy creates a proxy's ServiceAccount, which is normally an administrator's task, and returns the
// path of its kubeconfig. The hub's admission policy requires the account to have the proxy's name.
func (f *Fleet) registerProxy(ctx context.Context, name string, via *Relay) (string, error) {
	object := &corev1.ServiceAccount{ObjectMeta: metav1.ObjectMeta{Namespace: v1alpha1.ProxyNamespace, Name: name}}
	if err := f.Hub.API.Create(ctx, object); err != nil {
		return "", fmt.Errorf("creating the ServiceAccount for proxy %s: %w", name, err)
	}
	return f.writeKubeconfig(ctx, account{f.Hub, object.Namespace, name}, via)
}
