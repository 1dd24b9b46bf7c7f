package command

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"strconv"
	"time"

	"fairlead.dev/fairlead/internal/cli/output"
	"fairlead.dev/fairlead/internal/install"
	"fairlead.dev/fairlead/internal/kube/credential"
	"fairlead.dev/fairlead/internal/util/version"
	"github.com/spf13/cobra"
)

// installFlags holds the flags of the commands that add and remove tenants and proxies.
type installFlags struct {
	tenantFlags
	server, proxyURL string
}

func (o *installFlags) add(c *cobra.Command) {
	o.hubFlags.add(c, "json", "yaml")
	o.setDefaultTimeout(c, 10*time.Minute)
}

func (o *installFlags) addServer(c *cobra.Command) {
	c.Flags().StringVar(&o.server, "server", "", "URL at which the agent or proxy reaches the hub (default: the one in the hub's kubeconfig)")
	c.Flags().StringVar(&o.proxyURL, "proxy-url", "",
		"HTTP proxy through which the agent or proxy reaches the hub, or none (default: that of the hub's kubeconfig, without --server)")
}

// addTenantOptions adds the flags that configure a Tenant, which "join" and "token create tenant" share.
// defaultCIDRs ends the help of --target-cidr. o.Tunnel stays nil without --tunnel, so that an existing Tenant
// keeps its setting.
func addTenantOptions(c *cobra.Command, o *install.TenantOptions, defaultCIDRs string) {
	c.Flags().StringSliceVar(&o.TargetCIDRs, "target-cidr", nil, "networks in which the tenant can have targets"+defaultCIDRs)
	c.Flags().StringVar((*string)(&o.TargetType), "target-type", "", "where proxies send traffic, NodePort or Pod (default: NodePort)")

	const tunnelUsage = "reach the cluster's Pods through a tunnel that it opens; --tunnel=false switches back (default: as before)"
	c.Flags().BoolFunc("tunnel", tunnelUsage, func(value string) error {
		enabled, err := strconv.ParseBool(value)
		o.Tunnel = &enabled
		return err
	})
}

func (o *installFlags) connect(ctx context.Context, kubeconfig, name string) (*install.Cluster, error) {
	cfg, _, err := o.load(kubeconfig, name)
	if err != nil {
		return nil, err
	}
	return install.ConnectWithoutTimeout(ctx, cfg)
}

// run returns a RunE function that connects to the hub and the tenant cluster, if there is one.
// do returns a result for --output, and a sentence for people.
func (o *installFlags) run(do func(ctx context.Context, hub *install.Hub, cluster *install.Cluster, name string) (any, string, error)) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		if err := o.checkOutput(); err != nil {
			return err
		}
		ctx, cancel := context.WithTimeout(cmd.Context(), o.timeout)
		defer cancel()
		hub := &install.Hub{Server: o.server, ProxyURL: o.proxyURL, Progress: progressTo(cmd.ErrOrStderr())}
		var cluster *install.Cluster
		var err error
		hub.Cluster, err = o.connect(ctx, o.kubeconfig, o.context)
		if err == nil && o.hasTenantCluster() {
			cluster, err = o.connect(ctx, o.tenantKubeconfig, o.tenantContext)
		}
		if err != nil {
			return err
		}
		result, text, err := do(ctx, hub, cluster, args[0])
		if err != nil {
			return err
		}
		return o.print(cmd, result, func(w io.Writer) error {
			printer := output.NewPrinter(w)
			printer.Lines(text)
			return printer.Err()
		})
	}
}

