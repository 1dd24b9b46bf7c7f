// Package aws reserves addresses on AWS, one for each subnet of a Network Load Balancer.
//
// A public IPv4 address is an Elastic IP. Every other address is an explicit subnet CIDR
// reservation, from which AWS assigns an address only to a resource that asks for it.
//
// The addresses are for a new cluster's API. Start at Connect and cloud.Find.
package aws

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"regexp"
	"slices"

	"fairlead.dev/fairlead/bootstrap/internal/address"
	"fairlead.dev/fairlead/bootstrap/internal/cluster"
	"fairlead.dev/fairlead/internal/dns"
	"fairlead.dev/fairlead/providers/aws/route53"
	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/ec2"
	"github.com/aws/aws-sdk-go-v2/service/ec2/types"
	corev1 "k8s.io/api/core/v1"
)

// subnetTag assigns an Elastic IP to a subnet, so that the assignment is the same in every run.
const subnetTag = address.OwnerTag + "-subnet"

// serviceInterface matches the description of a network interface of a load balancer that the cloud
// controller manager or the AWS Load Balancer Controller named.
var serviceInterface = regexp.MustCompile(`^ELB net/(a[0-9a-f]{31}|k8s-[^/]+)/`)

type cloud struct {
	api     *ec2.Client
	cluster *cluster.Cluster
}

// Connect authenticates with the cluster's credentials file or the SDK's default credential chain.
func Connect(ctx context.Context, c *cluster.Cluster) (address.Cloud, error) {
	cfg, err := loadConfig(ctx, c)
	if err != nil {
		return nil, err
	}
	if cfg.Region == "" {
		return nil, errors.New("the AWS region is unknown: set --region")
	}
	return &cloud{cluster: c, api: ec2.NewFromConfig(cfg, func(o *ec2.Options) {
		if c.AWS.EC2Endpoint != "" {
			o.BaseEndpoint = &c.AWS.EC2Endpoint
		}
	})}, nil
}

// Route53 returns the publisher of a hosted zone, with the same credentials as Connect.
func Route53(ctx context.Context, c *cluster.Cluster, hostedZoneID, roleARN, externalID string) (dns.Publisher, error) {
	cfg, err := loadConfig(ctx, c)
	if err != nil {
		return nil, err
	}
	return route53.New(cfg, route53.Zone{HostedZoneID: hostedZoneID, RoleARN: roleARN, ExternalID: externalID}), nil
}

// loadConfig returns the SDK's configuration, with the access key from the OpenShift install directory if there is
// one. It retrieves the credentials once, so that their absence is reported with a fix.
func loadConfig(ctx context.Context, c *cluster.Cluster) (cfg aws.Config, err error) {
	secret, err := c.Credentials("aws_access_key_id", "aws_secret_access_key")
	if err != nil {
		return aws.Config{}, err
	}
	cfg, err = config.LoadDefaultConfig(ctx, config.WithRegion(c.Region))
	if err != nil {
		return aws.Config{}, fmt.Errorf("failed to load the AWS configuration: %w", err)
	}
	if secret != nil {
		cfg.Credentials = credentials.NewStaticCredentialsProvider(secret["aws_access_key_id"], secret["aws_secret_access_key"], "")
	}
	if _, err := cfg.Credentials.Retrieve(ctx); err != nil {
		return aws.Config{}, fmt.Errorf("found no AWS credentials: set AWS_PROFILE, or AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY: %w", err)
	}
	return cfg, nil
}

func isElastic(a address.Address) bool {
	return a.Slot == address.Slot{Scope: address.Public, Family: corev1.IPv4Protocol}
}

