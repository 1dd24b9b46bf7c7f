package elb

import (
	"context"
	"fmt"

	"fairlead.dev/fairlead/providers/aws/internal/awserr"
	elbv1 "github.com/aws/aws-sdk-go-v2/service/elasticloadbalancing"
	"k8s.io/apimachinery/pkg/util/sets"
)

// codeInvalidConfiguration is how AWS refuses a second subnet in an Availability Zone, and the removal of the last one.
const codeInvalidConfiguration = "InvalidConfigurationRequest"

// subnetAttacher changes the subnets of one Classic Load Balancer.
type subnetAttacher interface {
	attach(ctx context.Context, subnet string) error
	detach(ctx context.Context, subnet string) error
}

func (s *classicService) attach(ctx context.Context, subnet string) error {
	input := &elbv1.AttachLoadBalancerToSubnetsInput{LoadBalancerName: &s.r.name, Subnets: []string{subnet}}
	_, err := s.api.AttachLoadBalancerToSubnets(ctx, input)
	return err
}

func (s *classicService) detach(ctx context.Context, subnet string) error {
	input := &elbv1.DetachLoadBalancerFromSubnetsInput{LoadBalancerName: &s.r.name, Subnets: []string{subnet}}
	_, err := s.api.DetachLoadBalancerFromSubnets(ctx, input)
	return err
}

// replaceSubnets changes the subnets of a Classic Load Balancer from current to desired. A new subnet cannot be
// attached while an old one has its Availability Zone. The old ones are therefore detached one at a time, and the new
// ones attached as early as AWS allows, so that the other zones keep serving.
func replaceSubnets(ctx context.Context, balancer subnetAttacher, current, desired []string) error {
	missing := sets.New(desired...).Delete(current...)
	surplus := sets.List(sets.New(current...).Delete(desired...))

	for {
		var refusal error
		for _, subnet := range sets.List(missing) {
			err := balancer.attach(ctx, subnet)
			switch {
			case err == nil:
				missing.Delete(subnet)
			case awserr.Code(err) == codeInvalidConfiguration:
				refusal = err
			default:
				return fmt.Errorf("attaching subnet %s: %w", subnet, err)
			}
		}
		if len(surplus) == 0 {
			return refusal
		}

		if err := balancer.detach(ctx, surplus[0]); err != nil {
			return fmt.Errorf("detaching subnet %s: %w", surplus[0], err)
		}
		surplus = surplus[1:]
	}
}
