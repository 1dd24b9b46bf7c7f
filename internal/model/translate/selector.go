package translate

import (
	"fmt"
	"slices"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/targetstate"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/selection"
)

// Kinds of targets.
const (
	kindTargetGroup = "TargetGroup"
	kindMachine     = string(targetstate.Machines)
	kindNode        = string(targetstate.Nodes)
)

// ResolvedKind returns the target kind of l: Machines, Nodes, or "" if l selects TargetGroups
// directly. If l may not use the kind that it requests, ResolvedKind returns "" and an explanation.
// class and tenant may be nil.
func ResolvedKind(l *clusterv1.LoadBalancer, class *v1alpha1.LoadBalancerClass, tenant *v1alpha1.Tenant) (kind targetstate.Kind, why string) {
	kind = targetstate.KindOf(targetKind(l))
	switch {
	case kind == "":
		return "", ""
	case tenant != nil:
		// A tenant must not be able to see or modify the hub's Machines and Nodes.
		return "", fmt.Sprintf("%s targets are not allowed in a Tenant's namespace; select TargetGroups, or use a namespace without a Tenant", kind)
	case class == nil:
	case BackendOfClass(class).Type == BackendUnknown:
		return "", fmt.Sprintf("%s targets require a class that sets spec.proxy, spec.service, spec.infrastructureTemplate or spec.hooksOnly; use such a class, or select TargetGroups", kind)
	case BackendOfClass(class).Health == HealthFromAnnotations && kind == targetstate.Nodes:
		return "", "the class only delays the deletion of Machines (spec.hooksOnly) and cannot serve Node targets; use another class"
	}
	return kind, ""
}

// TargetsMachines reports whether l requests Machine targets, whether or not they are allowed.
func TargetsMachines(l *clusterv1.LoadBalancer) bool { return targetKind(l) == kindMachine }

// KindOf returns the target kind that l requests, whether or not it is allowed. It returns ""
// unless the kind is Machine or Node.
func KindOf(l *clusterv1.LoadBalancer) targetstate.Kind { return targetstate.KindOf(targetKind(l)) }

// targetKind returns the target kind of l after defaulting. Unknown kinds are returned as
// kind.group.
func targetKind(l *clusterv1.LoadBalancer) string {
	if k := l.Spec.TargetKind; k != nil && k.Kind != "" {
		switch {
		case k.Kind == kindTargetGroup && (k.APIGroup == "" || k.APIGroup == v1alpha1.GroupVersion.Group),
			k.Kind == kindMachine && (k.APIGroup == "" || k.APIGroup == clusterv1.GroupVersion.Group),
			k.Kind == kindNode && k.APIGroup == "":
			return k.Kind
		}
		return strings.TrimSuffix(k.Kind+"."+k.APIGroup, ".")
	}
	if l.Spec.ClusterName != "" || l.Spec.Selector != nil && l.Spec.Selector.MatchLabels[clusterv1.ClusterNameLabel] != "" {
		return kindMachine
	}
	return kindTargetGroup
}

// UnknownKind returns the target kind of l if it is not a supported kind, and "" otherwise.
func UnknownKind(l *clusterv1.LoadBalancer) string {
	if kind := targetKind(l); kind != kindTargetGroup && targetstate.KindOf(kind) == "" {
		return kind
	}
	return ""
}

// Selector returns the selector for the TargetGroups of l. For Machine and Node targets, it matches
// the groups generated for l. Otherwise it is spec.selector, which matches nothing if empty.
func Selector(l *clusterv1.LoadBalancer) (labels.Selector, error) {
	s := l.Spec.Selector
	empty := s == nil || len(s.MatchLabels)+len(s.MatchExpressions) == 0
	if targetKind(l) != kindTargetGroup {
		// spec.selector selects Machines or Nodes in this case, not TargetGroups, so only check that it
		// is valid.
		if _, err := metav1.LabelSelectorAsSelector(s); err != nil {
			return labels.Nothing(), err
		}
		return labels.SelectorFromSet(labels.Set{v1alpha1.LabelLoadBalancerName: l.Name}), nil
	}
	if empty {
		return labels.Nothing(), nil
	}
	sel, err := metav1.LabelSelectorAsSelector(s)
	if err != nil {
		return labels.Nothing(), err
	}
	return sel, nil
}

