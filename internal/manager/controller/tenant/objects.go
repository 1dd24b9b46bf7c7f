package tenant

import (
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

const (
	// Finalizer blocks the deletion of a Tenant until its resources are released.
	Finalizer = "fairlead.dev/tenant"
	// annotationCreatedBy marks a namespace that the manager created and will delete with its Tenant.
	annotationCreatedBy = "fairlead.dev/created-by"
	// AgentRole is the ClusterRole that is bound to each agent in its Tenant's namespace. It is
	// installed with the manager.
	AgentRole = "fairlead-agent"
)

func labelsOf(t *v1alpha1.Tenant) map[string]string {
	return map[string]string{v1alpha1.LabelTenant: t.Name}
}

// ownedBy makes the garbage collector revoke the agent's permissions if the Tenant is removed by
// force. The ServiceAccount has no owner, so its tokens work again if the Tenant is recreated.
func ownedBy(t *v1alpha1.Tenant) []metav1.OwnerReference {
	return []metav1.OwnerReference{{APIVersion: v1alpha1.GroupVersion.String(), Kind: "Tenant", Name: t.Name, UID: t.UID}}
}

func namespaceOf(t *v1alpha1.Tenant) *corev1.Namespace {
	annotations := map[string]string{annotationCreatedBy: "fairlead-manager"}
	// The admission policy fairlead-manager-tokens cannot read the Tenant.
	if origin := v1alpha1.OriginOf(t); origin.Kind == v1alpha1.OriginCluster {
		annotations[v1alpha1.AnnotationOrigin] = origin.String()
	}
	return &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: t.NamespaceName(), Labels: labelsOf(t), Annotations: annotations}}
}

func serviceAccount(t *v1alpha1.Tenant) *corev1.ServiceAccount {
	return &corev1.ServiceAccount{ObjectMeta: metav1.ObjectMeta{
		Namespace: t.NamespaceName(), Name: v1alpha1.AgentServiceAccount, Labels: labelsOf(t),
	}}
}

func subjects(t *v1alpha1.Tenant) []rbacv1.Subject {
	return []rbacv1.Subject{{Kind: rbacv1.ServiceAccountKind, Namespace: t.NamespaceName(), Name: v1alpha1.AgentServiceAccount}}
}

func roleBinding(t *v1alpha1.Tenant) *rbacv1.RoleBinding {
	return &rbacv1.RoleBinding{
		ObjectMeta: metav1.ObjectMeta{Namespace: t.NamespaceName(), Name: v1alpha1.AgentServiceAccount, Labels: labelsOf(t), OwnerReferences: ownedBy(t)},
		Subjects:   subjects(t),
		RoleRef:    rbacv1.RoleRef{APIGroup: rbacv1.GroupName, Kind: "ClusterRole", Name: AgentRole},
	}
}
