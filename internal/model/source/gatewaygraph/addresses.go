package gatewaygraph

import (
	"net/netip"
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/source/lbaddress"
	"fairlead.dev/fairlead/internal/util/commalist"
	"k8s.io/utils/ptr"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

// setAddresses copies the addresses, pools and sharing that the Gateway requests to the spec of its
// LoadBalancer. spec.addresses wins over the annotations. A returned problem rejects the Gateway, whereas
// g.invalidAnnotations collects values that are only ignored.
func (g *Gateway) setAddresses(annotations map[string]string) *diagnostic.Problem {
	request := lbaddress.Request{Annotations: annotations}
	g.invalidAnnotations = request.SetPoolsAndSharing(&g.LoadBalancer)
	if err := lbaddress.CheckPools(g.LoadBalancer.AddressPools); err != nil {
		return diagnostic.Problemf(gwv1.GatewayReasonInvalidParameters, "%v", err)
	}
	if problem := g.requestSpecAddresses(); problem != nil || len(g.LoadBalancer.Addresses) > 0 {
		return problem
	}

	addresses, key := request.Addresses(g.wouldMove)
	for _, text := range addresses {
		ip, err := lbaddress.Parse(text)
		if err != nil {
			g.invalidAnnotations = append(g.invalidAnnotations, lbaddress.Invalid{Key: key, Message: err.Error()})
			continue
		}
		g.requestAddress(ip, "the annotation "+key)
	}
	if len(g.LoadBalancer.Addresses) > 1 {
		g.LoadBalancer.IPFamilyPolicy = clusterv1.RequireDualStack
	}
	return nil
}

// wouldMove reports whether a request could replace an address that clients use.
func (g *Gateway) wouldMove(address string) bool {
	if g.Current == nil {
		published := g.PublishedAddresses()
		return len(published) > 0 && lbaddress.NotAmong(published)(address)
	}
	isServed := len(g.Current.Status.Addresses)+len(g.Current.Spec.PublishedAddresses) > 0
	return isServed && lbaddress.NotAmong(g.Current.Spec.Addresses)(address)
}

// overruledAddressAnnotations returns the keys of the annotations that name an address which the Gateway neither has
// nor requests, for example because spec.addresses takes precedence. The Gateway's status reports them as ignored.
func (g *Gateway) overruledAddressAnnotations() (keys []string) {
	inUse := slices.Clone(g.LoadBalancer.Addresses)
	for _, address := range g.AssignedAddresses() {
		inUse = append(inUse, address.Value)
	}
	for _, key := range append(lbaddress.ForeignAnnotations(), v1alpha1.AnnotationAddresses) {
		if slices.ContainsFunc(commalist.Split(g.allAnnotations[key]), lbaddress.NotAmong(inUse)) {
			keys = append(keys, key)
		}
	}
	return keys
}

// requestSpecAddresses requests the addresses in spec.addresses. An entry without a value stands for any address.
func (g *Gateway) requestSpecAddresses() *diagnostic.Problem {
	for _, address := range g.spec.Addresses {
		if ptr.Deref(address.Type, gwv1.IPAddressType) != gwv1.IPAddressType {
			return diagnostic.Problemf(gwv1.GatewayReasonUnsupportedAddress, "spec.addresses has the type %s; use IPAddress", *address.Type)
		}
		if address.Value == "" {
			continue
		}
		ip, err := netip.ParseAddr(address.Value)
		if err != nil {
			return diagnostic.Problemf(gwv1.GatewayReasonUnsupportedAddress, "%q in spec.addresses is not an IP address; correct it", address.Value)
		}
		g.requestAddress(ip, "spec.addresses")
	}

	if len(g.spec.Addresses) > 1 && g.UnusableAddress == nil {
		g.LoadBalancer.IPFamilyPolicy = clusterv1.RequireDualStack
	}
	return nil
}

// requestAddress adds ip to the addresses that the Gateway's LoadBalancer requests. A second address of the same IP
// family is reported as unusable instead. field names the setting that ip comes from, for that message.
func (g *Gateway) requestAddress(ip netip.Addr, field string) {
	family := clusterv1.IPv4
	if ip.Is6() {
		family = clusterv1.IPv6
	}
	if slices.Contains(g.LoadBalancer.IPFamilies, family) {
		g.UnusableAddress = diagnostic.Problemf(gwv1.GatewayReasonAddressNotUsable,
			"address %s is not used because a Gateway has one address per IP family; remove one from %s", ip, field)
		return
	}
	g.LoadBalancer.Addresses = append(g.LoadBalancer.Addresses, ip.String())
	g.LoadBalancer.IPFamilies = append(g.LoadBalancer.IPFamilies, family)
}
