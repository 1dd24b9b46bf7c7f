package elb

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"sync"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/providers/aws/api"
	"fairlead.dev/fairlead/providers/aws/internal/awserr"
	"fairlead.dev/fairlead/sdk/provider"
	"github.com/aws/aws-sdk-go-v2/aws"
	elbv2 "github.com/aws/aws-sdk-go-v2/service/elasticloadbalancingv2"
	"github.com/aws/aws-sdk-go-v2/service/elasticloadbalancingv2/types"
	"k8s.io/utils/ptr"
)

// maxARNs is the most resources that one describe call accepts.
const maxARNs = 20

// networkService manages a Network Load Balancer, with a listener and a target group per port.
type networkService struct {
	r    *request
	spec *api.NetworkSpec
	api  *elbv2.Client

	lb        types.LoadBalancer
	listeners []types.Listener
	// groups holds the target groups that the listeners forward to, by ARN.
	groups map[string]*targetGroup
}

type targetGroup struct {
	types.TargetGroup
	tags map[string]string
	// created is true if the provider created the group. Only then are attributes read.
	created    bool
	attributes map[string]string
}

// validate rejects an IP address as the endpoint if spec.staticAddresses cannot provide it, and static addresses
// that do not fit the scheme (internal or internet-facing).
func (s *networkService) validate() error {
	host := s.r.Desired.Endpoint.Host
	if isIP(host) && !s.r.adopted && !slices.ContainsFunc(s.spec.StaticAddresses, func(a api.StaticAddress) bool {
		return a.PrivateIPv4Address == host || a.AllocationID != ""
	}) {
		return provider.Terminal("the endpoint %s is an IP address; add it to spec.staticAddresses, or use a DNS name", host)
	}
	for _, a := range s.spec.StaticAddresses {
		if public := s.r.scheme() == api.SchemeInternetFacing; public && a.PrivateIPv4Address != "" || !public && a.AllocationID != "" {
			return provider.Terminal("spec.staticAddresses: use allocationID with the scheme internet-facing, and privateIPv4Address with the scheme internal")
		}
	}
	return nil
}

// observe reads the Network Load Balancer with its listeners, target groups and tags, and keeps them for comparison
// with the desired state. It returns provider.ErrNotFound if there is none.
func (s *networkService) observe(ctx context.Context) (*balancer, error) {
	found, err := s.api.DescribeLoadBalancers(ctx, &elbv2.DescribeLoadBalancersInput{Names: []string{s.r.name}})
	if awserr.Code(err) == "LoadBalancerNotFound" || err == nil && len(found.LoadBalancers) == 0 {
		return nil, provider.ErrNotFound
	} else if err != nil {
		return nil, err
	}
	s.lb, s.listeners, s.groups = found.LoadBalancers[0], nil, map[string]*targetGroup{}
	if s.lb.Type != types.LoadBalancerTypeEnumNetwork {
		return nil, provider.Terminal("load balancer %s has the type %s; set spec.id to the ARN of a Network Load Balancer", s.r.name, s.lb.Type)
	}
	b := &balancer{arn: aws.ToString(s.lb.LoadBalancerArn), dnsName: aws.ToString(s.lb.DNSName), scheme: string(s.lb.Scheme), vpc: aws.ToString(s.lb.VpcId)}
	if state := s.lb.State; state != nil && state.Code != types.LoadBalancerStateEnumActive {
		b.pending = strings.TrimSpace(fmt.Sprintf("AWS reports the state %s. %s", state.Code, aws.ToString(state.Reason)))
	}
	for _, z := range s.lb.AvailabilityZones {
		for _, a := range z.LoadBalancerAddresses {
			b.addresses = append(b.addresses, aws.ToString(a.IpAddress), aws.ToString(a.PrivateIPv4Address), aws.ToString(a.IPv6Address))
		}
	}
	used := map[string]bool{}
	for pages := elbv2.NewDescribeListenersPaginator(s.api, &elbv2.DescribeListenersInput{LoadBalancerArn: &b.arn}); pages.HasMorePages(); {
		page, err := pages.NextPage(ctx)
		if err != nil {
			return nil, err
		}
		for _, l := range page.Listeners {
			s.listeners, b.ports = append(s.listeners, l), append(b.ports, aws.ToInt32(l.Port))
			if group := groupOf(l); group != "" {
				used[group] = true
			}
		}
	}
	arns := slices.Sorted(maps.Keys(used))
	tags, err := s.readTags(ctx, append([]string{b.arn}, arns...))
	if err != nil {
		return nil, err
	}
	b.tags = tags[b.arn]
	return b, s.observeGroups(ctx, arns, tags)
}

