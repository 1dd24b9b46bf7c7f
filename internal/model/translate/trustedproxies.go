package translate

import (
	"errors"
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
)

var addressHeaderPattern = regexp.MustCompile(`^[a-z0-9-]+$`)

// reservedAddressHeaders cannot hold a plain address. It must not be modified.
var reservedAddressHeaders = []string{"connection", "content-length", "forwarded", "host", "transfer-encoding", "upgrade"}

// setsTrustedProxies reports whether a class, which may be nil, has any setting for proxies in front.
func setsTrustedProxies(class *v1alpha1.LoadBalancerClass) bool {
	if class == nil || class.Spec.Ingress == nil {
		return false
	}
	in := class.Spec.Ingress
	return len(in.TrustedProxies) > 0 || in.AcceptProxyProtocol || in.ClientAddressHeader != ""
}

// trustedProxies parses the class's list of upstream proxies, such as a CDN, that may state a client's IP address in
// an HTTP header or with the PROXY protocol. It returns nil if the class, which may be nil, trusts no proxy.
func trustedProxies(class *v1alpha1.LoadBalancerClass) (*lb.TrustedProxies, error) {
	if !setsTrustedProxies(class) {
		return nil, nil
	}
	in := class.Spec.Ingress
	if len(in.TrustedProxies) == 0 {
		return nil, errors.New("acceptProxyProtocol and clientAddressHeader need trustedProxies; list the ranges of the proxies")
	}

	ranges, err := parseSources(in.TrustedProxies)
	if err != nil {
		return nil, fmt.Errorf("in trustedProxies, %w; use a CIDR such as 192.0.2.0/24", err)
	}
	if ranges[ipv4] == nil || ranges[ipv6] == nil {
		return nil, errors.New("trustedProxies covers all addresses, so any client could choose its address; list only the ranges of the proxies")
	}

	header := strings.ToLower(in.ClientAddressHeader)
	switch {
	case header == "" || header == "x-forwarded-for":
		header = ""
	case !addressHeaderPattern.MatchString(header) || slices.Contains(reservedAddressHeaders, header):
		return nil, fmt.Errorf("clientAddressHeader cannot be %q; use a header that holds only an address, such as CF-Connecting-IP", in.ClientAddressHeader)
	}

	trusted := &lb.TrustedProxies{Ranges: ranges.forBothFamilies(), Header: header}
	if in.AcceptProxyProtocol {
		trusted.ProxyProtocolFrom = trusted.Ranges
	}
	return trusted, nil
}

// forBothFamilies flattens the allowed ranges of both IP families into one list, for a frontend behind a
// trusted proxy such as a CDN. That proxy can name a client of either family, whatever the frontend's own
// family is. It returns nil if all clients are allowed.
func (s sources) forBothFamilies() []netip.Prefix {
	if s[ipv4] == nil && s[ipv6] == nil {
		return nil
	}
	if s[ipv4] == nil {
		s[ipv4] = []netip.Prefix{netip.PrefixFrom(netip.IPv4Unspecified(), 0)}
	}
	if s[ipv6] == nil {
		s[ipv6] = []netip.Prefix{netip.PrefixFrom(netip.IPv6Unspecified(), 0)}
	}
	return slices.Concat(s[ipv4], s[ipv6])
}

// trustProxies applies the class's trusted proxies to an HTTP frontend with the given source ranges.
func (in *inputs) trustProxies(frontend *lb.Frontend, allowed sources) {
	frontend.TrustedProxies, _ = trustedProxies(in.class) // An error has rejected the port.
	if frontend.TrustedProxies != nil {
		frontend.Sources = allowed.forBothFamilies()
	}
}

// validateTrustedProxies does not reject the class, because its layer 4 ports are not affected.
func (f *validator) validateTrustedProxies(class *v1alpha1.LoadBalancerClass) {
	if _, err := trustedProxies(class); err != nil {
		f.degrade("spec.ingress", clusterv1.ReasonInvalid, "HTTP and HTTPS ports are not served: %v", err)
	}
}

// validatePortsBehindProxies rejects the HTTP ports if the class's trusted proxies are invalid. Their deny
// lists would otherwise see the address of a proxy.
func (f *validator) validatePortsBehindProxies(l *clusterv1.LoadBalancer, class *v1alpha1.LoadBalancerClass) {
	if _, err := trustedProxies(class); err == nil {
		return
	}
	for i, p := range Ports(l) {
		if httpMode(p) == "" {
			continue
		}
		port := f.forPort(p)
		port.reject(fmt.Sprintf("spec.ports[%d].mode", i), clusterv1.ReasonInvalid,
			"load balancer class %q has invalid trusted proxies; ask the hub administrator to correct its spec.ingress", class.Name)
		f.problems = append(f.problems, port.problems...)
	}
}