// Find implements address.Cloud. A Network Load Balancer has an address in each of its subnets, so Find returns one
// entry for each subnet: the existing reservation, or a placeholder for Create. Unusable subnets and surplus
// reservations are returned with a Problem.
//
// Find keeps the order of DescribeSubnets, because the cloud controller manager pairs the addresses in its
// annotations with the subnets in that order.
func (c *cloud) Find(ctx context.Context, slot address.Address) ([]address.Address, error) {
	ids, role := c.cluster.AWS.PrivateSubnets, "kubernetes.io/role/internal-elb"
	if slot.Scope == address.Public {
		ids, role = c.cluster.AWS.PublicSubnets, "kubernetes.io/role/elb"
	}
	// Unlike SubnetIds, a filter accepts deleted subnets, whose Elastic IPs must still be released.
	filters, fix := filter("subnet-id", ids...), fmt.Sprintf("set --aws-%s-subnets to one existing subnet per zone", slot.Scope)
	if len(ids) == 0 {
		filters = append(filter("tag-key", c.clusterTag()), filter("tag:"+role, "", "1")...)
	}
	subnets, err := c.api.DescribeSubnets(ctx, &ec2.DescribeSubnetsInput{Filters: filters})
	if err != nil {
		return nil, err
	}
	var out []address.Address
	zones := map[string]string{}
	for _, s := range subnets.Subnets {
		a, zone := slot, aws.ToString(s.AvailabilityZone)
		a.Subnet = aws.ToString(s.SubnetId)
		if other := zones[zone]; other != "" {
			a.Problem = fmt.Sprintf("%s is also in zone %s; %s", other, zone, fix)
		} else if !subnetRange(s, a.Family).IsValid() {
			a.Problem = fmt.Sprintf("the subnet has no %s range; add one, or correct --ip-families", a.Family)
		}
		zones[zone] = a.Subnet
		out = append(out, a)
	}
	for _, id := range ids {
		if !slices.ContainsFunc(out, func(a address.Address) bool { return a.Subnet == id }) {
			a := slot
			a.Problem = fmt.Sprintf("%s does not exist in this region; %s", id, fix)
			out = append(out, a)
		}
	}
	if len(out) == 0 {
		a := slot
		a.Problem = fmt.Sprintf("no subnet has the tags %s and %s; tag the subnets, or %s", c.clusterTag(), role, fix)
		out = append(out, a)
	}
	find := c.findReservations
	if isElastic(slot) {
		find = c.findElasticIPs
	}
	existing, err := find(ctx, slot, subnets.Subnets)
	if err != nil {
		return nil, err
	}
	for _, a := range existing {
		i := slices.IndexFunc(out, func(b address.Address) bool { return !b.Exists && b.Subnet != "" && b.Subnet == a.Subnet })
		if i < 0 {
			a.Problem = fmt.Sprintf("%s is a duplicate, or is assigned to none of the cluster's subnets; delete it, or correct the tag %s of an Elastic IP", a.ID, subnetTag)
			out = append(out, a)
			continue
		}
		if a.Problem == "" {
			a.Problem = out[i].Problem
		}
		out[i] = a
	}
	return out, nil
}

// findElasticIPs returns the existing public IPv4 addresses that are tagged with the name of slot. It also looks up
// what each is attached to, because an address in use cannot be released.
func (c *cloud) findElasticIPs(ctx context.Context, slot address.Address, _ []types.Subnet) ([]address.Address, error) {
	got, err := c.api.DescribeAddresses(ctx, &ec2.DescribeAddressesInput{Filters: filter("tag:Name", slot.Name)})
	if err != nil {
		return nil, err
	}
	var out []address.Address
	for _, e := range got.Addresses {
		a := c.existing(slot, e.AllocationId, e.Tags)
		a.Subnet = tag(e.Tags, subnetTag)
		if a.IP, err = netip.ParseAddr(aws.ToString(e.PublicIp)); err != nil {
			return nil, err
		}
		a.UsedBy = aws.ToString(e.AssociationId)
		if a.UsedBy != "" {
			interfaces, err := c.interfaces(ctx, filter("network-interface-id", aws.ToString(e.NetworkInterfaceId)))
			if err != nil {
				return nil, err
			}
			for _, i := range interfaces {
				setUser(&a, i)
			}
		}
		out = append(out, a)
	}
	return out, nil
}

