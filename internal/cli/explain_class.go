package cli

import (
	"fmt"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/translate"
)

// classStage reports the LoadBalancerClass of l and how the class implements load balancers.
func classStage(o *Objects, l *clusterv1.LoadBalancer) Stage {
	r := Stage{Name: "class", State: OK}
	name, class := o.classOf(l)
	switch summary := o.describeBackend(l).Class; {
	case translate.BackendOf(l, nil).Type != translate.BackendUnknown: // spec.infrastructureRef replaces the class.
		r.State, r.Message = Skipped, "the LoadBalancer needs no class: "+summary
	case class == nil && o.isForbidden("loadbalancerclasses"):
		r.State, r.Message = Skipped, name+" (no permission to list LoadBalancerClasses)"
	case name == "":
		r.State, r.Reason, r.Message = Broken, clusterv1.ReasonNoClass, "no class is specified and there is no default LoadBalancerClass"
	case class == nil:
		r.State, r.Reason, r.Message = Broken, clusterv1.ReasonClassNotFound, fmt.Sprintf("LoadBalancerClass %q not found", name)
	case summary == "":
		r.Message = name
	default:
		r.Message = name + ": " + summary
	}
	return r
}
