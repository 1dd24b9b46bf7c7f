package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"sync"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/source/node"
	agentservice "fairlead.dev/fairlead/internal/agent/source/service"
	"fairlead.dev/fairlead/test/framework/fleet"
	"fairlead.dev/fairlead/test/framework/poll"
	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/tools/clientcmd"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const (
	hollowClass = "hollow"
	hollowNodes = 3
	// healthPort is kube-proxy's health check port. All simulated LoadBalancers use it, so that the
	// proxies check each node only once.
	healthPort = 10256
	// simulatedPort is the port of all LoadBalancers of the simulated tenants. No process on this
	// machine may listen on it with a wildcard address.
	simulatedPort = 20000
	// simulatedNodePort is the first node port of each simulated tenant. The real tenant cluster uses
	// other ports.
	simulatedNodePort = 21000
	progressInterval  = 15 * time.Second
)

// tenantSimulator simulates tenants that have no cluster. It writes the objects that their agents would
// write, using the agents' ServiceAccounts, and responds to the health checks of their nodes.
type tenantSimulator struct {
	*bench
	tenants []*simulatedTenant
	servers []*http.Server
	created int
}

type simulatedTenant struct {
	name    string
	hub     client.Client
	created int
}

func (b *bench) newHollow(ctx context.Context) (*tenantSimulator, error) {
	h := &tenantSimulator{bench: b}
	class := &v1alpha1.LoadBalancerClass{
		ObjectMeta: metav1.ObjectMeta{Name: hollowClass},
		Spec: v1alpha1.LoadBalancerClassSpec{
			Proxy: &v1alpha1.ClassProxy{Pool: fleet.ProxyPool}, AddressPools: []string{hollowClass},
			Defaults: &v1alpha1.ClassDefaults{HealthCheck: &clusterv1.HealthCheck{Type: clusterv1.HealthCheckHTTP, Path: "/healthz", Port: healthPort}},
		},
	}
	_, second := splitPrefix(b.Network.LargeRange())
	pool := &v1alpha1.AddressPool{
		ObjectMeta: metav1.ObjectMeta{Name: hollowClass},
		Spec:       v1alpha1.AddressPoolSpec{Ranges: []string{second.String()}},
	}
	for _, o := range []client.Object{pool, class} {
		if err := b.Hub.API.Create(ctx, o); err != nil {
			return nil, fmt.Errorf("creating the AddressPool and LoadBalancerClass for simulated tenants: %w", err)
		}
	}
	for i := range b.options.tenants {
		t, err := h.createTenant(ctx, i)
		if err != nil {
			h.close()
			return nil, err
		}
		h.tenants = append(h.tenants, t)
	}
	// Listen on the simulated nodes' node ports, or the proxies would report them as unreachable.
	for i := range b.options.loadBalancers/b.options.tenants + 1 {
		if err := h.serve(netip.AddrPortFrom(netip.IPv4Unspecified(), uint16(simulatedNodePort+i))); err != nil {
			h.close()
			return nil, err
		}
	}
	return h, nil
}

func (h *tenantSimulator) close() {
	for _, s := range h.servers {
		s.Close()
	}
}

// splitPrefix splits an IPv4 prefix into two halves.
func splitPrefix(p netip.Prefix) (first, second netip.Prefix) {
	b := p.Masked().Addr().As4()
	bits := p.Bits()
	b[bits/8] |= 0x80 >> (bits % 8)
	return netip.PrefixFrom(p.Masked().Addr(), bits+1), netip.PrefixFrom(netip.AddrFrom4(b), bits+1)
}

