package elb

import (
	"context"
	"fmt"
	"reflect"
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/providers/aws/api"
	"fairlead.dev/fairlead/providers/aws/internal/awserr"
	"fairlead.dev/fairlead/sdk/provider"
	"github.com/aws/aws-sdk-go-v2/aws"
	elbv1 "github.com/aws/aws-sdk-go-v2/service/elasticloadbalancing"
	"github.com/aws/aws-sdk-go-v2/service/elasticloadbalancing/types"
)

// classicIdleSeconds replaces the default of 60 seconds, which closes idle watches and exec streams.
const classicIdleSeconds = 600

// classicService manages a Classic Load Balancer.
type classicService struct {
	r   *request
	api *elbv1.Client

	lb         types.LoadBalancerDescription
	attributes *types.LoadBalancerAttributes
}

// validate returns a terminal error if the desired state has a setting that an AWS Classic Load Balancer
// cannot provide, although a Network Load Balancer can.
func (s *classicService) validate() error {
	var feature string
	switch w := s.r.Desired; {
	case s.r.spec.IPAddressType == api.DualStack:
		feature = "spec.ipAddressType dualstack"
	case isIP(w.Endpoint.Host):
		feature = "an IP address as its endpoint"
	// The default check of a control plane has additional codes. It is replaced with a TCP check.
	case w.HealthCheck != nil && len(w.HealthCheck.AdditionalStatusCodes) > 0 && w.HealthCheck.Path != "/readyz":
		feature = "the LoadBalancer's spec.healthCheck.additionalStatusCodes"
	default:
		return nil
	}
	return provider.Terminal("a Classic Load Balancer does not support %s; remove it, or use an AWSNetworkLoadBalancer", feature)
}

// observe reads the Classic Load Balancer with its attributes and tags, and keeps them for comparison with the
// desired state. It builds the ARN, which this API does not return.
func (s *classicService) observe(ctx context.Context) (*balancer, error) {
	r, names := s.r, []string{s.r.name}
	found, err := s.api.DescribeLoadBalancers(ctx, &elbv1.DescribeLoadBalancersInput{LoadBalancerNames: names})
	if awserr.Code(err) == "LoadBalancerNotFound" || err == nil && len(found.LoadBalancerDescriptions) == 0 {
		return nil, provider.ErrNotFound
	} else if err != nil {
		return nil, err
	}
	attributes, err := s.api.DescribeLoadBalancerAttributes(ctx, &elbv1.DescribeLoadBalancerAttributesInput{LoadBalancerName: &r.name})
	if err != nil {
		return nil, err
	}
	tags, err := s.api.DescribeTags(ctx, &elbv1.DescribeTagsInput{LoadBalancerNames: names})
	if err != nil {
		return nil, err
	}
	s.lb, s.attributes = found.LoadBalancerDescriptions[0], attributes.LoadBalancerAttributes
	b := &balancer{
		arn:     fmt.Sprintf("arn:%s:elasticloadbalancing:%s:%s:loadbalancer/%s", r.account.partition, r.aws.Region, r.account.id, r.name),
		dnsName: aws.ToString(s.lb.DNSName), scheme: aws.ToString(s.lb.Scheme), vpc: aws.ToString(s.lb.VPCId), tags: map[string]string{},
	}
	for _, d := range tags.TagDescriptions {
		for _, t := range d.Tags {
			b.tags[aws.ToString(t.Key)] = aws.ToString(t.Value)
		}
	}
	for _, l := range s.lb.ListenerDescriptions {
		b.ports = append(b.ports, l.Listener.LoadBalancerPort)
	}
	return b, nil
}

func classicTag(key, value *string) types.Tag { return types.Tag{Key: key, Value: value} }

func classicListeners(ports []clusterv1.Port) (out []types.Listener) {
	for _, p := range ports {
		out = append(out, types.Listener{Protocol: new("TCP"), LoadBalancerPort: p.Port, InstanceProtocol: new("TCP"), InstancePort: &p.TargetPort})
	}
	return out
}

func (s *classicService) create(ctx context.Context, n network) error {
	r := s.r
	_, err := s.api.CreateLoadBalancer(ctx, &elbv1.CreateLoadBalancerInput{
		LoadBalancerName: &r.name, Scheme: new(r.scheme()), Subnets: n.subnets, SecurityGroups: n.securityGroups,
		Listeners: classicListeners(r.Desired.Ports), Tags: keyValues(r.tags(map[string]string{ownerTag: r.Owner}), classicTag),
	})
	return err
}

