package multicluster

import (
	"slices"
	"strings"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
)

// reconcileShares returns the weights of the Tenants a and b in the first rule or port. Like the
// manager, it keeps nothing but the status.
func reconcileShares(in inputs) [2]int32 {
	p := newPlan(in)
	in.service.Status = p.status(in, observation{})

	var weights [2]int32
	if p.balancer != nil {
		for i, b := range p.balancer.Spec.Ports[0].Backends {
			weights[i] = b.Weight
		}
		return weights
	}
	for _, s := range p.route.Spec.VirtualHosts[0].Rules[0].Split {
		if strings.HasPrefix(s.Backend, "a/") {
			weights[0] += s.Weight
		} else {
			weights[1] += s.Weight
		}
	}
	return weights
}

func expectShares(t *testing.T, in inputs, step string, a, b int32) {
	t.Helper()
	if got, want := reconcileShares(in), [2]int32{a, b}; got != want {
		t.Errorf("%s: got the weights %v, want %v", step, got, want)
	}
}

func hostOf(in inputs, tenant string) *v1alpha1.VirtualHost {
	return &in.tenants[tenant].routes[0].Spec.VirtualHosts[0]
}

func addPath(host *v1alpha1.VirtualHost) {
	path := &v1alpha1.PathMatch{Type: "Exact", Value: "/new"}
	host.Rules = append(host.Rules, v1alpha1.RouteRule{Path: path, Backend: "old"})
}

// splitInto returns an edit that divides the first rule into one large share and n-1 tiny ones.
func splitInto(n int) func(*v1alpha1.VirtualHost) {
	return func(host *v1alpha1.VirtualHost) {
		split := slices.Repeat([]v1alpha1.WeightedBackend{{Backend: "old", Weight: 1}}, n)
		split[0].Weight = 1000000
		host.Rules[0] = v1alpha1.RouteRule{Split: split}
	}
}

func TestMemberCannotRaiseItsShareOfRequests(t *testing.T) {
	for name, c := range map[string]struct {
		edit func(*v1alpha1.VirtualHost)
		want int32
	}{
		"new rule":        {addPath, 0},
		"source ranges":   {func(h *v1alpha1.VirtualHost) { h.Rules[0].SourceRanges = []string{"192.0.2.0/24"} }, 0},
		"denied host":     {func(h *v1alpha1.VirtualHost) { h.Rules[0].DenyHost = true }, 0},
		"all the shares":  {splitInto(maxSplit), 0},
		"rounded weights": {splitInto(maxSplit / 2), 1000},
	} {
		t.Run(name, func(t *testing.T) {
			in := newInputs(t, v1alpha1.MemberIngress)
			expectShares(t, in, "before", 1000, 1000)

			c.edit(hostOf(in, "a"))
			expectShares(t, in, "after", c.want, 1000)
			expectShares(t, in, "later", c.want, 1000)
		})
	}
}

func TestMemberCannotRaiseItsShareOfConnections(t *testing.T) {
	in := newInputs(t, v1alpha1.MemberService)
	a := in.tenants["a"]
	a.groups[0].Spec.Targets = slices.Repeat(a.groups[0].Spec.Targets, 10)
	a.balancers[0].Spec.Ports = slices.Repeat(a.balancers[0].Spec.Ports, 2)

	expectShares(t, in, "more targets and ports", 1, 1)
}

func TestMembersChangeRulesOneAfterAnother(t *testing.T) {
	in := newInputs(t, v1alpha1.MemberIngress)
	expectShares(t, in, "before", 1000, 1000)

	addPath(hostOf(in, "a"))
	expectShares(t, in, "a has changed", 0, 1000)

	addPath(hostOf(in, "b"))
	expectShares(t, in, "both have changed", 1000, 1000)

	hostOf(in, "a").Rules = hostOf(in, "a").Rules[:1]
	expectShares(t, in, "a has gone back", 0, 1000)
}

func TestLoneMemberDoesNotChangeAgreedRules(t *testing.T) {
	in := newInputs(t, v1alpha1.MemberIngress)
	expectShares(t, in, "before", 1000, 1000)

	routes := in.tenants["b"].routes
	in.tenants["b"].routes = nil
	addPath(hostOf(in, "a"))
	expectShares(t, in, "b is missing", 1000, 0)

	in.tenants["b"].routes = routes
	expectShares(t, in, "b is back", 0, 1000)
}

func TestFirstMemberDoesNotSetTheRules(t *testing.T) {
	in := newInputs(t, v1alpha1.MemberIngress)
	in.service.Spec.Members[1].Weight = new(int32(99))
	addPath(hostOf(in, "a"))

	routes := in.tenants["b"].routes
	in.tenants["b"].routes = nil
	expectShares(t, in, "a is alone", 1000, 0)

	in.tenants["b"].routes = routes
	expectShares(t, in, "b has joined", 0, 99000)
}
