package explain

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	policyv1 "fairlead.dev/fairlead/api/gateway/v1alpha1"
	"fairlead.dev/fairlead/internal/cli/inspect"
	"fairlead.dev/fairlead/internal/cli/output"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/utils/ptr"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

const policyStageName = "policy"

// targetFilter reports whether a target of a policy in the given namespace concerns the explained object.
type targetFilter func(namespace string, target policyv1.TargetReference) bool

func targetsGateway(key types.NamespacedName) targetFilter {
	return func(namespace string, target policyv1.TargetReference) bool {
		return target.Kind == inspect.KindGateway && namespace == key.Namespace && target.Name == key.Name
	}
}

// targetsRouteOrParent selects r, and the Gateways and listeners that r refers to.
func targetsRouteOrParent(kind string, r *inspect.GatewayRoute) targetFilter {
	return func(namespace string, target policyv1.TargetReference) bool {
		if target.Kind == kind {
			return namespace == r.Namespace && target.Name == r.Name
		}
		return slices.ContainsFunc(r.Spec.ParentRefs, func(ref gwv1.ParentReference) bool {
			parent := types.NamespacedName{Namespace: inspect.ParentNamespace(r, ref), Name: string(ref.Name)}
			sameListener := ref.SectionName == nil || target.SectionName == "" || string(*ref.SectionName) == target.SectionName
			return ptr.Deref(ref.Kind, inspect.KindGateway) == inspect.KindGateway && targetsGateway(parent)(namespace, target) && sameListener
		})
	}
}

// policyStages shows, in the explanation of a Gateway or route, the RoutePolicies that apply to it, with one
// stage for each. filter selects among a policy's targetRefs. A last stage names the namespaces whose policies
// the user cannot list.
func policyStages(o *inspect.Objects, filter targetFilter) (stages []output.Stage) {
	for _, p := range o.RoutePolicies {
		var targets []string
		for _, target := range p.Spec.TargetRefs {
			if filter(p.Namespace, target) {
				targets = append(targets, strings.TrimSuffix(target.Kind+" "+target.Name+"/"+target.SectionName, "/"))
			}
		}
		if len(targets) > 0 {
			stages = append(stages, policyStage(p, targets))
		}
	}

	if len(o.UnreadPolicyNamespaces) > 0 {
		stages = append(stages, output.Stage{
			Name:    policyStageName,
			State:   output.Skipped,
			Message: "no permission to list the RoutePolicies in " + strings.Join(o.UnreadPolicyNamespaces, ", "),
		})
	}
	return stages
}

// policyStage describes a RoutePolicy and whether the agent has accepted it. targets names the Gateways or
// routes to which it attaches. Its problems are only warnings: if they stop traffic, the stage of that Gateway
// or route fails.
func policyStage(p *policyv1.RoutePolicy, targets []string) output.Stage {
	key := types.NamespacedName{Namespace: p.Namespace, Name: p.Name}
	s := output.Stage{
		Name:    policyStageName,
		State:   output.OK,
		Message: fmt.Sprintf("RoutePolicy %s on %s: %s", key, strings.Join(targets, ", "), describePolicy(&p.Spec)),
	}

	reconciled := false
	for _, ancestor := range p.Status.Ancestors {
		accepted := inspect.CurrentCondition(ancestor.Conditions, string(gwv1.PolicyConditionAccepted), p.Generation)
		if accepted == nil {
			continue
		}
		reconciled = true
		if accepted.Reason != string(gwv1.PolicyReasonAccepted) {
			warnOfCondition(&s, ancestor.AncestorRef.Kind+" "+ancestor.AncestorRef.Name, accepted)
		}
	}
	if !reconciled {
		s.State = output.Warning
		s.Message += fmt.Sprintf("; the agent has not reconciled generation %d yet", p.Generation)
	}
	return s
}

// describePolicy lists the settings of a RoutePolicy on one line, as in `allowedSourceRanges=["10.0.0.0/8"]`.
func describePolicy(spec *policyv1.RoutePolicySpec) string {
	const maxValueBytes = 120

	// The spec was decoded from JSON, so neither conversion can fail.
	encoded, _ := json.Marshal(spec)
	var fields map[string]json.RawMessage
	_ = json.Unmarshal(encoded, &fields)
	delete(fields, "targetRefs")

	var settings []string
	for _, name := range slices.Sorted(maps.Keys(fields)) {
		settings = append(settings, name+"="+diagnostic.Truncate(string(fields[name]), maxValueBytes))
	}
	return cmp.Or(strings.Join(settings, ", "), "no settings")
}
