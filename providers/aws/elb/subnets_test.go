package elb

import (
	"context"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/aws/smithy-go"
)

// zones holds the subnet in each Availability Zone, which is the first letter of the subnet's name. It enforces the
// rules of AWS that the emulator lacks.
type zones map[byte]string

func (z zones) attach(_ context.Context, subnet string) error {
	switch {
	case subnet == "unknown":
		return &smithy.GenericAPIError{Code: "SubnetNotFound"}
	case z[subnet[0]] != "":
		return &smithy.GenericAPIError{Code: codeInvalidConfiguration}
	}
	z[subnet[0]] = subnet
	return nil
}

func (z zones) detach(_ context.Context, subnet string) error {
	if len(z) == 1 {
		return &smithy.GenericAPIError{Code: codeInvalidConfiguration}
	}
	delete(z, subnet[0])
	return nil
}

func TestClassicLoadBalancerGetsItsNewSubnets(t *testing.T) {
	for name, c := range map[string]struct{ current, desired, want string }{
		"within one zone":              {current: "a1 b1", desired: "a2 b1", want: "a2 b1"},
		"within every zone":            {current: "a1 b1", desired: "a2 b2", want: "a2 b2"},
		"in another zone":              {current: "a1", desired: "b1", want: "b1"},
		"the only subnet, in its zone": {current: "a1", desired: "a2", want: "a1"},
		"two subnets in a zone":        {current: "a1", desired: "a1 a2", want: "a1"},
		"a subnet that does not exist": {current: "a1 b1", desired: "a1 unknown", want: "a1 b1"},
	} {
		balancer := zones{}
		for subnet := range strings.FieldsSeq(c.current) {
			balancer[subnet[0]] = subnet
		}

		err := replaceSubnets(t.Context(), balancer, strings.Fields(c.current), strings.Fields(c.desired))
		got := strings.Join(slices.Sorted(maps.Values(balancer)), " ")
		if mustFail := c.want != c.desired; got != c.want || (err != nil) != mustFail {
			t.Errorf("%s: got the subnets %s and the error %v, want %s", name, got, err, c.want)
		}
	}
}
