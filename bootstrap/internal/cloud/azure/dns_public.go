package azure

import (
	"context"

	"github.com/Azure/azure-sdk-for-go/sdk/azcore"
	"github.com/Azure/azure-sdk-for-go/sdk/azcore/arm"
	"github.com/Azure/azure-sdk-for-go/sdk/resourcemanager/dns/armdns"
)

type publicZone struct {
	sets        *armdns.RecordSetsClient
	group, name string
}

// openPublicZone returns a client for the records of a public Azure DNS zone. It reads the zone first, because
// publisher.Get would take a missing zone for missing records.
func openPublicZone(ctx context.Context, id *arm.ResourceID, credential azcore.TokenCredential, options *arm.ClientOptions) (zone, error) {
	clients, err := armdns.NewClientFactory(id.SubscriptionID, credential, options)
	if err != nil {
		return nil, err
	}
	if _, err := clients.NewZonesClient().Get(ctx, id.ResourceGroupName, id.Name, nil); err != nil {
		return nil, err
	}
	return publicZone{sets: clients.NewRecordSetsClient(), group: id.ResourceGroupName, name: id.Name}, nil
}

// get fills in the values and TTL of a record set that has a name and a type. It also keeps the ETag, with
// which a later write detects changes by other clients.
func (z publicZone) get(ctx context.Context, set *recordSet) error {
	got, err := z.sets.Get(ctx, z.group, z.name, set.Name, armdns.RecordType(set.Type), nil)
	if err != nil {
		return err
	}

	p := value(got.Properties)
	set.etag, set.TTL = got.Etag, uint32(value(p.TTL))
	for _, r := range p.ARecords {
		set.Values = append(set.Values, value(r.IPv4Address))
	}
	for _, r := range p.AaaaRecords {
		set.Values = append(set.Values, value(r.IPv6Address))
	}
	for _, r := range p.TxtRecords {
		set.Values = append(set.Values, quote(r.Value))
	}
	if p.CnameRecord != nil {
		set.Values = append(set.Values, value(p.CnameRecord.Cname))
	}
	return nil
}

// put writes an A, AAAA or TXT record set and returns its new ETag. It fails if another client has created or
// changed the set since get read it.
func (z publicZone) put(ctx context.Context, set recordSet) (*string, error) {
	p := &armdns.RecordSetProperties{TTL: new(int64(set.TTL))}
	for _, v := range set.Values {
		switch set.Type {
		case "A":
			p.ARecords = append(p.ARecords, &armdns.ARecord{IPv4Address: &v})
		case "AAAA":
			p.AaaaRecords = append(p.AaaaRecords, &armdns.AaaaRecord{IPv6Address: &v})
		case "TXT":
			p.TxtRecords = append(p.TxtRecords, &armdns.TxtRecord{Value: unquote(v)})
		}
	}

	body := armdns.RecordSet{Properties: p}
	options := &armdns.RecordSetsClientCreateOrUpdateOptions{IfMatch: set.etag, IfNoneMatch: set.ifNoneMatch()}
	got, err := z.sets.CreateOrUpdate(ctx, z.group, z.name, set.Name, armdns.RecordType(set.Type), body, options)
	return got.Etag, err
}

func (z publicZone) delete(ctx context.Context, set recordSet) error {
	options := &armdns.RecordSetsClientDeleteOptions{IfMatch: set.etag}
	_, err := z.sets.Delete(ctx, z.group, z.name, set.Name, armdns.RecordType(set.Type), options)
	return err
}
