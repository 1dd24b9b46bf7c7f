// Package command implements the subcommands of fairlead-bootstrap, which set up the addresses, Services and DNS
// records for a new cluster's API. Results go to standard output, and progress goes to standard error. Start at
// NewRoot, and at invocation.bind for the setup that all subcommands share.
package command

import (
	"context"
	"encoding/json"
	"fmt"
	"log"
	"net/netip"
	"os"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"fairlead.dev/fairlead/bootstrap/internal/address"
	"fairlead.dev/fairlead/bootstrap/internal/cluster"
	"fairlead.dev/fairlead/internal/util/version"
	"github.com/spf13/cobra"
	corev1 "k8s.io/api/core/v1"
)

// Clouds maps each platform except the generic one to a function that authenticates to it. The
// caller provides them, so that this package does not import the cloud SDKs.
type Clouds map[cluster.Platform]func(context.Context, *cluster.Cluster) (address.Cloud, error)

// NewRoot returns the fairlead-bootstrap command.
func NewRoot(clouds Clouds, zones Zones) *cobra.Command {
	root := &cobra.Command{
		Use:   "fairlead-bootstrap",
		Short: "Install clusters whose API load balancers are Kubernetes Services",
		Long: `Install clusters whose API load balancers are Kubernetes Services.

Describe an OpenShift cluster with --install-dir, and a kubeadm cluster with --platform and
that platform's flags. Flags override the install directory.`,
		Version:       version.String(),
		SilenceUsage:  true,
		SilenceErrors: true,
	}
	root.AddCommand(newReserve(clouds), newRelease(clouds), newRender(clouds), newDNS(clouds, zones),
		newWait(clouds), newCheck(clouds), newPublish(clouds), newUnpublish(clouds))
	return root
}

// invocation holds the flags and the state that all subcommands share.
type invocation struct {
	clouds Clouds
	// defaultPlatform applies without --install-dir and --platform.
	defaultPlatform cluster.Platform

	installDir      string
	flags           cluster.Cluster
	families        []string
	output          string
	timeout         time.Duration
	dryRun          bool
	public, private []string
	addressesFile   string

	// These are set before a subcommand runs.
	cmd      *cobra.Command
	cluster  *cluster.Cluster
	progress *log.Logger
}

