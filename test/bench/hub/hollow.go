package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube/credential"
	"fairlead.dev/fairlead/internal/model/source/clusterid"
	"fairlead.dev/fairlead/internal/model/source/servicespec"
	"fairlead.dev/fairlead/test/framework/poll"
	v1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/util/retry"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const (
	// maxTenants is the number of simulated tenants whose nodes fit the address plan.
	maxTenants  = 4000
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
	// otherPoolsCheckInterval slows the health checks outside the first pool. The hub does not see those
	// checks, and they would take a quarter of this machine, which a real hub does not share with proxies.
	otherPoolsCheckInterval = time.Minute
)

// tenantSimulator simulates tenants that have no cluster. Each runs the real agent, with its own
// connection, watches, Lease, tokens and traffic stream. The simulator responds to the health checks
// of their nodes, and writes the LoadBalancers that their agents would write for Services.
type tenantSimulator struct {
	*bench
	tenants []*simulatedTenant
	nodes   *nodeResponder
	// created counts the LoadBalancers, and nodePorts the open node ports.
	pools, created, nodePorts int
	// nextAddress is the first address that is in no AddressPool.
	nextAddress netip.Addr
	// growUntil, if set, is when the simulator stops creating LoadBalancers.
	growUntil time.Time
}

type simulatedTenant struct {
	name, class string
	// healthCheck is nil for the default check of nodes.
	healthCheck *clusterv1.HealthCheck
	nodeRange   netip.Prefix
	cluster     *hollowCluster
	link        *hubLink
	hub         client.Client
	created     int
}

// clusterID returns the ID of the tenant's hollowCluster, whose UID is the tenant's name.
func (t *simulatedTenant) clusterID() clusterid.ID { return clusterid.FromUID(t.name) }

func (b *bench) newSimulator(ctx context.Context) (*tenantSimulator, error) {
	nodes, err := startNodeResponder(ctx)
	if err != nil {
		return nil, fmt.Errorf("starting the simulated nodes: %w", err)
	}
	return &tenantSimulator{bench: b, nodes: nodes, nextAddress: addressAfter(b.Network.LargeRange().Addr(), realTenantAddresses)}, nil
}

func (h *tenantSimulator) isOutOfTime() bool {
	return !h.growUntil.IsZero() && time.Now().After(h.growUntil)
}

func (h *tenantSimulator) close() { h.nodes.stop() }

// addressAfter returns the address that is n higher than a.
func addressAfter(a netip.Addr, n int) netip.Addr {
	for range n {
		a = a.Next()
	}
	return a
}

// addressRange returns n addresses as a range of an AddressPool.
func addressRange(first netip.Addr, n int) string {
	return fmt.Sprintf("%s-%s", first, addressAfter(first, n-1))
}

// addPool adds a class for a proxy pool, and tenants that may use only that class. Together, they
// have room for the given number of LoadBalancers. Their agents run until ctx is done.
func (h *tenantSimulator) addPool(ctx context.Context, proxyPool string, tenants, loadBalancers int) error {
	class := "hollow-" + proxyPool
	if err := h.createClass(ctx, class, proxyPool, loadBalancers); err != nil {
		return fmt.Errorf("creating class %s: %w", class, err)
	}
	h.pools++

	// Listen on the simulated nodes' node ports, or the proxies would report them as unreachable.
	for ; h.nodePorts <= loadBalancers/tenants; h.nodePorts++ {
		if err := h.nodes.listen(netip.AddrPortFrom(netip.IPv4Unspecified(), uint16(simulatedNodePort+h.nodePorts))); err != nil {
			return err
		}
	}

	for range tenants {
		if err := h.addCluster(class); err != nil {
			return err
		}
	}
	added := h.tenants[len(h.tenants)-tenants:]
	if h.pools > 1 {
		for _, t := range added {
			t.healthCheck = &clusterv1.HealthCheck{
				Type:     clusterv1.HealthCheckHTTP,
				Port:     healthPort,
				Interval: &metav1.Duration{Duration: otherPoolsCheckInterval},
			}
		}
	}
	if err := forEach(added, concurrency, func(t *simulatedTenant) error { return h.createTenant(ctx, t) }); err != nil {
		return err
	}
	if err := h.awaitEach(ctx, added, func(t *simulatedTenant) error { return h.checkReady(ctx, t) }); err != nil {
		return err
	}
	if err := forEach(added, concurrency, func(t *simulatedTenant) error { return h.join(ctx, t) }); err != nil {
		return err
	}
	if err := h.awaitEach(ctx, added, func(t *simulatedTenant) error { return h.checkTargets(ctx, t, hollowNodes) }); err != nil {
		return err
	}
	if err := h.awaitTrafficStreams(ctx, added); err != nil {
		return err
	}
	h.progress("%d agents are connected", len(h.tenants))
	return nil
}

