// Package tenancy decides which Tenant owns a namespace and which class a LoadBalancer gets by
// default. All components must agree on both, so the results never depend on the order of the input.
//
// Start with TenantOf and DefaultClass. Delegate decides which Tenant owns a hostname.
package tenancy

import (
	"cmp"
	"iter"
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// CompareAge orders objects from oldest to newest. Creation timestamps have a resolution of one
// second, so the name breaks ties.
func CompareAge[T metav1.Object](a, b T) int {
	return cmp.Or(a.GetCreationTimestamp().Compare(b.GetCreationTimestamp().Time), cmp.Compare(a.GetName(), b.GetName()))
}

// TenantOf returns the Tenant that owns a hub namespace, or nil if there is none. If several
// Tenants claim the namespace, the oldest one that is in effect owns it.
func TenantOf(namespace string, tenants iter.Seq[*v1alpha1.Tenant]) *v1alpha1.Tenant {
	return oldest(tenants, func(t *v1alpha1.Tenant) bool { return t.NamespaceName() == namespace && t.InEffect() })
}

// TenantsByNamespace returns the result of TenantOf for every namespace that has a Tenant.
func TenantsByNamespace(tenants iter.Seq[*v1alpha1.Tenant]) map[string]*v1alpha1.Tenant {
	claimants := map[string][]*v1alpha1.Tenant{}
	for t := range tenants {
		claimants[t.NamespaceName()] = append(claimants[t.NamespaceName()], t)
	}

	owners := make(map[string]*v1alpha1.Tenant, len(claimants))
	for namespace, candidates := range claimants {
		if owner := TenantOf(namespace, slices.Values(candidates)); owner != nil {
			owners[namespace] = owner
		}
	}
	return owners
}

// TenantEffectChanged reports whether an update puts a Tenant into or out of effect.
func TenantEffectChanged(before, after metav1.Object) bool {
	a, _ := before.(*v1alpha1.Tenant)
	b, _ := after.(*v1alpha1.Tenant)
	return a != nil && b != nil && a.InEffect() != b.InEffect()
}

// DefaultClass returns the class name for a LoadBalancer without spec.className: the Tenant's
// default class, even if it does not exist, or else the oldest class that is annotated as the
// default. It returns "" if there is neither. The tenant may be nil.
func DefaultClass(tenant *v1alpha1.Tenant, classes iter.Seq[*v1alpha1.LoadBalancerClass]) string {
	if tenant != nil && tenant.Spec.DefaultClass != "" {
		return tenant.Spec.DefaultClass
	}
	class := oldest(classes, func(c *v1alpha1.LoadBalancerClass) bool {
		return c.Annotations[v1alpha1.AnnotationDefaultClass] == "true"
	})
	if class == nil {
		return ""
	}
	return class.Name
}

// Items iterates over pointers to the items of an API list.
func Items[T any](items []T) iter.Seq[*T] {
	return func(yield func(*T) bool) {
		for i := range items {
			if !yield(&items[i]) {
				return
			}
		}
	}
}

// oldest returns the oldest matching object, or the zero value. It breaks the tie when several Tenants claim
// one namespace, or several classes could be the default.
func oldest[T metav1.Object](objects iter.Seq[T], matches func(T) bool) T {
	var result T
	found := false
	for o := range objects {
		if matches(o) && (!found || CompareAge(o, result) < 0) {
			result, found = o, true
		}
	}
	return result
}