// changes returns the AWS calls that bring the observed Classic Load Balancer to the desired state, without making
// them. It leaves the attributes of an adopted load balancer, which the provider did not create, unchanged.
func (s *classicService) changes(n network) ([]change, error) {
	r, name := s.r, &s.r.name
	out, err := s.listenerChanges()
	if err != nil {
		return nil, err
	}
	if tags := r.tags(nil); !includes(r.lb.tags, tags) {
		out = append(out, step("the tags", s.api.AddTags, &elbv1.AddTagsInput{LoadBalancerNames: []string{r.name}, Tags: keyValues(tags, classicTag)}))
	}
	if differs(n.securityGroups, s.lb.SecurityGroups) {
		out = append(out, step("the security groups", s.api.ApplySecurityGroupsToLoadBalancer, &elbv1.ApplySecurityGroupsToLoadBalancerInput{LoadBalancerName: name, SecurityGroups: n.securityGroups}))
	}
	if differs(n.subnets, s.lb.Subnets) {
		replace := func(ctx context.Context) error { return replaceSubnets(ctx, s, s.lb.Subnets, n.subnets) }
		out = append(out, change{subject: "the subnets", apply: replace})
	}
	if len(r.Desired.Ports) > 0 { // A Classic Load Balancer has one health check for all ports.
		h := newHealthCheck(r.Desired.HealthCheck, r.Desired.Ports[0].TargetPort)
		// Classic health checks offer only RSA key exchange, which API servers reject since Kubernetes
		// 1.30. See https://github.com/kubernetes-sigs/cluster-api-provider-aws/issues/5139.
		if len(h.additionalCodes) > 0 {
			h.protocol, h.path = "TCP", ""
		}
		check := &types.HealthCheck{
			Target: new(fmt.Sprintf("%s:%d%s", h.protocol, h.port, h.path)), Interval: &h.interval, Timeout: &h.timeout,
			HealthyThreshold: &h.healthy, UnhealthyThreshold: &h.unhealthy,
		}
		if !reflect.DeepEqual(check, s.lb.HealthCheck) {
			out = append(out, step("the health check", s.api.ConfigureHealthCheck, &elbv1.ConfigureHealthCheckInput{LoadBalancerName: name, HealthCheck: check}))
		}
	}
	attributes := &types.LoadBalancerAttributes{
		CrossZoneLoadBalancing: &types.CrossZoneLoadBalancing{Enabled: true},
		ConnectionDraining:     &types.ConnectionDraining{Enabled: true, Timeout: aws.Int32(defaultDrainSeconds)},
		ConnectionSettings:     &types.ConnectionSettings{IdleTimeout: aws.Int32(classicIdleSeconds)},
	}
	if a := s.attributes; !r.adopted && (a == nil || !reflect.DeepEqual(attributes, &types.LoadBalancerAttributes{
		CrossZoneLoadBalancing: a.CrossZoneLoadBalancing, ConnectionDraining: a.ConnectionDraining, ConnectionSettings: a.ConnectionSettings,
	})) {
		out = append(out, step("the attributes", s.api.ModifyLoadBalancerAttributes, &elbv1.ModifyLoadBalancerAttributesInput{LoadBalancerName: name, LoadBalancerAttributes: attributes}))
	}
	return out, nil
}

// listenerChanges returns the AWS calls that make the listeners match the desired ports. An adopted load balancer,
// which the provider did not create, may have other users, so its listeners are never removed. A listener of such a
// load balancer that conflicts with a desired port is an error.
func (s *classicService) listenerChanges() ([]change, error) {
	var out []change
	r, missing := s.r, slices.Clone(s.r.Desired.Ports)
	for _, d := range s.lb.ListenerDescriptions {
		l := d.Listener
		i := slices.IndexFunc(missing, func(p clusterv1.Port) bool { return p.Port == l.LoadBalancerPort })
		switch {
		case i >= 0 && aws.ToString(l.Protocol) == "TCP" && aws.ToInt32(l.InstancePort) == missing[i].TargetPort:
			missing = slices.Delete(missing, i, i+1)
		case !r.adopted:
			out = append(out, step("the listeners", s.api.DeleteLoadBalancerListeners, &elbv1.DeleteLoadBalancerListenersInput{LoadBalancerName: &r.name, LoadBalancerPorts: []int32{l.LoadBalancerPort}}))
		case i >= 0:
			return nil, errForeignListener(missing[i])
		}
	}
	if len(missing) > 0 {
		out = append(out, step("the listeners", s.api.CreateLoadBalancerListeners, &elbv1.CreateLoadBalancerListenersInput{LoadBalancerName: &r.name, Listeners: classicListeners(missing)}))
	}
	return out, nil
}

func errForeignListener(p clusterv1.Port) error {
	return provider.Terminal("the adopted load balancer's listener on port %d does not forward TCP to port %d with the requested target type; change the LoadBalancer's spec.ports or this object to match, or delete the listener", p.Port, p.TargetPort)
}

// pools returns the registered EC2 instances with their health, and the functions that add and remove them. There
// is one pool, because all ports of a Classic Load Balancer share their instances.
func (s *classicService) pools(ctx context.Context) ([]pool, error) {
	name := &s.r.name
	health, err := s.api.DescribeInstanceHealth(ctx, &elbv1.DescribeInstanceHealthInput{LoadBalancerName: name})
	if err != nil {
		return nil, err
	}
	p := pool{instances: true, register: func(ctx context.Context, id string) error {
		_, err := s.api.RegisterInstancesWithLoadBalancer(ctx, &elbv1.RegisterInstancesWithLoadBalancerInput{LoadBalancerName: name, Instances: []types.Instance{{InstanceId: &id}}})
		return err
	}}
	for _, i := range health.InstanceStates {
		t := registration{id: aws.ToString(i.InstanceId), health: provider.TargetUnhealthy, deregister: func(ctx context.Context) error {
			_, err := s.api.DeregisterInstancesFromLoadBalancer(ctx, &elbv1.DeregisterInstancesFromLoadBalancerInput{LoadBalancerName: name, Instances: []types.Instance{{InstanceId: i.InstanceId}}})
			return err
		}}
		t.description = aws.ToString(i.Description)
		switch {
		// This API has no state for draining. A draining instance stays InService with this description.
		case t.description == "Instance deregistration currently in progress.":
			t.health = provider.TargetDraining
		case aws.ToString(i.State) == "InService":
			t.health = provider.TargetActive
		case aws.ToString(i.ReasonCode) == "ELB":
			t.health = provider.TargetAdding
		}
		p.targets = append(p.targets, t)
	}
	return []pool{p}, nil
}

func (s *classicService) delete(ctx context.Context) error {
	_, err := s.api.DeleteLoadBalancer(ctx, &elbv1.DeleteLoadBalancerInput{LoadBalancerName: &s.r.name})
	return err
}

func (*classicService) cleanUp(context.Context) error { return nil }