func (h *tenantSimulator) createClass(ctx context.Context, name, proxyPool string, loadBalancers int) error {
	addresses := loadBalancers + loadBalancers/100 + 2 // Leave room for addresses that end in .0 or .255.
	pool := &v1alpha1.AddressPool{
		ObjectMeta: metav1.ObjectMeta{Name: name},
		Spec:       v1alpha1.AddressPoolSpec{Ranges: []string{addressRange(h.nextAddress, addresses)}},
	}
	h.nextAddress = addressAfter(h.nextAddress, addresses)
	if !h.Network.LargeRange().Contains(h.nextAddress) {
		return fmt.Errorf("%s has too few addresses; lower -load-balancers", h.Network.LargeRange())
	}

	class := &v1alpha1.LoadBalancerClass{
		ObjectMeta: metav1.ObjectMeta{Name: name},
		Spec: v1alpha1.LoadBalancerClassSpec{
			Proxy:        &v1alpha1.ClassProxy{Pool: proxyPool},
			AddressPools: []string{name},
		},
	}
	return errors.Join(h.Hub.API.Create(ctx, pool), h.Hub.API.Create(ctx, class))
}

// addCluster adds a tenant that has not joined the hub, and starts a health check server for each of
// its nodes.
func (h *tenantSimulator) addCluster(class string) error {
	// Avoid the addresses of the real tenants' nodes, whose third octet is lower.
	network := h.tenant.Nodes()[0].Address.As4()
	first := addressAfter(netip.AddrFrom4([4]byte{network[0], network[1], 100, 0}), 8*len(h.tenants))

	var nodes []netip.Addr
	for i := range hollowNodes {
		nodes = append(nodes, addressAfter(first, i+1))
		if err := h.nodes.listen(netip.AddrPortFrom(nodes[i], healthPort)); err != nil {
			return err
		}
	}

	name := fmt.Sprintf("hollow-%04d", len(h.tenants))
	h.tenants = append(h.tenants, &simulatedTenant{
		name:      name,
		class:     class,
		nodeRange: netip.PrefixFrom(first, 29),
		cluster:   newHollowCluster(name, nodes),
		link:      newHubLink(),
	})
	return nil
}

func (h *tenantSimulator) createTenant(ctx context.Context, t *simulatedTenant) error {
	unlimited := new(int32(goalLoadBalancers))
	tenant := &v1alpha1.Tenant{
		ObjectMeta: metav1.ObjectMeta{Name: t.name, Annotations: map[string]string{v1alpha1.AnnotationClusterUID: t.name}},
		Spec: v1alpha1.TenantSpec{
			TargetCIDRs:  []string{t.nodeRange.String()},
			Classes:      []string{t.class},
			DefaultClass: t.class,
			Quota:        &v1alpha1.TenantQuota{LoadBalancers: unlimited, Addresses: unlimited, Ports: unlimited},
		},
	}
	if err := createWithRetry(ctx, h.Hub.API, tenant); err != nil {
		return fmt.Errorf("creating tenant %s: %w", t.name, err)
	}
	return nil
}

func (h *tenantSimulator) checkReady(ctx context.Context, t *simulatedTenant) error {
	tenant := &v1alpha1.Tenant{}
	if err := h.Hub.API.Get(ctx, client.ObjectKey{Name: t.name}, tenant); err != nil {
		return err
	}
	if !meta.IsStatusConditionTrue(tenant.Status.Conditions, v1alpha1.ConditionReady) {
		return errors.New("the Tenant is not ready")
	}
	return nil
}

// connect gives the tenant a client with its agent's credentials, and returns the client's configuration.
func (h *tenantSimulator) connect(ctx context.Context, t *simulatedTenant) (*rest.Config, error) {
	token, err := credential.Request(ctx, h.Hub.RESTConfig(), t.name, v1alpha1.AgentServiceAccount, 24*time.Hour)
	if err != nil {
		return nil, err
	}

	config := rest.AnonymousClientConfig(h.Hub.RESTConfig())
	config.BearerToken = token.Text
	// client-go shares one connection among all clients whose TLS settings are equal.
	config.CAData = slices.Concat(config.CAData, []byte(t.name))
	t.hub, err = client.New(config, client.Options{Scheme: h.Hub.API.Scheme(), Mapper: h.Hub.API.RESTMapper()})
	return config, err
}

// join gives the tenant a token, and starts its agent.
func (h *tenantSimulator) join(ctx context.Context, t *simulatedTenant) error {
	config, err := h.connect(ctx, t)
	if err != nil {
		return err
	}
	if err := h.startAgent(ctx, t, config); err != nil {
		return fmt.Errorf("starting the agent of %s: %w", t.name, err)
	}
	return nil
}

// awaitTenants waits until check passes for all tenants in one pass.
func (h *tenantSimulator) awaitTenants(ctx context.Context, tenants []*simulatedTenant, check func(*simulatedTenant) error) error {
	ctx, cancel := context.WithTimeout(ctx, waitTimeout)
	defer cancel()
	return poll.Until(ctx, 250*time.Millisecond, "the simulated tenants", func(context.Context) error {
		for _, t := range tenants {
			if err := check(t); err != nil {
				h.occasionally.Do(func() { h.progress("waiting for %s: %v", t.name, err) })
				return fmt.Errorf("%s: %w", t.name, err)
			}
		}
		return nil
	})
}

