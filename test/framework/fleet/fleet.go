package fleet

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/test/framework/poll"
	"fairlead.dev/fairlead/test/framework/testkit"
	"fairlead.dev/fairlead/test/framework/traffic"
	"github.com/go-logr/logr"
	"sigs.k8s.io/controller-runtime/pkg/client"
	ctrllog "sigs.k8s.io/controller-runtime/pkg/log"
)

const (
	nodeCount  = 3
	proxyCount = 2
	// ProxyPool is the proxy pool that both proxies join and the example LoadBalancerClasses refer
	// to.
	ProxyPool = "edge"
)

var tenantNames = []string{"prod-eu", "prod-us"}

// Options configures a Fleet.
type Options struct {
	// Binary is the path of the fairlead binary.
	Binary string
	// KubeBinary is the path of the kube binary. See testkit.KubeBinary for the default.
	KubeBinary string
	// Dir is the directory for data, logs and kubeconfigs. If set, it must be empty or not exist, and
	// is never removed. The default is a temporary directory, which Fleet.Remove deletes.
	Dir string
	// Dataplane is the proxies' data plane. It defaults to "builtin".
	Dataplane string
	// Namespaces runs the nodes, each proxy and each proxy's clients in separate dual-stack network
	// namespaces, which requires root. By default, everything uses loopback addresses.
	Namespaces bool
	// ProxySysctls has further sysctls of the proxies' namespaces, by their path in /proc/sys/net.
	ProxySysctls map[string]string
	// HostAddresses lets each proxy serve load balancers on its host's own IP address (--address).
	// See Proxy.HostRoute.
	HostAddresses bool
	// Ingress makes the agents serve Ingresses on one shared address. See Fleet.ServeIngress.
	Ingress bool
	// HTTPDataplanes, if set, replaces the two proxies with one for each entry. Namespaces allows at
	// most two. The caller runs Envoy; see package envoytest.
	HTTPDataplanes []string
	// Traffic makes the manager and the agents serve traffic metrics and access logs. It does not
	// support Namespaces.
	Traffic bool
	// Tenants is the number of tenant clusters. The maximum is two.
	Tenants int
	// Fairness enables API Priority and Fairness on the hub.
	Fairness bool
	// Seats is the hub API server's total concurrency limit. Zero selects the Kubernetes default of
	// 600.
	Seats int
	// HubEnv is added to the environment of the hub's Kubernetes components.
	HubEnv []string
	// PrepareHub, if set, is called after the CRDs and RBAC roles are installed, and before the manager starts.
	PrepareHub func(context.Context, *Cluster) error
	// Audit enables the audit log of each API server.
	Audit bool
	// Profiles makes each component serve pprof at Component.Debug.
	Profiles bool
	// Logf logs progress and crashes. It must be safe for concurrent use.
	Logf func(format string, args ...any)
	// OnCrash, if set, is called when a process exits unexpectedly. It must be safe for concurrent
	// use.
	OnCrash func(description string)
}

// Fleet is a running hub with its tenant clusters and Fairlead components.
type Fleet struct {
	Harness
	options Options
	Network *Network
	Tenants []*Tenant
	Manager *Component
	Proxies []*Proxy
	// OtherProxies are the proxies that StartPool has started.
	OtherProxies []*Component

	crashesMu sync.Mutex
	crashes   []string
}

// Tenant is a tenant cluster with its agent.
type Tenant struct {
	*Cluster
	Agent *Component
	Pods  *PodTracker
}

// Proxy is one proxy process.
type Proxy struct {
	*Component
	// Metrics is the address of the proxy's metrics endpoint.
	Metrics netip.AddrPort
	// hostAddress is the value of the proxy's --address flag, if set.
	hostAddress netip.Addr
	bindAddress func(netip.Addr) netip.Addr
	relay       *Relay       // connects the proxy to the hub
	host        Host         // the proxy's network namespace, or nil for the host network
	dial        traffic.Dial // dials from the clients' network namespace; nil for the host network
}

// Partition silently blocks all traffic between the proxy and the hub until Reconnect is called.
func (p *Proxy) Partition() { p.relay.PauseTraffic() }

// Reconnect restores the proxy's connectivity to the hub.
func (p *Proxy) Reconnect() { p.relay.ResumeTraffic() }

