package gatewaygraph

import (
	"slices"

	policyv1 "fairlead.dev/fairlead/api/gateway/v1alpha1"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/utils/ptr"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

// targetKey returns the key of an object that from refers to. namespace defaults to that of from.
func targetKey(from Object, namespace *gwv1.Namespace, name gwv1.ObjectName) types.NamespacedName {
	key := types.NamespacedName{Namespace: string(ptr.Deref(namespace, "")), Name: string(name)}
	if key.Namespace == "" {
		key.Namespace = from.GetNamespace()
	}
	return key
}

// findParent returns the Gateway or ListenerSet that an object refers to, or nil if it is not Fairlead's.
func (gr *Graph) findParent(from Object, ref gwv1.ParentReference) *Parent {
	if ptr.Deref(ref.Group, gwv1.GroupName) != gwv1.GroupName {
		return nil
	}
	kind := string(ptr.Deref(ref.Kind, KindGateway))
	return gr.Parents[ObjectRef{kind, targetKey(from, ref.Namespace, ref.Name)}]
}

// allowsNamespace reports whether an object in the namespace own accepts one from other.
func (gr *Graph) allowsNamespace(from gwv1.FromNamespaces, selector *metav1.LabelSelector, own, other string) bool {
	switch from {
	case gwv1.NamespacesFromAll:
		return true
	case gwv1.NamespacesFromSame:
		return own == other
	case gwv1.NamespacesFromSelector:
		return gr.selectsNamespace(selector, other)
	}
	return false
}

// selectsNamespace reports whether a namespace's labels match the selector with which a Gateway admits routes
// or ListenerSets. An invalid selector admits none. In "migrate check", a Namespace that was not read can be
// assumed to match.
func (gr *Graph) selectsNamespace(selector *metav1.LabelSelector, name string) bool {
	parsed, err := metav1.LabelSelectorAsSelector(selector)
	if err != nil {
		return false
	}
	ref := ObjectRef{KindNamespace, types.NamespacedName{Name: name}}
	if gr.Input.isAssumedValid(ref) {
		return true
	}
	namespace := &v1.Namespace{}
	found := gr.Input.Get(ref, namespace)
	return found && parsed.Matches(labels.Set(namespace.Labels))
}

// checkGrant returns a problem if from, an object of the given kind, refers to a Service, Secret or ConfigMap
// in another namespace without a ReferenceGrant there. This keeps one namespace from exposing the backends or
// using the certificates of another.
func (gr *Graph) checkGrant(kind string, from Object, to ObjectRef) *diagnostic.Problem {
	if to.Key.Namespace == from.GetNamespace() {
		return nil
	}

	referrer := gwv1.ReferenceGrantFrom{Group: gwv1.GroupName, Kind: gwv1.Kind(kind), Namespace: gwv1.Namespace(from.GetNamespace())}
	if kind == KindRoutePolicy {
		referrer.Group = gwv1.Group(policyv1.GroupVersion.Group)
	}
	coversTarget := func(t gwv1.ReferenceGrantTo) bool {
		return t.Group == "" && string(t.Kind) == to.Kind && (t.Name == nil || string(*t.Name) == to.Key.Name)
	}
	for _, grant := range gr.grants[to.Key.Namespace] {
		if slices.Contains(grant.Spec.From, referrer) && slices.ContainsFunc(grant.Spec.To, coversTarget) {
			return nil
		}
	}
	return diagnostic.Problemf(gwv1.RouteReasonRefNotPermitted,
		"no ReferenceGrant in namespace %s allows this %s to use %s %s; ask the owner of that namespace to create one",
		to.Key.Namespace, kind, to.Kind, to.Key.Name)
}
