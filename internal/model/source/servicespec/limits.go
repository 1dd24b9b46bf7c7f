package servicespec

import (
	"fmt"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/model/source/lbaddress"
	"fairlead.dev/fairlead/internal/model/source/serviceclaim"
	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/validation"
)

// enforceLimits makes the spec fit the hub's schema, and reports what does not fit. The hub would
// otherwise reject the whole update and keep serving the previous spec.
func (r *Request) enforceLimits(service *v1.Service) {
	s := &r.Spec
	if n := len(s.SourceRanges); n > clusterv1.MaxSourceRanges {
		s.SourceRanges = nil
		r.reject("spec.loadBalancerSourceRanges", fmt.Sprintf("all connections are blocked because there are %d source ranges; merge them into at most %d", n, clusterv1.MaxSourceRanges))
	}
	if len(s.ClassName) > validation.DNS1123SubdomainMaxLength {
		s.ClassName = ""
		r.reject("metadata.annotations", "the name of the load balancer class is longer than 253 characters; correct it")
	}
	if err := lbaddress.CheckPools(s.AddressPools); err != nil {
		s.AddressPools = nil
		r.reject("metadata.annotations", err.Error())
	}
	if len(s.Addresses) > lbaddress.MaxRequests {
		s.Addresses = s.Addresses[:lbaddress.MaxRequests]
		_, field := requestedAddresses(service, serviceclaim.InStatus, func(string) bool { return false })
		r.Problems = append(r.Problems, Problem{Field: field, Reason: clusterv1.ReasonInvalid,
			Message: fmt.Sprintf("only the first %d requested addresses are considered; request one per IP family", lbaddress.MaxRequests)})
	}
	if len(s.Ports) > clusterv1.MaxPorts {
		for _, p := range s.Ports[clusterv1.MaxPorts:] {
			r.Problems = append(r.Problems, Problem{Port: p.Port, Protocol: v1.Protocol(p.Protocol), Field: "spec.ports", Reason: clusterv1.ReasonNotSupported,
				Message: fmt.Sprintf("only the first %d ports of a Service are served; move the others to another Service", clusterv1.MaxPorts)})
		}
		s.Ports = s.Ports[:clusterv1.MaxPorts]
	}
}
