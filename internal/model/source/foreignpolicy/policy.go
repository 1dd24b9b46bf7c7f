// Package foreignpolicy finds the targets of the policies of other Gateway API implementations.
// Fairlead neither applies nor interprets these policies. The agent warns of them, and the migration
// check reports them. Start reading at [Parse].
package foreignpolicy

import (
	"cmp"
	"path"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime"
)

// Policy is a policy of another implementation.
type Policy struct {
	// Title has the kind and name, as in "SecurityPolicy shop/office".
	Title   string
	Targets []Target
	// Implicit is set if the policy can apply to Gateways that it does not name.
	Implicit *Implicit
}

// Target selects objects of one kind. An empty Namespace or Name matches all.
type Target struct {
	Kind, Namespace, Name string
	selector              labels.Selector
}

// Selects reports whether one of the policy's targets selects an object of the given kind, or a
// section of it.
func (p *Policy) Selects(kind string, o metav1.Object) bool {
	return slices.ContainsFunc(p.Targets, func(t Target) bool { return t.Selects(kind, o) })
}

// Selects reports whether t selects an object of the given kind.
func (t Target) Selects(kind string, o metav1.Object) bool {
	if t.Kind == "Namespace" {
		return isGatewayKind(kind) && t.Name == o.GetNamespace()
	}
	return t.Kind == kind &&
		(t.Name == "" || t.Name == o.GetName()) &&
		(t.Namespace == "" || t.Namespace == o.GetNamespace()) &&
		t.selector.Matches(labels.Set(o.GetLabels()))
}

// Parse returns the targets of an object of any kind, such as a SecurityPolicy of Envoy Gateway. The
// result has neither Targets nor Implicit if the object does not concern Gateway API.
func Parse(o *unstructured.Unstructured) *Policy {
	kind := o.GroupVersionKind()
	known := slices.ContainsFunc(Kinds(), func(k Kind) bool { return k.GroupKind() == kind.GroupKind() })
	isPolicy := known || strings.HasSuffix(kind.Kind, "Policy")
	p := &Policy{Title: kind.Kind + " " + path.Join(o.GetNamespace(), o.GetName())}

	spec := as[object](o.Object["spec"])
	for _, ref := range targetReferences(kind.Group, spec) {
		t := parseTarget(as[object](ref), o.GetNamespace())
		// Many objects that name a Service are not policies, and have nothing to do with Gateways.
		if isGatewayKind(t.Kind) || isPolicy && (t.Kind == "Service" || t.Kind == "Namespace") {
			p.Targets = append(p.Targets, t)
		}
	}

	switch {
	case known && isIstio(kind.Group) && spec["targetRef"] == nil && len(as[[]any](spec["targetRefs"])) == 0:
		p.Implicit = istioWorkloads(o.GetNamespace(), spec)
	case kind.Group == kongGroup && o.GetLabels()["global"] == "true":
		p.Implicit = &Implicit{product: "kong"}
	}
	return p
}

// TargetFields returns the fields of a spec in which policies name their targets.
func TargetFields() []string { return []string{"targetRef", "targetRefs", "targetSelectors"} }

// targetReferences returns the entries with which the spec of a foreign policy selects its Gateways or routes. group
// is the policy's API group. An entry can be nil.
func targetReferences(group string, spec object) []any {
	refs := slices.Concat([]any{spec["targetRef"]}, as[[]any](spec["targetRefs"]), as[[]any](spec["targetSelectors"]))
	if !isIstio(group) {
		return refs
	}

	// Istio's policies can select the Pods of a Gateway instead.
	if name := selectedGateway(istioPodLabels(spec)); name != "" {
		refs = append(refs, object{"kind": "Gateway", "name": name})
	}
	return refs
}

func isGatewayKind(kind string) bool {
	kinds := []string{"GatewayClass", "Gateway", "ListenerSet", "HTTPRoute", "GRPCRoute", "TLSRoute", "TCPRoute", "UDPRoute"}
	return slices.Contains(kinds, kind)
}

// parseTarget parses one targetRef or target selector of a foreign policy in namespace. In doubt, the result selects
// too much, because an extra warning is better than a protection that is lost unnoticed.
func parseTarget(ref object, namespace string) Target {
	t := Target{
		Kind:      as[string](ref["kind"]),
		Namespace: cmp.Or(as[string](ref["namespace"]), namespace),
		Name:      as[string](ref["name"]),
		selector:  parseSelector(ref),
	}
	from := as[string](as[object](ref["namespaces"])["from"])
	if t.Kind == "GatewayClass" || from != "" && from != "Same" {
		t.Namespace = ""
	}
	return t
}

// parseSelector returns the label selector in a policy's target. A missing or invalid one selects everything.
func parseSelector(ref object) labels.Selector {
	var in metav1.LabelSelector
	if err := runtime.DefaultUnstructuredConverter.FromUnstructured(ref, &in); err != nil {
		return labels.Everything()
	}
	selector, err := metav1.LabelSelectorAsSelector(&in)
	if err != nil {
		return labels.Everything()
	}
	return selector
}

type object = map[string]any

// as returns a decoded JSON value, or the zero value if it has another type.
func as[T any](value any) T {
	typed, _ := value.(T)
	return typed
}
