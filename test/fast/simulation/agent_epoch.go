package simulation

import (
	"strconv"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	coordinationv1 "k8s.io/api/coordination/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

// tenantName names the only Tenant and its namespace. The simulation's second namespace has no
// Tenant and belongs to the hub administrator.
const tenantName = "blue"

// stepEpoch tells the manager that the agent has rewritten all its objects after a hub restore, by
// copying the Tenant's status.hubEpoch to the agent's Lease. It returns false if there was nothing
// to do.
func (a *agent) stepEpoch() bool {
	if a.tenant == nil || a.tenant.Status.HubEpoch <= a.ackedEpoch {
		return false
	}
	epoch := a.tenant.Status.HubEpoch
	if !a.inSync() {
		return false
	}
	key := types.NamespacedName{Namespace: a.namespace, Name: v1alpha1.AgentLease}
	l := &coordinationv1.Lease{ObjectMeta: metav1.ObjectMeta{Namespace: key.Namespace, Name: key.Name}}
	o, err := a.link.get(leases, key)
	switch {
	case err == nil:
		l = o.(*coordinationv1.Lease).DeepCopy()
	case !apierrors.IsNotFound(err):
		return true
	}
	missing := err != nil
	now := metav1.NowMicro()
	l.Spec.RenewTime = &now
	l.Annotations = map[string]string{v1alpha1.AnnotationEpoch: strconv.FormatInt(epoch, 10)}
	if missing {
		_, err = a.link.create(l)
	} else {
		_, err = a.link.update(l)
	}
	if err == nil {
		a.ackedEpoch = epoch
		a.w.trace("agent of %s acknowledges epoch %d", a.namespace, epoch)
	}
	return true
}

// hubCheckInterval is how often an agent reads the hub's UID and its Tenant from the API server.
const hubCheckInterval = 10 * time.Second

// checkHub periodically checks whether the hub was restored or replaced. It bypasses the cache,
// which may still hold objects from before the change.
func (a *agent) checkHub() {
	if time.Now().Before(a.nextCheck) || a.namespace != tenantName {
		return
	}
	uid, err := a.link.uid()
	if err != nil {
		return
	}
	o, err := a.link.get(tenants, types.NamespacedName{Name: a.namespace})
	if err != nil {
		return
	}
	a.tenant, a.nextCheck = o.(*v1alpha1.Tenant), time.Now().Add(hubCheckInterval)
	switch {
	case a.hub != uid:
		a.hub, a.ackedEpoch, a.relisted = uid, 0, 0
		a.link.relist()
	case a.incarnation != a.w.incarnation: // The hub was restored. Read the restore counter (epoch) from the Lease again, as a restarted agent would.
		a.ackedEpoch = a.leaseEpoch()
		a.link.relist()
	}
	a.incarnation = a.w.incarnation
}

// leaseEpoch returns the hub restore counter (epoch) that the agent wrote to its Lease after its
// last resync, or 0 if there is none.
func (a *agent) leaseEpoch() int64 {
	l, ok := a.w.server.objects[leases][types.NamespacedName{Namespace: a.namespace, Name: v1alpha1.AgentLease}].(*coordinationv1.Lease)
	if !ok {
		return 0
	}
	n, err := strconv.ParseInt(l.Annotations[v1alpha1.AnnotationEpoch], 10, 64)
	if err != nil {
		return 0
	}
	return n
}

// relistOnNewEpoch lists all resources again if the manager has requested a resync after a hub
// restore. It returns true if it listed them.
func (a *agent) relistOnNewEpoch() bool {
	if a.tenant == nil || a.tenant.Status.HubEpoch <= max(a.ackedEpoch, a.relisted) {
		return false
	}
	a.relisted = a.tenant.Status.HubEpoch
	a.link.relist()
	return true
}

// inSync reports whether uncached reads find all of the agent's objects in the desired state.
func (a *agent) inSync() bool {
	for _, name := range sortedNames(a.services) {
		key := types.NamespacedName{Namespace: a.namespace, Name: name}
		o, err := a.link.get(loadBalancers, key)
		if err != nil || o.GetDeletionTimestamp() == nil && !a.matches(lbOf(o), a.services[name]) {
			return false
		}
	}
	o, err := a.link.get(targetGroups, types.NamespacedName{Namespace: a.namespace, Name: groupName})
	return err == nil && equality.Semantic.DeepEqual(o.(*v1alpha1.TargetGroup).Spec, a.group().Spec)
}