// BindAddress returns the IP that this proxy listens on for load balancer address a. It can differ
// from a, because two proxies on one host cannot bind the same address.
func (p *Proxy) BindAddress(a netip.Addr) netip.Addr { return p.bindAddress(a) }

// Route returns the address and dialer that a test client needs to reach a load balancer through
// this proxy.
func (p *Proxy) Route(a netip.Addr, port uint16) traffic.Route {
	return traffic.Route{Name: p.Name, Address: netip.AddrPortFrom(p.BindAddress(a), port), Dial: p.dial}
}

// HostRoute returns the clients' route to a port on the proxy's host address. It requires
// Options.HostAddresses.
func (p *Proxy) HostRoute(port uint16) traffic.Route {
	return traffic.Route{Name: p.Name, Address: netip.AddrPortFrom(p.hostAddress, port), Dial: p.dial}
}

// NodeRoute returns the route from this proxy's host to a port on a node.
func (p *Proxy) NodeRoute(node testkit.NodeSpec, port uint16) traffic.Route {
	w := traffic.Route{Name: node.Name, Address: netip.AddrPortFrom(node.Address, port)}
	if p.host != nil {
		w.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
			return p.host.Dial(ctx, net.Dialer{}, network, address)
		}
	}
	return w
}

// ClientsNamespace returns the path of the network namespace of a proxy's clients, or "" if they
// use the host network.
func (f *Fleet) ClientsNamespace(p *Proxy) string {
	if f.Network.topology == nil {
		return ""
	}
	return f.Network.topology.clientsPath(slices.Index(f.Proxies, p) + 1)
}

// Start starts a fleet with the example AddressPools, LoadBalancerClasses and Tenants. The caller
// must call Stop even if Start returns an error.
func Start(ctx context.Context, o Options) (*Fleet, error) {
	ctrllog.SetLogger(logr.Discard()) // controller-runtime prints a stack trace if no logger is set.
	f := &Fleet{Harness: Harness{Binary: o.Binary}, options: o}
	for _, step := range []struct {
		doing string
		do    func(context.Context) error
	}{
		{"preparing the network and data directory", f.prepare},
		{fmt.Sprintf("starting a hub, and a cluster of %d nodes for each tenant", nodeCount), f.startClusters},
		{"installing CRDs and RBAC roles", f.install},
		{"starting the manager", f.startManager},
		{"applying examples/hub.yaml: pools, classes, tenants", f.applyHub},
		{"starting an agent in each tenant, and two proxies", f.startAgentsAndProxies},
		{"waiting for the agents and proxies to become ready", f.waitReady},
	} {
		o.Logf("  %s ...", step.doing)
		if err := step.do(ctx); err != nil {
			return f, fmt.Errorf("%s: %w", step.doing, err)
		}
	}
	return f, nil
}

func (f *Fleet) prepare(context.Context) (err error) {
	if f.options.Namespaces {
		f.Network, err = newNamespacedNetwork(f.options.Tenants, f.options.ProxySysctls)
	} else {
		f.Network, err = claimNetwork()
	}
	if err != nil {
		return err
	}
	f.Defer(f.Network.release)

	if f.options.Dir == "" {
		f.Dir, err = os.MkdirTemp("", "fairlead-demo-")
		return err
	}
	if f.Dir, err = filepath.Abs(f.options.Dir); err != nil {
		return err
	}
	return os.MkdirAll(f.Dir, 0o755)
}

func (f *Fleet) hubOptions() testkit.Options {
	o := testkit.Options{Name: "hub", PriorityAndFairness: f.options.Fairness, Env: f.options.HubEnv}
	if n := f.options.Seats; n > 0 {
		writes := n / 3
		o.APIServerFlags = []string{fmt.Sprintf("--max-requests-inflight=%d", n-writes), fmt.Sprintf("--max-mutating-requests-inflight=%d", writes)}
	}
	return o
}

func (f *Fleet) startClusters(ctx context.Context) error {
	f.Tenants = make([]*Tenant, f.options.Tenants)
	errs := make([]error, f.options.Tenants+1)
	var all sync.WaitGroup
	all.Go(func() {
		var err error
		if f.Hub, err = f.startCluster(ctx, f.hubOptions()); err == nil {
			f.Hub.supervise(f.recordCrash)
		}
		errs[f.options.Tenants] = err
	})
	for i, name := range tenantNames[:f.options.Tenants] {
		all.Go(func() { f.Tenants[i], errs[i] = f.startTenant(ctx, name, i+1) })
	}
	all.Wait()
	return errors.Join(errs...)
}