func newJoinCommand() *cobra.Command {
	o, join := &installFlags{}, install.JoinOptions{}
	c := &cobra.Command{
		Use:   "join NAME",
		Short: "Add a tenant cluster to the hub, or upgrade its agent",
		Long: `Create the Tenant NAME in the hub, install the agent in the tenant cluster, and wait until it
connects. The agent renews its own credentials. Run the command again to upgrade the agent to the
hub's version, or after a failure. It needs administrator access to both clusters; otherwise, use
"fairlead token create tenant". An installed agent keeps its HTTP proxy unless you set --proxy-url.

The command first runs "fairlead check --pre" for the tenant cluster, and changes nothing if that finds a failure.

Use --tunnel if the proxies have no route to the cluster's nodes, or another cluster has the same addresses.
The command then also installs two connectors, and waits until the proxies reach them.

A Tenant is bound to one cluster. To move it to a new or rebuilt cluster, use "fairlead replace".`,
		Example: "  fairlead join prod-eu --context hub --tenant-context prod-eu",
		Args:    cobra.ExactArgs(1),
		RunE: o.run(func(ctx context.Context, hub *install.Hub, cluster *install.Cluster, name string) (any, string, error) {
			join.Name = name
			if cluster == nil {
				return nil, "", errors.New("select the tenant cluster with --tenant-context or --tenant-kubeconfig")
			}
			if err := checkBeforeJoin(ctx, cluster, hub.Progress); err != nil {
				return nil, "", err
			}
			if err := hub.CheckJoinSkew(ctx, version.String(), join); err != nil {
				return nil, "", err
			}
			joined, err := hub.Join(ctx, cluster, join)
			if err != nil {
				return nil, "", err
			}
			return joined, describeJoin(joined), hub.FinishJoin(ctx, cluster, join, joined)
		}),
	}
	o.add(c)
	o.addServer(c)
	addTenantOptions(c, &join.TenantOptions, " (default: the /24 and /64 subnets of its nodes, unless they are protected)")
	c.Flags().StringVar(&join.Image, "image", "", "the agent's image (default: the image of the hub's manager)")
	c.Flags().BoolVar(&join.Ingress, "ingress", false, "also serve Ingresses, which lets the agent read the cluster's Secrets")
	c.Flags().StringSliceVar(&join.SecretNamespaces, "secret-namespaces", nil,
		`namespaces whose Secrets the agent can read; "" means all (default: as before, or at first all)`)
	defaultController := c.Flags().Bool("default-controller", false,
		"serve Services without spec.loadBalancerClass (default: as before, or at first only if the cluster has no other load balancer)")
	c.PreRun = func(*cobra.Command, []string) {
		if c.Flags().Changed("default-controller") {
			join.DefaultController = defaultController
		}
	}
	return c
}

// describeJoin returns the closing message of "fairlead join": whether the cluster joined or its agent was upgraded,
// and which Services Fairlead now serves.
func describeJoin(j *install.Joined) string {
	var result string
	switch j.PreviousImage {
	case "", j.Image:
		result = fmt.Sprintf("✓ Tenant %s has joined.", j.Tenant)
	default:
		result = fmt.Sprintf("✓ Updated the agent of Tenant %s from %s to %s.", j.Tenant, output.Escape(j.PreviousImage), j.Image)
	}

	if j.DefaultController {
		return result + "\nServices of type LoadBalancer get addresses from Fairlead."
	}
	return result + "\nFairlead leaves Services without a class to the other load balancer. " +
		"To use Fairlead for a Service, see docs/guides/trial.md."
}

func newLeaveCommand() *cobra.Command {
	o, force := &installFlags{}, false
	c := &cobra.Command{
		Use:   "leave NAME",
		Short: "Remove a tenant cluster from the hub",
		Long: `Delete the Tenant NAME, which revokes its credentials. With --tenant-context or --tenant-kubeconfig,
also remove the agent that "fairlead join" installed. If the tenant has load balancers in use, the
command lists them and changes nothing, unless you use --force.`,
		Example: "  fairlead leave prod-eu --context hub --tenant-context prod-eu",
		Args:    cobra.ExactArgs(1),
		RunE: o.run(func(ctx context.Context, hub *install.Hub, cluster *install.Cluster, name string) (any, string, error) {
			return map[string]string{"tenant": name}, fmt.Sprintf("✓ Tenant %s has left.", name), hub.Leave(ctx, name, cluster, force)
		}),
	}
	o.add(c)
	c.Flags().BoolVar(&force, "force", false, "also delete the tenant's load balancers, which stops their traffic")
	return c
}

