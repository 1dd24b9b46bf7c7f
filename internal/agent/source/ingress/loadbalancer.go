package ingress

import (
	"context"
	"net/netip"
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/kube/ingresspatch"
	"fairlead.dev/fairlead/internal/model/ipam"
	"fairlead.dev/fairlead/internal/model/source/ingressnginx"
	networkingv1 "k8s.io/api/networking/v1"
)

// addLoadBalancer adds the LoadBalancer that provides the Ingress's address to the objects to write. All Ingresses
// with the same IngressClass and LoadBalancerClass share it, and each of them writes it.
func (b *builder) addLoadBalancer(ctx context.Context, class string, tenant *v1alpha1.Tenant) error {
	name := LoadBalancerName(b.class.origin(class).Name)
	current, err := syncer.Get[*clusterv1.LoadBalancer](ctx, b.hub, b.HubKey(name))
	if err != nil {
		return err
	}
	justWritten, _ := syncer.Pending(b.writer, name, current)

	// The published addresses are chosen once, when the LoadBalancer is created.
	var published []string
	switch {
	case justWritten != nil:
		published = justWritten.Spec.PublishedAddresses
	case current != nil:
		published = current.Spec.PublishedAddresses
	default:
		published, err = b.publishedAddresses(ctx, class, tenant)
		if err != nil {
			return err
		}
	}

	desired := b.class.loadBalancerFor(class, published)
	if err := b.keepRangesForPreviousCluster(ctx, current, desired); err != nil {
		return err
	}
	b.set.Dependencies = append(b.set.Dependencies, syncer.Change{Desired: desired, Current: current})
	return nil
}

// publishedAddresses returns the addresses that the agent published for a class, so that a
// LoadBalancer that was lost in a hub restore gets them back. The oldest Ingress of the class decides.
func (b *builder) publishedAddresses(ctx context.Context, class string, tenant *v1alpha1.Tenant) ([]string, error) {
	served, err := b.classmates(ctx)
	if err != nil {
		return nil, err
	}
	slices.SortFunc(served, byAge)

	for _, ing := range served {
		if len(ing.Status.LoadBalancer.Ingress) == 0 || ingressnginx.IsCanary(ing) || !ingresspatch.HasFinalizer(ing) {
			continue
		}
		route, err := b.routeOf(ctx, b.Hub, ing)
		if err != nil {
			return nil, err
		}
		// An Ingress that is changing its class still shows the address of the previous one.
		if route != nil && route.Spec.LoadBalancer != LoadBalancerName(b.class.origin(class).Name) {
			continue
		}
		if b.class.place(ing.Annotations, route, tenant, b.Defaults).class == class {
			return withoutReplacedIPs(shownIPs(ing), b.Defaults.LoadBalancerClass(class), tenant), nil
		}
	}
	return nil, nil
}

// withoutReplacedIPs filters the addresses that a new LoadBalancer requests back. If the Tenant's
// spec.classReplacements moves Ingresses to class, they can still show the old class's addresses, because a Route can
// move before the hub accepts the new LoadBalancer. It drops those outside the ranges of class, which may be nil.
func withoutReplacedIPs(ips []string, class *v1alpha1.LoadBalancerClass, tenant *v1alpha1.Tenant) []string {
	if class == nil || len(class.Status.AddressRanges) == 0 {
		return ips
	}
	leadsToClass := func(r v1alpha1.ClassReplacement) bool { return r.To == class.Name }
	if !slices.ContainsFunc(tenant.Spec.ClassReplacements, leadsToClass) {
		return ips
	}

	var kept []string
	for _, ip := range ips {
		containsIP := func(text string) bool {
			addresses, err := ipam.ParseRange(text)
			return err == nil && addresses.Contains(netip.MustParseAddr(ip))
		}
		if slices.ContainsFunc(class.Status.AddressRanges, containsIP) {
			kept = append(kept, ip)
		}
	}
	return kept
}

// shownIPs returns the IP addresses in the status of ing, up to as many as a LoadBalancer can have.
func shownIPs(ing *networkingv1.Ingress) []string {
	const ipFamilies = 2
	shown := ing.Status.LoadBalancer.Ingress

	var ips []string
	for _, address := range shown[:min(len(shown), ipFamilies)] {
		if ip, err := netip.ParseAddr(address.IP); err == nil {
			ips = append(ips, ip.String())
		}
	}
	return ips
}