// observeGroups reads the target groups that the listeners use into s.groups. It reads the attributes only of
// groups that the provider created, because it never changes those of other groups.
func (s *networkService) observeGroups(ctx context.Context, arns []string, tags map[string]map[string]string) error {
	for chunk := range slices.Chunk(arns, maxARNs) {
		found, err := s.api.DescribeTargetGroups(ctx, &elbv2.DescribeTargetGroupsInput{TargetGroupArns: chunk})
		if err != nil {
			return err
		}
		for _, tg := range found.TargetGroups {
			g := &targetGroup{TargetGroup: tg, tags: tags[*tg.TargetGroupArn], attributes: map[string]string{}}
			s.groups[*tg.TargetGroupArn] = g
			g.created = g.tags[parentTag] == s.r.name
			if !g.created {
				continue
			}
			out, err := s.api.DescribeTargetGroupAttributes(ctx, &elbv2.DescribeTargetGroupAttributesInput{TargetGroupArn: tg.TargetGroupArn})
			if err != nil {
				return err
			}
			for _, a := range out.Attributes {
				g.attributes[aws.ToString(a.Key)] = aws.ToString(a.Value)
			}
		}
	}
	return nil
}

// groupOf returns the ARN of the listener's target group, or "" if it does not have exactly one.
func groupOf(l types.Listener) string {
	if len(l.DefaultActions) != 1 {
		return ""
	}
	if f := l.DefaultActions[0].ForwardConfig; f != nil && len(f.TargetGroups) == 1 {
		return aws.ToString(f.TargetGroups[0].TargetGroupArn)
	}
	return aws.ToString(l.DefaultActions[0].TargetGroupArn)
}

// readTags returns the tags of resources by ARN.
func (s *networkService) readTags(ctx context.Context, arns []string) (map[string]map[string]string, error) {
	out := map[string]map[string]string{}
	for chunk := range slices.Chunk(arns, maxARNs) {
		found, err := s.api.DescribeTags(ctx, &elbv2.DescribeTagsInput{ResourceArns: chunk})
		if err != nil {
			return nil, err
		}
		for _, d := range found.TagDescriptions {
			tags := map[string]string{}
			for _, t := range d.Tags {
				tags[aws.ToString(t.Key)] = aws.ToString(t.Value)
			}
			out[aws.ToString(d.ResourceArn)] = tags
		}
	}
	return out, nil
}

func networkTag(key, value *string) types.Tag { return types.Tag{Key: key, Value: value} }

// mappings returns the desired subnets with their static addresses. A subnet that is already in use
// keeps its addresses.
func (s *networkService) mappings(subnets []string) ([]types.SubnetMapping, error) {
	static := map[string]api.StaticAddress{}
	for _, a := range s.spec.StaticAddresses {
		if !slices.Contains(subnets, a.Subnet) {
			return nil, provider.Terminal("spec.staticAddresses: the load balancer does not use subnet %s; add it to spec.subnets", a.Subnet)
		}
		static[a.Subnet] = a
	}
	for _, z := range s.lb.AvailabilityZones {
		have := api.StaticAddress{Subnet: aws.ToString(z.SubnetId)}
		for _, a := range z.LoadBalancerAddresses {
			have.AllocationID = cmp.Or(have.AllocationID, aws.ToString(a.AllocationId))
			if s.r.scheme() == api.SchemeInternal {
				have.PrivateIPv4Address = cmp.Or(have.PrivateIPv4Address, aws.ToString(a.PrivateIPv4Address))
			}
		}
		if want, ok := static[have.Subnet]; ok && want != have {
			return nil, provider.Terminal("spec.staticAddresses: AWS cannot change the address in subnet %s; revert the change, or remove the subnet and add it again", have.Subnet)
		}
		static[have.Subnet] = have
	}
	var out []types.SubnetMapping
	for _, id := range subnets {
		out = append(out, types.SubnetMapping{SubnetId: &id, AllocationId: optional(static[id].AllocationID), PrivateIPv4Address: optional(static[id].PrivateIPv4Address)})
	}
	return out, nil
}

