package cli

import (
	"fmt"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/translate"
)

// classRung says what implements l.
func classRung(o *Objects, l *clusterv1.LoadBalancer) Rung {
	r := Rung{Name: "class", State: OK}
	name, class := o.classOf(l)
	switch summary := o.describeBackend(l).Class; {
	case translate.BackendOf(l, nil).Type != translate.BackendUnknown: // It needs no class.
		r.State, r.Message = Skipped, "none: "+summary
	case class == nil && o.hidden("loadbalancerclasses"):
		r.State, r.Message = Skipped, name+" (LoadBalancerClasses are not visible to you)"
	case name == "":
		r.State, r.Reason, r.Message = Broken, clusterv1.ReasonNoClass, "no class is named and none is marked as default"
	case class == nil:
		r.State, r.Reason, r.Message = Broken, clusterv1.ReasonClassNotFound, fmt.Sprintf("class %q doesn't exist", name)
	case summary == "":
		r.Message = name
	default:
		r.Message = name + ": " + summary
	}
	return r
}