func (f *Fleet) startCluster(ctx context.Context, o testkit.Options) (*Cluster, error) {
	o.KubeBinary, o.Audit = f.options.KubeBinary, f.options.Audit
	if w := f.Network.topology; w != nil {
		o.DualStack, o.NodesHost = true, w.nodesHost()
	}
	return f.StartCluster(ctx, o)
}

func (f *Fleet) startTenant(ctx context.Context, name string, number int) (*Tenant, error) {
	c, err := f.startCluster(ctx, testkit.Options{
		Name:           name,
		APIServerFlags: []string{"--enable-admission-plugins=OwnerReferencesPermissionEnforcement"}, // As on OpenShift.
	})
	if err != nil {
		return nil, err
	}
	t := &Tenant{Cluster: c}
	if w := f.Network.topology; w != nil {
		if _, err := f.StartRelay(w.nodesHost(), c.APIServerAddress()); err != nil {
			return t, err
		}
	}
	nodes := make([]testkit.NodeSpec, nodeCount)
	for i := range nodes {
		nodes[i] = testkit.NodeSpec{Name: fmt.Sprintf("node-%d", i+1), Address: f.Network.node(number, i+1), Address6: f.Network.node6(number, i+1)}
	}
	if c.nodes, err = c.StartNodes(ctx, nodes); err != nil {
		return t, err
	}
	t.supervise(f.recordCrash)
	t.Pods, err = trackPods(ctx, c)
	if err != nil {
		return t, err
	}
	f.Defer(func() { t.Pods.stop() }) // ReplaceTenant changes the function.
	return t, nil
}

func (f *Fleet) applyHub(ctx context.Context) error {
	if err := f.ApplyExample(ctx, f.Hub, "hub.yaml"); err != nil || !f.options.Ingress {
		return err
	}
	return f.applySharedIngress(ctx)
}

// waitReady waits until the agents have published their nodes to the hub and the proxies are
// serving.
func (f *Fleet) waitReady(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, joinTimeout)
	defer cancel()
	for _, t := range f.Tenants {
		err := poll.Until(ctx, 20*time.Millisecond, "the nodes of "+t.Name()+" in the hub", func(ctx context.Context) error {
			groups, known := &v1alpha1.TargetGroupList{}, 0
			if err := f.Hub.API.List(ctx, groups, client.InNamespace(t.Name())); err != nil {
				return err
			}
			for _, g := range groups.Items {
				known += len(g.Spec.Targets)
			}
			if known != nodeCount {
				return fmt.Errorf("got %d targets, want %d", known, nodeCount)
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	for _, p := range f.Proxies {
		err := poll.Until(ctx, 20*time.Millisecond, p.Name+" to serve", func(ctx context.Context) error {
			o := &v1alpha1.Proxy{}
			if err := f.Hub.API.Get(ctx, client.ObjectKey{Name: p.Name}, o); err != nil {
				return err
			}
			if o.Status.Phase != v1alpha1.ProxyServing {
				return fmt.Errorf("proxy is in phase %q", o.Status.Phase)
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// recordCrash records and logs the unexpected exit of a process.
func (f *Fleet) recordCrash(p *Component, err error) {
	description := fmt.Sprintf("%s exited unexpectedly: %s", p.Name, lastLine(p.Process.LogTail(), err))
	f.crashesMu.Lock()
	f.crashes = append(f.crashes, description)
	f.crashesMu.Unlock()
	f.options.Logf("  %s; restarting it in %s", description, restartDelay)
	if f.options.OnCrash != nil {
		f.options.OnCrash(description)
	}
}

// lastLine returns the last line of log, or the text of err if log is empty.
func lastLine(log string, err error) string {
	log = strings.TrimSpace(log)
	if log != "" {
		return log[strings.LastIndexByte(log, '\n')+1:]
	}
	return fmt.Sprint(err)
}

// TakeCrashes returns a description of each unexpected process exit since the previous call.
func (f *Fleet) TakeCrashes() []string {
	f.crashesMu.Lock()
	defer f.crashesMu.Unlock()
	d := f.crashes
	f.crashes = nil
	return d
}

// Remove deletes Dir if it is a temporary directory created by Start.
func (f *Fleet) Remove() error {
	if f.Dir == "" || f.options.Dir != "" {
		return nil
	}
	return os.RemoveAll(f.Dir)
}