func newTokenCommand() *cobra.Command {
	create := &cobra.Command{Use: "create", Short: "Print a short-lived join token for an agent or a proxy"}
	revoke := &cobra.Command{Use: "revoke", Short: "Invalidate all tokens of an agent or a proxy"}
	tenant := install.TenantOptions{}
	forTenant := newTokenCreateCommand("tenant", "Create the Tenant NAME if necessary, and print a token for the agent chart's value joinToken",
		func(ctx context.Context, hub *install.Hub, name string, ttl time.Duration) (*install.JoinToken, error) {
			tenant.Name = name
			return hub.TenantToken(ctx, tenant, ttl)
		})
	addTenantOptions(forTenant, &tenant, "; required for a new Tenant without --tunnel")

	var pool string
	forProxy := newTokenCreateCommand("proxy", `Print a token for "fairlead proxy join" on the host NAME`,
		func(ctx context.Context, hub *install.Hub, name string, ttl time.Duration) (*install.JoinToken, error) {
			return hub.ProxyToken(ctx, name, pool, ttl)
		})
	forProxy.Flags().StringVar(&pool, "pool", "", "the only pool that the proxy can join; required")

	create.AddCommand(forTenant, forProxy)
	revoke.AddCommand(newTokenRevokeCommand("tenant", (*install.Hub).RevokeTenant), newTokenRevokeCommand("proxy", (*install.Hub).RevokeProxy))
	c := &cobra.Command{Use: "token", Short: "Create and revoke the credentials of agents and proxies"}
	c.AddCommand(create, revoke)
	return c
}

// newTokenCreateCommand returns "fairlead token create KIND" for a tenant or a proxy. issue creates the join token,
// which the command prints as a base64-encoded kubeconfig.
func newTokenCreateCommand(kind, short string, issue func(context.Context, *install.Hub, string, time.Duration) (*install.JoinToken, error)) *cobra.Command {
	o, ttl := &installFlags{}, time.Duration(0)
	c := &cobra.Command{
		Use: kind + " NAME", Short: short, Args: cobra.ExactArgs(1),
		RunE: o.run(func(ctx context.Context, hub *install.Hub, _ *install.Cluster, name string) (any, string, error) {
			if ttl < credential.MinLifetime || ttl > credential.MaxLifetime {
				return nil, "", fmt.Errorf("--ttl %s: must be between %s and %s", ttl, credential.MinLifetime, credential.MaxLifetime)
			}
			token, err := issue(ctx, hub, name, ttl)
			if err != nil {
				return nil, "", err
			}
			hub.Progress("Use the token before " + token.Expires.UTC().Format(time.RFC3339))
			return token, base64.StdEncoding.EncodeToString(token.Kubeconfig), nil
		}),
	}
	o.add(c)
	o.addServer(c)
	c.Flags().DurationVar(&ttl, "ttl", install.JoinTokenTTL, "how long the token can be used to join")
	return c
}

func newTokenRevokeCommand(kind string, revoke func(*install.Hub, context.Context, string) error) *cobra.Command {
	o := &installFlags{}
	c := &cobra.Command{
		Use: kind + " NAME", Short: "Invalidate all tokens of a " + kind + "; load balancers without a tunnel keep working, but do not change until it joins again", Args: cobra.ExactArgs(1),
		RunE: o.run(func(ctx context.Context, hub *install.Hub, _ *install.Cluster, name string) (any, string, error) {
			return map[string]string{kind: name}, fmt.Sprintf("✓ Revoked all tokens of %s %s.", kind, name), revoke(hub, ctx, name)
		}),
	}
	o.add(c)
	return c
}