// backendSelector returns the selector of a port's backend, which matches nothing if it is empty or
// invalid.
func backendSelector(b clusterv1.PortBackend) labels.Selector {
	s, err := labels.ValidatedSelectorFromSet(b.Selector)
	if err != nil || len(b.Selector) == 0 {
		return labels.Nothing()
	}
	return s
}

// BackendSelectors returns the selectors of the backends of l's ports, without those that match
// nothing.
func BackendSelectors(l *clusterv1.LoadBalancer) (out []labels.Selector) {
	for i := range l.Spec.Ports {
		for _, b := range l.Spec.Ports[i].Backends {
			if s := backendSelector(b); selectionKey(s) != nothingKey {
				out = append(out, s)
			}
		}
	}
	return out
}

// HasTargets reports whether a layer 4 port of l has a selector, either its own or a backend's.
func HasTargets(l *clusterv1.LoadBalancer) bool {
	return NeedsTargets(l) || len(BackendSelectors(l)) > 0
}

// Selects reports whether a LoadBalancer or one of its backends selects a TargetGroup. An invalid
// selector selects nothing.
func Selects(l *clusterv1.LoadBalancer, group metav1.Object) bool {
	return group.GetNamespace() == l.Namespace && matcher(l)(group.GetLabels())
}

// SelectedGroups returns the groups for which Selects is true, in their original order.
func SelectedGroups(l *clusterv1.LoadBalancer, groups []*v1alpha1.TargetGroup) []*v1alpha1.TargetGroup {
	matches := matcher(l)
	return slices.DeleteFunc(slices.Clone(groups), func(g *v1alpha1.TargetGroup) bool { return g.Namespace != l.Namespace || !matches(g.Labels) })
}

func matcher(l *clusterv1.LoadBalancer) func(labels.Set) bool {
	all := BackendSelectors(l)
	if s, err := Selector(l); err == nil {
		all = append(all, s)
	}
	return func(set labels.Set) bool {
		return slices.ContainsFunc(all, func(s labels.Selector) bool { return s.Matches(set) })
	}
}

// nothingKey is the key of the selector that matches nothing. Other selectors use their canonical
// string form.
const nothingKey = ""

func selectionKey(s labels.Selector) string {
	if reqs, selectable := s.Requirements(); !selectable || len(reqs) == 0 {
		return nothingKey
	}
	return s.String()
}

// parseSelectionKey is the inverse of selectionKey.
func parseSelectionKey(key string) (labels.Selector, error) {
	if key == nothingKey {
		return labels.Nothing(), nil
	}
	return labels.Parse(key)
}

// requiredLabel returns one key=value label that the selector requires, for index lookups, or "" if
// there is none.
func requiredLabel(s labels.Selector) string {
	reqs, _ := s.Requirements()
	for _, r := range reqs {
		switch r.Operator() {
		case selection.Equals, selection.DoubleEquals, selection.In:
			if v := r.ValuesUnsorted(); len(v) == 1 {
				return r.Key() + "=" + v[0]
			}
		}
	}
	return ""
}

// groupID returns the ID of the Group for a selector and an IP family.
func groupID(f family, selectionKey string) lb.GroupID {
	return lb.GroupID(string(f.name()) + ":" + selectionKey)
}

// parseGroupID is the inverse of groupID.
func parseGroupID(id lb.GroupID) (f family, selectionKey string, ok bool) {
	name, key, ok := strings.Cut(string(id), ":")
	for f := range families {
		if ok && name == string(f.name()) {
			return f, key, true
		}
	}
	return 0, "", false
}
