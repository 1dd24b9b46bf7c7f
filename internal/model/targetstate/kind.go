package targetstate

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
)

// Kind is the kind of object that a LoadBalancer selects as targets. It is also a label value on
// generated TargetGroups.
type Kind string

const (
	// Machines are Cluster API Machines in the LoadBalancer's namespace.
	Machines Kind = "Machine"
	// Nodes are the hub cluster's Nodes. They have no deletion hooks.
	Nodes Kind = "Node"
)

// Kinds returns all supported kinds.
func Kinds() []Kind { return []Kind{Machines, Nodes} }

// KindOf returns the Kind with the given name, or "" if it is not supported.
func KindOf(name string) Kind {
	if k := Kind(name); slices.Contains(Kinds(), k) {
		return k
	}
	return ""
}

// Key returns the identifier of a LoadBalancer in annotations: the name on Machines, and
// namespace/name on Nodes, which are cluster-scoped.
func (k Kind) Key(namespace, name string) string {
	if k == Nodes {
		return namespace + "/" + name
	}
	return name
}

// ParseKey is the inverse of Key for an object in the given namespace. It returns false if key is
// malformed.
func (k Kind) ParseKey(key, namespace string) (lbNamespace, name string, ok bool) {
	if k != Nodes {
		return namespace, key, key != ""
	}
	lbNamespace, name, ok = strings.Cut(key, "/")
	return lbNamespace, name, ok && lbNamespace != "" && name != ""
}

// Annotate returns a copy of a Machine's or Node's annotations, with the deletion hook and the
// target status that d specifies for the LoadBalancer identified by key. Nodes have no deletion
// hooks, so only StatusAnnotation changes on them.
func (k Kind) Annotate(annotations map[string]string, key string, d Decision, t clusterv1.HookType, deleting bool) map[string]string {
	if k != Nodes {
		return Annotate(annotations, key, d, t, deleting)
	}
	out := maps.Clone(annotations)
	if out == nil {
		out = map[string]string{}
	}
	states := parseStates(annotations[StatusAnnotation])
	had := len(states) > 0
	delete(states, key)
	if d.State != "" {
		states[key] = d.State
	}
	switch {
	case len(states) > 0:
		out[StatusAnnotation] = formatStates(states)
	case had:
		delete(out, StatusAnnotation)
	}
	return out
}

// StateIn returns the state of a Machine or Node as a target of the LoadBalancer that key
// identifies, or "" if its annotations record none.
func (k Kind) StateIn(annotations map[string]string, key string) State {
	if k != Nodes {
		return StateIn(annotations, key)
	}
	return parseStates(annotations[StatusAnnotation])[key]
}

// LoadBalancersIn returns the sorted, unique keys (see Key) of the LoadBalancers that a Machine's
// or Node's annotations mention. Some of those LoadBalancers might no longer exist.
func (k Kind) LoadBalancersIn(annotations map[string]string) []string {
	if k != Nodes {
		return LoadBalancersIn(annotations)
	}
	return slices.Sorted(maps.Keys(parseStates(annotations[StatusAnnotation])))
}

// HasHook reports whether annotations contain a deletion hook for the LoadBalancer.
func (k Kind) HasHook(annotations map[string]string, key string) bool {
	return k != Nodes && HasHook(annotations, key)
}

// Strip returns a copy of a Machine's or Node's annotations without those that Fairlead wrote.
func (k Kind) Strip(annotations map[string]string) map[string]string {
	if k != Nodes {
		return Strip(annotations)
	}
	out := maps.Clone(annotations)
	for key := range parseStates(annotations[StatusAnnotation]) {
		out = k.Annotate(out, key, Decision{}, "", false)
	}
	return out
}

// Selector returns the label selector for a LoadBalancer's Machines or Nodes. Nodes require a
// non-empty spec.selector, and callers must also filter them with Excluded.
func (k Kind) Selector(l *clusterv1.LoadBalancer) (labels.Selector, error) {
	if k != Nodes {
		return Selector(l)
	}
	if l.Spec.ClusterName != "" {
		return labels.Nothing(), fmt.Errorf("spec.clusterName: Node targets must be Nodes of the hub, so they cannot come from Cluster %s; remove the field, or use targets of kind Machine", l.Spec.ClusterName)
	}
	s := l.Spec.Selector
	if s == nil || len(s.MatchLabels)+len(s.MatchExpressions) == 0 {
		return labels.Nothing(), errors.New("spec.selector: required for Node targets; to select all Nodes, use matchExpressions with key kubernetes.io/hostname and operator Exists")
	}
	out, err := metav1.LabelSelectorAsSelector(s)
	if err != nil {
		return labels.Nothing(), fmt.Errorf("spec.selector: invalid label selector: %w", err)
	}
	return out, nil
}

// ScaleDownTaint is the taint that the cluster autoscaler sets on a Node before deleting it.
const ScaleDownTaint = "ToBeDeletedByClusterAutoscaler"

// Excluded reports whether a Node has the exclude-from-external-load-balancers label with any value
// other than false.
func Excluded(labels map[string]string) bool {
	value, labeled := labels[corev1.LabelNodeExcludeBalancers]
	if !labeled {
		return false
	}
	excluded, err := strconv.ParseBool(value)
	return err != nil || excluded
}

// formatStates returns comma-separated key=state pairs, sorted by key.
func formatStates(states map[string]State) string {
	var each []string
	for _, key := range slices.Sorted(maps.Keys(states)) {
		each = append(each, key+"="+string(states[key]))
	}
	return strings.Join(each, ",")
}

// parseStates is the inverse of formatStates. It skips malformed pairs.
func parseStates(status string) map[string]State {
	out := map[string]State{}
	for _, each := range strings.Split(status, ",") {
		if key, state, ok := strings.Cut(each, "="); ok && key != "" && state != "" && !strings.Contains(state, "=") {
			out[key] = State(state)
		}
	}
	return out
}
