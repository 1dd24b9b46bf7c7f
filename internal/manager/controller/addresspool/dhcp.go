package addresspool

import (
	"context"
	"fmt"
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// leases returns the status.leases of a pool, from the reports of its live proxies.
func (r *Reconciler) leases(ctx context.Context, p *v1alpha1.AddressPool) ([]v1alpha1.DHCPLease, error) {
	if p.Spec.DHCP == nil {
		return nil, nil
	}
	var reports []v1alpha1.DHCPLease
	for _, tracked := range r.Tracker.Pool(p.Spec.DHCP.ProxyPool) {
		proxy := &v1alpha1.Proxy{}
		if err := r.Client.Get(ctx, client.ObjectKey{Name: tracked.Name}, proxy); client.IgnoreNotFound(err) != nil {
			return nil, fmt.Errorf("reading Proxy %s: %w", tracked.Name, err)
		}
		if tracked.Live && !tracked.OutOfService {
			reports = append(reports, proxy.Status.DHCPLeases...)
		}
	}
	return mergeLeases(p.Spec.DHCP.ClientIDs(), p.Status.Leases, reports), nil
}

// mergeLeases combines the DHCP leases that several proxies report into one lease for each client identifier
// in ids. It takes the address that changed most recently. If no proxy reports one, it keeps the lease in
// known, the pool's current status. A lease has an error if no proxy renews its address, or if an earlier
// lease has the same address.
func mergeLeases(ids []string, known, reports []v1alpha1.DHCPLease) []v1alpha1.DHCPLease {
	var out []v1alpha1.DHCPLease
	for _, id := range ids {
		other := func(l v1alpha1.DHCPLease) bool { return l.ClientID != id }
		own := slices.DeleteFunc(slices.Clone(reports), other)
		lease := v1alpha1.DHCPLease{ClientID: id}
		for _, l := range own {
			if l.Since != nil && (lease.Since == nil || lease.Since.Before(l.Since)) {
				lease = l
			}
		}
		if previous := slices.DeleteFunc(slices.Clone(known), other); lease.Since == nil && len(previous) > 0 {
			lease = previous[0]
		}
		lease.Error = "no running proxy has requested the lease; start a proxy in the pool that spec.dhcp.proxyPool names"
		for _, l := range own {
			if l.Error == "" && l.Address != "" && l.Address == lease.Address {
				lease.Error, lease.Expired = "", false
				break
			} else if l.Error != "" {
				lease.Error = l.Error
			}
		}
		if lease.Address != "" && slices.ContainsFunc(out, func(l v1alpha1.DHCPLease) bool { return l.Address == lease.Address }) {
			lease.Error = fmt.Sprintf("the DHCP server gave %s to several clients; configure it to tell clients apart by client identifier", lease.Address)
		}
		out = append(out, lease)
	}
	return out
}

// leaseProblem describes the first lease with an error, or returns "".
func leaseProblem(leases []v1alpha1.DHCPLease) string {
	for _, l := range leases {
		if l.Error != "" {
			return fmt.Sprintf("DHCP lease %s: %s.", l.ClientID, l.Error)
		}
	}
	return ""
}

// leasesUnusable returns why a pool with these leases cannot allocate addresses, or "" if it can.
// Expired addresses stay in the pool, so that LoadBalancers keep them while the server is down.
func leasesUnusable(leases []v1alpha1.DHCPLease) string {
	switch {
	case slices.ContainsFunc(leases, func(l v1alpha1.DHCPLease) bool { return l.Expired }):
		return "its DHCP leases have expired; the hub administrator must check the DHCP server."
	case !slices.ContainsFunc(leases, func(l v1alpha1.DHCPLease) bool { return l.Address != "" }):
		return "it has no DHCP lease yet; the hub administrator can find the cause in the AddressPool's status."
	}
	return ""
}
