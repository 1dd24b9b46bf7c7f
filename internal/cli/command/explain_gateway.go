package command

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"fairlead.dev/fairlead/internal/cli/explain"
	"fairlead.dev/fairlead/internal/cli/inspect"
	"github.com/spf13/cobra"
	"k8s.io/apimachinery/pkg/types"
)

func newExplainGatewayCommand() *cobra.Command {
	c := &cobra.Command{
		Use:     "gateway NAME",
		Aliases: []string{"gtw"},
		Short:   "Diagnose a Gateway in a tenant cluster",
		Long: `Check a Gateway's address allocation, proxies and routes. With --tenant-context, also show the
conditions of the Gateway and its listeners.
` + symbolLegend + exitCodes,
		Example: "  fairlead explain gateway edge -n default --tenant-context prod-eu",
	}
	return explainTenantObject(c, "Gateway", (*inspect.Tenant).ReadGateway,
		func(objects *inspect.Objects, hubNamespace string, key types.NamespacedName) (explain.Explanation, error) {
			return explain.Gateway(objects, hubNamespace, key), nil
		})
}

func newExplainListenerSetCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "listenerset NAME",
		Short: "Diagnose a ListenerSet in a tenant cluster",
		Long: `Show the conditions of a ListenerSet and its listeners, and check its Gateway. Pass --tenant-context,
unless the ListenerSet is in the hub's own cluster.
` + symbolLegend + exitCodes,
		Example: "  fairlead explain listenerset shop -n default --tenant-context prod-eu",
	}
	return explainTenantObject(c, "ListenerSet", (*inspect.Tenant).ReadListenerSet,
		func(objects *inspect.Objects, hubNamespace string, key types.NamespacedName) (explain.Explanation, error) {
			if objects.ListenerSets == nil {
				return explain.Explanation{}, errors.New("the ListenerSet is in the tenant cluster; pass --tenant-context, or use explain gateway")
			}
			return explain.ListenerSet(objects, hubNamespace, key), nil
		})
}

// newExplainGatewayRouteCommand returns the command for a route kind. article precedes the kind in the help.
func newExplainGatewayRouteCommand(article, kind string) *cobra.Command {
	subject := article + " " + kind
	c := &cobra.Command{
		Use:   strings.ToLower(kind) + " NAME",
		Short: "Diagnose " + subject + " in a tenant cluster",
		Long: `Show the hosts, rules, backends and targets of ` + subject + ` on each of its Gateways. With
--tenant-context, also show its conditions, which report invalid rules and references.
` + symbolLegend + exitCodes,
		Example: "  fairlead explain " + strings.ToLower(kind) + " shop -n default --tenant-context prod-eu",
	}
	return explainTenantObject(c, kind, gatewayRouteReader(kind),
		func(objects *inspect.Objects, hubNamespace string, key types.NamespacedName) (explain.Explanation, error) {
			if err := requireRoutes(objects, nil); err != nil {
				return explain.Explanation{}, err
			}
			return explain.GatewayRoute(objects, hubNamespace, kind, key), nil
		})
}

// newExplainLayer4RouteCommand returns the command for TCPRoutes or UDPRoutes.
func newExplainLayer4RouteCommand(kind string) *cobra.Command {
	c := &cobra.Command{
		Use:   strings.ToLower(kind) + " NAME",
		Short: "Diagnose a " + kind + " in a tenant cluster",
		Long: `Show the conditions of a ` + kind + `, and check the address, proxies and targets of its Gateways.
Only the tenant cluster knows those Gateways, so pass --tenant-context unless it is the hub's own cluster.
` + symbolLegend + exitCodes,
		Example: "  fairlead explain " + strings.ToLower(kind) + " shop -n default --tenant-context prod-eu",
	}
	return explainTenantObject(c, kind, gatewayRouteReader(kind),
		func(objects *inspect.Objects, hubNamespace string, key types.NamespacedName) (explain.Explanation, error) {
			if objects.GatewayRoutes == nil {
				return explain.Explanation{}, fmt.Errorf("the hub has no record of %ss; pass --tenant-context, or use explain gateway", kind)
			}
			return explain.Layer4Route(objects, hubNamespace, kind, key), nil
		})
}

func gatewayRouteReader(kind string) tenantObjectReader {
	return func(t *inspect.Tenant, ctx context.Context, key types.NamespacedName, into *inspect.Objects) error {
		return t.ReadGatewayRoute(ctx, kind, key, into)
	}
}
