package tenant

import (
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/kube/servicenetwork"
	"fairlead.dev/fairlead/internal/kube/setup"
	"fairlead.dev/fairlead/internal/manager/overlap"
	"fairlead.dev/fairlead/internal/model/tenancy"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/sets"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

const (
	// hubNetworkInterval is how often the manager reads the hub's Service networks, API servers and Nodes.
	hubNetworkInterval = 30 * time.Second
	// apiServerRetention is how long an address stays protected after its API server has left the
	// Service default/kubernetes, which it does on every restart.
	apiServerRetention = time.Hour
)

// hubNetwork holds the addresses of the hub that Tenants must not reach.
type hubNetwork struct {
	services   []netip.Prefix
	pods       []netip.Prefix
	apiServers []netip.Addr
	nodes      []netip.Addr
}

// excludedRanges is the result of tenancy.ExcludedTargetCIDRs for one spec of a Tenant.
type excludedRanges struct {
	generation int64
	cidrs      []string
}

// exclusionTracker computes which addresses within a Tenant's spec.targetCIDRs it must not use as targets,
// such as the hub's own networks and the narrower ranges of other Tenants. The result goes into the Tenant's
// status, where proxies and other backends read it. It is safe for concurrent use.
type exclusionTracker struct {
	Options
	queue *kube.Queue

	mu sync.Mutex
	// hub is nil until it has been read.
	hub *hubNetwork
	// lastSeen records when each address of an API server was last listed.
	lastSeen map[netip.Addr]time.Time
	// excluded saves reading the Tenants inside a broad range for each Lease renewal and usage update.
	excluded map[types.UID]excludedRanges
}

func newExclusionTracker(o Options, queue *kube.Queue) *exclusionTracker {
	return &exclusionTracker{
		Options:  o,
		queue:    queue,
		lastSeen: map[netip.Addr]time.Time{},
		excluded: map[types.UID]excludedRanges{},
	}
}

// Start follows the hub's network until ctx ends. It polls, because the manager's cache has only
// Fairlead's own EndpointSlices, and watching Nodes is an optional permission.
func (e *exclusionTracker) Start(ctx context.Context) error {
	ticker := time.NewTicker(hubNetworkInterval)
	defer ticker.Stop()

	for {
		select {
		case <-ctx.Done():
			return nil
		case <-ticker.C:
		}
		if err := e.refresh(ctx); err != nil && ctx.Err() == nil {
			e.Logger.Warn("failed to update the Tenants' excluded targets", "err", err)
		}
	}
}

// refresh reads the hub's network, and enqueues the Tenants that a change can affect. Their reconcile updates
// the hub addresses that they must not use as targets. An API server stays protected for apiServerRetention
// after it was last listed, because it leaves the list on every restart.
func (e *exclusionTracker) refresh(ctx context.Context) error {
	found, err := e.readHubNetwork(ctx)
	if err != nil {
		return err
	}

	e.mu.Lock()
	defer e.mu.Unlock()
	tenants, err := e.listTenants(ctx)
	if err != nil {
		return err
	}

	now := e.Now()
	if e.hub == nil {
		e.rememberAPIServers(tenants, now)
	}
	for _, a := range found.apiServers {
		e.lastSeen[a] = now
	}
	maps.DeleteFunc(e.lastSeen, func(_ netip.Addr, seen time.Time) bool { return now.Sub(seen) > apiServerRetention })
	found.apiServers = slices.SortedFunc(maps.Keys(e.lastSeen), netip.Addr.Compare)
	if e.hub != nil && slices.Equal(e.hub.services, found.services) && slices.Equal(e.hub.apiServers, found.apiServers) {
		e.enqueueForNodes(tenants, e.hub.nodes, found.nodes)
		e.enqueueForPods(tenants, e.hub.pods, found.pods)
		e.hub = &found
		return nil
	}

	e.hub = &found
	clear(e.excluded)
	for i := range tenants {
		e.queue.Add("", tenants[i].Name)
	}
	return nil
}

// enqueueForNodes enqueues the Tenants whose ranges contain an added or removed Node address. The Nodes are
// the hub's own, and each Tenant's status must follow them to restrict their use as targets.
func (e *exclusionTracker) enqueueForNodes(tenants []v1alpha1.Tenant, before, after []netip.Addr) {
	changed := sets.New(before...).SymmetricDifference(sets.New(after...)).UnsortedList()
	if len(changed) == 0 {
		return
	}

	containsChanged := func(p netip.Prefix) bool { return slices.ContainsFunc(changed, p.Contains) }
	for i := range tenants {
		if slices.ContainsFunc(tenancy.TargetRanges(&tenants[i]), containsChanged) {
			e.queue.Add("", tenants[i].Name)
		}
	}
}

// enqueueForPods enqueues the Tenants whose ranges overlap an added or removed Pod CIDR. It drops their
// cached exclusions, so that their reconcile keeps them from using the hub's Pods as targets.
func (e *exclusionTracker) enqueueForPods(tenants []v1alpha1.Tenant, before, after []netip.Prefix) {
	changed := sets.New(before...).SymmetricDifference(sets.New(after...)).UnsortedList()
	if len(changed) == 0 {
		return
	}

	overlapsChanged := func(p netip.Prefix) bool { return slices.ContainsFunc(changed, p.Overlaps) }
	for i := range tenants {
		if slices.ContainsFunc(tenancy.TargetRanges(&tenants[i]), overlapsChanged) {
			delete(e.excluded, tenants[i].UID)
			e.queue.Add("", tenants[i].Name)
		}
	}
}

// rememberAPIServers restores lastSeen from the status that an earlier manager wrote.
func (e *exclusionTracker) rememberAPIServers(tenants []v1alpha1.Tenant, now time.Time) {
	for i := range tenants {
		for _, text := range tenants[i].Status.HubControlPlaneAddresses {
			if a, err := netip.ParseAddr(text); err == nil {
				e.lastSeen[a] = now
			}
		}
	}
}

// readServiceNetworks returns the hub's Service networks. If they cannot be read, it returns the last known
// ones, so that the failure does not delay the protection of new Nodes and API servers. It returns an error
// only if none are known yet.
func (e *exclusionTracker) readServiceNetworks(ctx context.Context) ([]netip.Prefix, error) {
	networks, err := servicenetwork.Read(ctx, e.Reader, e.Client)
	if err == nil {
		return networks, nil
	}

	e.mu.Lock()
	defer e.mu.Unlock()
	if e.hub == nil {
		return nil, err
	}
	e.Logger.Warn("failed to read the hub's Service network; keeping the known ranges", "err", err)
	return e.hub.services, nil
}

// readHubNetwork reads the hub's Service networks, Pod CIDRs, and the addresses of its API servers and Nodes.
// A Tenant's spec.targetCIDRs may include them, and Tenants must not reach them through the proxies.
func (e *exclusionTracker) readHubNetwork(ctx context.Context) (hubNetwork, error) {
	services, err := e.readServiceNetworks(ctx)
	if err != nil {
		return hubNetwork{}, err
	}
	hub := hubNetwork{services: services}

	slice := &discoveryv1.EndpointSlice{}
	key := types.NamespacedName{Namespace: metav1.NamespaceDefault, Name: "kubernetes"}
	if err := e.Reader.Get(ctx, key, slice); client.IgnoreNotFound(err) != nil {
		return hub, fmt.Errorf("reading EndpointSlice %s: %w", key, err)
	}
	for _, endpoint := range slice.Endpoints {
		for _, text := range endpoint.Addresses {
			if a, err := netip.ParseAddr(text); err == nil {
				hub.apiServers = append(hub.apiServers, a)
			}
		}
	}

	nodes := &corev1.NodeList{}
	if err := e.Reader.List(ctx, nodes); err != nil {
		return hub, fmt.Errorf("listing the hub's Nodes: %w", err)
	}
	hub.nodes = nodeAddresses(nodes.Items)
	for i := range nodes.Items {
		hub.pods = append(hub.pods, tenancy.ParseRanges(nodes.Items[i].Spec.PodCIDRs)...)
	}
	return hub, nil
}

// nodeAddresses returns the sorted IP addresses of the hub's Nodes. It omits loopback addresses,
// which identify no host and have their own rule.
func nodeAddresses(nodes []corev1.Node) (addresses []netip.Addr) {
	for i := range nodes {
		for _, address := range nodes[i].Status.Addresses {
			if a, err := netip.ParseAddr(address.Address); err == nil && !a.IsLoopback() {
				addresses = append(addresses, a)
			}
		}
	}
	slices.SortFunc(addresses, netip.Addr.Compare)
	return slices.Compact(addresses)
}

func (e *exclusionTracker) listTenants(ctx context.Context) ([]v1alpha1.Tenant, error) {
	list := &v1alpha1.TenantList{}
	if err := e.Client.List(ctx, list, client.UnsafeDisableDeepCopy); err != nil {
		return nil, fmt.Errorf("listing Tenants: %w", err)
	}
	return list.Items, nil
}

// tenantChanged returns requests for the Tenants whose target ranges contain those of the changed Tenant o,
// and drops their cached exclusions.
func (e *exclusionTracker) tenantChanged(ctx context.Context, o client.Object) (requests []reconcile.Request) {
	broader, err := overlap.BroaderTenants(ctx, e.Client, o.(*v1alpha1.Tenant))
	if err != nil {
		e.Logger.Error("failed to find Tenants with overlapping targets", "err", err)
	}

	e.mu.Lock()
	defer e.mu.Unlock()
	delete(e.excluded, o.GetUID())
	for t := range broader {
		delete(e.excluded, t.UID)
		requests = append(requests, setup.Request("", t.Name))
	}
	return requests
}

func (e *exclusionTracker) hasReadHub() bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.hub != nil
}

