package command

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"fairlead.dev/fairlead/internal/cli/inspect"
	"fairlead.dev/fairlead/internal/cli/output"
	"fairlead.dev/fairlead/internal/kube/kubeclient"
	"github.com/spf13/cobra"
)

// tenantFlags extends hubFlags with the flags that select a Tenant.
type tenantFlags struct {
	hubFlags
	tenant, hubNamespace string
}

func (o *tenantFlags) add(c *cobra.Command, tenantUsage string) {
	o.hubFlags.add(c, "json", "yaml")
	f := c.Flags()
	f.StringVar(&o.tenant, "tenant", "", tenantUsage)
	f.StringVar(&o.hubNamespace, "hub-namespace", "", "the Tenant's namespace in the hub; use instead of --tenant if you cannot read Tenants")
	err := c.RegisterFlagCompletionFunc("tenant", func(cmd *cobra.Command, _ []string, _ string) ([]string, cobra.ShellCompDirective) {
		return o.candidates(cmd, inspect.NamesOfTenants, ""), cobra.ShellCompDirectiveNoFileComp
	})
	if err != nil {
		panic(err)
	}
}

// namespace returns the Tenant's namespace in the hub.
func (o *tenantFlags) namespace(ctx context.Context, hub *inspect.Hub) (string, error) {
	switch {
	case o.hubNamespace != "":
		return o.hubNamespace, nil
	case o.tenant != "":
		return hub.TenantNamespace(ctx, o.tenant)
	}
	return "", errors.New("either --tenant or --hub-namespace is required")
}

// cluster returns a client for the tenant cluster, or nil if none was specified.
func (o *tenantFlags) cluster() (*inspect.Tenant, error) {
	if !o.hasTenantCluster() {
		return nil, nil
	}
	return o.connectCluster()
}

// connectCluster is like cluster, but defaults to the cluster of --context.
func (o *clusterFlags) connectCluster() (*inspect.Tenant, error) {
	cfg, _, err := o.loadWorkloadCluster()
	if err != nil {
		return nil, err
	}
	scheme, err := kubeclient.Scheme()
	if err != nil {
		return nil, err
	}
	return inspect.NewTenant(cfg, scheme)
}

// locate returns the Tenant's hub namespace, and its cluster if that is known. If no flag names the
// Tenant, it is the one that is bound to the tenant cluster, which defaults to the hub's own cluster.
func (o *tenantFlags) locate(ctx context.Context, hub *inspect.Hub) (string, *inspect.Tenant, error) {
	cluster, err := o.cluster()
	if err != nil {
		return "", nil, err
	}
	if o.tenant != "" || o.hubNamespace != "" {
		namespace, err := o.namespace(ctx, hub)
		return namespace, cluster, err
	}

	if cluster == nil {
		cluster = &inspect.Tenant{Client: hub.Client, Config: hub.Config}
	}
	namespace, err := hub.NamespaceOfCluster(ctx, cluster.Client)
	if err != nil {
		return "", nil, fmt.Errorf("%w; select the Tenant with --tenant or --hub-namespace", err)
	}
	return namespace, cluster, nil
}

// names returns completion candidates from the Tenant's hub namespace, or nil on error.
func (o *tenantFlags) names(cmd *cobra.Command, resource string) []string {
	hub, err := o.hub()
	if err != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(cmd.Context(), completionTimeout)
	defer cancel()
	namespace, _, err := o.locate(ctx, hub)
	if err != nil {
		return nil
	}
	return o.candidates(cmd, resource, namespace)
}

// completionTimeout keeps shell completion responsive when the hub is slow.
const completionTimeout = 2 * time.Second

// candidates returns completion candidates from the hub, or nil on error.
func (h *hubFlags) candidates(cmd *cobra.Command, resource, namespace string) []string {
	hub, err := h.hub()
	if err != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(cmd.Context(), completionTimeout)
	defer cancel()
	names, err := hub.Names(ctx, resource, namespace)
	if err != nil {
		return nil
	}
	return names
}

// completeFirstArg returns a completion function for a command with one argument.
func completeFirstArg(names func(*cobra.Command) []string) cobra.CompletionFunc {
	return func(cmd *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
		if len(args) > 0 {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		return names(cmd), cobra.ShellCompDirectiveNoFileComp
	}
}

// print writes result in the format selected by --output.
func (h *hubFlags) print(cmd *cobra.Command, result any, text func(io.Writer) error) error {
	if h.output == "" {
		return text(cmd.OutOrStdout())
	}
	return output.WriteAs(cmd.OutOrStdout(), h.output, result)
}
