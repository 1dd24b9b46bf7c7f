package tenant

import (
	"context"
	"fmt"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const (
	// quotaName is the name of the ResourceQuota in a Tenant's namespace.
	quotaName = "fairlead"
	// quotaHeadroom is added to the object counts in a Tenant's ResourceQuota, to leave room for
	// objects that are pending, empty or being deleted.
	quotaHeadroom = 10
	// recountInterval is how often the manager makes Kubernetes recount a ResourceQuota that lacks usage.
	recountInterval = 2 * time.Second

	countLoadBalancers = "count/loadbalancers.cluster.x-k8s.io"
	countTargetGroups  = "count/targetgroups.fairlead.dev"
	countRoutes        = "count/routes.fairlead.dev"
	countCertificates  = "count/routecertificates.fairlead.dev"
	countLeases        = "count/leases.coordination.k8s.io"
)

// resourceQuota limits object counts so that a Tenant cannot flood the hub. The limits for
// LoadBalancers and TargetGroups are higher than the Tenant's own quota, so that excess objects can be
// created and report QuotaExceeded while they wait.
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

// lacksUsage reports whether Kubernetes enforces a limit of q without having counted its objects. The
// API server then refuses to create them.
func lacksUsage(q *corev1.ResourceQuota) bool {
	for name := range q.Status.Hard {
		if _, counted := q.Status.Used[name]; !counted {
			return true
		}
	}
	return false
}

// requestRecount makes Kubernetes recount a ResourceQuota, by alternating its limit on Leases between two
// values every recountInterval. Kubernetes discovers new CRDs within 30 seconds, but recounts an unchanged
// ResourceQuota only every 5 minutes. Without this, the first Service of a new installation would wait that
// long.
func requestRecount(want *corev1.ResourceQuota, now time.Time) {
	interval := now.UnixNano() / int64(recountInterval)
	want.Spec.Hard[countLeases] = count(quotaHeadroom + interval%2)
}

// ensureResourceQuota creates or updates the ResourceQuota in a Tenant's namespace, and requests a recount
// while its usage is incomplete.
func (r *Reconciler) ensureResourceQuota(ctx context.Context, t *v1alpha1.Tenant) error {
	want, current := resourceQuota(t), &corev1.ResourceQuota{}
	if err := r.Client.Get(ctx, client.ObjectKeyFromObject(want), current); client.IgnoreNotFound(err) != nil {
		return fmt.Errorf("reading the ResourceQuota of Tenant %s: %w", t.Name, err)
	}
	if lacksUsage(current) {
		requestRecount(want, r.Now())
		r.Queue.AddAfter("", t.Name, recountInterval)
	}

	if err := ensure(ctx, r.Client, want, &corev1.ResourceQuota{}, func(have *corev1.ResourceQuota) bool {
		return equality.Semantic.DeepEqual(have.Spec, want.Spec)
	}, func(have *corev1.ResourceQuota) { have.Spec = want.Spec }); err != nil {
		return fmt.Errorf("reconciling the ResourceQuota of Tenant %s: %w", t.Name, err)
	}
	return nil
}