// bind adds the shared flags to cmd, and makes it load the cluster description and call run.
// format is the name of the default output format; the other one is JSON.
func (in *invocation) bind(cmd *cobra.Command, format string, run func(context.Context) error) *cobra.Command {
	f, c := cmd.Flags(), &in.flags
	f.SortFlags = false
	f.StringVarP(&in.output, "output", "o", format, "output format: "+format+" or json")
	f.DurationVar(&in.timeout, "timeout", 10*time.Minute, "time limit for the command")
	f.StringVar(&in.installDir, "install-dir", "", `directory written by "openshift-install create manifests"`)
	f.StringVar((*string)(&c.Profile), "profile", "",
		"openshift or kubeadm (default openshift with --install-dir, otherwise kubeadm)")
	f.StringVar((*string)(&c.Platform), "platform", "", "aws, azure, gcp or generic")
	f.StringVar((*string)(&c.Controller), "controller", "",
		"Service controller: cloud-controller-manager (default) or aws-load-balancer-controller on clouds, "+
			"fairlead (default) or metallb on generic")
	f.StringVar(&c.InfraID, "infra-id", "", "prefix of the cluster's cloud resource names")
	f.StringVar((*string)(&c.Publish), "publish", "",
		"External (default) for a public and a private address, or Internal for only a private one")
	f.StringSliceVar(&in.families, "ip-families", nil, "IPv4 (default), IPv6, or both with the primary family first")
	f.Int32Var(&c.APIPort, "api-port", 6443, "port of the API servers and their load balancers")
	f.BoolVar(&c.UserManaged, "user-managed", false, "you provide the load balancers, so the cluster needs no addresses or Services")
	f.StringVar(&c.Region, "region", "", "cloud region")
	f.StringVar(&c.Subnet, "subnet", "", "Azure or GCP subnet of the private address (default INFRA_ID-master-subnet)")
	f.StringSliceVar(&c.AWS.PublicSubnets, "aws-public-subnets", nil,
		"IDs of the public subnets, one per zone (default: found by tags)")
	f.StringSliceVar(&c.AWS.PrivateSubnets, "aws-private-subnets", nil,
		"IDs of the private subnets, one per zone (default: found by tags)")
	f.StringVar(&c.Azure.Cloud, "azure-cloud", "", "AzurePublicCloud (default), AzureUSGovernmentCloud or AzureChinaCloud")
	f.StringVar(&c.Azure.Subscription, "azure-subscription", "",
		"subscription ID (default: from the credentials file or $AZURE_SUBSCRIPTION_ID)")
	f.StringVar(&c.Azure.ResourceGroup, "azure-resource-group", "", "resource group of the cluster (default INFRA_ID-rg)")
	f.StringVar(&c.Azure.NetworkResourceGroup, "azure-network-resource-group", "",
		"resource group of the virtual network (default: the cluster's)")
	f.StringVar(&c.Azure.VirtualNetwork, "azure-virtual-network", "", "name of the virtual network (default INFRA_ID-vnet)")
	f.StringVar(&c.GCP.Project, "gcp-project", "", "project of the cluster")
	f.StringVar(&c.GCP.NetworkProject, "gcp-network-project", "", "host project of a Shared VPC (default: the cluster's)")

	cmd.Args = cobra.NoArgs
	cmd.RunE = func(cmd *cobra.Command, _ []string) (err error) {
		if err := cluster.OneOf("--output", in.output, format, "json"); err != nil {
			return err
		}
		for _, family := range in.families {
			c.Families = append(c.Families, corev1.IPFamily(family))
		}
		if in.installDir == "" && c.Platform == "" {
			c.Platform = in.defaultPlatform
		}
		if in.cluster, err = cluster.Load(in.installDir, *c); err != nil {
			return err
		}
		in.cmd, in.progress = cmd, log.New(cmd.ErrOrStderr(), "", 0)
		ctx, cancel := context.WithTimeout(cmd.Context(), in.timeout)
		defer cancel()
		if err = run(ctx); err != nil && ctx.Err() == context.DeadlineExceeded {
			return fmt.Errorf("exceeded --timeout of %s: %w", in.timeout, err)
		}
		return err
	}
	return cmd
}

func (in *invocation) addDryRunFlag(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&in.dryRun, "dry-run", false, "report the changes without making them")
}

// addAddressFlags adds the flags that addresses reads.
func (in *invocation) addAddressFlags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringSliceVar(&in.public, "public-address", nil, "public IP address of each family, instead of looking it up")
	f.StringSliceVar(&in.private, "private-address", nil, "private IP address of each family, instead of looking it up")
	f.StringVar(&in.addressesFile, "addresses-file", "",
		`file with the output of "reserve -o json", instead of looking up the addresses`)
}

// manager authenticates to the cluster's cloud, and returns the address.Manager that looks up, reserves and
// releases addresses there. The platform must not be the generic one, which has no cloud API.
func (in *invocation) manager(ctx context.Context) (*address.Manager, error) {
	c := in.cluster
	if c.CredentialsFile != "" {
		in.progress.Printf("Using the credentials in %s", c.CredentialsFile)
	} else {
		in.progress.Print("Using the credentials of the environment")
	}
	cloud, err := in.clouds[c.Platform](ctx, c)
	if err != nil {
		return nil, err
	}
	return &address.Manager{Cloud: cloud, InfraID: c.InfraID, DryRun: in.dryRun, Progress: in.progress}, nil
}

