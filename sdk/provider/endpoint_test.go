package provider

import (
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/sdk/contract"
)

func TestResolveEndpoint(t *testing.T) {
	a, b := clusterv1.Endpoint{Host: "a.example", Port: 443}, clusterv1.Endpoint{Host: "192.0.2.7", Port: 6443}
	for name, tc := range map[string]struct {
		sources                endpointSources
		wait, endpointMismatch string
		push                   bool
		endpoint               clusterv1.Endpoint
	}{
		"no endpoint":                          {},
		"partial endpoint is ignored":          {sources: endpointSources{loadBalancer: clusterv1.Endpoint{Host: "a.example"}, object: b}, endpoint: b},
		"set on object":                        {sources: endpointSources{object: a}, endpoint: a},
		"set on LoadBalancer":                  {sources: endpointSources{loadBalancer: a}, push: true, endpoint: a},
		"LoadBalancer overrides object":        {sources: endpointSources{loadBalancer: a, object: b}, push: true, endpoint: a},
		"LoadBalancer matches object":          {sources: endpointSources{loadBalancer: a, object: a}, endpoint: a},
		"hosts are case-insensitive":           {sources: endpointSources{loadBalancer: a, object: clusterv1.Endpoint{Host: "A.example", Port: 443}}, endpoint: clusterv1.Endpoint{Host: "A.example", Port: 443}},
		"Cluster endpoint not propagated":      {sources: endpointSources{cluster: a, controlPlane: true}, wait: contract.ReasonEndpointNotPropagated},
		"not propagated, object matches":       {sources: endpointSources{cluster: a, object: a, controlPlane: true}, wait: contract.ReasonEndpointNotPropagated},
		"Cluster conflicts":                    {sources: endpointSources{cluster: a, loadBalancer: b, controlPlane: true}, wait: contract.ReasonEndpointConflict},
		"Cluster matches":                      {sources: endpointSources{cluster: a, loadBalancer: a, controlPlane: true}, push: true, endpoint: a},
		"workload ignores Cluster":             {sources: endpointSources{cluster: a, loadBalancer: b}, push: true, endpoint: b},
		"exists, Cluster differs":              {sources: endpointSources{cluster: a, loadBalancer: b, object: b, controlPlane: true, exists: true}, endpoint: b},
		"exists, LoadBalancer differs":         {sources: endpointSources{loadBalancer: a, object: b, exists: true}, endpointMismatch: contract.ReasonEndpointMismatch, endpoint: b},
		"exists, cleared endpoint is restored": {sources: endpointSources{loadBalancer: a, exists: true}, push: true, endpoint: a},
	} {
		t.Run(name, func(t *testing.T) {
			got := resolveEndpoint(tc.sources)
			if r := reasonOf(got.wait); r != tc.wait {
				t.Errorf("wait = %q, want %q", r, tc.wait)
			}
			if r := reasonOf(got.endpointMismatch); r != tc.endpointMismatch {
				t.Errorf("endpointMismatch = %q, want %q", r, tc.endpointMismatch)
			}
			if (got.endpointToWrite != nil) != tc.push || tc.push && *got.endpointToWrite != tc.endpoint {
				t.Errorf("unexpected push: %v", got.endpointToWrite)
			}
			if got.endpoint != tc.endpoint {
				t.Errorf("endpoint = %v, want %v", got.endpoint, tc.endpoint)
			}
		})
	}
}

func reasonOf(p *diagnostic.Problem) string {
	if p == nil {
		return ""
	}
	return p.Reason
}