// create creates an AWS Network Load Balancer without listeners or targets, and tags it with its owner.
func (s *networkService) create(ctx context.Context, n network) error {
	r := s.r
	mappings, err := s.mappings(n.subnets)
	if err != nil {
		return err
	}
	_, err = s.api.CreateLoadBalancer(ctx, &elbv2.CreateLoadBalancerInput{
		Name: &r.name, Type: types.LoadBalancerTypeEnumNetwork, Scheme: types.LoadBalancerSchemeEnum(r.scheme()), IpAddressType: s.ipAddressType(),
		SubnetMappings: mappings, SecurityGroups: n.securityGroups, Tags: keyValues(r.tags(map[string]string{ownerTag: r.Owner}), networkTag),
	})
	return err
}

func (s *networkService) ipAddressType() types.IpAddressType {
	if s.r.adopted && s.spec.IPAddressType == "" {
		return s.lb.IpAddressType
	}
	return cmp.Or(types.IpAddressType(s.spec.IPAddressType), types.IpAddressTypeIpv4)
}

// changes returns the AWS calls that bring the observed Network Load Balancer to the desired state, without making
// them. It fails for a change that AWS does not allow, such as another address in a subnet.
func (s *networkService) changes(n network) ([]change, error) {
	r, arn := s.r, s.lb.LoadBalancerArn
	out, err := s.listenerChanges()
	if err != nil {
		return nil, err
	}
	if tags := r.tags(nil); !includes(r.lb.tags, tags) {
		out = append(out, step("the tags", s.api.AddTags, &elbv2.AddTagsInput{ResourceArns: []string{*arn}, Tags: keyValues(tags, networkTag)}))
	}
	if differs(n.securityGroups, s.lb.SecurityGroups) {
		if len(s.lb.SecurityGroups) == 0 && r.adopted {
			return nil, provider.Terminal("AWS cannot add security groups to a Network Load Balancer that was created without any; remove spec.securityGroups")
		}
		out = append(out, step("the security groups", s.api.SetSecurityGroups, &elbv2.SetSecurityGroupsInput{LoadBalancerArn: arn, SecurityGroups: n.securityGroups}))
	}
	var subnets []string
	for _, z := range s.lb.AvailabilityZones {
		subnets = append(subnets, aws.ToString(z.SubnetId))
	}
	if len(n.subnets) == 0 {
		n.subnets = subnets
	}
	mappings, err := s.mappings(n.subnets)
	if err != nil {
		return nil, err
	}
	if differs(n.subnets, subnets) {
		out = append(out, step("the subnets", s.api.SetSubnets, &elbv2.SetSubnetsInput{LoadBalancerArn: arn, SubnetMappings: mappings}))
	}
	if want := s.ipAddressType(); want != s.lb.IpAddressType {
		out = append(out, step("the IP address type", s.api.SetIpAddressType, &elbv2.SetIpAddressTypeInput{LoadBalancerArn: arn, IpAddressType: want}))
	}
	return out, nil
}

// listenerChanges returns the AWS calls that give each desired port a listener and a target group, and that remove
// the listeners of other ports.
//
// An adopted load balancer, which the provider did not create, keeps the listeners and target groups that it came
// with. Such a group can serve a desired port only if it matches the port and the user has tagged it for this
// object. Otherwise, listenerChanges fails.
func (s *networkService) listenerChanges() ([]change, error) {
	var out []change
	r, existing := s.r, map[int32]types.Listener{}
	for _, l := range s.listeners {
		if g := s.groups[groupOf(l)]; r.wantsPort(*l.Port) {
			existing[*l.Port] = l
		} else if !r.adopted || g != nil && g.created {
			out = append(out, step("the listeners", s.api.DeleteListener, &elbv2.DeleteListenerInput{ListenerArn: l.ListenerArn}))
		}
	}
	for _, p := range r.Desired.Ports {
		l, exists := existing[p.Port]
		g := s.groups[groupOf(l)]
		foreign := exists && (g == nil || !g.created)
		matches := g != nil && l.Protocol == types.ProtocolEnumTcp && aws.ToInt32(g.Port) == p.TargetPort &&
			(g.TargetType == s.targetType() || foreign && s.spec.TargetType == "" && g.TargetType == types.TargetTypeEnumInstance)
		switch {
		case matches && foreign && r.adopted && g.tags[objectTag] != r.objectName():
			return nil, provider.Terminal("target group %s is not assigned to this object; to allow adoption, tag it with %s=%s", aws.ToString(g.TargetGroupName), objectTag, r.objectName())
		case matches && (r.adopted || !foreign):
			out = append(out, s.groupChanges(g, p)...)
		case foreign && r.adopted:
			return nil, errForeignListener(p)
		default:
			out = append(out, change{fmt.Sprint("the listener on port ", p.Port), func(ctx context.Context) error { return s.listen(ctx, p, l.ListenerArn) }})
		}
	}
	return out, nil
}