// createTenant creates the Tenant and node TargetGroup of tenant i, and starts a health check
// server for each of its nodes.
func (h *tenantSimulator) createTenant(ctx context.Context, i int) (*simulatedTenant, error) {
	t := &simulatedTenant{name: fmt.Sprintf("hollow-%02d", i)}
	// Avoid the addresses of the real tenants' nodes, whose third octet is 1 or 2.
	nodes := netip.PrefixFrom(h.firstNodeAddress().Prev(), 24).Masked().Addr().As4()
	nodes[2] = byte(100 + i)
	o := &v1alpha1.Tenant{ObjectMeta: metav1.ObjectMeta{Name: t.name}, Spec: v1alpha1.TenantSpec{TargetCIDRs: []string{netip.PrefixFrom(netip.AddrFrom4(nodes), 24).String()}}}
	if err := h.Hub.API.Create(ctx, o); err != nil {
		return nil, fmt.Errorf("creating tenant %s: %w", t.name, err)
	}
	if err := h.LiftQuota(ctx, t.name); err != nil {
		return nil, err
	}
	account := client.ObjectKey{Namespace: t.name, Name: v1alpha1.AgentServiceAccount}
	err := poll.Until(ctx, 20*time.Millisecond, "the manager to create ServiceAccount "+account.String(), func(ctx context.Context) error {
		return h.Hub.API.Get(ctx, account, &v1.ServiceAccount{})
	})
	if err != nil {
		return nil, err
	}
	file, err := h.Hub.ServiceAccountKubeconfig(ctx, account.Namespace, account.Name)
	if err != nil {
		return nil, err
	}
	config, err := clientcmd.BuildConfigFromFlags("", file)
	if err != nil {
		return nil, err
	}
	config.QPS = -1
	if t.hub, err = client.New(config, client.Options{Scheme: h.Hub.API.Scheme()}); err != nil {
		return nil, err
	}
	g := &v1alpha1.TargetGroup{ObjectMeta: metav1.ObjectMeta{Namespace: t.name, Name: node.GroupName(0), Labels: node.Labels()}}
	for n := range hollowNodes {
		nodes[3] = byte(n + 1)
		a := netip.AddrFrom4(nodes)
		g.Spec.Targets = append(g.Spec.Targets, v1alpha1.Target{Name: fmt.Sprintf("node-%d", n), UID: fmt.Sprintf("%s-%d", t.name, n), Addresses: []string{a.String()}})
		if err := h.serve(netip.AddrPortFrom(a, healthPort)); err != nil {
			return nil, err
		}
	}
	// Retry, because the ServiceAccount gets its RBAC permissions shortly after it is created.
	ctx, cancel := context.WithTimeout(ctx, waitTimeout)
	defer cancel()
	return t, poll.Until(ctx, 50*time.Millisecond, "the creation of the node TargetGroup of "+t.name, func(ctx context.Context) error {
		return client.IgnoreAlreadyExists(t.hub.Create(ctx, g.DeepCopy()))
	})
}

func (h *tenantSimulator) firstNodeAddress() netip.Addr { return h.bench.tenant.Nodes()[0].Address }

func (h *tenantSimulator) serve(a netip.AddrPort) error {
	l, err := net.Listen("tcp", a.String())
	if err != nil {
		return err
	}
	s := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusOK) })}
	h.servers = append(h.servers, s)
	go s.Serve(l)
	return nil
}

// loadBalancer returns the LoadBalancer that an agent would create for the tenant's i-th Service.
func (t *simulatedTenant) loadBalancer(i int) *clusterv1.LoadBalancer {
	s := &v1.Service{
		ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: fmt.Sprintf("web-%03d", i), UID: types.UID(fmt.Sprintf("%s-%d", t.name, i))},
		Spec: v1.ServiceSpec{
			Type: v1.ServiceTypeLoadBalancer, IPFamilies: []v1.IPFamily{v1.IPv4Protocol},
			Ports: []v1.ServicePort{{Name: "http", Protocol: v1.ProtocolTCP, Port: simulatedPort, NodePort: int32(simulatedNodePort + i)}},
		},
	}
	w := agentservice.Build(s, hollowClass, nil)
	return &clusterv1.LoadBalancer{
		ObjectMeta: metav1.ObjectMeta{Namespace: t.name, Name: agentservice.Name(agentservice.Key(s)), Annotations: w.Annotations, Finalizers: []string{clusterv1.Finalizer}},
		Spec:       w.Spec,
	}
}

// fillResult is the cost of creating and programming count LoadBalancers.
type fillResult struct {
	count   int
	elapsed time.Duration
	used    cpuTimes
	writes  writes
}

