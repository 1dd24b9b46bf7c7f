package syncer

// All namespaces of a cluster share the Tenant's quotas. This file keeps one of them from using up those that count
// objects and ports. The hub divides the targets and the memory for Routes, because it admits those one by one.

import (
	"context"
	"errors"
	"fmt"
	"sync"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/util/fairuse"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// countedResource is something that a field of the Tenant's spec.quota limits.
type countedResource struct {
	noun, field string
	quota       func(*v1alpha1.TenantQuota) *int32
	amountIn    func(client.Object) int
}

// countedResources lists the Tenant quotas that the agent divides among the namespaces of its cluster, and how
// much of each one a hub object uses. The agent refuses a write that exceeds a namespace's share, so that one
// namespace cannot use up the quota of the whole cluster.
func countedResources() []countedResource {
	loadBalancers := func(q *v1alpha1.TenantQuota) *int32 { return q.LoadBalancers }
	ports := func(q *v1alpha1.TenantQuota) *int32 { return q.Ports }
	routes := func(q *v1alpha1.TenantQuota) *int32 { return q.Routes }
	targets := func(q *v1alpha1.TenantQuota) *int32 { return q.Targets }

	return []countedResource{
		{"load balancers", "loadBalancers", loadBalancers, oneIf[*clusterv1.LoadBalancer]},
		{"ports", "ports", ports, countPorts},
		{"routes", "routes", routes, oneIf[*v1alpha1.Route]},
		{"copies of Secrets", "routes", routes, oneIf[*v1alpha1.RouteCertificate]},
		{"groups of targets", "targets", targets, oneIf[*v1alpha1.TargetGroup]},
	}
}

func oneIf[T client.Object](obj client.Object) int {
	if _, ok := obj.(T); ok {
		return 1
	}
	return 0
}

func countPorts(obj client.Object) int {
	if l, ok := obj.(*clusterv1.LoadBalancer); ok {
		return len(l.Spec.Ports)
	}
	return 0
}

// overShareError means that a write would give a namespace more than its share of a quota.
type overShareError struct {
	namespace string
	resource  countedResource
	quota     int
}

// Error omits the current usage, so that a change to one object does not change the status of others.
func (e overShareError) Error() string {
	return fmt.Sprintf("namespace %s has used up its share of this cluster's quota of %d %s; delete unused objects, "+
		"or ask the hub administrator to raise the Tenant's spec.quota.%s", e.namespace, e.quota, e.resource.noun, e.resource.field)
}

func isOverShare(err error) bool { return errors.As(err, new(overShareError)) }

type restoringKey struct{}

// WhileRestoring returns a context whose writes may exceed a namespace's share. A share shrinks when other namespaces
// grow, so the objects that a hub has lost might not fit into it again.
func WhileRestoring(ctx context.Context) context.Context {
	return context.WithValue(ctx, restoringKey{}, true)
}

// quotaUsage adds up the hub objects of each namespace, including writes that have not reached the cache.
// It is safe for concurrent use.
type quotaUsage struct {
	resources []countedResource

	mu      sync.Mutex
	objects map[objectID]*holding
	// total and byNamespace have one amount for each of resources.
	total       []int
	byNamespace map[string][]int
}

// holding is the amount of each counted resource that one hub object uses. namespace is the namespace of the
// object's origin, or "" if the object serves the whole cluster.
type holding struct {
	namespace string
	amounts   []int
}

func newQuotaUsage() *quotaUsage {
	resources := countedResources()
	return &quotaUsage{
		resources:   resources,
		objects:     map[objectID]*holding{},
		total:       make([]int, len(resources)),
		byNamespace: map[string][]int{},
	}
}

// observe records an object that the hub has.
func (u *quotaUsage) observe(obj client.Object) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.set(idOf(obj), u.holdingOf(obj))
}

// forget records that the hub does not have an object.
func (u *quotaUsage) forget(id objectID) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.remove(id)
}