func (s *networkService) targetType() types.TargetTypeEnum {
	return types.TargetTypeEnum(cmp.Or(s.spec.TargetType, api.TargetTypeIP))
}

// groupPrefix starts the name of each target group that the provider creates for the load balancer.
func (s *networkService) groupPrefix() string { return "fl-" + hash(16, s.r.name) + "-" }

// listen forwards a port to a target group of its own. It updates listener, or creates one if that
// is nil.
func (s *networkService) listen(ctx context.Context, p clusterv1.Port, listener *string) error {
	// The name covers the settings that AWS cannot change, so changing one creates another group.
	name := fmt.Sprintf("%s%d-%s", s.groupPrefix(), p.Port, hash(6, p.TargetPort, s.targetType(), s.r.lb.vpc))
	tags := s.r.tags(map[string]string{parentTag: s.r.name})
	g := &targetGroup{created: true, tags: tags}
	found, err := s.api.DescribeTargetGroups(ctx, &elbv2.DescribeTargetGroupsInput{Names: []string{name}})
	switch {
	case err == nil && len(found.TargetGroups) > 0:
		g.TargetGroup = found.TargetGroups[0]
		all, err := s.readTags(ctx, []string{*g.TargetGroupArn})
		if err != nil {
			return err
		}
		g.tags = all[*g.TargetGroupArn]
		if g.tags[parentTag] != s.r.name {
			return provider.Terminal("target group %s lacks the tag %s=%s; restore the tag, or delete the target group", name, parentTag, s.r.name)
		}
	case err == nil || awserr.Code(err) == "TargetGroupNotFound":
		h := s.healthCheck(p)
		created, err := s.api.CreateTargetGroup(ctx, &elbv2.CreateTargetGroupInput{
			Name: &name, Protocol: types.ProtocolEnumTcp, Port: &p.TargetPort, TargetType: s.targetType(), VpcId: s.lb.VpcId, Tags: keyValues(tags, networkTag),
			HealthCheckProtocol: h.HealthCheckProtocol, HealthCheckPath: h.HealthCheckPath, Matcher: h.Matcher,
		})
		if err != nil {
			return err
		}
		g.TargetGroup = created.TargetGroups[0]
	default:
		return err
	}
	for _, c := range s.groupChanges(g, p) {
		if err := c.apply(ctx); err != nil {
			return err
		}
	}
	forward := []types.Action{{Type: types.ActionTypeEnumForward, TargetGroupArn: g.TargetGroupArn}}
	if listener != nil {
		_, err = s.api.ModifyListener(ctx, &elbv2.ModifyListenerInput{ListenerArn: listener, Protocol: types.ProtocolEnumTcp, DefaultActions: forward})
		return err
	}
	_, err = s.api.CreateListener(ctx, &elbv2.CreateListenerInput{
		LoadBalancerArn: s.lb.LoadBalancerArn, Protocol: types.ProtocolEnumTcp, Port: &p.Port, DefaultActions: forward, Tags: keyValues(s.r.tags(nil), networkTag),
	})
	return err
}

