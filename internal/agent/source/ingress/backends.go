package ingress

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/source/routing"
	"fairlead.dev/fairlead/internal/agent/source/service"
	"fairlead.dev/fairlead/internal/agent/syncer"
	v1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/sets"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// findPort returns the port that ref selects in s, which may be nil, or else the cause and fix.
func findPort(s *v1.Service, ref networkingv1.ServiceBackendPort) (_ v1.ServicePort, problem string) {
	switch {
	case s == nil:
		return v1.ServicePort{}, "the Service does not exist; create it, or correct the Ingress"
	case s.Spec.Type == v1.ServiceTypeExternalName:
		return v1.ServicePort{}, "ExternalName Services are not supported; use a Service with a selector or EndpointSlices"
	}
	for _, p := range s.Spec.Ports {
		if p.Protocol == v1.ProtocolTCP && (p.Port == ref.Number || ref.Name != "" && p.Name == ref.Name) {
			return p, ""
		}
	}
	return v1.ServicePort{}, "the Service has no such TCP port; add the port, or correct the Ingress"
}

// backend resolves a reference to a Service port. The result has no port if it cannot be used.
func (b *builder) backend(ctx context.Context, name string, ref networkingv1.IngressServiceBackend, with *settings) (v1alpha1.RouteBackend, error) {
	s, err := syncer.Get[*v1.Service](ctx, b.Tenant, syncer.Key{Namespace: b.key.Namespace, Name: ref.Name})
	if err != nil {
		return v1alpha1.RouteBackend{}, err
	}
	port, problem := findPort(s, ref.Port)
	if problem != "" {
		b.problems.add(ReasonInvalidBackend, "Requests for Service %s get status 503 because %s", name, problem)
		return v1alpha1.RouteBackend{}, nil
	}
	targetType, invalid := service.TargetType(&v1.Service{ObjectMeta: b.ingress.ObjectMeta}, b.Defaults.TargetType(), nil)
	for _, p := range invalid {
		b.problems.add(p.Reason, "The annotation %s of Ingress %s is invalid: %s", v1alpha1.AnnotationTargetType, b.key.Name, p.Message)
	}
	t, err := b.resolver.Resolve(ctx, routing.Request{
		Service: s, Port: port, TargetType: targetType, Origin: routing.OriginOf(kindIngress, b.key), Groups: b.groups, Suffix: "ingress",
		Owner: metav1.OwnerReference{APIVersion: networkingv1.SchemeGroupVersion.String(), Kind: kindIngress, Name: b.ingress.Name, UID: b.ingress.UID},
	})
	for _, p := range t.Problems {
		b.problems.add(p.Reason, "%s", p.Message)
	}
	b.companions.Insert(t.Companion)
	b.podSets.Insert(t.PodSet)
	b.set.Dependencies, b.set.RequeueAfter = append(b.set.Dependencies, t.Changes...), syncer.Soonest(b.set.RequeueAfter, t.RequeueAfter)
	// Delay the update of a Route that has backends if it adds a node port that may not be open yet.
	if b.route != nil && len(b.route.Spec.Backends) > 0 &&
		!slices.ContainsFunc(b.route.Spec.Backends, func(old v1alpha1.RouteBackend) bool { return old.NodePort && old.Port == t.Backend.Port }) {
		b.nodePortWait = max(b.nodePortWait, t.NodePortWait)
	}
	out := t.Backend
	out.Name, out.ConnectTimeout, out.Protocol = name, with.connectTimeout, cmp.Or(with.protocol, out.Protocol)
	return out, err
}

// companionOwners returns the Ingresses that use a companion Service.
func companionOwners(s metav1.Object) (keys []syncer.Key) {
	for _, o := range s.GetOwnerReferences() {
		if o.Kind == kindIngress && s.GetLabels()[routing.LabelBackend] != "" {
			keys = append(keys, syncer.Key{Namespace: s.GetNamespace(), Name: o.Name})
		}
	}
	return keys
}

// releaseCompanions removes ing from the owners of its companions, except those in keep. It deletes
// a companion that has no other owner.
func (r *adapter) releaseCompanions(ctx context.Context, ing *networkingv1.Ingress, keep sets.Set[string]) error {
	owned, err := syncer.List[*v1.Service](ctx, r.Tenant, &v1.ServiceList{}, client.MatchingFields{ownerIndex: client.ObjectKeyFromObject(ing).String()})
	for key, s := range owned {
		if keep.Has(s.Name) || s.DeletionTimestamp != nil {
			continue
		}
		err = errors.Join(err, r.resolver.Release(ctx, key, kindIngress, ing.Name))
	}
	return err
}

// podGroups returns the cached TargetGroups of an Ingress, sorted by name.
func (r *adapter) podGroups(ctx context.Context, key syncer.Key) ([]v1alpha1.TargetGroup, error) {
	list := &v1alpha1.TargetGroupList{}
	if err := r.Hub.List(ctx, list, client.InNamespace(r.Namespace), client.MatchingFields{ownerIndex: key.String()}); err != nil {
		return nil, fmt.Errorf("listing TargetGroups of Ingress %s: %w", key, err)
	}
	slices.SortFunc(list.Items, func(a, b v1alpha1.TargetGroup) int { return cmp.Compare(a.Name, b.Name) })
	return list.Items, nil
}
