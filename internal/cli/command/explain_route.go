package command

import (
	"context"
	"errors"

	"fairlead.dev/fairlead/internal/cli/explain"
	"fairlead.dev/fairlead/internal/cli/inspect"
	"github.com/spf13/cobra"
	"k8s.io/apimachinery/pkg/types"
)

// requireRoutes returns err, or an error if the Routes could not be listed.
func requireRoutes(objects *inspect.Objects, err error) error {
	if err == nil && objects.AnyForbidden("routes") {
		return errors.New("no permission to list Routes; ask the hub administrator for the role fairlead-operator or fairlead-namespace-admin")
	}
	return err
}

func newExplainIngressCommand() *cobra.Command {
	c := &cobra.Command{
		Use:     "ingress NAME",
		Aliases: []string{"ing"},
		Short:   "Diagnose an Ingress in a tenant cluster",
		Long: `Show the conditions, hosts, paths, backends and targets of an Ingress's Route. With
--tenant-context, also show the Ingress's events, which report missing Services and Secrets.
` + symbolLegend + exitCodes,
		Example: "  fairlead explain ingress shop -n default --tenant prod-eu",
	}
	return explainTenantObject(c, "Ingress", (*inspect.Tenant).ReadIngress,
		func(objects *inspect.Objects, hubNamespace string, key types.NamespacedName) (explain.Explanation, error) {
			if err := requireRoutes(objects, nil); err != nil {
				return explain.Explanation{}, err
			}
			return explain.Ingress(objects, hubNamespace, key), nil
		})
}

func newExplainRouteCommand() *cobra.Command {
	o := hubFlags{}
	namespace := ""
	c := &cobra.Command{
		Use:               "route NAME",
		Short:             "Diagnose a Route",
		Long:              "Show the conditions, hosts, paths, backends and targets of a Route.\n" + symbolLegend + exitCodes,
		Example:           "  fairlead explain route shop-5f2c9x -n prod-eu",
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE: runExplain(&o, func(ctx context.Context, hub *inspect.Hub, name string) (explain.Explanation, error) {
			objects, err := hub.ReadNamespace(ctx, namespace)
			if err := requireRoutes(objects, err); err != nil {
				return explain.Explanation{}, err
			}
			return explain.Route(objects, types.NamespacedName{Namespace: namespace, Name: name}), nil
		}),
	}
	o.add(c, "json", "yaml")
	c.Flags().StringVarP(&namespace, "namespace", "n", "default", "namespace of the Route in the hub")
	return withUsageExitCode(c)
}

func newExplainHostnameCommand() *cobra.Command {
	o := hubFlags{}
	namespace := ""
	c := &cobra.Command{
		Use:     "hostname NAME",
		Aliases: []string{"host"},
		Short:   "Diagnose the Routes that serve a hostname",
		Long: `Find the Routes that list a hostname or a wildcard for it, and show their conditions, paths,
backends and targets. With tenant credentials, set --hub-namespace.
` + symbolLegend + exitCodes,
		Example:           "  fairlead explain hostname shop.example.com",
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE: runExplain(&o, func(ctx context.Context, hub *inspect.Hub, name string) (explain.Explanation, error) {
			objects, err := readScope(ctx, hub, namespace)
			if err := requireRoutes(objects, err); err != nil {
				return explain.Explanation{}, err
			}
			return explain.Hostname(objects, name), nil
		}),
	}
	o.add(c, "json", "yaml")
	c.Flags().StringVar(&namespace, "hub-namespace", "", "read Routes only from this hub namespace; use if you cannot list all namespaces")
	return withUsageExitCode(c)
}
