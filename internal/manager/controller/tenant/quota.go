package tenant

import (
	"context"
	"fmt"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

const (
	// quotaName is the name of the ResourceQuota in a Tenant's namespace.
	quotaName = "fairlead"
	// quotaHeadroom is added to the object counts in a Tenant's ResourceQuota, to leave room for
	// objects that are pending, empty or being deleted.
	quotaHeadroom = 10

	countLoadBalancers = "count/loadbalancers.cluster.x-k8s.io"
	countTargetGroups  = "count/targetgroups.fairlead.dev"
	countRoutes        = "count/routes.fairlead.dev"
	countCertificates  = "count/routecertificates.fairlead.dev"
	countLeases        = "count/leases.coordination.k8s.io"
)

// resourceQuota limits object counts so that a Tenant cannot flood the hub. The limits are higher
// than the Tenant's own quota, so that excess LoadBalancers can be created and report QuotaExceeded
// while they wait.
func resourceQuota(t *v1alpha1.Tenant) *corev1.ResourceQuota {
	hard := corev1.ResourceList{countLeases: count(quotaHeadroom)}
	if q := t.Spec.Quota; q != nil && q.LoadBalancers != nil {
		hard[countLoadBalancers] = count(2*int64(*q.LoadBalancers) + quotaHeadroom)
	}
	if q := t.Spec.Quota; q != nil && q.Targets != nil {
		hard[countTargetGroups] = count(int64(*q.Targets) + quotaHeadroom)
	}
	if q := t.Spec.Quota; q != nil && q.Routes != nil {
		hard[countRoutes], hard[countCertificates] = count(int64(*q.Routes)), count(int64(*q.Routes))
	}
	return &corev1.ResourceQuota{
		ObjectMeta: metav1.ObjectMeta{Namespace: t.NamespaceName(), Name: quotaName, Labels: labelsOf(t)},
		Spec:       corev1.ResourceQuotaSpec{Hard: hard},
	}
}

func count(n int64) resource.Quantity { return *resource.NewQuantity(n, resource.DecimalSI) }

func (r *Reconciler) ensureResourceQuota(ctx context.Context, t *v1alpha1.Tenant) error {
	want := resourceQuota(t)
	if err := ensure(ctx, r.Client, want, &corev1.ResourceQuota{}, func(have *corev1.ResourceQuota) bool {
		return equality.Semantic.DeepEqual(have.Spec, want.Spec)
	}, func(have *corev1.ResourceQuota) { have.Spec = want.Spec }); err != nil {
		return fmt.Errorf("reconciling the ResourceQuota of Tenant %s: %w", t.Name, err)
	}
	return nil
}
