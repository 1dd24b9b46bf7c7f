// Package gatewaygraph validates the Gateway API objects of a cluster, attaches routes to listeners, and
// converts their rules to those of the hub's Routes. The agent writes the result to the hub, and the migration
// check shows it without a hub. Start reading at [Graph.Build].
//
// A [Parent] is a Gateway or ListenerSet, and a [Binding] is the translation of one route for one Gateway.
// RoutePolicies add their settings to the rules of the routes and listeners that they target. Foreign policies
// are those of other implementations, which Fairlead only warns about.
//
// Each feature of an HTTP rule has a file named http_FEATURE.go. To add one, write its function and call
// it from applyFilter or actions in http.go. Until then, a rule that uses it fails its requests.
package gatewaygraph
