package service

import (
	"fmt"
	"net/netip"
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// foreignAddressAnnotations are the annotations that request addresses from MetalLB, kube-vip and
// Cilium. Honoring them lets a migrated Service keep its address. They never change the address of
// a Service that Fairlead already serves, because they may not be meant for Fairlead.
var foreignAddressAnnotations = []string{
	"metallb.io/loadBalancerIPs", "metallb.universe.tf/loadBalancerIPs", "kube-vip.io/loadbalancerIPs",
	"lbipam.cilium.io/ips", "io.cilium/lb-ipam-ips",
}

// setAddresses sets the addresses that the Service requests. If it requests none but already has an
// address, a new LoadBalancer asks for that one, because clients may still use it. If the hub
// cannot allocate that address, any address is accepted.
func (w *Desired) setAddresses(s *v1.Service, at PublishMode, existing *clusterv1.LoadBalancer) {
	named, field := requestedAddresses(s, at, changesAddress(s, at, existing))
	for _, text := range named {
		a, err := netip.ParseAddr(text)
		if err != nil || a.Zone() != "" || a.IsUnspecified() {
			w.Problems = append(w.Problems, Problem{Field: field, Reason: clusterv1.ReasonInvalid,
				Message: fmt.Sprintf("%q is not a valid host IP address and was ignored; use an address such as 192.0.2.7", text)})
			continue
		}
		w.Spec.Addresses = append(w.Spec.Addresses, a.Unmap().String())
	}
	if len(named) > 0 {
		return
	}
	for _, i := range PublishedIngress(s, at) {
		a, err := netip.ParseAddr(i.IP)
		if err != nil || !w.hasFamily(a) {
			continue
		}
		if existing == nil || slices.Contains(existing.Spec.Addresses, a.String()) && !AddressRequestRejected(existing) {
			w.Spec.Addresses = append(w.Spec.Addresses, a.String())
		}
	}
}

// requestedAddresses returns the addresses that s requests and the field that they come from.
// MetalLB, kube-vip and Cilium annotations are ignored if they would change the current address, or
// if another load balancer also serves s.
func requestedAddresses(s *v1.Service, at PublishMode, moves func(address string) bool) (addresses []string, field string) {
	if addresses = splitList(s.Annotations[v1alpha1.AnnotationAddresses]); len(addresses) > 0 {
		return addresses, "metadata.annotations[" + v1alpha1.AnnotationAddresses + "]"
	}
	if at == InAnnotation && s.Spec.Type == v1.ServiceTypeLoadBalancer {
		return nil, ""
	}
	for _, key := range foreignAddressAnnotations {
		if addresses = slices.DeleteFunc(splitList(s.Annotations[key]), moves); len(addresses) > 0 {
			return addresses, "metadata.annotations[" + key + "]"
		}
	}
	return splitList(s.Spec.LoadBalancerIP), "spec.loadBalancerIP"
}

// changesAddress returns a function that reports whether a requested address differs from those
// that Fairlead already serves for the Service. The served addresses come from the LoadBalancer's
// spec, or from the Service itself if the LoadBalancer is missing.
func changesAddress(s *v1.Service, at PublishMode, existing *clusterv1.LoadBalancer) func(address string) bool {
	var served []string
	switch {
	case existing != nil:
		served = existing.Spec.Addresses
	case IsClaimed(s, at) && len(PublishedIngress(s, at)) > 0:
		for _, i := range PublishedIngress(s, at) {
			served = append(served, i.IP)
		}
	default:
		return func(string) bool { return false }
	}
	return func(address string) bool {
		a, err := netip.ParseAddr(address)
		return err == nil && !a.IsUnspecified() && !slices.Contains(served, a.Unmap().String())
	}
}

func (w *Desired) hasFamily(a netip.Addr) bool {
	family := clusterv1.IPv6
	if a.Unmap().Is4() {
		family = clusterv1.IPv4
	}
	return len(w.Spec.IPFamilies) == 0 || slices.Contains(w.Spec.IPFamilies, family)
}

// AddressRequestDropped reports whether the existing LoadBalancer requests an address that the hub
// rejected, and the desired spec no longer requests any.
func AddressRequestDropped(want Desired, existing *clusterv1.LoadBalancer) bool {
	return existing != nil && len(want.Spec.Addresses) == 0 && len(existing.Spec.Addresses) > 0 && AddressRequestRejected(existing)
}

// AddressRequestRejected reports whether the hub cannot allocate at least one address that l
// requests.
func AddressRequestRejected(l *clusterv1.LoadBalancer) bool {
	refused := func(kind string, status metav1.ConditionStatus) bool {
		c := meta.FindStatusCondition(l.Status.Conditions, kind)
		if c == nil || c.Status != status || c.ObservedGeneration != l.Generation {
			return false
		}
		switch c.Reason {
		case clusterv1.ReasonAddressInUse, clusterv1.ReasonAddressNotInPool, clusterv1.ReasonAddressNotRequestable, clusterv1.ReasonPoolNotAllowed:
			return true
		}
		return false
	}
	return refused(clusterv1.ConditionAddressAllocated, metav1.ConditionFalse) || refused(clusterv1.ConditionDegraded, metav1.ConditionTrue)
}
