package service

import (
	"fmt"
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/agent/serviceclaim"
	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/validation"
)

// maxRequests is the number of addresses, and of address pools, that a LoadBalancer can request.
const maxRequests = 8

// enforceLimits makes the spec fit the hub's schema, and reports what does not fit. The hub would
// otherwise reject the whole update and keep serving the previous spec.
func (w *Desired) enforceLimits(service *v1.Service) {
	s := &w.Spec
	tooLong := func(name string) bool { return len(name) > validation.DNS1123SubdomainMaxLength }
	if n := len(s.SourceRanges); n > clusterv1.MaxSourceRanges {
		s.SourceRanges = nil
		w.reject("spec.loadBalancerSourceRanges", fmt.Sprintf("all connections are blocked because there are %d source ranges; merge them into at most %d", n, clusterv1.MaxSourceRanges))
	}
	if tooLong(s.ClassName) {
		s.ClassName = ""
		w.reject("metadata.annotations", "the name of the load balancer class is longer than 253 characters; correct it")
	}
	if len(s.AddressPools) > maxRequests || slices.ContainsFunc(s.AddressPools, tooLong) {
		s.AddressPools = nil
		w.reject("metadata.annotations", fmt.Sprintf("the list of address pools is too long; name at most %d pools of up to 253 characters each", maxRequests))
	}
	if len(s.Addresses) > maxRequests {
		s.Addresses = s.Addresses[:maxRequests]
		_, field := requestedAddresses(service, serviceclaim.InStatus, func(string) bool { return false })
		w.Problems = append(w.Problems, Problem{Field: field, Reason: clusterv1.ReasonInvalid,
			Message: fmt.Sprintf("only the first %d requested addresses are considered; request one per IP family", maxRequests)})
	}
	if len(s.Ports) > clusterv1.MaxPorts {
		for _, p := range s.Ports[clusterv1.MaxPorts:] {
			w.Problems = append(w.Problems, Problem{Port: p.Port, Protocol: v1.Protocol(p.Protocol), Field: "spec.ports", Reason: clusterv1.ReasonNotSupported,
				Message: fmt.Sprintf("only the first %d ports of a Service are served; move the others to another Service", clusterv1.MaxPorts)})
		}
		s.Ports = s.Ports[:clusterv1.MaxPorts]
	}
}