// findReservations returns the existing private or IPv6 addresses, which are the subnets' CIDR reservations that
// are tagged with the name of slot. It also records the network interface that uses each, and sets Problem unless
// the reservation is explicit and covers one address of the right family.
func (c *cloud) findReservations(ctx context.Context, slot address.Address, subnets []types.Subnet) ([]address.Address, error) {
	var out []address.Address
	for _, s := range subnets {
		reservations, interfaces, err := c.contents(ctx, aws.ToString(s.SubnetId))
		if err != nil {
			return nil, err
		}
		for _, r := range reservations {
			if tag(r.Tags, "Name") != slot.Name {
				continue
			}
			a, cidr := c.existing(slot, r.SubnetCidrReservationId, r.Tags), parseRange(r.Cidr)
			a.Subnet, a.IP = aws.ToString(s.SubnetId), cidr.Addr()
			for _, i := range interfaces {
				if slices.ContainsFunc(ranges(i), cidr.Overlaps) {
					setUser(&a, i)
				}
			}
			if r.ReservationType != types.SubnetCidrReservationTypeExplicit || !cidr.IsSingleIP() || cluster.FamilyOf(a.IP) != a.Family {
				a.Problem = fmt.Sprintf(`%s is not an explicit reservation of one %s address; delete it and run "fairlead-bootstrap reserve"`, a.ID, a.Family)
			}
			out = append(out, a)
		}
	}
	return out, nil
}

func (c *cloud) existing(a address.Address, id *string, tags []types.Tag) address.Address {
	a.Exists, a.ID, a.Owned = true, aws.ToString(id), tag(tags, address.OwnerTag) == c.cluster.InfraID
	return a
}

func setUser(a *address.Address, i types.NetworkInterface) {
	description := aws.ToString(i.Description)
	a.SetUser(fmt.Sprintf("%s %q", aws.ToString(i.NetworkInterfaceId), description), serviceInterface.MatchString(description))
}

// Create reserves an address, and sets its IP and ID. A public IPv4 address is an Elastic IP. Any
// other address, including a public IPv6 one, is a CIDR reservation of one address in the subnet.
func (c *cloud) Create(ctx context.Context, a *address.Address) error {
	tags := []types.Tag{{Key: new("Name"), Value: &a.Name}, {Key: new(address.OwnerTag), Value: &c.cluster.InfraID}}
	if isElastic(*a) {
		// The cluster tag lets the OpenShift installer release the address when it destroys the cluster.
		tags = append(tags, types.Tag{Key: new(subnetTag), Value: &a.Subnet}, types.Tag{Key: new(c.clusterTag()), Value: new("owned")})
		got, err := c.api.AllocateAddress(ctx, &ec2.AllocateAddressInput{
			Domain: types.DomainTypeVpc, TagSpecifications: []types.TagSpecification{{ResourceType: types.ResourceTypeElasticIp, Tags: tags}},
		})
		if err != nil {
			return err
		}
		a.ID = aws.ToString(got.AllocationId)
		a.IP, err = netip.ParseAddr(aws.ToString(got.PublicIp))
		return err
	}
	ip, err := c.freeAddress(ctx, *a)
	if err != nil {
		return err
	}
	got, err := c.api.CreateSubnetCidrReservation(ctx, &ec2.CreateSubnetCidrReservationInput{
		SubnetId: &a.Subnet, Cidr: new(netip.PrefixFrom(ip, ip.BitLen()).String()), ReservationType: types.SubnetCidrReservationTypeExplicit,
		TagSpecifications: []types.TagSpecification{{ResourceType: types.ResourceTypeSubnetCidrReservation, Tags: tags}},
	})
	if err != nil {
		return err
	}
	a.IP, a.ID = ip, aws.ToString(got.SubnetCidrReservation.SubnetCidrReservationId)
	return nil
}

// freeAddress returns the lowest address of a's subnet that is neither assigned nor reserved. Create needs it
// for addresses other than Elastic IPs: those are CIDR reservations, whose request must name the address.
func (c *cloud) freeAddress(ctx context.Context, a address.Address) (netip.Addr, error) {
	subnets, err := c.api.DescribeSubnets(ctx, &ec2.DescribeSubnetsInput{SubnetIds: []string{a.Subnet}})
	if err != nil {
		return netip.Addr{}, err
	}
	reservations, interfaces, err := c.contents(ctx, a.Subnet)
	if err != nil {
		return netip.Addr{}, err
	}
	var taken []netip.Prefix
	for _, r := range reservations {
		taken = append(taken, parseRange(r.Cidr))
	}
	for _, i := range interfaces {
		taken = append(taken, ranges(i)...)
	}
	for _, s := range subnets.Subnets {
		cidr := subnetRange(s, a.Family)
		// AWS keeps the first four addresses and the last one. The count bounds the search in IPv6.
		for n, ip := 0, cidr.Addr(); n < 1<<16 && cidr.Contains(ip.Next()); n, ip = n+1, ip.Next() {
			if n >= 4 && !slices.ContainsFunc(taken, func(p netip.Prefix) bool { return p.Contains(ip) }) {
				return ip, nil
			}
		}
	}
	return netip.Addr{}, errors.New("found no free address in the subnet")
}

