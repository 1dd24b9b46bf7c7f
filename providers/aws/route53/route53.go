// Package route53 publishes records in an Amazon Route 53 hosted zone. It does not depend on
// Kubernetes.
//
// The AWS provider uses it for DNSRecords, and fairlead-bootstrap for the names of a cluster's API. Start at
// Publisher.
package route53

import (
	"cmp"
	"context"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"

	"fairlead.dev/fairlead/internal/dns"
	"fairlead.dev/fairlead/providers/aws/internal/awserr"
	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/credentials/stscreds"
	"github.com/aws/aws-sdk-go-v2/service/route53"
	"github.com/aws/aws-sdk-go-v2/service/route53/types"
	"github.com/aws/aws-sdk-go-v2/service/sts"
)

// Zone identifies a hosted zone. RoleARN and ExternalID are optional.
type Zone struct {
	HostedZoneID, RoleARN, ExternalID string
}

// Publisher implements dns.Publisher. After a change, its methods return dns.ErrPending for that
// name until all Route 53 name servers have the change. Callers should retry with the same Publisher.
type Publisher struct {
	api  *route53.Client
	zone *string
	// pending maps a name to the ID of its unfinished change.
	pending sync.Map
}

// New returns a Publisher that is safe for concurrent use. It uses the credentials of cfg, directly
// or to assume the zone's role.
func New(cfg aws.Config, z Zone) *Publisher {
	cfg.Region = cmp.Or(cfg.Region, "us-east-1") // Route 53 is global. The Region selects the partition.
	if z.RoleARN != "" {
		role := stscreds.NewAssumeRoleProvider(sts.NewFromConfig(cfg), z.RoleARN, func(o *stscreds.AssumeRoleOptions) {
			o.RoleSessionName = "fairlead"
			if z.ExternalID != "" {
				o.ExternalID = &z.ExternalID
			}
		})
		cfg.Credentials = aws.NewCredentialsCache(role, func(o *aws.CredentialsCacheOptions) { o.ExpiryWindow = time.Minute })
	}
	return &Publisher{api: route53.NewFromConfig(cfg), zone: &z.HostedZoneID}
}

// Get implements dns.Publisher.
func (p *Publisher) Get(ctx context.Context, name string) (dns.Record, error) {
	if id, ok := p.pending.Load(name); ok {
		out, err := p.api.GetChange(ctx, &route53.GetChangeInput{Id: id.(*string)})
		if err == nil {
			err = p.track(name, out.ChangeInfo)
		}
		if err != nil {
			return dns.Record{}, explain(err)
		}
	}
	record, _, err := p.read(ctx, name)
	return record, explain(err)
}

// Set implements dns.Publisher. Route 53 rejects the whole batch if a deleted record set has changed
// or a created one exists.
func (p *Publisher) Set(ctx context.Context, current, desired dns.Record) error {
	// A deletion must repeat the TTL of each record set, which current does not have.
	again, sets, err := p.read(ctx, current.Name)
	if err != nil {
		return explain(err)
	} else if !reflect.DeepEqual(again, current) {
		return fmt.Errorf("the records of %s changed during the update", current.Name)
	}
	var changes []types.Change
	create := desired.RRSets()
	for _, s := range sets {
		if i := slices.IndexFunc(create, func(want dns.RRSet) bool { return reflect.DeepEqual(want, convert(s)) }); i >= 0 {
			create = slices.Delete(create, i, i+1)
		} else {
			changes = append(changes, types.Change{Action: types.ChangeActionDelete, ResourceRecordSet: &s})
		}
	}
	for _, s := range create {
		set := &types.ResourceRecordSet{Name: &s.Name, Type: types.RRType(s.Type), TTL: new(int64(s.TTL))}
		for _, v := range s.Values {
			set.ResourceRecords = append(set.ResourceRecords, types.ResourceRecord{Value: &v})
		}
		changes = append(changes, types.Change{Action: types.ChangeActionCreate, ResourceRecordSet: set})
	}
	out, err := p.api.ChangeResourceRecordSets(ctx, &route53.ChangeResourceRecordSetsInput{HostedZoneId: p.zone, ChangeBatch: &types.ChangeBatch{Changes: changes}})
	if err != nil {
		return explain(err)
	}
	return p.track(current.Name, out.ChangeInfo)
}

func (p *Publisher) track(name string, change *types.ChangeInfo) error {
	if change.Status == types.ChangeStatusInsync {
		p.pending.Delete(name)
		return nil
	}
	p.pending.Store(name, change.Id)
	return fmt.Errorf("%w in Route 53, which usually takes less than a minute", dns.ErrPending)
}

// read returns what Route 53 has for a DNS name: its address records, and its owner from the TXT record with
// which Fairlead marks its names. It also returns the record sets, which Set must repeat exactly to delete
// them.
func (p *Publisher) read(ctx context.Context, name string) (dns.Record, []types.ResourceRecordSet, error) {
	addresses, err := p.list(ctx, name, dns.AddressTypes()...)
	if err != nil {
		return dns.Record{}, nil, err
	}
	owner, err := p.list(ctx, dns.OwnerName(name), "TXT")
	if err != nil {
		return dns.Record{}, nil, err
	}
	all := append(addresses, owner...)
	var sets []dns.RRSet
	for _, s := range all {
		// Fairlead creates no aliases or routing policies, so they are foreign even beside its mark.
		if s.AliasTarget != nil || s.SetIdentifier != nil {
			return dns.Record{Name: name, Targets: []string{"an alias or routing policy"}}, nil, nil
		}
		sets = append(sets, convert(s))
	}
	record := dns.FromRRSets(name, sets)
	if record.Owner == "" {
		all = addresses // An unrelated TXT record must not be deleted.
	}
	return record, all, nil
}

// list returns the record sets of a name that have one of the given types.
func (p *Publisher) list(ctx context.Context, name string, kinds ...string) ([]types.ResourceRecordSet, error) {
	// The list starts at name and continues with other names. A name has fewer than 20 types.
	out, err := p.api.ListResourceRecordSets(ctx, &route53.ListResourceRecordSetsInput{
		HostedZoneId: p.zone, StartRecordName: new(name + "."), MaxItems: aws.Int32(20),
	})
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(out.ResourceRecordSets, func(s types.ResourceRecordSet) bool {
		return convert(s).Name != name+"." || !slices.Contains(kinds, string(s.Type))
	}), nil
}

// convert also undoes the octal escape in which Route 53 returns a wildcard.
func convert(s types.ResourceRecordSet) dns.RRSet {
	set := dns.RRSet{Name: strings.Replace(aws.ToString(s.Name), `\052`, "*", 1), Type: string(s.Type), TTL: uint32(aws.ToInt64(s.TTL))}
	for _, r := range s.ResourceRecords {
		set.Values = append(set.Values, aws.ToString(r.Value))
	}
	return set
}

// explain rewrites a Route 53 error for a condition that users read: it adds the remedy, and drops the request
// ID, which would change the condition at every retry.
func explain(err error) error {
	_, err = awserr.Explain(err, func(code string) string {
		switch code {
		case "NoSuchHostedZone":
			return "correct the hosted zone ID, or set the ARN of a role in the zone's account"
		case "InvalidChangeBatch":
			return "check that the name belongs to the hosted zone and has no conflicting record"
		}
		return ""
	})
	return err
}