// reserve counts the write of c toward its namespace's usage before the write is sent, so that concurrent
// writes cannot exceed the namespace's share together. It returns an overShareError only if the object grows,
// so a namespace that is over its share can still update its objects. A nil quota means no limit. If the
// write fails, the caller must call undo.
func (u *quotaUsage) reserve(c Change, quota *v1alpha1.TenantQuota) (undo func(), _ error) {
	u.mu.Lock()
	defer u.mu.Unlock()

	id := idOf(c.Desired)
	previous, next := u.objects[id], u.holdingOf(c.Desired)
	var held []int
	if previous != nil {
		held = previous.amounts
	} else if exists(c.Current) {
		held = u.holdingOf(c.Current).amounts // Its watch event is still on the way.
	}
	if err := u.check(held, next, quota); err != nil {
		return nil, err
	}

	u.set(id, next)
	return func() {
		u.mu.Lock()
		defer u.mu.Unlock()
		if u.objects[id] == next { // Otherwise, a watch event has brought the hub's state.
			u.set(id, previous)
		}
	}, nil
}

// check returns an overShareError if growing an object from the amounts in held to those in next would exceed
// its namespace's share of a quota. fairuse.QuotaShare defines the share. held is nil for a new object.
func (u *quotaUsage) check(held []int, next *holding, quota *v1alpha1.TenantQuota) error {
	if quota == nil || next.namespace == "" {
		return nil
	}

	for i, resource := range u.resources {
		limit := resource.quota(quota)
		growth := next.amounts[i] - amountAt(held, i)
		if limit == nil || growth <= 0 {
			continue
		}

		own := amountAt(u.byNamespace[next.namespace], i)
		if own+growth > fairuse.QuotaShare(int(*limit), u.total[i]-own, 1) {
			return overShareError{namespace: next.namespace, resource: resource, quota: int(*limit)}
		}
	}
	return nil
}

func amountAt(amounts []int, i int) int {
	if amounts == nil {
		return 0
	}
	return amounts[i]
}

func (u *quotaUsage) holdingOf(obj client.Object) *holding {
	h := &holding{namespace: v1alpha1.OriginOf(obj).Namespace}
	for _, resource := range u.resources {
		h.amounts = append(h.amounts, resource.amountIn(obj))
	}
	return h
}

// set records how much of the Tenant's quotas one hub object uses, in place of its previous amounts. The sums
// for each namespace keep one of them from using up a quota. h may be nil. The caller must hold u.mu.
func (u *quotaUsage) set(id objectID, h *holding) {
	u.remove(id)
	if h == nil {
		return
	}

	u.objects[id] = h
	if u.byNamespace[h.namespace] == nil {
		u.byNamespace[h.namespace] = make([]int, len(u.resources))
	}
	for i, amount := range h.amounts {
		u.total[i] += amount
		u.byNamespace[h.namespace][i] += amount
	}
}

// remove subtracts an object from the usage, if it was counted. The caller must hold u.mu.
func (u *quotaUsage) remove(id objectID) {
	h, known := u.objects[id]
	if !known {
		return
	}
	delete(u.objects, id)

	remaining := 0
	for i, amount := range h.amounts {
		u.total[i] -= amount
		u.byNamespace[h.namespace][i] -= amount
		remaining += u.byNamespace[h.namespace][i]
	}
	if remaining == 0 {
		delete(u.byNamespace, h.namespace)
	}
}

// quotaToDivide returns the Tenant's quota, of which each namespace gets a share. It returns nil if shares do
// not apply: the quota is unset or not known yet, or ctx comes from WhileRestoring.
func (w *Writer) quotaToDivide(ctx context.Context) *v1alpha1.TenantQuota {
	if w.env.Defaults == nil || ctx.Value(restoringKey{}) != nil {
		return nil
	}
	if tenant := w.env.Defaults.Tenant(); tenant != nil {
		return tenant.Spec.Quota
	}
	return nil
}
