package loadbalancer

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/kube/setup"
	"fairlead.dev/fairlead/internal/manager/backend"
	"fairlead.dev/fairlead/internal/manager/quota"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/targetstate"
	"fairlead.dev/fairlead/internal/model/tenancy"
	"fairlead.dev/fairlead/internal/model/translate"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// inputs reads the LoadBalancer's class, Tenant and namespace from the cache. The result is the request for
// the LoadBalancer's backend. A missing class or Tenant is left nil, and is not an error.
func (r *Reconciler) inputs(ctx context.Context, l *clusterv1.LoadBalancer) (*backend.Request, error) {
	in, namespace := &backend.Request{LoadBalancer: l}, setup.Metadata(kube.NamespaceKind)
	var err error
	if in.Tenant, err = kube.TenantOf(ctx, r.Client, l.Namespace); err != nil {
		return nil, err
	}
	if err := r.Client.Get(ctx, types.NamespacedName{Name: l.Namespace}, namespace); client.IgnoreNotFound(err) != nil {
		return nil, fmt.Errorf("reading namespace %s: %w", l.Namespace, err)
	}
	in.NamespaceLabels = namespace.Labels
	if name := namespace.Labels[v1alpha1.LabelTenant]; in.Tenant == nil && name != "" {
		t := &v1alpha1.Tenant{} // It is about to claim the namespace, for example after a restore.
		if err := r.Client.Get(ctx, types.NamespacedName{Name: name}, t); client.IgnoreNotFound(err) != nil {
			return nil, fmt.Errorf("reading Tenant %s: %w", name, err)
		}
		if t.NamespaceName() == l.Namespace {
			in.Tenant = t
		}
	}
	if translate.BackendOf(l, nil).Type != translate.BackendUnknown { // A LoadBalancer with spec.infrastructureRef needs no class.
		return in, nil
	}
	name := l.Spec.ClassName
	if name == "" {
		classes := &v1alpha1.LoadBalancerClassList{}
		if err := r.Client.List(ctx, classes, client.UnsafeDisableDeepCopy); err != nil {
			return nil, fmt.Errorf("listing classes: %w", err)
		}
		name = tenancy.DefaultClass(in.Tenant, tenancy.Items(classes.Items))
		if name == "" {
			return in, nil
		}
	}
	class := &v1alpha1.LoadBalancerClass{}
	switch err := r.Client.Get(ctx, types.NamespacedName{Name: name}, class); {
	case err == nil:
		in.Class = class
	case client.IgnoreNotFound(err) != nil:
		return nil, fmt.Errorf("reading class %s: %w", name, err)
	}
	return in, nil
}

// resolveTargets sets in.Selection from the TargetGroups that the LoadBalancer selects. That tells the
// backend which groups the LoadBalancer uses, and whether they have no serving target or only rejected ones.
// It does not resolve DNS names.
func (r *Reconciler) resolveTargets(ctx context.Context, in *backend.Request) error {
	l := in.LoadBalancer
	selector, err := translate.Selector(l)
	if err != nil {
		return nil // translate.Validate reports the invalid selector.
	}
	in.Selector, in.TargetKind = selector.String(), "TargetGroup."+v1alpha1.GroupVersion.Group
	in.Resolved, _ = translate.ResolvedKind(l, in.Class, in.Tenant)
	if in.Resolved != "" {
		targetSelector, _ := in.Resolved.Selector(l) // The targetsync controller reports an invalid selector.
		in.Selector, in.TargetKind = targetSelector.String(), string(in.Resolved)
		if in.Resolved == targetstate.Machines {
			in.TargetKind += "." + clusterv1.GroupVersion.Group
		}
	}
	if k := l.Spec.TargetKind; k != nil && in.Resolved == "" {
		in.TargetKind = k.Kind
		if k.APIGroup != "" {
			in.TargetKind += "." + k.APIGroup
		}
	}
	groups, err := r.selected(ctx, l, selector)
	if err != nil {
		return err
	}
	admit := sync.OnceValues(func() (translate.Admission, error) {
		_, a, err := quota.Admit(ctx, r.Client, l.Namespace, in.Tenant)
		return a, err
	})
	if in.Unusable, err = allTargetsRejected(l, groups, in.Tenant, admit); err != nil {
		return err
	}
	if slices.ContainsFunc(groups, func(g v1alpha1.TargetGroup) bool {
		return meta.IsStatusConditionFalse(g.Status.Conditions, v1alpha1.ConditionAccepted)
	}) {
		for _, f := range l.Spec.IPFamilies {
			if p, err := allTargetsRejected(l, onlyFamily(groups, f), in.Tenant, admit); err != nil {
				return err
			} else if p != nil {
				in.RejectedFamilies = append(in.RejectedFamilies, f)
			}
		}
	}
	in.Empty = !slices.ContainsFunc(groups, func(g v1alpha1.TargetGroup) bool { return g.HasServingTarget() })
	if !translate.BackendOf(l, in.Class).Delegated {
		for _, s := range translate.BackendSelectors(l) {
			more, err := r.selected(ctx, l, s)
			if err != nil {
				return err
			}
			groups = append(groups, more...)
		}
	}
	slices.SortFunc(groups, func(a, b v1alpha1.TargetGroup) int { return cmp.Compare(a.Name, b.Name) })
	in.Groups = slices.CompactFunc(groups, func(a, b v1alpha1.TargetGroup) bool { return a.Name == b.Name })
	return nil
}

