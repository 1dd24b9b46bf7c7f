package service

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/commalist"
	"fairlead.dev/fairlead/internal/agent/serviceclaim"
	"fairlead.dev/fairlead/internal/kube/conditions"
	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/validation"
)

// foreignAddressAnnotations are the annotations that request addresses from MetalLB, kube-vip and
// Cilium. Honoring them lets a migrated Service keep its address. They never change the address of
// a Service that Fairlead already serves, because they may not be meant for Fairlead.
var foreignAddressAnnotations = []string{
	"metallb.io/loadBalancerIPs", "metallb.universe.tf/loadBalancerIPs", "kube-vip.io/loadbalancerIPs",
	"lbipam.cilium.io/ips", "io.cilium/lb-ipam-ips",
}

// These annotations select pools and shared addresses, in order of precedence.
var (
	poolAnnotations       = []string{v1alpha1.AnnotationAddressPool, "metallb.io/address-pool", "metallb.universe.tf/address-pool"}
	sharingKeyAnnotations = []string{
		v1alpha1.AnnotationSharingKey, "metallb.io/allow-shared-ip", "metallb.universe.tf/allow-shared-ip",
		"lbipam.cilium.io/sharing-key", "io.cilium/lb-ipam-sharing-key",
	}
	sharingNamespacesAnnotations = []string{
		v1alpha1.AnnotationSharingNamespaces, "lbipam.cilium.io/sharing-cross-namespace", "io.cilium/lb-ipam-sharing-cross-namespace",
	}
)

// firstAnnotation returns the value and path of the first of keys that s sets. If another load
// balancer also serves s, only Fairlead's key applies.
func (w *Desired) firstAnnotation(s *v1.Service, keys []string) (value, field string) {
	for _, key := range keys {
		value = strings.TrimSpace(s.Annotations[key])
		if value != "" || w.Fronts {
			return value, "metadata.annotations[" + key + "]"
		}
	}
	return "", ""
}

func (w *Desired) setPoolsAndSharing(s *v1.Service) {
	pools, _ := w.firstAnnotation(s, poolAnnotations)
	w.Spec.AddressPools = commalist.Split(pools)
	if key, field := w.firstAnnotation(s, sharingKeyAnnotations); len(key) > 253 {
		w.Problems = append(w.Problems, Problem{
			Field:   field,
			Reason:  clusterv1.ReasonInvalid,
			Message: "the sharing key is too long and was ignored; use at most 253 characters",
		})
	} else {
		w.Spec.SharingKey = key
	}
	text, field := w.firstAnnotation(s, sharingNamespacesAnnotations)
	isInvalid := func(name string) bool { return name != "*" && len(validation.IsDNS1123Label(name)) > 0 }
	if names := commalist.Split(text); len(names) > 64 || slices.ContainsFunc(names, isInvalid) {
		w.Problems = append(w.Problems, Problem{
			Field:   field,
			Reason:  clusterv1.ReasonInvalid,
			Message: `the value is invalid and was ignored; list up to 64 namespaces, separated by commas, or use "*"`,
		})
	} else {
		w.Spec.SharingNamespaces = names
	}
}

// setAddresses sets the addresses that the Service requests, and those that it showed before it had
// a LoadBalancer.
func (w *Desired) setAddresses(s *v1.Service, at serviceclaim.PublishMode, existing *clusterv1.LoadBalancer) {
	w.setPoolsAndSharing(s)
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
	for _, a := range serviceclaim.PublishedIPs(s, at) {
		if len(w.Spec.PublishedAddresses) < maxPublished && (existing == nil || slices.Contains(existing.Spec.PublishedAddresses, a)) {
			w.Spec.PublishedAddresses = append(w.Spec.PublishedAddresses, a)
		}
	}
}

// requestedAddresses returns the addresses that s requests and the field that they come from.
// MetalLB, kube-vip and Cilium annotations are ignored if they would change the current address, or
// if another load balancer also serves s.
func requestedAddresses(s *v1.Service, at serviceclaim.PublishMode, moves func(address string) bool) (addresses []string, field string) {
	addresses = commalist.Split(s.Annotations[v1alpha1.AnnotationAddresses])
	if len(addresses) > 0 {
		return addresses, "metadata.annotations[" + v1alpha1.AnnotationAddresses + "]"
	}
	if at == serviceclaim.InAnnotation && s.Spec.Type == v1.ServiceTypeLoadBalancer {
		return nil, ""
	}
	for _, key := range foreignAddressAnnotations {
		addresses = slices.DeleteFunc(commalist.Split(s.Annotations[key]), moves)
		if len(addresses) > 0 {
			return addresses, "metadata.annotations[" + key + "]"
		}
	}
	return commalist.Split(s.Spec.LoadBalancerIP), "spec.loadBalancerIP"
}

// changesAddress returns a function that reports whether a requested address differs from those
// that Fairlead already serves for the Service. The served addresses come from the LoadBalancer's
// spec, or from the Service itself if the LoadBalancer is missing.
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
	return func(address string) bool {
		a, err := netip.ParseAddr(address)
		return err == nil && !a.IsUnspecified() && !slices.Contains(served, a.Unmap().String())
	}
}

// lostAddress reports whether ip, which the Service of l shows, leads or may soon lead to another
// Service. l may be nil.
func lostAddress(l *clusterv1.LoadBalancer, ip string) bool {
	if l == nil || slices.ContainsFunc(l.Status.Addresses, func(a clusterv1.LoadBalancerAddress) bool { return a.Value == ip }) {
		return false
	}

	programmed := conditions.Current(l.Status.Conditions, clusterv1.ConditionProgrammed, l.Generation)
	settled := programmed != nil && !clusterv1.IsTransient(programmed.Reason) && programmed.Reason != clusterv1.ReasonDeleting
	if settled && len(l.Status.Addresses) > 0 {
		return true // The LoadBalancer moved, but its new address is not served.
	}

	c := conditions.Current(l.Status.Conditions, clusterv1.ConditionAddressAllocated, l.Generation)
	return c != nil && c.Reason == clusterv1.ReasonAddressLost
}
