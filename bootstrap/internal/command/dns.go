package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"time"

	"fairlead.dev/fairlead/bootstrap/internal/address"
	"fairlead.dev/fairlead/bootstrap/internal/cluster"
	"fairlead.dev/fairlead/internal/dns"
	"fairlead.dev/fairlead/internal/dns/powerdns"
	"fairlead.dev/fairlead/internal/dns/rfc2136"
	"github.com/spf13/cobra"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/apimachinery/pkg/util/wait"
)

// Zones holds, for each cloud's DNS service, a function that returns the publisher of a zone.
type Zones struct {
	// Route53 accepts an empty roleARN and externalID.
	Route53  func(ctx context.Context, c *cluster.Cluster, hostedZoneID, roleARN, externalID string) (dns.Publisher, error)
	AzureDNS func(ctx context.Context, c *cluster.Cluster, zoneID string) (dns.Publisher, error)
	CloudDNS func(ctx context.Context, c *cluster.Cluster, project, managedZone string) (dns.Publisher, error)
}

// The views of the DNS. A cluster has a public and a private one, or a single one for all clients.
const publicView, privateView, singleView = "public", "private", "single"

// record is a DNS name in one view. Without addresses, the name must not exist.
type record struct {
	View      string   `json:"view"`
	Name      string   `json:"name"`
	Addresses []string `json:"addresses"`
}

// plan returns the API's DNS records for one view: the public zone, the private zone, or a single zone for all
// clients. Internal clients get the private addresses, and also those of the temporary bootstrap host while it
// serves the API. bootstrap is empty once that host is gone (stage 3).
func plan(c *cluster.Cluster, view string, public, private, bootstrap []string) []record {
	internal := slices.Concat(bootstrap, private)
	api := record{view, c.APIName, public}
	if view == privateView || view == singleView && c.Publish == cluster.Internal {
		api.Addresses = internal
	}
	if view == publicView {
		return []record{api}
	}
	if c.APIName == c.InternalAPIName {
		return []record{{view, c.InternalAPIName, internal}}
	}
	return []record{api, {view, c.InternalAPIName, internal}}
}

type dnsCommand struct {
	invocation
	stage     int
	view      string
	bootstrap []string
}

