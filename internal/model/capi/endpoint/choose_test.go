package endpoint

import "testing"

func TestChoose(t *testing.T) {
	front := func(name string, spec, granted HostPort) LoadBalancer {
		return LoadBalancer{Name: name, Spec: spec, Allocated: granted}
	}
	internal, external := front("internal", HostPort{}, vip), front("external", elb, HostPort{})
	for name, c := range map[string]struct {
		all     []LoadBalancer
		named   string
		cluster HostPort
		want    string
		problem string
	}{
		"none":                                  {nil, "", HostPort{}, "", ""},
		"none, though one is named":             {nil, "api", HostPort{}, "", ""},
		"one":                                   {[]LoadBalancer{internal}, "", HostPort{}, "internal", ""},
		"one, Cluster has a different endpoint": {[]LoadBalancer{internal}, "", test, "internal", ""},
		"one, and another is named":             {[]LoadBalancer{internal}, "api", HostPort{}, "", ReasonNotPrimary},
		"the one that is named":                 {[]LoadBalancer{internal, external}, "external", vip, "external", ""},
		"two, and none is named":                {[]LoadBalancer{internal, external}, "", HostPort{}, "", ReasonNoPrimary},
		"two, Cluster endpoint matches the allocated address": {[]LoadBalancer{internal, external}, "", vip, "internal", ""},
		"two, Cluster endpoint matches spec.endpoint":         {[]LoadBalancer{internal, external}, "", elb, "external", ""},
		"two, neither matches":                                {[]LoadBalancer{internal, external}, "", test, "", ReasonNoPrimary},
		"two, both match":                                     {[]LoadBalancer{internal, front("b", vip, HostPort{})}, "", vip, "", ReasonNoPrimary},
	} {
		got, problem := Choose(c.all, c.named, c.cluster)
		chosen, reason := "", ""
		if got != nil {
			chosen = got.Name
		}
		if problem != nil {
			reason = problem.Reason
		}
		assertEqual(t, name, chosen, c.want)
		assertEqual(t, name+": the problem", reason, c.problem)
	}
}
