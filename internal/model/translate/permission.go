package translate

import (
	"maps"
	"net/netip"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/tenancy"
)

// defaultMaxDrainTimeout applies to a Tenant without spec.maxDrainTimeout.
const defaultMaxDrainTimeout = time.Hour

// maxDrainTimeout returns the longest drain that a Tenant may use. Zero means no limit.
func maxDrainTimeout(t *v1alpha1.Tenant) time.Duration {
	if t == nil {
		return 0
	}
	return firstDuration(defaultMaxDrainTimeout, t.Spec.MaxDrainTimeout)
}

// capDrain returns the shorter of two drain timeouts, where zero means no limit. It does not change
// lb.DrainUnset.
func capDrain(d, limit time.Duration) time.Duration {
	if limit > 0 && (d == 0 || d > limit) {
		return limit
	}
	return d
}

// validateDrainLimit warns if proxies shorten the drain timeout that l requests.
func (f *validator) validateDrainLimit(l *clusterv1.LoadBalancer, class *v1alpha1.LoadBalancerClass, tenant *v1alpha1.Tenant) {
	if l.Spec.DrainTimeout == nil || class == nil || class.Spec.Proxy == nil {
		return
	}
	if d, limit := DrainTimeout(l, class), maxDrainTimeout(tenant); capDrain(d, limit) != d {
		f.degrade("spec.drainTimeout", clusterv1.ReasonQuotaExceeded, "the drain timeout is limited to %s; use a timeout within that limit, or ask the hub administrator to raise it", limit)
	}
}

// allowedTargets adapts an allowlist to lb.AddressSet.
type allowedTargets struct {
	list      allowlist
	forbidden map[netip.Addr]bool
}

func (t allowedTargets) Contains(a netip.Addr) bool { return t.list.allows(a) && !t.forbidden[a] }

// forbiddenAddresses returns the addresses in s.Forbidden, or nil if there are none. s may be nil.
func forbiddenAddresses(s *lb.Snapshot) map[netip.Addr]bool {
	if s == nil || len(s.Forbidden) == 0 {
		return nil
	}
	out := map[netip.Addr]bool{}
	for _, m := range s.Forbidden {
		out[m.Address] = true
	}
	return out
}

// permissionOf returns the classes and target addresses that a namespace may still use, or nil if it is
// unrestricted. Draining connections outlive their frontends and targets, so data planes need this to close
// the connections that the hub administrator no longer allows.
func (b *Builder) permissionOf(namespace string) *lb.Permission {
	t := tenancy.TenantOf(namespace, maps.Values(b.tenants))
	targets := allowedTargets{list: allowlistFor(t)}
	if n := b.namespaces[namespace]; n != nil {
		targets.forbidden = forbiddenAddresses(n.served)
	}
	switch {
	case t == nil && targets.forbidden == nil:
		return nil
	case t == nil:
		return &lb.Permission{Targets: targets}
	}
	return &lb.Permission{Suspended: t.Spec.Suspend, Deleting: t.DeletionTimestamp != nil, Classes: t.Spec.Classes, Targets: targets}
}

// syncPermissions recomputes what the changed namespaces may use (see permissionOf). It returns the
// Permissions of all namespaces, and whether they differ from those in b.config. It copies the map before the
// first change, because a Config is immutable.
func (b *Builder) syncPermissions() (all map[lb.TenantID]*lb.Permission, changed bool) {
	all = b.config.Permissions
	for namespace := range b.dirtyPermissions {
		id, p := lb.TenantID(namespace), b.permissionOf(namespace)
		if p.Equal(all[id]) {
			continue
		}
		if !changed {
			all, changed = map[lb.TenantID]*lb.Permission{}, true
			maps.Copy(all, b.config.Permissions)
		}
		if p == nil {
			delete(all, id)
		} else {
			all[id] = p
		}
	}
	clear(b.dirtyPermissions)
	return all, changed
}

// TenantDrainTimeout is like DrainTimeout, within the limit of the Tenant.
func TenantDrainTimeout(l *clusterv1.LoadBalancer, class *v1alpha1.LoadBalancerClass, t *v1alpha1.Tenant) time.Duration {
	return capDrain(DrainTimeout(l, class), maxDrainTimeout(t))
}
