package endpoint

import (
	"fmt"
	"slices"
	"strings"
)

// Choose returns the control plane LoadBalancer whose endpoint is published to the Cluster. There
// can be several candidates, such as an internal and an external one. If the Cluster does not name
// one, Choose picks the only candidate, or the one that matches the Cluster's endpoint.
//
// It returns a Problem if no candidate qualifies, and nil, nil if there are no candidates.
func Choose(all []LoadBalancer, named string, cluster HostPort) (*LoadBalancer, *Problem) {
	var names []string
	for i := range all {
		if all[i].Name == named {
			return &all[i], nil
		}
		names = append(names, all[i].Name)
	}
	slices.Sort(names)
	switch {
	case len(all) == 0:
		return nil, nil
	case named != "":
		return nil, &Problem{
			Reason: ReasonNotPrimary, Source: FromLoadBalancer,
			Message: fmt.Sprintf("the Cluster's control plane LoadBalancer %s does not exist or belongs to another Cluster: create the LoadBalancer, or change the Cluster's annotation loadbalancer.cluster.x-k8s.io/name", named),
		}
	case len(all) == 1:
		return &all[0], nil
	}
	matching := slices.DeleteFunc(slices.Clone(all), func(l LoadBalancer) bool {
		return !cluster.IsComplete() || !l.Spec.Equivalent(cluster) && !l.Allocated.Equivalent(cluster)
	})
	if len(matching) == 1 {
		return &matching[0], nil
	}
	return nil, &Problem{
		Reason: ReasonNoPrimary, Source: FromLoadBalancer,
		Message: fmt.Sprintf("LoadBalancers %s serve the same control plane: set the Cluster annotation loadbalancer.cluster.x-k8s.io/name to the one whose endpoint the Cluster should use", strings.Join(names, ", ")),
	}
}