func (c *cloud) Delete(ctx context.Context, a address.Address) (err error) {
	if isElastic(a) {
		_, err = c.api.ReleaseAddress(ctx, &ec2.ReleaseAddressInput{AllocationId: &a.ID})
	} else {
		_, err = c.api.DeleteSubnetCidrReservation(ctx, &ec2.DeleteSubnetCidrReservationInput{SubnetCidrReservationId: &a.ID})
	}
	return err
}

// contents returns everything that occupies addresses in a subnet.
func (c *cloud) contents(ctx context.Context, subnet string) ([]types.SubnetCidrReservation, []types.NetworkInterface, error) {
	var reservations []types.SubnetCidrReservation
	for input := (&ec2.GetSubnetCidrReservationsInput{SubnetId: &subnet}); ; {
		page, err := c.api.GetSubnetCidrReservations(ctx, input)
		if err != nil {
			return nil, nil, err
		}
		reservations = slices.Concat(reservations, page.SubnetIpv4CidrReservations, page.SubnetIpv6CidrReservations)
		input.NextToken = page.NextToken
		if aws.ToString(page.NextToken) == "" {
			interfaces, err := c.interfaces(ctx, filter("subnet-id", subnet))
			return reservations, interfaces, err
		}
	}
}

func (c *cloud) interfaces(ctx context.Context, filters []types.Filter) ([]types.NetworkInterface, error) {
	var out []types.NetworkInterface
	for pages := ec2.NewDescribeNetworkInterfacesPaginator(c.api, &ec2.DescribeNetworkInterfacesInput{Filters: filters}); pages.HasMorePages(); {
		page, err := pages.NextPage(ctx)
		if err != nil {
			return nil, err
		}
		out = append(out, page.NetworkInterfaces...)
	}
	return out, nil
}

// ranges returns the addresses and delegated prefixes of a network interface.
func ranges(i types.NetworkInterface) []netip.Prefix {
	var out []netip.Prefix
	for _, a := range i.PrivateIpAddresses {
		out = append(out, parseRange(a.PrivateIpAddress))
	}
	for _, a := range i.Ipv6Addresses {
		out = append(out, parseRange(a.Ipv6Address))
	}
	for _, p := range i.Ipv4Prefixes {
		out = append(out, parseRange(p.Ipv4Prefix))
	}
	for _, p := range i.Ipv6Prefixes {
		out = append(out, parseRange(p.Ipv6Prefix))
	}
	return out
}

// subnetRange returns an invalid prefix if the subnet lacks the family.
func subnetRange(s types.Subnet, family corev1.IPFamily) netip.Prefix {
	if family == corev1.IPv4Protocol {
		return parseRange(s.CidrBlock)
	}
	for _, a := range s.Ipv6CidrBlockAssociationSet {
		if a.Ipv6CidrBlockState != nil && a.Ipv6CidrBlockState.State == types.SubnetCidrBlockStateCodeAssociated {
			return parseRange(a.Ipv6CidrBlock)
		}
	}
	return netip.Prefix{}
}

// parseRange parses an address or a CIDR. Other input gives a prefix that contains nothing.
func parseRange(s *string) netip.Prefix {
	if ip, err := netip.ParseAddr(aws.ToString(s)); err == nil {
		return netip.PrefixFrom(ip, ip.BitLen())
	}
	p, _ := netip.ParsePrefix(aws.ToString(s))
	return p
}

func (c *cloud) clusterTag() string { return "kubernetes.io/cluster/" + c.cluster.InfraID }

func filter(name string, values ...string) []types.Filter {
	return []types.Filter{{Name: &name, Values: values}}
}

func tag(tags []types.Tag, key string) string {
	for _, t := range tags {
		if aws.ToString(t.Key) == key {
			return aws.ToString(t.Value)
		}
	}
	return ""
}
