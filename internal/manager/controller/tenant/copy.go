package tenant

import (
	"context"
	"fmt"
	"maps"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/kube/setup"
	"fairlead.dev/fairlead/internal/kube/tenantcopy"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// ensureCopy writes a copy of the Tenant to a ConfigMap in its namespace, from which its agent reads it.
// Reading the Tenant itself would need a ClusterRoleBinding for each agent, and the API server visits every
// ClusterRoleBinding for every request.
func (r *Reconciler) ensureCopy(ctx context.Context, t *v1alpha1.Tenant) error {
	system := setup.Metadata(kube.NamespaceKind)
	if err := r.Client.Get(ctx, client.ObjectKey{Name: metav1.NamespaceSystem}, system); err != nil {
		return fmt.Errorf("reading the hub's UID: %w", err)
	}
	want, err := tenantcopy.Encode(t, string(system.UID))
	if err != nil {
		return err
	}
	want.Labels = labelsOf(t)
	want.OwnerReferences = ownedBy(t)

	isCurrent := func(have *corev1.ConfigMap) bool {
		return maps.Equal(have.Data, want.Data) && equality.Semantic.DeepEqual(have.OwnerReferences, want.OwnerReferences)
	}
	return ensure(ctx, r.Client, want, &corev1.ConfigMap{}, isCurrent, func(have *corev1.ConfigMap) {
		have.Data = want.Data
		have.Labels = want.Labels
		have.OwnerReferences = want.OwnerReferences
	})
}

// hasLostLabel reports whether the label was removed from a namespace that t has claimed. Its agent keeps running.
func hasLostLabel(t *v1alpha1.Tenant, namespace *metav1.PartialObjectMetadata) bool {
	return t.Status.NamespaceState == v1alpha1.NamespaceClaimed && namespace.Labels[v1alpha1.LabelTenant] == ""
}
