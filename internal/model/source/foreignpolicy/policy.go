// Package foreignpolicy describes the policies, filters and parameters of other Gateway API implementations: what
// they target, whether they restrict access, and what replaces them. Fairlead applies none of them. The agent warns
// of them, and the migration check reports them. Start reading at [Parse]; [Kinds] lists the known kinds.
package foreignpolicy

import (
	"cmp"
	"maps"
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime"
)

// ID identifies a foreign object.
type ID struct{ Group, Kind, Namespace, Name string }

func (id ID) String() string { return id.Kind + " " + id.Namespace + "/" + id.Name }

// Policy is a foreign policy. Filters and parameters are policies without targets.
type Policy struct {
	ID
	Settings []Setting
	Targets  []Target
	// Implicit is set if the policy can apply to Gateways that it does not name.
	Implicit *Implicit
}

// Target selects objects of one kind. An empty Namespace, Name or Section matches all.
type Target struct {
	Kind, Namespace, Name, Section string
	selector                       labels.Selector
}

// Selects reports whether t selects an object of the given kind.
func (t Target) Selects(kind string, o metav1.Object) bool {
	return t.Kind == kind &&
		(t.Name == "" || t.Name == o.GetName()) &&
		(t.Namespace == "" || t.Namespace == o.GetNamespace()) &&
		t.selector.Matches(labels.Set(o.GetLabels()))
}

// Parse reads a policy, filter or parameters object of another Gateway API implementation, such as a SecurityPolicy
// of Envoy Gateway. The result says which objects it targets and which protections it gives them, so that callers can
// warn that Fairlead does not apply those.
func Parse(o *unstructured.Unstructured) *Policy {
	groupKind := o.GroupVersionKind().GroupKind()
	kind, known := Find(groupKind)
	p := &Policy{ID: ID{groupKind.Group, groupKind.Kind, o.GetNamespace(), o.GetName()}}

	if known && p.Group == kongGroup {
		p.parseKongPlugin(o)
		return p
	}

	spec := maps.Clone(as[object](o.Object["spec"]))
	for _, ref := range targetReferences(groupKind.Group, spec) {
		t := parseTarget(as[object](ref), p.Namespace)
		// Many objects that name a Service have nothing to do with Gateways.
		if isGatewayKind(t.Kind) || known && t.Kind == "Service" {
			p.Targets = append(p.Targets, t)
		}
	}

	if known && isIstio(p.Group) && spec["targetRef"] == nil && len(as[[]any](spec["targetRefs"])) == 0 {
		p.Implicit = istioWorkloads(p.Namespace, spec)
	}

	for _, key := range append(TargetFields(), "selector", "workloadSelector", "mergeType") {
		delete(spec, key)
	}
	p.Settings = merge(kind.classify("", spec))
	if len(spec) == 0 && kind.fields == nil { // An empty AuthorizationPolicy denies everything.
		p.Settings = []Setting{{Field: "spec", Needs: Unknown}}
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
		Section:   as[string](ref["sectionName"]),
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
