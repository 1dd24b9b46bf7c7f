package layer7

import (
	"fairlead.dev/fairlead/internal/model/budget"
	"fairlead.dev/fairlead/internal/model/lb"
)

// endpointsPerBackend returns how many targets each backend of a tenant can use, so that together they stay
// within budget.MaxEndpoints. That bounds the tenant's memory in the Server: many backends can select the same
// targets, and each gets its own copy. Node port backends have the limit nodesPerBackend instead.
func endpointsPerBackend(snapshot *lb.Snapshot) int {
	var sizes []int
	for _, r := range snapshot.Routes {
		for id, backend := range r.Backends {
			pool := snapshot.Pools[id]
			if backend.NodePort || pool == nil {
				continue
			}
			if group := snapshot.Groups[pool.Group]; group != nil {
				sizes = append(sizes, len(group.Targets))
			}
		}
	}
	return budget.EndpointsPerBackend(sizes, budget.MaxEndpoints)
}