// onlyFamily returns a copy of groups without the target addresses of other IP families. resolveTargets
// validates the copy to detect that all targets of one family were rejected, although those of the other
// family work.
func onlyFamily(groups []v1alpha1.TargetGroup, f clusterv1.IPFamily) []v1alpha1.TargetGroup {
	out := make([]v1alpha1.TargetGroup, len(groups))
	for i := range groups {
		groups[i].DeepCopyInto(&out[i])
		for j := range out[i].Spec.Targets {
			t := &out[i].Spec.Targets[j]
			t.Addresses = slices.DeleteFunc(t.Addresses, func(a string) bool { return !translate.MatchesFamily(a, f) })
		}
	}
	return out
}

// allTargetsRejected returns a problem if the TargetGroups have targets but every target is invalid
// or over quota. To avoid validating a shared TargetGroup once per LoadBalancer, it inspects
// targets only if the group's Accepted condition is False.
func allTargetsRejected(
	l *clusterv1.LoadBalancer, groups []v1alpha1.TargetGroup, tenant *v1alpha1.Tenant, admit func() (translate.Admission, error),
) (*diagnostic.Problem, error) {
	var first *diagnostic.Problem
	for i := range groups {
		g := &groups[i]
		if len(g.Spec.Targets) == 0 {
			continue
		}
		c := meta.FindStatusCondition(g.Status.Conditions, v1alpha1.ConditionAccepted)
		if c == nil || c.Status != metav1.ConditionFalse {
			return nil, nil
		}
		switch a, err := admit(); {
		case err != nil:
			return nil, err
		case translate.CountUsableTargets(g, tenant, a) > 0:
			return nil, nil
		}
		if first == nil {
			first = diagnostic.Problemf(c.Reason, "all targets were rejected: %s", translate.WithGroup(l, g, c.Message))
		}
	}
	return first, nil
}

// selected returns the TargetGroups that match a selector of l; they are shared with the cache.
func (r *Reconciler) selected(ctx context.Context, l *clusterv1.LoadBalancer, selector labels.Selector) ([]v1alpha1.TargetGroup, error) {
	if selector.String() == "" {
		return nil, nil
	}
	list := &v1alpha1.TargetGroupList{}
	if err := r.Client.List(ctx, list, client.InNamespace(l.Namespace), client.MatchingLabelsSelector{Selector: selector}, client.UnsafeDisableDeepCopy); err != nil {
		return nil, fmt.Errorf("listing the TargetGroups of LoadBalancer %s/%s: %w", l.Namespace, l.Name, err)
	}
	return list.Items, nil
}

// Prime passes the existing LoadBalancers to the backends before the first reconcile, so that the
// oldest LoadBalancers get addresses first. The caches must be synced.
func (r *Reconciler) Prime(ctx context.Context) error {
	list := &clusterv1.LoadBalancerList{}
	if err := r.Client.List(ctx, list, client.UnsafeDisableDeepCopy); err != nil {
		return fmt.Errorf("listing LoadBalancers: %w", err)
	}
	byType := map[translate.BackendType][]*backend.Request{}
	for i := range list.Items {
		l := &list.Items[i]
		if l.DeletionTimestamp != nil {
			continue
		}
		in, err := r.inputs(ctx, l)
		if err != nil {
			return err
		}
		in.Problems = translate.Validate(l, in.Class, in.Tenant)
		t := r.Backends.For(in).Type()
		byType[t] = append(byType[t], in)
	}
	for _, b := range r.Backends {
		if p, ok := b.(backend.Primer); ok {
			p.Prime(byType[b.Type()])
		}
	}
	return nil
}
