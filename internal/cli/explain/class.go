package explain

import (
	"fmt"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/cli/inspect"
	"fairlead.dev/fairlead/internal/cli/output"
	"fairlead.dev/fairlead/internal/model/translate"
)

// classStage reports the LoadBalancerClass of l and how the class implements load balancers.
func classStage(o *inspect.Objects, l *clusterv1.LoadBalancer) output.Stage {
	r := output.Stage{Name: "class", State: output.OK}
	name, class := o.ClassOf(l)
	switch summary := o.DescribeBackend(l).Class; {
	case translate.BackendOf(l, nil).Type != translate.BackendUnknown: // spec.infrastructureRef replaces the class.
		r.State, r.Message = output.Skipped, "the LoadBalancer needs no class: "+summary
	case class == nil && o.IsForbidden("loadbalancerclasses"):
		r.State, r.Message = output.Skipped, name+" ("+o.Cannot("list LoadBalancerClasses")+")"
	case name == "":
		r.State, r.Reason, r.Message = output.Broken, clusterv1.ReasonNoClass, "no class is specified and there is no default LoadBalancerClass"
	case class == nil:
		r.State, r.Reason, r.Message = output.Broken, clusterv1.ReasonClassNotFound, fmt.Sprintf("LoadBalancerClass %q not found", name)
	case summary == "":
		r.Message = name
	default:
		r.Message = name + ": " + summary
	}
	return r
}