// addresses returns the API's addresses for slots, such as "private IPv4". It prefers those that the user passed in
// flags or a file, and looks up only the others in the cloud. A user who passes all addresses therefore needs no
// cloud credentials.
func (in *invocation) addresses(ctx context.Context, slots []address.Slot) ([]address.Address, error) {
	given, err := in.givenAddresses()
	if err != nil {
		return nil, err
	}
	var out []address.Address
	missing := slices.Clone(slots)
	for _, a := range given {
		if !slices.Contains(slots, a.Slot) {
			in.progress.Printf("Ignoring %s, because no %s %s address is needed; see --publish and --ip-families",
				a.IP, a.Scope, a.Family)
			continue
		}
		out = append(out, a)
		missing = slices.DeleteFunc(missing, func(s address.Slot) bool { return s == a.Slot })
	}
	if len(missing) == 0 {
		return out, nil
	}
	if in.cluster.Platform == cluster.Generic {
		slot, alternative := missing[0], "--user-managed if you provide the load balancers"
		if slot.Scope == address.Public {
			alternative = "--publish Internal"
		}
		return nil, fmt.Errorf("the cluster needs a %s %s address, which the generic platform cannot look up: "+
			"set --%[1]s-address, or %[3]s", slot.Scope, slot.Family, alternative)
	}
	m, err := in.manager(ctx)
	if err != nil {
		return nil, err
	}
	found, err := m.Discover(ctx, missing)
	if err != nil {
		return nil, err
	}
	return append(out, found...), nil
}

// givenAddresses parses the addresses that the user passed with --addresses-file, --public-address and
// --private-address. It rejects a file that was written for another cluster, or that lists an address that is not
// reserved.
func (in *invocation) givenAddresses() ([]address.Address, error) {
	var out []address.Address
	if in.addressesFile != "" {
		const fix = `write it with "fairlead-bootstrap reserve -o json", without --dry-run`
		data, err := os.ReadFile(in.addressesFile)
		if err != nil {
			return nil, fmt.Errorf("%w: %s", err, fix)
		}
		var r report
		if err := json.Unmarshal(data, &r); err != nil {
			return nil, fmt.Errorf("%s is malformed: %w; %s", in.addressesFile, err, fix)
		}
		for i, a := range r.Addresses {
			if !a.IP.IsValid() || a.Family != cluster.FamilyOf(a.IP) || a.Action == address.Deleted {
				return nil, fmt.Errorf("%s: addresses[%d] is not a reserved address: %s", in.addressesFile, i, fix)
			}
			if want := a.ResourceName(in.cluster.InfraID); a.Name != "" && a.Name != want {
				return nil, fmt.Errorf("%s lists %s, but this cluster's address is %s: %s", in.addressesFile, a.Name, want, fix)
			}
			out = append(out, a.Address)
		}
	}
	for i, value := range slices.Concat(in.public, in.private) {
		scope := address.Private
		if i < len(in.public) {
			scope = address.Public
		}
		ip, err := netip.ParseAddr(value)
		if err != nil || ip.Zone() != "" || ip.Is4In6() || ip.IsUnspecified() {
			return nil, fmt.Errorf("--%s-address is %q: use an IP address such as 192.0.2.10", scope, value)
		}
		if slices.ContainsFunc(out, func(a address.Address) bool { return a.IP == ip && a.Scope != scope }) {
			return nil, fmt.Errorf("%s is both the public and the private address: "+
				"use two addresses, or set --publish Internal and only --private-address", ip)
		}
		out = append(out, address.Address{Slot: address.Slot{Scope: scope, Family: cluster.FamilyOf(ip)}, IP: ip})
	}
	return out, nil
}

// print writes v as JSON, or else a table whose first row is the header. It omits an empty table.
func (in *invocation) print(v any, rows [][]string) error {
	if in.output == "json" {
		return in.printJSON(v)
	}
	if len(rows) < 2 {
		return nil
	}
	w := tabwriter.NewWriter(in.cmd.OutOrStdout(), 0, 0, 3, ' ', 0)
	for _, row := range rows {
		fmt.Fprintln(w, strings.Join(row, "\t"))
	}
	return w.Flush()
}

func (in *invocation) printJSON(v any) error {
	e := json.NewEncoder(in.cmd.OutOrStdout())
	e.SetIndent("", "  ")
	return e.Encode(v)
}