// setStatus lists in the status of t the addresses within its spec.targetCIDRs that it must not use as
// targets, such as the hub's own networks and API servers, and the narrower ranges of other Tenants. Proxies
// and other backends read them there.
func (e *exclusionTracker) setStatus(ctx context.Context, t *v1alpha1.Tenant) error {
	if !e.hasReadHub() {
		if err := e.refresh(ctx); err != nil {
			return err
		}
	}

	e.mu.Lock()
	defer e.mu.Unlock()
	excluded, isCached := e.excluded[t.UID]
	if !isCached || excluded.generation != t.Generation {
		narrower, err := overlap.NarrowerTenants(ctx, e.Client, t)
		if err != nil {
			return err
		}
		hub := tenancy.HubNetworks{Services: e.hub.services, Pods: e.hub.pods}
		excluded = excludedRanges{t.Generation, tenancy.ExcludedTargetCIDRs(t, narrower, hub)}
		e.excluded[t.UID] = excluded
	}
	t.Status.ExcludedTargetCIDRs = slices.Clone(excluded.cidrs)
	tenancy.ApplyHubNodes(t, e.hub.nodes)

	ranges := tenancy.TargetRanges(t)
	t.Status.HubControlPlaneAddresses = nil
	for _, a := range e.hub.apiServers {
		if slices.ContainsFunc(ranges, func(p netip.Prefix) bool { return p.Contains(a) }) {
			t.Status.HubControlPlaneAddresses = append(t.Status.HubControlPlaneAddresses, a.String())
		}
	}
	return nil
}
