package azure

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"fairlead.dev/fairlead/bootstrap/internal/cluster"
	"fairlead.dev/fairlead/internal/dns"
	"github.com/Azure/azure-sdk-for-go/sdk/azcore"
	"github.com/Azure/azure-sdk-for-go/sdk/azcore/arm"
)

// recordSet is a record set whose name is relative to its zone.
type recordSet struct {
	dns.RRSet
	// etag is nil if the set does not exist.
	etag *string
}

// ifNoneMatch returns the precondition that keeps a new set from replacing an existing one.
func (s recordSet) ifNoneMatch() *string {
	if s.etag != nil {
		return nil
	}
	return new("*")
}

// zone hides the differences between the APIs of public and private zones.
type zone interface {
	// get fills in a set that has a name and a type.
	get(ctx context.Context, set *recordSet) error
	// put writes an A, AAAA or TXT set and returns its new ETag. It fails if set.etag is outdated.
	put(ctx context.Context, set recordSet) (*string, error)
	// delete fails if set.etag is outdated.
	delete(ctx context.Context, set recordSet) error
}

// publisher writes IP addresses to a zone. It is not safe for concurrent use.
type publisher struct {
	zone   zone
	domain string
	// observed holds the record sets that Get last read, by name and type. The TXT set is the owner record.
	observed map[string]map[string]recordSet
}

// Zone returns the publisher of a public or private DNS zone, with the same credentials as Connect. The command
// "dns apply" writes the records of the cluster's API with it.
func (o Connector) Zone(ctx context.Context, c *cluster.Cluster, zoneID string) (dns.Publisher, error) {
	invalid := fmt.Errorf("--azure-dns-zone-id is %q: use the form "+
		"/subscriptions/ID/resourceGroups/GROUP/providers/Microsoft.Network/{dnsZones,privateDnsZones}/NAME", zoneID)
	id, err := arm.ParseResourceID(zoneID)
	if err != nil {
		return nil, invalid
	}
	secret, err := c.Credentials()
	if err != nil {
		return nil, err
	}
	credential, options, err := o.authenticate(ctx, c, secret)
	if err != nil {
		return nil, err
	}

	p := &publisher{domain: strings.ToLower(id.Name), observed: map[string]map[string]recordSet{}}
	switch strings.ToLower(id.ResourceType.String()) {
	case "microsoft.network/dnszones":
		p.zone, err = openPublicZone(ctx, id, credential, options)
	case "microsoft.network/privatednszones":
		p.zone, err = openPrivateZone(ctx, id, credential, options)
	default:
		return nil, invalid
	}
	if err != nil {
		return nil, fmt.Errorf("failed to read the zone: check --azure-dns-zone-id and your roles: %w", err)
	}
	return p, nil
}

// relative converts a name in the zone, with a final dot, to the name of its record sets.
func (p *publisher) relative(name string) string {
	if name == p.domain+"." {
		return "@"
	}
	return strings.TrimSuffix(name, "."+p.domain+".")
}

// Get implements dns.Publisher. It reads a name's address records and the TXT record that names their owner. It
// remembers their ETags, so that Set fails if another client changes them meanwhile.
func (p *publisher) Get(ctx context.Context, name string) (dns.Record, error) {
	if !strings.HasSuffix("."+name, "."+p.domain) {
		return dns.Record{}, fmt.Errorf("the name is not in the zone %q: correct --azure-dns-zone-id", p.domain)
	}
	sets := []dns.RRSet{{Name: dns.OwnerName(name) + ".", Type: "TXT"}}
	for _, kind := range dns.AddressTypes() {
		sets = append(sets, dns.RRSet{Name: name + ".", Type: kind})
	}

	observed := map[string]recordSet{}
	for i, set := range sets {
		got := recordSet{RRSet: dns.RRSet{Name: p.relative(set.Name), Type: set.Type}}
		err := p.zone.get(ctx, &got)
		if notFound(err) {
			continue
		}
		if err != nil {
			return dns.Record{}, err
		}
		observed[set.Type] = got
		sets[i].TTL, sets[i].Values = got.TTL, got.Values
	}
	p.observed[name] = observed
	return dns.FromRRSets(name, sets), nil
}

// CheckUnused also finds aliases and empty record sets, for which Get reports no targets.
func (p *publisher) CheckUnused(_ context.Context, name string) error {
	if len(p.observed[name]) > 0 {
		return dns.ErrNotOwned
	}
	return nil
}

// Set changes one record set at a time, because Azure has no transactions. It writes the owner record
// first and deletes it last, so that another run can finish an interrupted change.
func (p *publisher) Set(ctx context.Context, current, desired dns.Record) error {
	err := p.set(ctx, current, desired)
	if conflict(err) {
		return fmt.Errorf("another client changed the records: run the command again: %w", err)
	}
	return err
}

// set replaces the records that Get last read with desired. It refuses a name that has records but no owner record,
// which is the TXT record that marks the name as managed by Fairlead. The owner record is written first and deleted
// last, so that another run can finish an interrupted change.
func (p *publisher) set(ctx context.Context, current, desired dns.Record) error {
	if current.Owner == "" {
		if err := p.CheckUnused(ctx, current.Name); err != nil {
			return err
		}
	}
	observed := p.observed[current.Name]
	wanted := map[string]recordSet{}
	for _, set := range desired.RRSets() {
		set.Name = p.relative(set.Name)
		wanted[set.Type] = recordSet{RRSet: set, etag: observed[set.Type].etag}
	}

	// Rewriting the owner record, even before its removal, fails if the owner has changed since Get.
	mark, keep := wanted["TXT"]
	if !keep {
		mark = observed["TXT"]
	}
	etag, err := p.zone.put(ctx, mark)
	if err != nil {
		return err
	}
	mark.etag = etag

	err = p.setAddresses(ctx, observed, wanted)
	if conflict(err) && current.Owner == "" {
		// With the owner record, the next run would overwrite the other client's new records.
		return errors.Join(err, p.zone.delete(ctx, mark))
	}
	if err != nil || keep {
		return err
	}
	return p.zone.delete(ctx, mark)
}

// setAddresses writes the wanted address record sets of a name, and deletes the observed ones that are no longer
// wanted. Both maps are keyed by record type.
func (p *publisher) setAddresses(ctx context.Context, observed, wanted map[string]recordSet) error {
	// A CNAME goes first, because no address can be added beside it.
	for _, kind := range []string{"CNAME", "A", "AAAA"} {
		var err error
		if set, ok := wanted[kind]; ok {
			_, err = p.zone.put(ctx, set)
		} else if set, ok := observed[kind]; ok {
			err = p.zone.delete(ctx, set)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func conflict(err error) bool {
	e, ok := errors.AsType[*azcore.ResponseError](err)
	return ok && (e.StatusCode == http.StatusConflict || e.StatusCode == http.StatusPreconditionFailed)
}

// quote converts the strings of a TXT record to presentation format.
func quote(parts []*string) string {
	var text strings.Builder
	for _, part := range parts {
		text.WriteString(value(part))
	}
	return `"` + text.String() + `"`
}

// unquote is the inverse of quote.
func unquote(text string) []*string { return []*string{new(strings.Trim(text, `"`))} }