// awaitEach waits for one tenant after the other, so that an expensive check passes only once for each.
func (h *tenantSimulator) awaitEach(ctx context.Context, tenants []*simulatedTenant, check func(*simulatedTenant) error) error {
	for one := range slices.Chunk(tenants, 1) {
		if err := h.awaitTenants(ctx, one, check); err != nil {
			return err
		}
	}
	return nil
}

func (h *tenantSimulator) awaitTrafficStreams(ctx context.Context, tenants []*simulatedTenant) error {
	return h.awaitEach(ctx, tenants, func(t *simulatedTenant) error { return t.link.checkTraffic() })
}

// countRequests returns the number of requests of all simulated agents that the hub has answered.
func (h *tenantSimulator) countRequests() (n int) {
	for _, t := range h.tenants {
		n += t.link.countRequests()
	}
	return n
}

// loadBalancer returns the LoadBalancer that an agent would create for the tenant's i-th Service.
// Only its name differs, so that the tenant's agent does not treat it as an orphan.
func (t *simulatedTenant) loadBalancer(i int) *clusterv1.LoadBalancer {
	s := &v1.Service{
		ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: fmt.Sprintf("web-%03d", i), UID: types.UID(fmt.Sprintf("%s-%d", t.name, i))},
		Spec: v1.ServiceSpec{
			Type: v1.ServiceTypeLoadBalancer, IPFamilies: []v1.IPFamily{v1.IPv4Protocol},
			Ports: []v1.ServicePort{{Name: "http", Protocol: v1.ProtocolTCP, Port: simulatedPort, NodePort: int32(simulatedNodePort + i)}},
		},
	}
	w := servicespec.Build(t.clusterID(), s, t.class, nil)
	w.Annotations[v1alpha1.AnnotationClusterID] = string(t.clusterID())
	w.Spec.HealthCheck = t.healthCheck
	return &clusterv1.LoadBalancer{
		ObjectMeta: metav1.ObjectMeta{Namespace: t.name, Name: s.Name + "-simulation", Annotations: w.Annotations, Finalizers: []string{clusterv1.Finalizer}},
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
func (h *tenantSimulator) fill(ctx context.Context, tenants []*simulatedTenant, size int) (*fillResult, error) {
	from, err := h.auditOffsets()
	if err != nil {
		return nil, err
	}
	before := h.events.countProgrammed()
	createdBefore := h.created
	start, usedBefore := time.Now(), h.readCPUTimes()
	done := h.startProfiles(fmt.Sprintf("fill-%d", size))
	if err := h.create(ctx, tenants, size); err != nil {
		return nil, err
	}
	f := &fillResult{count: h.created - createdBefore}
	waiting, cancel := context.WithTimeout(ctx, 4*waitTimeout)
	defer cancel()
	err = poll.Until(waiting, 50*time.Millisecond, fmt.Sprintf("%d new LoadBalancers to be programmed", f.count), func(context.Context) error {
		n := h.events.countProgrammed() - before
		h.occasionally.Do(func() { h.progress("%d of %d new LoadBalancers are programmed", n, f.count) })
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

// create creates LoadBalancers, spread evenly over the tenants, until there are size in total or the
// time is up.
func (h *tenantSimulator) create(ctx context.Context, tenants []*simulatedTenant, size int) error {
	type job struct {
		tenant *simulatedTenant
		index  int
	}
	var jobs []job
	for ; h.created < size; h.created++ {
		t := tenants[h.created%len(tenants)]
		jobs = append(jobs, job{tenant: t, index: t.created})
		t.created++
	}

	// Fill one tenant after the other, which saves most updates of their status.usage.
	slices.SortStableFunc(jobs, func(a, b job) int { return cmp.Compare(a.tenant.name, b.tenant.name) })
	var skipped atomic.Int64
	err := forEach(jobs, concurrency, func(j job) error {
		if h.isOutOfTime() {
			skipped.Add(1)
			return nil
		}
		h.occasionally.Do(func() { h.progress("%d of %d LoadBalancers are programmed", h.events.countProgrammed(), size) })
		if err := createWithRetry(ctx, j.tenant.hub, j.tenant.loadBalancer(j.index)); err != nil {
			return fmt.Errorf("creating a LoadBalancer for tenant %s: %w", j.tenant.name, err)
		}
		return nil
	})
	h.created -= int(skipped.Load())
	return err
}

// createWithRetry creates an object on an API server that may be overloaded.
func createWithRetry(ctx context.Context, api client.Client, o client.Object) error {
	isTransient := func(err error) bool {
		return apierrors.IsTooManyRequests(err) || apierrors.IsTimeout(err) || apierrors.IsInternalError(err)
	}
	return retry.OnError(retry.DefaultBackoff, isTransient, func() error {
		return client.IgnoreAlreadyExists(api.Create(ctx, o))
	})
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