// healthCheck returns the desired health check of a port's target group in the form of an AWS request. An HTTP or
// HTTPS check accepts the codes 200-399 and the LoadBalancer's additional status codes.
func (s *networkService) healthCheck(p clusterv1.Port) *elbv2.ModifyTargetGroupInput {
	h := newHealthCheck(s.r.Desired.HealthCheck, p.TargetPort)
	in := &elbv2.ModifyTargetGroupInput{
		HealthCheckProtocol: types.ProtocolEnum(h.protocol), HealthCheckPort: new(fmt.Sprint(h.port)), HealthCheckPath: optional(h.path),
		HealthCheckIntervalSeconds: &h.interval, HealthCheckTimeoutSeconds: &h.timeout, HealthyThresholdCount: &h.healthy, UnhealthyThresholdCount: &h.unhealthy,
	}
	if h.path != "" {
		codes := []string{"200-399"}
		for _, c := range slices.Sorted(slices.Values(h.additionalCodes)) {
			if c >= 400 {
				codes = append(codes, fmt.Sprint(c))
			}
		}
		in.Matcher = &types.Matcher{HttpCode: new(strings.Join(codes, ","))}
	}
	return in
}

// groupChanges returns the AWS calls that bring target group g, which serves port p, to the desired state. They
// cover the health check, and also the attributes and tags if the provider created g.
func (s *networkService) groupChanges(g *targetGroup, p clusterv1.Port) (out []change) {
	subject := "target group " + aws.ToString(g.TargetGroupName)
	h := s.healthCheck(p)
	h.TargetGroupArn = g.TargetGroupArn
	if g.HealthCheckProtocol != h.HealthCheckProtocol || !ptr.Equal(g.HealthCheckPort, h.HealthCheckPort) ||
		!ptr.Equal(g.HealthCheckIntervalSeconds, h.HealthCheckIntervalSeconds) || !ptr.Equal(g.HealthCheckTimeoutSeconds, h.HealthCheckTimeoutSeconds) ||
		!ptr.Equal(g.HealthyThresholdCount, h.HealthyThresholdCount) || !ptr.Equal(g.UnhealthyThresholdCount, h.UnhealthyThresholdCount) ||
		h.Matcher != nil && (!ptr.Equal(g.HealthCheckPath, h.HealthCheckPath) || g.Matcher == nil || !ptr.Equal(g.Matcher.HttpCode, h.Matcher.HttpCode)) {
		out = append(out, step("the health check of "+subject, s.api.ModifyTargetGroup, h))
	}
	if !g.created {
		return out
	}
	attributes := map[string]string{
		"deregistration_delay.timeout_seconds":                fmt.Sprint(cmp.Or(s.spec.DeregistrationDelaySeconds, defaultDrainSeconds)),
		"deregistration_delay.connection_termination.enabled": "true",
		"load_balancing.cross_zone.enabled":                   "true",
		// With the client's address preserved, a target cannot reach itself through the load balancer,
		// which kubeadm needs on the first control plane Machine.
		"preserve_client_ip.enabled": "false",
		"proxy_protocol_v2.enabled":  "false",
		// An API server fails /readyz while it finishes its open requests.
		"target_health_state.unhealthy.connection_termination.enabled": "false",
		"target_health_state.unhealthy.draining_interval_seconds":      "300",
	}
	if !includes(g.attributes, attributes) {
		out = append(out, step("the attributes of "+subject, s.api.ModifyTargetGroupAttributes, &elbv2.ModifyTargetGroupAttributesInput{
			TargetGroupArn: g.TargetGroupArn,
			Attributes:     keyValues(attributes, func(k, v *string) types.TargetGroupAttribute { return types.TargetGroupAttribute{Key: k, Value: v} }),
		}))
	}
	if tags := s.r.tags(nil); !includes(g.tags, tags) {
		out = append(out, step("the tags of "+subject, s.api.AddTags, &elbv2.AddTagsInput{ResourceArns: []string{*g.TargetGroupArn}, Tags: keyValues(tags, networkTag)}))
	}
	return out
}

// pools returns the target groups that the provider created, and those that serve the desired ports
// of an adopted load balancer.
func (s *networkService) pools(ctx context.Context) ([]pool, error) {
	var out []pool
	seen := map[*targetGroup]bool{}
	ranges := sync.OnceValues(func() ([]netip.Prefix, error) { return s.r.vpcRanges(ctx) })
	for _, l := range s.listeners {
		g := s.groups[groupOf(l)]
		if g == nil || seen[g] || !g.created && !s.adopts(l, g) {
			continue
		}
		seen[g] = true
		p, err := s.pool(ctx, g, ranges)
		if err != nil {
			return nil, err
		}
		out = append(out, p)
	}
	return out, nil
}

