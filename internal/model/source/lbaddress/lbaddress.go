// Package lbaddress reads the annotations with which Services and Gateways request and share addresses. It also
// understands those of MetalLB, kube-vip and Cilium, so that migrated objects keep their addresses. Start reading at
// [Request].
package lbaddress

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/util/commalist"
	"k8s.io/apimachinery/pkg/util/validation"
)

// MaxRequests is the number of addresses, and of address pools, that a LoadBalancer can request.
const MaxRequests = 8

// ForeignAnnotations returns the annotations that request addresses from MetalLB, kube-vip and
// Cilium. Honoring them lets a migrated object keep its address. They never change the address of
// an object that Fairlead already serves, because they may not be meant for Fairlead.
func ForeignAnnotations() []string {
	return []string{
		"metallb.io/loadBalancerIPs", "metallb.universe.tf/loadBalancerIPs", "kube-vip.io/loadbalancerIPs",
		"lbipam.cilium.io/ips", "io.cilium/lb-ipam-ips",
	}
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

// foreignAnnotationPrefixes match the annotations of other load balancers and clouds.
var foreignAnnotationPrefixes = []string{
	"service.beta.kubernetes.io/", "service.kubernetes.io/ibm-", "service.kubernetes.io/qcloud-",
	"cloud.google.com/", "networking.gke.io/", "loadbalancer.openstack.org/", "load-balancer.hetzner.cloud/",
	"oci.oraclecloud.com/", "oci-network-load-balancer.oraclecloud.com/", "kubernetes.io/elb.", "yandex.cloud/",
	"metallb.io/", "metallb.universe.tf/", "kube-vip.io/", "lbipam.cilium.io/", "io.cilium/lb-ipam-",
	"purelb.io/", "loxilb.io/", "kubelb.k8c.io/",
}

// Annotations returns all annotations that this package reads.
func Annotations() []string {
	own := []string{v1alpha1.AnnotationAddresses}
	return slices.Concat(own, ForeignAnnotations(), poolAnnotations, sharingKeyAnnotations, sharingNamespacesAnnotations)
}

// IsForeign reports whether an annotation belongs to another load balancer or a cloud.
func IsForeign(key string) bool {
	return slices.ContainsFunc(foreignAnnotationPrefixes, func(prefix string) bool { return strings.HasPrefix(key, prefix) })
}

// Request holds the annotations of an object.
type Request struct {
	Annotations map[string]string
	// OwnOnly ignores the annotations of other load balancers, because one of them also serves the object.
	OwnOnly bool
}

// Invalid describes an annotation whose value was ignored.
type Invalid struct{ Key, Message string }

// first returns the first of keys that has a value. Fairlead's own comes first.
func (r Request) first(keys []string) (value, key string) {
	for _, key := range keys {
		value = strings.TrimSpace(r.Annotations[key])
		if value != "" || r.OwnOnly {
			return value, key
		}
	}
	return "", ""
}

// SetPoolsAndSharing copies from an object's annotations to spec which AddressPools may provide its address,
// and with which other LoadBalancers it may share one: those with the same sharing key and different ports. It
// returns the annotations that it ignored as invalid, for warnings.
func (r Request) SetPoolsAndSharing(spec *clusterv1.LoadBalancerSpec) (invalid []Invalid) {
	pools, _ := r.first(poolAnnotations)
	spec.AddressPools = commalist.Split(pools)

	if value, key := r.first(sharingKeyAnnotations); len(value) > 253 {
		invalid = append(invalid, Invalid{key, "the sharing key is too long and was ignored; use at most 253 characters"})
	} else {
		spec.SharingKey = value
	}

	value, key := r.first(sharingNamespacesAnnotations)
	isInvalid := func(name string) bool { return name != "*" && len(validation.IsDNS1123Label(name)) > 0 }
	if names := commalist.Split(value); len(names) > 64 || slices.ContainsFunc(names, isInvalid) {
		const message = `the value is invalid and was ignored; list up to 64 namespaces, separated by commas, or use "*"`
		invalid = append(invalid, Invalid{key, message})
	} else {
		spec.SharingNamespaces = names
	}
	return invalid
}

// CheckPools returns an error if the hub would reject a list of pools.
func CheckPools(pools []string) error {
	tooLong := func(name string) bool { return len(name) > validation.DNS1123SubdomainMaxLength }
	if len(pools) > MaxRequests || slices.ContainsFunc(pools, tooLong) {
		return fmt.Errorf("the list of address pools is too long; name at most %d pools of up to 253 characters each", MaxRequests)
	}
	return nil
}

// Addresses returns the IP addresses that an object requests, and the annotation that names them. Fairlead's own
// annotation wins over those of other load balancers. From the latter, it omits the addresses for which moves is
// true: those that would change the address of an object that Fairlead already serves.
func (r Request) Addresses(moves func(address string) bool) (addresses []string, key string) {
	addresses = commalist.Split(r.Annotations[v1alpha1.AnnotationAddresses])
	if len(addresses) > 0 || r.OwnOnly {
		return addresses, v1alpha1.AnnotationAddresses
	}
	for _, key := range ForeignAnnotations() {
		addresses = slices.DeleteFunc(commalist.Split(r.Annotations[key]), moves)
		if len(addresses) > 0 {
			return addresses, key
		}
	}
	return nil, ""
}

// Parse parses a requested address.
func Parse(text string) (netip.Addr, error) {
	a, err := netip.ParseAddr(text)
	if err != nil || a.Zone() != "" || a.IsUnspecified() {
		return netip.Addr{}, fmt.Errorf("%q is not a valid host IP address and was ignored; use an address such as 192.0.2.7", text)
	}
	return a.Unmap(), nil
}

// NotAmong returns a function that reports whether a text is a valid address other than the given ones.
func NotAmong(addresses []string) func(text string) bool {
	return func(text string) bool {
		a, err := Parse(text)
		return err == nil && !slices.Contains(addresses, a.String())
	}
}
