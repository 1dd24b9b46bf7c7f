package fleet

import (
	"context"
	"fmt"
	"net/netip"
	"os"
	"strings"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/proxystate"
	"fairlead.dev/fairlead/internal/model/source/clusterid"
	"fairlead.dev/fairlead/internal/model/source/nodetargets"
	coordinationv1 "k8s.io/api/coordination/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// GetAddress returns the hub's Address object for an IP address.
func (f *Fleet) GetAddress(ctx context.Context, a netip.Addr) (*v1alpha1.Address, error) {
	o := &v1alpha1.Address{}
	return o, f.Hub.API.Get(ctx, client.ObjectKey{Name: a.String()}, o)
}

// CheckAllocated returns an error unless the address is allocated to this tenant only.
func (f *Fleet) CheckAllocated(ctx context.Context, t *Tenant, a netip.Addr) error {
	return f.checkAddress(ctx, t, a, v1alpha1.AddressAllocated)
}

// CheckReleasing returns an error unless the address is being released and is still reserved for
// this tenant only.
func (f *Fleet) CheckReleasing(ctx context.Context, t *Tenant, a netip.Addr) error {
	return f.checkAddress(ctx, t, a, v1alpha1.AddressReleasing)
}

func (f *Fleet) checkAddress(ctx context.Context, t *Tenant, a netip.Addr, phase v1alpha1.AddressPhase) error {
	o, err := f.GetAddress(ctx, a)
	if err != nil {
		return err
	}
	if o.Spec.Phase != phase || len(o.Spec.Holders) != 1 || o.Spec.Holders[0].Namespace != t.Name() {
		return fmt.Errorf("address %s is %s and assigned to %v, want %s and assigned to one LoadBalancer in namespace %s", a, o.Spec.Phase, o.Spec.Holders, phase, t.Name())
	}
	return nil
}

// ClusterID returns the ID that a tenant's agent uses in the hub. It is empty for an agent from before such IDs.
func (f *Fleet) ClusterID(ctx context.Context, t *Tenant) (clusterid.ID, error) {
	lease := &coordinationv1.Lease{}
	err := f.Hub.API.Get(ctx, client.ObjectKey{Namespace: t.Name(), Name: v1alpha1.AgentLease}, lease)
	return clusterid.Of(lease), err
}

// NodesGroup returns the TargetGroup that contains a tenant's nodes. It is empty, but not nil, after an error.
func (f *Fleet) NodesGroup(ctx context.Context, t *Tenant) (*v1alpha1.TargetGroup, error) {
	g := &v1alpha1.TargetGroup{}
	cluster, err := f.ClusterID(ctx, t)
	if err != nil {
		return g, err
	}
	return g, f.Hub.API.Get(ctx, client.ObjectKey{Namespace: t.Name(), Name: nodetargets.GroupName(cluster, 0)}, g)
}

// LoadBalancerFor returns the hub's LoadBalancer for a Service in the tenant's default namespace.
func (f *Fleet) LoadBalancerFor(ctx context.Context, t *Tenant, service string) (*clusterv1.LoadBalancer, error) {
	list := &clusterv1.LoadBalancerList{}
	if err := f.Hub.API.List(ctx, list, client.InNamespace(t.Name())); err != nil {
		return nil, err
	}
	for i := range list.Items {
		if list.Items[i].Annotations[v1alpha1.AnnotationOrigin] == "Service/default/"+service {
			return &list.Items[i], nil
		}
	}
	return nil, fmt.Errorf("tenant %s has no LoadBalancer for Service %s", t.Name(), service)
}

// TargetStatus returns a node's entry in the status of its TargetGroup. An active target that has
// no entry yields the zero value.
func (f *Fleet) TargetStatus(ctx context.Context, t *Tenant, node string) (v1alpha1.TargetStatus, error) {
	g, err := f.NodesGroup(ctx, t)
	if err != nil {
		return v1alpha1.TargetStatus{}, err
	}
	for _, m := range g.Status.Targets {
		if m.Name == node {
			return m, nil
		}
	}
	return v1alpha1.TargetStatus{}, nil
}

// CheckTarget returns an error unless a node's target status has the given state and message.
func (f *Fleet) CheckTarget(ctx context.Context, t *Tenant, node, state, message string) error {
	m, err := f.TargetStatus(ctx, t, node)
	if err == nil && (m.State != state || m.Message != message) {
		err = fmt.Errorf("target %s is %q (%s), want %q (%s)", node, m.State, m.Message, state, message)
	}
	return err
}

// CheckDrainWaits returns an error unless the drain of a node waits for this proxy and no other. The
// message changes when the proxy's Lease expires.
func (f *Fleet) CheckDrainWaits(ctx context.Context, t *Tenant, node, proxy string) error {
	if f.CheckTarget(ctx, t, node, "draining", "Waiting for proxies: "+proxy+" has not applied the change yet.") == nil {
		return nil
	}
	return f.CheckTarget(ctx, t, node, "draining", "Waiting for proxies: "+diagnostic.UnreachableProxies(proxy)+".")
}

// CheckReleaseBlocked returns an error unless an AddressPool reports that it cannot release
// addresses because this proxy, and no other, is unreachable.
func (f *Fleet) CheckReleaseBlocked(ctx context.Context, pool, proxy string) error {
	o := &v1alpha1.AddressPool{}
	if err := f.Hub.API.Get(ctx, client.ObjectKey{Name: pool}, o); err != nil {
		return err
	}
	c := meta.FindStatusCondition(o.Status.Conditions, clusterv1.ConditionDegraded)
	want := proxystate.ReleaseBlockedMessage(proxy)
	if c == nil || c.Reason != clusterv1.ReasonReleaseBlocked || c.Message != want {
		return fmt.Errorf("got Degraded condition %v, want reason ReleaseBlocked and message %q", c, want)
	}
	return nil
}

// Epoch returns the highest status.epoch of all Proxies. This counter increases when Fairlead
// recovers from a restored or replaced hub.
func (f *Fleet) Epoch(ctx context.Context) (int64, error) {
	list, epoch := &v1alpha1.ProxyList{}, int64(0)
	err := f.Hub.API.List(ctx, list)
	for _, p := range list.Items {
		epoch = max(epoch, p.Status.Epoch)
	}
	return epoch, err
}

// WaitForResync waits for the proxies to recover from a restored or replaced hub. Each must report
// the HubChanged condition with the given reason, and then a status.epoch (recovery counter) above
// epoch. WaitForResync calls invariant on every poll and fails if that returns an error.
func (f *Fleet) WaitForResync(ctx context.Context, epoch int64, reason string, invariant func(context.Context) error) error {
	sawHubChanged := map[string]bool{}
	ticker := time.NewTicker(50 * time.Millisecond)
	defer ticker.Stop()
	for {
		if err := invariant(ctx); err != nil {
			return fmt.Errorf("invariant violated while the proxies were resynchronizing: %w", err)
		}
		blocker := ""
		for _, p := range f.Proxies {
			if problem := f.resyncBlocker(ctx, p, epoch, reason, sawHubChanged); problem != "" {
				blocker = problem
			}
		}
		if blocker == "" {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("waiting for the proxies to resynchronize with the hub: %s: %w", blocker, context.Cause(ctx))
		case <-ticker.C:
		}
	}
}

// resyncBlocker returns why a proxy has not yet recovered from a restored or replaced hub, or "" if
// it has. sawHubChanged collects the proxies that have noticed the restore or replacement.
func (f *Fleet) resyncBlocker(ctx context.Context, p *Proxy, epoch int64, reason string, sawHubChanged map[string]bool) string {
	o := &v1alpha1.Proxy{}
	if err := f.Hub.API.Get(ctx, client.ObjectKey{Name: p.Name}, o); err != nil {
		return err.Error()
	}
	c := meta.FindStatusCondition(o.Status.Conditions, v1alpha1.ConditionHubChanged)
	switch {
	case c != nil && c.Status == metav1.ConditionTrue && c.Reason == reason:
		sawHubChanged[p.Name] = true
		return fmt.Sprintf("%s still serves its last configuration because the hub was restored or replaced: %s", p.Name, c.Message)
	case !sawHubChanged[p.Name] && !loggedHubChange(p, reason):
		return fmt.Sprintf("%s has not noticed that the hub was restored or replaced; its HubChanged condition is %v", p.Name, c)
	case o.Status.Epoch <= epoch:
		return fmt.Sprintf("%s has not resynchronized with the restored or replaced hub: status.epoch is still %d", p.Name, o.Status.Epoch)
	}
	return ""
}

// loggedHubChange reports whether a proxy has logged that the hub changed. The HubChanged condition is
// true for only about two seconds, which may end before a test starts to poll.
func loggedHubChange(p *Proxy, reason string) bool {
	log, err := os.ReadFile(p.Process.Command().Log)
	return err == nil && strings.Contains(string(log), `serving the last known configuration" reason=`+reason)
}
