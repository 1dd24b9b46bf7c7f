package provider

import (
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/diag"
	"fairlead.dev/fairlead/provider/contract"
)

func TestGate(t *testing.T) {
	a, b := clusterv1.Endpoint{Host: "a.example", Port: 443}, clusterv1.Endpoint{Host: "192.0.2.7", Port: 6443}
	for name, tc := range map[string]struct {
		said said
		// These are the expected reasons of the two Problems in the decision.
		wait, differs string
		push          bool
		endpoint      clusterv1.Endpoint
	}{
		"no endpoint":                          {},
		"partial endpoint is ignored":          {said: said{loadBalancer: clusterv1.Endpoint{Host: "a.example"}, own: b}, endpoint: b},
		"set on object":                        {said: said{own: a}, endpoint: a},
		"set on LoadBalancer":                  {said: said{loadBalancer: a}, push: true, endpoint: a},
		"LoadBalancer overrides object":        {said: said{loadBalancer: a, own: b}, push: true, endpoint: a},
		"LoadBalancer matches object":          {said: said{loadBalancer: a, own: a}, endpoint: a},
		"hosts are case-insensitive":           {said: said{loadBalancer: a, own: clusterv1.Endpoint{Host: "A.example", Port: 443}}, endpoint: clusterv1.Endpoint{Host: "A.example", Port: 443}},
		"Cluster endpoint not propagated":      {said: said{cluster: a, controlPlane: true}, wait: contract.ReasonEndpointNotPropagated},
		"not propagated, object matches":       {said: said{cluster: a, own: a, controlPlane: true}, wait: contract.ReasonEndpointNotPropagated},
		"Cluster conflicts":                    {said: said{cluster: a, loadBalancer: b, controlPlane: true}, wait: contract.ReasonEndpointConflict},
		"Cluster matches":                      {said: said{cluster: a, loadBalancer: a, controlPlane: true}, push: true, endpoint: a},
		"workload ignores Cluster":             {said: said{cluster: a, loadBalancer: b}, push: true, endpoint: b},
		"exists, Cluster differs":              {said: said{cluster: a, loadBalancer: b, own: b, controlPlane: true, exists: true}, endpoint: b},
		"exists, LoadBalancer differs":         {said: said{loadBalancer: a, own: b, exists: true}, differs: contract.ReasonEndpointMismatch, endpoint: b},
		"exists, cleared endpoint is restored": {said: said{loadBalancer: a, exists: true}, push: true, endpoint: a},
	} {
		t.Run(name, func(t *testing.T) {
			got := gate(tc.said)
			if r := reasonOf(got.wait); r != tc.wait {
				t.Errorf("wait = %q, want %q", r, tc.wait)
			}
			if r := reasonOf(got.differs); r != tc.differs {
				t.Errorf("endpointMismatch = %q, want %q", r, tc.differs)
			}
			if (got.push != nil) != tc.push || tc.push && *got.push != tc.endpoint {
				t.Errorf("unexpected push: %v", got.push)
			}
			if got.endpoint != tc.endpoint {
				t.Errorf("endpoint = %v, want %v", got.endpoint, tc.endpoint)
			}
		})
	}
}

func reasonOf(p *diag.Problem) string {
	if p == nil {
		return ""
	}
	return p.Reason
}