func newDNS(clouds Clouds, zones Zones) *cobra.Command {
	parent := &cobra.Command{
		Use:   "dns",
		Short: "Print, verify or apply the API's DNS records",
		Long: `Print, verify or apply the API's DNS records for a stage of the installation.

In stage 1, only the bootstrap host serves the API. In stage 2, the load balancers serve it too. In
both, the internal names list the bootstrap host and the private address. In stage 3, the
bootstrap host is gone.`,
		// Without these, cobra exits with status 0 for an unknown subcommand.
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	printer := &dnsCommand{invocation: invocation{clouds: clouds}}
	parent.AddCommand(printer.bindDNS(&cobra.Command{
		Use: "print", Short: "Print the records",
		Example: "  fairlead-bootstrap dns print --install-dir install --stage 1 --bootstrap-address 10.0.0.5",
	}, nil), newDNSVerify(clouds), newDNSApply(clouds, zones))
	return parent
}

// bindDNS sets up cmd as a subcommand of "dns". The subcommand computes the records for --stage, passes them to
// act, which verifies or applies them, and prints them. act is nil for "dns print". Otherwise --view is required,
// because act works on one zone.
func (d *dnsCommand) bindDNS(cmd *cobra.Command, act func(context.Context, []record) error) *cobra.Command {
	f := cmd.Flags()
	f.IntVar(&d.stage, "stage", 0, "1, 2 or 3")
	f.StringVar(&d.view, "view", "", "public or private zone, or single if all clients see the same zone")
	f.StringSliceVar(&d.bootstrap, "bootstrap-address", nil, "private IP addresses of the bootstrap host, for stages 1 and 2")
	f.StringVar(&d.flags.APIName, "api-name", "", "DNS name for users, such as api.demo.example.com")
	f.StringVar(&d.flags.InternalAPIName, "internal-api-name", "", "DNS name for nodes, such as api-int.demo.example.com")
	d.addAddressFlags(cmd)
	return d.bind(cmd, "table", func(ctx context.Context) error {
		views := []string{publicView, privateView}
		if d.view != "" || act != nil {
			views = []string{d.view}
		}
		records, err := d.records(ctx, views)
		if err == nil && act != nil {
			err = act(ctx, records)
		}
		if err != nil {
			return err
		}
		rows := [][]string{{"VIEW", "NAME", "ADDRESSES"}}
		for _, r := range records {
			rows = append(rows, []string{r.View, r.Name, describe(r.Addresses)})
		}
		return d.print(map[string]any{"stage": d.stage, "dryRun": d.dryRun, "records": records}, rows)
	})
}

func describe(addresses []string) string { return cmp.Or(strings.Join(addresses, ","), "<none>") }

// records validates the flags, and returns the DNS records that the API needs in each view (public, private or
// single zone) at the installation's --stage. In stages 1 and 2, the internal names also list the temporary
// bootstrap host. In stage 3, that host is gone.
func (d *dnsCommand) records(ctx context.Context, views []string) (out []record, err error) {
	c := d.cluster
	if err := cmp.Or(cluster.OneOf("--stage", fmt.Sprint(d.stage), "1", "2", "3"), cluster.OneOf("--view", views[0], publicView, privateView, singleView)); err != nil {
		return nil, err
	}
	if len(validation.IsDNS1123Subdomain(c.APIName))+len(validation.IsDNS1123Subdomain(c.InternalAPIName)) > 0 {
		return nil, fmt.Errorf("the API's names are %q and %q: set --api-name and --internal-api-name to DNS names in lower case, without a final dot", c.APIName, c.InternalAPIName)
	}
	var bootstrap []string
	for _, s := range d.bootstrap {
		ip, err := netip.ParseAddr(s)
		if err != nil || ip.IsUnspecified() || !slices.Contains(c.Families, cluster.FamilyOf(ip)) {
			return nil, fmt.Errorf("--bootstrap-address is %q: use an address in one of the families %s", s, c.Families)
		}
		bootstrap = append(bootstrap, ip.String())
	}
	if d.stage == 3 || c.UserManaged { // A user's load balancer has the bootstrap host as a target.
		bootstrap = nil
	} else if len(bootstrap) == 0 && d.view != publicView {
		return nil, fmt.Errorf("stage %d lists the bootstrap host: set --bootstrap-address", d.stage)
	}
	addresses, err := d.addresses(ctx, address.Slots(c))
	if err != nil {
		return nil, err
	}
	byScope := map[address.Scope][]string{address.Public: {}}
	for _, a := range addresses {
		if slices.Contains(bootstrap, a.IP.String()) {
			return nil, fmt.Errorf("%s is the %s address: set --bootstrap-address to the bootstrap host's own address", a.IP, a.Scope)
		}
		byScope[a.Scope] = append(byScope[a.Scope], a.IP.String())
	}
	for _, view := range views {
		out = append(out, plan(c, view, byScope[address.Public], byScope[address.Private], bootstrap)...)
	}
	return out, nil
}

// newDNSVerify returns the command "dns verify", which confirms that a resolver returns exactly the records of a
// stage, for example before the user removes the bootstrap host.
func newDNSVerify(clouds Clouds) *cobra.Command {
	d := &dnsCommand{invocation: invocation{clouds: clouds}}
	cmd := &cobra.Command{Use: "verify", Short: "Check that each name resolves to exactly its addresses"}
	server := cmd.Flags().String("dns-resolver", "", "host:port of the DNS server to ask (default: the system's resolver)")
	return d.bindDNS(cmd, func(ctx context.Context, records []record) error {
		var errs []error
		for _, r := range records {
			found, err := dns.Resolver(*server).LookupHost(ctx, r.Name+".")
			if e, ok := errors.AsType[*net.DNSError](err); err != nil && (!ok || !e.IsNotFound) {
				return fmt.Errorf("%w: check --dns-resolver", err)
			}
			if slices.Sort(found); !slices.Equal(found, slices.Sorted(slices.Values(r.Addresses))) {
				errs = append(errs, fmt.Errorf("%s resolves to %s, but stage %d needs %s: correct the record, or wait for its TTL to pass", r.Name, describe(found), d.stage, describe(r.Addresses)))
			}
		}
		return errors.Join(errs...)
	})
}

// publisherFlags selects a DNS server.
type publisherFlags struct {
	rfc2136                           rfc2136.Publisher
	powerDNS                          powerdns.Publisher
	zone, secretFile                  string
	hostedZoneID, roleARN, externalID string
	azureZoneID                       string
	gcpProject, gcpZone               string
}

func newDNSApply(clouds Clouds, zones Zones) *cobra.Command {
	d := &dnsCommand{invocation: invocation{clouds: clouds}}
	cmd := &cobra.Command{
		Use:   "apply",
		Short: "Write the records to a DNS server",
		Long: `Write the records of one view to a DNS server.

A TXT record marks each name. The command changes nothing if a name has records without that mark.`,
		Example: `  fairlead-bootstrap dns apply --install-dir install --stage 3 --view private --route53-zone-id Z123`,
	}
	var p publisherFlags
	f := cmd.Flags()
	ttl := f.Uint32("ttl", 10, "time to live in seconds")
	f.StringVar(&p.zone, "zone", "", "name of the zone, for RFC 2136 and PowerDNS")
	f.StringVar(&p.secretFile, "secret-file", "", "file with the TSIG key in base64, the Kerberos password or the PowerDNS API key")
	f.StringVar(&p.rfc2136.Server, "rfc2136-server", "", "host:port of a server that accepts dynamic updates")
	f.StringVar(&p.rfc2136.Name, "rfc2136-user", "", "name of the TSIG key or the Kerberos user")
	f.StringVar(&p.rfc2136.Algorithm, "tsig-algorithm", "hmac-sha256", "algorithm of the TSIG key")
	f.StringVar(&p.rfc2136.Realm, "kerberos-realm", "", "Kerberos realm; selects GSS-TSIG")
	f.StringVar(&p.rfc2136.KDC, "kerberos-kdc", "", "host:port of the KDC (default: port 88 of the DNS server)")
	f.StringVar(&p.powerDNS.URL, "powerdns-url", "", "URL of the PowerDNS API")
	f.StringVar(&p.hostedZoneID, "route53-zone-id", "", "ID of a Route 53 hosted zone")
	f.StringVar(&p.roleARN, "route53-role-arn", "", "role to assume for the hosted zone")
	f.StringVar(&p.externalID, "route53-external-id", "", "external ID that the role requires")
	f.StringVar(&p.azureZoneID, "azure-dns-zone-id", "", "resource ID of a public or private Azure DNS zone")
	f.StringVar(&p.gcpZone, "gcp-dns-zone", "", "name of a public or private Cloud DNS managed zone")
	f.StringVar(&p.gcpProject, "gcp-dns-project", "", "project of the managed zone (default: the cluster's)")
	servers := []string{"rfc2136-server", "powerdns-url", "route53-zone-id", "azure-dns-zone-id", "gcp-dns-zone"}
	cmd.MarkFlagsOneRequired(servers...)
	cmd.MarkFlagsMutuallyExclusive(servers...)
	cmd.MarkFlagsRequiredTogether("rfc2136-server", "rfc2136-user")
	d.addDryRunFlag(cmd)
	return d.bindDNS(cmd, func(ctx context.Context, records []record) error {
		publisher, err := p.publisher(ctx, d.cluster, zones, records)
		if err != nil {
			return err
		}
		// The first pass changes nothing, so that a name of another owner cannot leave half the records.
		passes := []dns.Publisher{dns.DryRun(publisher), publisher}
		if d.dryRun {
			passes = passes[:1]
		}
		for i, to := range passes {
			for _, r := range records {
				if i == len(passes)-1 {
					d.progress.Printf("Setting %s to %s%s", r.Name, describe(r.Addresses), d.dryRunSuffix())
				}
				desired := dns.Record{Name: r.Name, Targets: r.Addresses, TTL: *ttl, Owner: "bootstrap-" + cmp.Or(d.cluster.InfraID, d.cluster.InternalAPIName)}
				switch err := wait.PollUntilContextCancel(ctx, 2*time.Second, true, func(ctx context.Context) (bool, error) {
					if err := dns.Publish(ctx, to, desired); !errors.Is(err, dns.ErrPending) {
						return true, err
					}
					return false, nil
				}); {
				case errors.Is(err, dns.ErrNotOwned):
					return fmt.Errorf("%s: %w: delete the records of %[1]s and %[3]s, or change them yourself", r.Name, err, dns.OwnerName(r.Name))
				case err != nil:
					return fmt.Errorf("%s: %w", r.Name, err)
				}
			}
		}
		return nil
	})
}

// publisher returns the client for the DNS service that the flags of "dns apply" select. For RFC 2136 and PowerDNS,
// it also checks that all records are in --zone, and reads --secret-file.
func (p *publisherFlags) publisher(ctx context.Context, c *cluster.Cluster, zones Zones, records []record) (dns.Publisher, error) {
	switch {
	case p.hostedZoneID != "":
		return zones.Route53(ctx, c.ForCloud(cluster.AWS), p.hostedZoneID, p.roleARN, p.externalID)
	case p.azureZoneID != "":
		return zones.AzureDNS(ctx, c.ForCloud(cluster.Azure), p.azureZoneID)
	case p.gcpZone != "":
		return zones.CloudDNS(ctx, c.ForCloud(cluster.GCP), cmp.Or(p.gcpProject, c.GCP.Project), p.gcpZone)
	}
	for _, r := range records {
		if !strings.HasSuffix("."+r.Name, "."+p.zone) {
			return nil, fmt.Errorf("%s is not in the zone %q: set --zone to the name of its zone, without a final dot", r.Name, p.zone)
		}
	}
	b, err := os.ReadFile(p.secretFile)
	if err != nil {
		return nil, fmt.Errorf("%w: set --secret-file to a file with the DNS server's key or password", err)
	}
	secret := strings.TrimRight(string(b), "\r\n")
	if p.powerDNS.URL != "" {
		p.powerDNS.Zone, p.powerDNS.APIKey = p.zone, secret
		return &p.powerDNS, nil
	}
	p.rfc2136.Zone, p.rfc2136.Secret = p.zone, secret
	return &p.rfc2136, nil
}
