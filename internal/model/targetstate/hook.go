package targetstate

import (
	"crypto/sha256"
	"encoding/base32"
	"maps"
	"slices"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
)

// Machine and Node annotations defined by the Cluster API load balancer proposal.
const (
	// NameAnnotation on a Machine or Node lists the LoadBalancers that have it as a target.
	NameAnnotation = "loadbalancer.cluster.x-k8s.io/name"
	// StatusAnnotation holds the target's State. On Nodes, and on Machines with several
	// LoadBalancers, it is a comma-separated list of name=state pairs.
	StatusAnnotation = "loadbalancer.cluster.x-k8s.io/status"
)

// Cluster API blocks the deletion of a Machine while it has an annotation with one of these
// prefixes.
const (
	preDrain     = "pre-drain.delete.hook.machine.cluster.x-k8s.io/"
	preTerminate = "pre-terminate.delete.hook.machine.cluster.x-k8s.io/"
)

// HookValue is the annotation value that identifies Fairlead as the owner of a hook.
const HookValue = "fairlead.dev"

// hookPrefix is the name prefix of Fairlead's hooks.
const hookPrefix = "lb-"

// HookKey returns the annotation key of a LoadBalancer's deletion hook, or "" if t disables hooks.
func HookKey(t clusterv1.HookType, loadBalancer string) string {
	sum := sha256.Sum256([]byte(loadBalancer))
	name := hookPrefix + strings.ToLower(base32.StdEncoding.EncodeToString(sum[:10]))
	switch t {
	case clusterv1.HookPreDrain, "":
		return preDrain + name
	case clusterv1.HookPreTerminate:
		return preTerminate + name
	}
	return ""
}

// HasHook reports whether annotations contain a deletion hook of either type for the LoadBalancer.
func HasHook(annotations map[string]string, loadBalancer string) bool {
	_, drain := annotations[HookKey(clusterv1.HookPreDrain, loadBalancer)]
	_, terminate := annotations[HookKey(clusterv1.HookPreTerminate, loadBalancer)]
	return drain || terminate
}

// Annotate returns a copy of a Machine's annotations, updated with the target state and deletion
// hook that d specifies for a LoadBalancer. A zero Decision removes them. A Machine that is being
// deleted keeps its existing hook type.
//
// Annotations from other writers are preserved, including a NameAnnotation that Cluster API copied
// from the control plane object.
func Annotate(annotations map[string]string, loadBalancer string, d Decision, t clusterv1.HookType, deleting bool) map[string]string {
	out := maps.Clone(annotations)
	if out == nil {
		out = map[string]string{}
	}
	states := statesIn(annotations)
	foreignName := out[NameAnnotation] != "" && out[NameAnnotation] != strings.Join(slices.Sorted(maps.Keys(states)), ",") && out[NameAnnotation] != loadBalancer
	had := len(states) > 0
	delete(states, loadBalancer)
	if d.State != "" {
		states[loadBalancer] = d.State
	}
	names := slices.Sorted(maps.Keys(states))
	switch {
	case len(names) == 0 && !had:
	case len(names) == 0:
		delete(out, StatusAnnotation)
		if !foreignName {
			delete(out, NameAnnotation)
		}
	case foreignName:
		out[StatusAnnotation] = formatStates(states)
	case len(names) == 1:
		out[NameAnnotation], out[StatusAnnotation] = names[0], string(states[names[0]])
	default:
		out[NameAnnotation], out[StatusAnnotation] = strings.Join(names, ","), formatStates(states)
	}
	setDesiredState(out, loadBalancer, d.DesiredExternalState)
	want := ""
	if d.Hook {
		want = HookKey(t, loadBalancer)
		if deleting && HasHook(annotations, loadBalancer) {
			return out
		}
	}
	for _, t := range []clusterv1.HookType{clusterv1.HookPreDrain, clusterv1.HookPreTerminate} {
		if key := HookKey(t, loadBalancer); key != want {
			delete(out, key)
		}
	}
	if want != "" {
		out[want] = HookValue
	}
	return out
}

// StateIn returns the state that annotations record for a LoadBalancer, or "" if there is none.
func StateIn(annotations map[string]string, loadBalancer string) State {
	return statesIn(annotations)[loadBalancer]
}

// LoadBalancersIn returns the sorted, unique names of the LoadBalancers that the annotations of a
// Machine or Node refer to. The LoadBalancers might not exist.
func LoadBalancersIn(annotations map[string]string) []string {
	states := statesIn(annotations)
	names := slices.AppendSeq(strings.Split(annotations[NameAnnotation], ","), maps.Keys(states))
	slices.Sort(names)
	return slices.DeleteFunc(slices.Compact(names), func(n string) bool { return n == "" })
}

// statesIn returns the recorded states by LoadBalancer name. It skips malformed values, which a
// user may have written.
func statesIn(annotations map[string]string) map[string]State {
	status := annotations[StatusAnnotation]
	if strings.Contains(status, "=") {
		return parseStates(status)
	}
	out := map[string]State{}
	if name := annotations[NameAnnotation]; name != "" && status != "" && !strings.ContainsAny(name+status, ",=") {
		out[name] = State(status)
	}
	return out
}