// adopts reports whether the provider manages the targets of a group that it did not create.
func (s *networkService) adopts(l types.Listener, g *targetGroup) bool {
	return s.r.adopted && s.r.Desired != nil && slices.ContainsFunc(s.r.Desired.Ports, func(p clusterv1.Port) bool {
		return p.Port == *l.Port && p.TargetPort == aws.ToInt32(g.Port)
	})
}

// pool reads the targets of a target group with their health, and returns them with the functions that register and
// deregister targets. vpcRanges is called only to register an IP address, because AWS needs an extra parameter for
// one outside the VPC.
func (s *networkService) pool(ctx context.Context, g *targetGroup, vpcRanges func() ([]netip.Prefix, error)) (pool, error) {
	health, err := s.api.DescribeTargetHealth(ctx, &elbv2.DescribeTargetHealthInput{TargetGroupArn: g.TargetGroupArn})
	if err != nil {
		return pool{}, err
	}
	p := pool{instances: g.TargetType == types.TargetTypeEnumInstance, register: func(ctx context.Context, id string) error {
		target := types.TargetDescription{Id: &id}
		if ip, err := netip.ParseAddr(id); err == nil {
			if !ip.Is4() {
				return provider.Terminal("target %s is an IPv6 address, which the AWS provider does not support; set the LoadBalancer's spec.ipFamilies to [IPv4]", id)
			}
			ranges, err := vpcRanges()
			if err != nil {
				return err
			}
			if !slices.ContainsFunc(ranges, func(p netip.Prefix) bool { return p.Contains(ip) }) {
				target.AvailabilityZone = new("all") // AWS requires this for an address outside the VPC.
			}
		}
		_, err := s.api.RegisterTargets(ctx, &elbv2.RegisterTargetsInput{TargetGroupArn: g.TargetGroupArn, Targets: []types.TargetDescription{target}})
		return err
	}}
	for _, d := range health.TargetHealthDescriptions {
		t := registration{id: aws.ToString(d.Target.Id), health: provider.TargetUnhealthy, deregister: func(ctx context.Context) error {
			_, err := s.api.DeregisterTargets(ctx, &elbv2.DeregisterTargetsInput{TargetGroupArn: g.TargetGroupArn, Targets: []types.TargetDescription{*d.Target}})
			return err
		}}
		t.description = aws.ToString(d.TargetHealth.Description)
		switch h := d.TargetHealth; {
		case h.Reason == types.TargetHealthReasonEnumNotRegistered:
			continue
		case h.State == types.TargetHealthStateEnumHealthy:
			t.health = provider.TargetActive
		case h.State == types.TargetHealthStateEnumInitial:
			t.health = provider.TargetAdding
		case h.State == types.TargetHealthStateEnumDraining:
			t.health = provider.TargetDraining
		}
		p.targets = append(p.targets, t)
	}
	return p, nil
}

func (s *networkService) delete(ctx context.Context) error {
	_, err := s.api.DeleteLoadBalancer(ctx, &elbv2.DeleteLoadBalancerInput{LoadBalancerArn: s.lb.LoadBalancerArn})
	return err
}

// cleanUp deletes the target groups that the provider created for this load balancer and that no listener uses, for
// example after a port was removed. AWS does not delete them with the listener. cleanUp has to list all groups in
// the Region, because nothing refers to an unused one.
func (s *networkService) cleanUp(ctx context.Context) error {
	var unused []string
	for pages := elbv2.NewDescribeTargetGroupsPaginator(s.api, &elbv2.DescribeTargetGroupsInput{}); pages.HasMorePages(); {
		page, err := pages.NextPage(ctx)
		if err != nil {
			return err
		}
		for _, g := range page.TargetGroups {
			if strings.HasPrefix(aws.ToString(g.TargetGroupName), s.groupPrefix()) && s.groups[*g.TargetGroupArn] == nil {
				unused = append(unused, *g.TargetGroupArn)
			}
		}
	}
	tags, err := s.readTags(ctx, unused)
	if err != nil {
		return err
	}
	for _, arn := range unused {
		if tags[arn][parentTag] == s.r.name && tags[arn][objectTag] == s.r.objectName() {
			// AWS returns ResourceInUse until it has finished deleting the listener. The call is retried.
			if _, err := s.api.DeleteTargetGroup(ctx, &elbv2.DeleteTargetGroupInput{TargetGroupArn: &arn}); err != nil {
				return err
			}
		}
	}
	return nil
}
