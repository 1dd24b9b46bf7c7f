package inspect

import (
	"cmp"
	"fmt"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/cli/output"
	"fairlead.dev/fairlead/internal/model/translate"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

// DescribeRoute returns the kind and name of r, and those of its origin, such as an Ingress.
func DescribeRoute(r *v1alpha1.Route) string {
	name := "Route " + r.Namespace + "/" + r.Name
	if origin := r.Annotations[v1alpha1.AnnotationOrigin]; origin != "" {
		name += " (" + strings.Replace(origin, "/", " ", 1) + ")"
	}
	return name
}

// HostnamesOf returns the hostnames of all virtual hosts of r, each once.
func HostnamesOf(r *v1alpha1.Route) (names []string) {
	seen := map[string]bool{}
	for _, h := range r.Spec.VirtualHosts {
		for _, name := range h.Hostnames {
			if !seen[name] {
				seen[name] = true
				names = append(names, name)
			}
		}
	}
	return names
}

// RouteCondition reduces the Programmed and Degraded conditions of r to the one state that status, explain and the
// dashboard show. The conditions also reflect the state of the Route's LoadBalancer.
func RouteCondition(r *v1alpha1.Route) output.Stage {
	s := output.Stage{Name: "programmed", State: output.Waiting, Reason: clusterv1.ReasonPending, Message: fmt.Sprintf("the manager has not reconciled generation %d yet", r.Generation)}
	programmed := CurrentCondition(r.Status.Conditions, clusterv1.ConditionProgrammed, r.Generation)
	switch degraded := CurrentCondition(r.Status.Conditions, clusterv1.ConditionDegraded, r.Generation); {
	case programmed == nil:
	case clusterv1.IsTransient(programmed.Reason):
		s.FromCondition(programmed, output.Waiting)
	case programmed.Status != metav1.ConditionTrue:
		s.FromCondition(programmed, output.Broken)
	case degraded != nil && degraded.Status == metav1.ConditionTrue:
		s.FromCondition(degraded, output.Warning)
		s.State = output.Warning
		if clusterv1.IsTrafficFailure(degraded.Reason) {
			s.State = output.Broken
		}
		if degraded.Reason == clusterv1.ReasonTargetsUnreachable && r.Annotations[v1alpha1.AnnotationOrigin] != "" {
			s.Fix = "First check the events and conditions of the Ingress or Gateway API route in the tenant cluster. " +
				"They show causes that the hub cannot see, such as refused endpoints."
		}
	default:
		s.FromCondition(programmed, output.Broken)
		s.Message = "served at " + cmp.Or(strings.Join(r.Status.Addresses, ", "), "an unknown address")
	}
	return s
}

// RouteUses reports whether a backend of r selects g.
func RouteUses(r *v1alpha1.Route, g *v1alpha1.TargetGroup) bool {
	return r.Namespace == g.Namespace && translate.RouteSelects(r, g)
}

// RouteClass returns the class of r, or nil.
func (o *Objects) RouteClass(r *v1alpha1.Route) *v1alpha1.LoadBalancerClass {
	_, class := o.ClassOf(&clusterv1.LoadBalancer{Spec: clusterv1.LoadBalancerSpec{ClassName: r.Spec.ClassName}})
	return class
}

// ParentOf returns the key of the LoadBalancer that serves r.
func (o *Objects) ParentOf(r *v1alpha1.Route) types.NamespacedName {
	return translate.ParentOf(r, o.RouteClass(r))
}
