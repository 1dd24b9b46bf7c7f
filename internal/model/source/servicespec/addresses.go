package servicespec

import (
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/model/source/lbaddress"
	"fairlead.dev/fairlead/internal/model/source/serviceclaim"
	"fairlead.dev/fairlead/internal/util/commalist"
	v1 "k8s.io/api/core/v1"
)

// MaxPublished is the limit of spec.publishedAddresses.
const MaxPublished = 8

// SetAddresses sets the pools, sharing settings and addresses that the Service requests. It also records the
// addresses that the Service showed before it had a LoadBalancer, so that it can keep them after a migration or
// a hub restore.
func (r *Request) SetAddresses(s *v1.Service, at serviceclaim.PublishMode, existing *clusterv1.LoadBalancer) {
	request := lbaddress.Request{Annotations: s.Annotations, OwnOnly: r.Fronts}
	for _, invalid := range request.SetPoolsAndSharing(&r.Spec) {
		r.AddWarning("metadata.annotations["+invalid.Key+"]", clusterv1.ReasonInvalid, invalid.Message)
	}

	named, field := requestedAddresses(s, at, changesAddress(s, at, existing))
	for _, text := range named {
		a, err := lbaddress.Parse(text)
		if err != nil {
			r.AddWarning(field, clusterv1.ReasonInvalid, err.Error())
			continue
		}
		r.Spec.Addresses = append(r.Spec.Addresses, a.String())
	}
	for _, a := range serviceclaim.PublishedIPs(s, at) {
		if len(r.Spec.PublishedAddresses) < MaxPublished && (existing == nil || slices.Contains(existing.Spec.PublishedAddresses, a)) {
			r.Spec.PublishedAddresses = append(r.Spec.PublishedAddresses, a)
		}
	}
}

// requestedAddresses returns the addresses that s requests and the field that they come from.
// MetalLB, kube-vip and Cilium annotations are ignored if they would change the current address, or
// if another load balancer also serves s.
func requestedAddresses(s *v1.Service, at serviceclaim.PublishMode, moves func(address string) bool) (addresses []string, field string) {
	fronts := at == serviceclaim.InAnnotation && s.Spec.Type == v1.ServiceTypeLoadBalancer
	addresses, key := lbaddress.Request{Annotations: s.Annotations, OwnOnly: fronts}.Addresses(moves)
	if len(addresses) > 0 {
		return addresses, "metadata.annotations[" + key + "]"
	}
	if fronts {
		return nil, ""
	}
	return commalist.Split(s.Spec.LoadBalancerIP), "spec.loadBalancerIP"
}

// changesAddress returns a function that reports whether a requested address differs from those that Fairlead
// already serves for the Service. The served addresses come from the LoadBalancer's spec, or from the Service
// itself if the LoadBalancer is missing. Callers use it to ignore a leftover annotation of another load
// balancer that would move the Service to another address.
func changesAddress(s *v1.Service, at serviceclaim.PublishMode, existing *clusterv1.LoadBalancer) func(address string) bool {
	var served []string
	switch {
	case existing != nil && len(existing.Status.Addresses)+len(serviceclaim.PublishedIngress(s, at)) > 0:
		served = existing.Spec.Addresses
	case serviceclaim.IsClaimed(s, at) && len(serviceclaim.PublishedIngress(s, at)) > 0:
		for _, i := range serviceclaim.PublishedIngress(s, at) {
			served = append(served, i.IP)
		}
	default:
		return func(string) bool { return false }
	}
	return lbaddress.NotAmong(served)
}
