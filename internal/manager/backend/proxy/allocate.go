package proxy

import (
	"context"
	"fmt"
	"net/netip"
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/manager/allocator"
	"fairlead.dev/fairlead/internal/manager/backend"
	"fairlead.dev/fairlead/internal/model/ipam"
	"fairlead.dev/fairlead/internal/model/translate"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/apimachinery/pkg/util/validation"
)

// allocate allocates addresses for the LoadBalancer. If all its ports fail validation, the
// LoadBalancer keeps its current addresses but gets no new ones.
func (b *Backend) allocate(ctx context.Context, f *evaluation) error {
	l, ref := f.LoadBalancer, f.Ref()
	if f.Rejected() {
		b.Allocator.RemoveWaiter(ref)
		for _, e := range b.Allocator.HeldBy(ref) {
			if a, ok := b.Allocator.Get(e.Name); ok && e.Phase == ipam.Allocated {
				f.allocation.Entries = append(f.allocation.Entries, e)
				f.allocation.Version = max(f.allocation.Version, a.Version)
			}
		}
		return nil
	}
	start := b.Now()
	request := b.AllocationRequest(&f.Request)
	request.Foreign = b.replaceableAddresses(ctx, request)
	allocation, err := b.Allocator.Allocate(ctx, request)
	if err != nil {
		b.Metrics.failed("Error")
		return err
	}
	f.allocation = allocation
	for _, e := range allocation.Entries {
		if a, ok := b.Allocator.Get(e.Name); ok && allocator.IsOrphaned(a.Object) {
			// The Address is marked as having no LoadBalancer. Enqueue it so that its controller removes the mark.
			b.Addresses.Add("", e.Name)
		}
	}
	switch {
	case allocation.Written:
		b.deferrer.RecordUrgent(ref)
		b.Metrics.allocated(b.Now().Sub(start))
		b.Logger.Info("allocated addresses", "loadbalancer", ref.String(), "addresses", allocation.Addresses())
	case len(allocation.Entries) == 0:
		b.Metrics.failed(allocation.Reason)
	}
	return b.pinAddresses(ctx, l, allocation)
}

// pinAddresses writes the allocated addresses to spec.addresses, so that the LoadBalancer gets the
// same ones after a move to another hub. It skips LoadBalancers that an agent manages, that request
// other addresses, whose address a DHCP server or an external load balancer can change, or whose
// address is not their Cluster's endpoint yet.
func (b *Backend) pinAddresses(ctx context.Context, l *clusterv1.LoadBalancer, allocation allocator.Result) error {
	// Omit the placeholders for the proxies' own addresses, which spec.addresses cannot request.
	allocated := slices.DeleteFunc(allocation.Addresses(), func(a string) bool { return a == ipam.HostsIPv4 || a == ipam.HostsIPv6 })
	foreign := func(a string) bool { return !slices.Contains(allocated, a) }
	canChange := func(e ipam.Entry) bool { return e.External != nil || b.Allocator.IsLeased(e.Pool) }
	if l.Annotations[v1alpha1.AnnotationOrigin] != "" || translate.AwaitsPublication(l) || len(allocated) <= len(l.Spec.Addresses) ||
		slices.ContainsFunc(l.Spec.Addresses, foreign) || slices.ContainsFunc(allocation.Entries, canChange) {
		return nil
	}
	old := l.DeepCopy()
	l.Spec.Addresses = allocated
	if err := kube.Patch(ctx, b.Client, old, l); err != nil {
		return fmt.Errorf("setting spec.addresses of LoadBalancer %s/%s: %w", l.Namespace, l.Name, err)
	}
	return nil
}

// AllocationRequest builds the allocator request for a LoadBalancer. The allocator does not count the
// LoadBalancers that use Services in the hub, so their number is subtracted from the Tenant's quota here.
func (b *Backend) AllocationRequest(req *backend.Request) ipam.Request {
	l, services := req.LoadBalancer, b.QuotaUsed(req.LoadBalancer.Namespace)
	n := ipam.Request{
		Ref:     ipam.Ref{Namespace: l.Namespace, Name: l.Name},
		Created: l.CreationTimestamp.Time,
		Owner: ipam.Owner{
			Namespace: l.Namespace,
			System:    l.Namespace == v1alpha1.SystemNamespace,
			Labels:    req.NamespaceLabels,
			Quota:     ipam.NoQuota,
		},
		Ports:     allocator.PortsOf(translate.Ports(l)),
		Pools:     l.Spec.AddressPools,
		Addresses: parseAddresses(l.Spec.Addresses),
		Published: parseAddresses(l.Spec.PublishedAddresses),
		Excluded:  sets.New(parseAddresses(l.Spec.ExcludedAddresses)...),
		Settings:  ipam.Settings{SharingKey: l.Spec.SharingKey, SharingNamespaces: l.Spec.SharingNamespaces},
	}
	origin := v1alpha1.OriginOf(l)
	n.OriginKind = origin.Kind
	needsConsent := origin.Kind == v1alpha1.OriginService || origin.Kind == v1alpha1.OriginGateway
	if needsConsent && len(origin.Namespace) <= validation.DNS1123LabelMaxLength {
		n.Settings.ServiceNamespace = origin.Namespace
		n.Settings.Class = l.Spec.ClassName
		n.PoolsRequested = len(n.Pools) > 0
	}
	n.Families, n.RequireAllFamilies = families(l)
	if req.Class != nil {
		n.Class = req.Class.Name
		if len(n.Pools) == 0 {
			n.Pools = req.Class.Spec.AddressPools
		}
		if req.Class.Spec.Proxy != nil {
			n.ProxyPool = req.Class.Spec.Proxy.Pool
		}
	}
	if req.Tenant != nil {
		n.Owner.Tenant, n.Owner.TenantLabels = req.Tenant.Name, req.Tenant.Labels
		if q := req.Tenant.Spec.Quota; q != nil {
			n.Owner.Quota = ipam.Quota{
				LoadBalancers: remainingQuota(quotaLimit(q.LoadBalancers), services),
				Addresses:     quotaLimit(q.Addresses),
				Ports:         quotaLimit(q.Ports),
			}
		}
	}
	return n
}

// families returns the requested IP families and whether all are required. As for a Service, the
// policy defaults to SingleStack for one family and to RequireDualStack for two.
func families(l *clusterv1.LoadBalancer) (out []ipam.Family, required bool) {
	for _, f := range l.Spec.IPFamilies {
		out = append(out, ipam.Family(f))
	}
	policy := l.Spec.IPFamilyPolicy
	if policy == "" && len(out) == 2 {
		policy = clusterv1.RequireDualStack
	}
	if policy != clusterv1.PreferDualStack && policy != clusterv1.RequireDualStack {
		return out[:min(len(out), 1)], false
	}
	for _, f := range []ipam.Family{ipam.IPv4, ipam.IPv6} {
		if !slices.Contains(out, f) {
			out = append(out, f)
		}
	}
	return out, policy == clusterv1.RequireDualStack
}

func remainingQuota(limit, used int) int {
	if limit == ipam.Unlimited {
		return limit
	}
	return max(limit-used, 0)
}

func quotaLimit(n *int32) int {
	if n == nil {
		return ipam.Unlimited
	}
	return int(*n)
}

// parseAddresses parses requested addresses. It skips invalid ones.
func parseAddresses(requested []string) []netip.Addr {
	var out []netip.Addr
	for _, s := range requested {
		if a, err := netip.ParseAddr(s); err == nil && a.Zone() == "" {
			out = append(out, a.Unmap())
		}
	}
	return out
}
