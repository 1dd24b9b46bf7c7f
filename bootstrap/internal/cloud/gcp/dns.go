package gcp

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"fairlead.dev/fairlead/bootstrap/internal/cluster"
	"fairlead.dev/fairlead/internal/dns"
	clouddns "google.golang.org/api/dns/v1"
	"google.golang.org/api/googleapi"
	"google.golang.org/api/option"
	"k8s.io/apimachinery/pkg/util/wait"
)

// publisher writes to a managed zone. It is not safe for concurrent use.
type publisher struct {
	api           *clouddns.Service
	project, zone string
	// domain is the zone's DNS name, with a final dot.
	domain string
	// observed holds the record sets that Get last read for each name.
	observed map[string][]*clouddns.ResourceRecordSet
}

// Zone returns the publisher of a Cloud DNS managed zone, with the same credentials as Connect. The command
// "dns apply" writes the records of the cluster's API with it.
func (o Connector) Zone(ctx context.Context, c *cluster.Cluster, project, managedZone string) (dns.Publisher, error) {
	if project == "" {
		return nil, errors.New("the project of the managed zone is unknown: set --gcp-dns-project")
	}
	tokens, err := authenticate(ctx, c, clouddns.NdevClouddnsReadwriteScope)
	if err != nil {
		return nil, err
	}
	api, err := clouddns.NewService(ctx, option.WithTokenSource(tokens), option.WithEndpoint(o.Endpoint))
	if err != nil {
		return nil, err
	}

	zone, err := api.ManagedZones.Get(project, managedZone).Context(ctx).Do()
	if err != nil {
		return nil, fmt.Errorf("failed to read the zone: check --gcp-dns-zone, --gcp-dns-project and your roles: %w", err)
	}
	return &publisher{
		api: api, project: project, zone: managedZone, domain: strings.ToLower(zone.DnsName),
		observed: map[string][]*clouddns.ResourceRecordSet{},
	}, nil
}

// Get implements dns.Publisher. It reads a name's address records and the TXT record that names their owner. It
// remembers the record sets, because Set must repeat them exactly to delete them.
func (p *publisher) Get(ctx context.Context, name string) (dns.Record, error) {
	if !strings.HasSuffix("."+name+".", "."+p.domain) {
		return dns.Record{}, fmt.Errorf("the name is not in the zone %q: correct --gcp-dns-zone", p.domain)
	}
	marks, err := p.list(ctx, dns.OwnerName(name), "TXT")
	if err != nil {
		return dns.Record{}, err
	}
	addresses, err := p.list(ctx, name, dns.AddressTypes()...)
	if err != nil {
		return dns.Record{}, err
	}
	p.observed[name] = slices.Concat(marks, addresses)

	var sets []dns.RRSet
	for _, set := range p.observed[name] {
		sets = append(sets, dns.RRSet{Name: set.Name, Type: set.Type, TTL: uint32(set.Ttl), Values: set.Rrdatas})
	}
	return dns.FromRRSets(name, sets), nil
}

func (p *publisher) list(ctx context.Context, name string, types ...string) ([]*clouddns.ResourceRecordSet, error) {
	var sets []*clouddns.ResourceRecordSet
	call := p.api.ResourceRecordSets.List(p.project, p.zone).Name(name + ".")
	err := call.Pages(ctx, func(page *clouddns.ResourceRecordSetsListResponse) error {
		for _, set := range page.Rrsets {
			if slices.Contains(types, set.Type) {
				sets = append(sets, set)
			}
		}
		return nil
	})
	return sets, err
}

// CheckUnused also finds record sets with a routing policy, for which Get reports no targets.
func (p *publisher) CheckUnused(_ context.Context, name string) error {
	if len(p.observed[name]) > 0 {
		return dns.ErrNotOwned
	}
	return nil
}

// Set implements dns.Publisher. It replaces the record sets that Get last read with desired in one atomic change,
// and waits until the change is done. Cloud DNS rejects the change unless each deletion matches exactly and each
// addition is new, so Set cannot overwrite a concurrent edit.
func (p *publisher) Set(ctx context.Context, current, desired dns.Record) error {
	if current.Owner == "" {
		if err := p.CheckUnused(ctx, current.Name); err != nil {
			return err
		}
	}
	change := &clouddns.Change{Deletions: p.observed[current.Name]}
	for _, set := range desired.RRSets() {
		change.Additions = append(change.Additions, &clouddns.ResourceRecordSet{
			Name: set.Name, Type: set.Type, Ttl: int64(set.TTL), Rrdatas: set.Values,
		})
	}
	for _, set := range slices.Concat(change.Deletions, change.Additions) {
		set.ForceSendFields = []string{"Ttl"} // The client would omit a TTL of 0.
	}

	created, err := p.api.Changes.Create(p.project, p.zone, change).Context(ctx).Do()
	if conflict(err) {
		return fmt.Errorf("another client changed the records: run the command again: %w", err)
	}
	if err != nil {
		return err
	}
	return wait.PollUntilContextCancel(ctx, time.Second, true, func(ctx context.Context) (bool, error) {
		got, err := p.api.Changes.Get(p.project, p.zone, created.Id).Context(ctx).Do()
		return err == nil && got.Status == "done", err
	})
}

func conflict(err error) bool {
	e, ok := errors.AsType[*googleapi.Error](err)
	return ok && (e.Code == http.StatusConflict || e.Code == http.StatusPreconditionFailed)
}
