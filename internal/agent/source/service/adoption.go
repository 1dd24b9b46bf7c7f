package service

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/internal/model/source/hubname"
	"fairlead.dev/fairlead/internal/model/source/serviceclaim"
	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/sets"
)

const (
	// maxExcluded is the limit of spec.excludedAddresses.
	maxExcluded = 4096
	// recheckInterval is how often a nonempty spec.excludedAddresses is recomputed.
	recheckInterval = 5 * time.Second
)

// adoptions tracks the Services that may show an address that the hub has not allocated to them
// yet. Outside a migration, there are none.
type adoptions struct {
	mu   sync.Mutex
	keys sets.Set[syncer.Key] // nil until the Services have been listed
}

// excludeUnadopted protects addresses during a migration, when Services show addresses that the hub has not allocated
// to them yet. If s has no address, it lists those addresses in spec.excludedAddresses, so that s cannot get one of
// them by being processed first.
func (r *adapter) excludeUnadopted(ctx context.Context, s *v1.Service, l *clusterv1.LoadBalancer, want *Desired) error {
	if l != nil && len(l.Status.Addresses) > 0 {
		return nil
	}
	a := &r.adoptions
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.keys == nil {
		all, err := syncer.List[*v1.Service](ctx, r.Tenant, &v1.ServiceList{})
		if err != nil {
			return err
		}
		a.keys = sets.KeySet(all)
	}
	if len(want.Spec.PublishedAddresses) > 0 {
		a.keys.Insert(Key(s))
		return nil
	}
	excluded := sets.New[string]()
	for key := range a.keys {
		addresses, err := r.unadopted(ctx, key)
		if err != nil {
			return err
		}
		if excluded.Insert(addresses...); len(addresses) == 0 {
			a.keys.Delete(key)
		}
	}
	excluded.Delete(serviceclaim.PublishedIPs(s, r.filter.PublishMode(s))...)
	if n := len(excluded); n > 0 {
		want.Spec.ExcludedAddresses = sets.List(excluded)[:min(n, maxExcluded)]
	}
	return nil
}

// unadopted returns the addresses that a managed Service shows while its LoadBalancer has none, as in a
// migration from another load balancer. Clients use them, but the hub considers them free, so excludeUnadopted
// keeps other Services from getting them.
func (r *adapter) unadopted(ctx context.Context, key syncer.Key) ([]string, error) {
	s, err := syncer.Get[*v1.Service](ctx, r.Tenant, key)
	if err != nil || s == nil || serviceclaim.Decide(r.filter, s, nil) != serviceclaim.Serve {
		return nil, err
	}
	l, err := syncer.Get[*clusterv1.LoadBalancer](ctx, r.Hub, r.HubKey(hubname.For(key)))
	if err != nil || l != nil && len(l.Status.Addresses) > 0 {
		return nil, err
	}
	if r.filter.TakesOver(s) {
		return serviceclaim.PublishedIPs(s, serviceclaim.InStatus), nil
	}
	return serviceclaim.PublishedIPs(s, r.filter.PublishMode(s)), nil
}

// warnIfRenumbered emits a warning if one of a Service's previous addresses is gone. If the
// Service has no address now, the warning waits for the next one.
func (r *adapter) warnIfRenumbered(s *v1.Service, before, after []v1.LoadBalancerIngress) {
	if withdrawn, ok := r.withdrawn.LoadAndDelete(Key(s)); ok && len(before) == 0 {
		before = withdrawn.([]v1.LoadBalancerIngress)
	}
	switch {
	case len(before) == 0:
	case len(after) == 0:
		r.withdrawn.Store(Key(s), before)
	case slices.ContainsFunc(before, func(i v1.LoadBalancerIngress) bool { return ingressRank(s, after, i) >= len(after) }):
		r.Emit(syncer.Event{
			About:   v1.ObjectReference{APIVersion: "v1", Kind: "Service", Namespace: s.Namespace, Name: s.Name, UID: s.UID},
			Warning: true, Reason: feedback.ReasonAddressChanged,
			Note: fmt.Sprintf("The Service's address changed from %s to %s; update DNS records and clients", FormatAddresses(before), FormatAddresses(after)),
		})
	}
}