// cpuPerLoadBalancer returns the combined CPU time of the named processes per LoadBalancer.
func (f *fillResult) cpuPerLoadBalancer(processes ...string) (sum time.Duration) {
	for _, p := range processes {
		sum += f.used[p]
	}
	return sum / time.Duration(f.count)
}

// fill creates LoadBalancers until there are size in total and waits until all are programmed.
func (h *tenantSimulator) fill(ctx context.Context, size int) (*fillResult, error) {
	from, err := h.auditOffsets()
	if err != nil {
		return nil, err
	}
	before := h.events.countProgrammed()
	f := &fillResult{count: size - h.created}
	start, usedBefore := time.Now(), h.readCPUTimes()
	done := h.startProfiles(fmt.Sprintf("fill-%d", size))
	if err := h.create(ctx, size); err != nil {
		return nil, err
	}
	logf("       %d LoadBalancers created after %s", f.count, time.Since(start).Round(time.Second))
	waiting, cancel := context.WithTimeout(ctx, 4*waitTimeout)
	defer cancel()
	lastLog := time.Now()
	err = poll.Until(waiting, 50*time.Millisecond, fmt.Sprintf("%d new LoadBalancers to be programmed", f.count), func(context.Context) error {
		n := h.events.countProgrammed() - before
		if time.Since(lastLog) > progressInterval {
			lastLog = time.Now()
			logf("       %d LoadBalancers programmed after %s", n, lastLog.Sub(start).Round(time.Second))
		}
		if n < f.count {
			return fmt.Errorf("only %d are programmed", n)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	f.elapsed = time.Since(start)
	if err := errors.Join(done(), h.settle(ctx, 3*time.Second)); err != nil {
		return nil, err
	}
	f.used = h.readCPUTimes().since(usedBefore)
	f.writes, _, err = h.writesSince(from)
	return f, err
}

// create creates LoadBalancers, spread evenly over the tenants, until there are size in total.
func (h *tenantSimulator) create(ctx context.Context, size int) error {
	type job struct {
		t *simulatedTenant
		i int
	}
	work := make(chan job)
	errs := make([]error, concurrency)
	var all sync.WaitGroup
	for w := range concurrency {
		all.Go(func() {
			for j := range work {
				if err := j.t.hub.Create(ctx, j.t.loadBalancer(j.i)); err != nil && errs[w] == nil {
					errs[w] = fmt.Errorf("creating a LoadBalancer for tenant %s: %w", j.t.name, err)
				}
			}
		})
	}
	for ; h.created < size; h.created++ {
		t := h.tenants[h.created%len(h.tenants)]
		work <- job{t, t.created}
		t.created++
	}
	close(work)
	all.Wait()
	return errors.Join(errs...)
}

// sampleFrontends returns the address and port of the newest LoadBalancer of the first, middle and
// last tenant.
func (h *tenantSimulator) sampleFrontends(ctx context.Context) ([]netip.AddrPort, error) {
	var out []netip.AddrPort
	for _, t := range []*simulatedTenant{h.tenants[0], h.tenants[len(h.tenants)/2], h.tenants[len(h.tenants)-1]} {
		o := t.loadBalancer(t.created - 1)
		if err := h.Hub.API.Get(ctx, client.ObjectKeyFromObject(o), o); err != nil {
			return nil, err
		}
		if len(o.Status.Addresses) == 0 {
			return nil, fmt.Errorf("%s/%s has no address", o.Namespace, o.Name)
		}
		a, err := netip.ParseAddr(o.Status.Addresses[0].Value)
		if err != nil {
			return nil, err
		}
		out = append(out, netip.AddrPortFrom(a, uint16(o.Spec.Ports[0].Port)))
	}
	return out, nil
}

// waitForListener waits until a TCP connection to the address succeeds.
func waitForListener(ctx context.Context, at netip.AddrPort) error {
	return poll.Until(ctx, 5*time.Millisecond, at.String()+" to accept connections", func(ctx context.Context) error {
		c, err := (&net.Dialer{Timeout: time.Second}).DialContext(ctx, "tcp", at.String())
		if err != nil {
			return err
		}
		return c.Close()
	})
}
