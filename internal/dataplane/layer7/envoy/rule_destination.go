package envoy

import (
	"slices"

	routev3 "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"fairlead.dev/fairlead/internal/model/lb"
)

// applyDestination sends the requests of a forwarding route to the rule's backend, or splits them among several by
// weight.
func applyDestination(route *routev3.Route, rule *lb.Rule) {
	action := route.GetRoute()
	if action == nil {
		return
	}
	if len(rule.Split) == 0 {
		action.ClusterSpecifier = &routev3.RouteAction_Cluster{Cluster: httpClusterName(rule, rule.Backend)}
		return
	}

	weighted := &routev3.WeightedCluster{}
	for _, share := range rule.Split {
		weight := &routev3.WeightedCluster_ClusterWeight{
			Name:   httpClusterName(rule, share.Backend),
			Weight: wrapperspb.UInt32(uint32(share.Weight)),
		}
		applyShareHeaders(weight, share.Headers)
		weighted.Clusters = append(weighted.Clusters, weight)
	}
	action.ClusterSpecifier = &routev3.RouteAction_WeightedClusters{WeightedClusters: weighted}
	// A Share without a Backend names a cluster that does not exist.
	action.ClusterNotFoundResponseCode = routev3.RouteAction_INTERNAL_SERVER_ERROR
}

// upgradeRoute returns a copy of a rule's route that takes only its upgrades, such as WebSockets, and sends
// them to separate clusters. Those always use HTTP/1.1, because few HTTP/2 backends support upgrades. They also
// eject no endpoints, because Envoy counts each WebSocket that a Pod closes as a failure.
func upgradeRoute(original *routev3.Route, rule *lb.Rule) *routev3.Route {
	route := proto.CloneOf(original)
	matchUpgrades(route, true)
	removeCompression(route)
	delete(route.TypedPerFilterConfig, grpcWebFilter.name) // Only grpcWebTextRoute is safe for text.

	action := route.GetRoute()
	if len(rule.Split) == 0 {
		action.ClusterSpecifier = &routev3.RouteAction_Cluster{Cluster: backendUse{id: rule.Backend, kind: forUpgrades}.clusterName()}
	}
	for i, weight := range action.GetWeightedClusters().GetClusters() {
		weight.Name = backendUse{id: rule.Split[i].Backend, kind: forUpgrades}.clusterName()
	}
	return route
}

// matchUpgrades limits a route to the requests that have an Upgrade header, or to those that have none. Envoy checks
// the conditions on headers in order, and before the path. So of a rule's two routes, only one evaluates the rule's
// regular expressions for a request. Package budget relies on that.
func matchUpgrades(route *routev3.Route, isUpgrade bool) {
	route.Match.Headers = slices.Insert(route.Match.Headers, 0, &routev3.HeaderMatcher{
		Name:                 "upgrade",
		HeaderMatchSpecifier: &routev3.HeaderMatcher_PresentMatch{PresentMatch: isUpgrade},
	})
}

func httpClusterName(rule *lb.Rule, id lb.BackendID) string {
	if rule.Retry != nil {
		return backendUse{id: id, kind: forRuleRetries}.clusterName()
	}
	return backendUse{id: id, kind: forRequests}.clusterName()
}
