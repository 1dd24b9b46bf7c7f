package dns

import (
	"cmp"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/util/validation"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// claim is the request of a LoadBalancer or Route to have a name published.
type claim struct {
	v1alpha1.DNSRecordSpec
	object   client.Object
	priority int
	// invalidPriority is true if the priority annotation is not an integer. The priority is then 0.
	invalidPriority bool
	// serving is true if connections to the targets should work.
	serving bool
	// internal is true for a Route in the internal class of its Tenant.
	internal bool
}

// recordName returns the name of the DNSRecord for a host. Object names cannot contain "*".
func recordName(host string) string { return strings.Replace(host, "*", "any--name", 1) }

// dnsName returns host in lower case, or "" if it is not a DNS name.
func dnsName(host string) string {
	host = strings.ToLower(strings.TrimSuffix(host, "."))
	if _, err := netip.ParseAddr(host); err == nil || len(validation.IsDNS1123Subdomain(recordName(host))) > 0 || strings.LastIndex(host, "*") > 0 {
		return ""
	}
	// Kubernetes accepts longer labels, but a DNS server can neither add nor remove them.
	if slices.ContainsFunc(strings.Split(host, "."), func(label string) bool { return len(label) > validation.DNS1123LabelMaxLength }) {
		return ""
	}
	return host
}

func endpointName(l *clusterv1.LoadBalancer) string {
	if l.Spec.Endpoint == nil {
		return ""
	}
	return dnsName(l.Spec.Endpoint.Host)
}

// claimsOf returns a claim for each DNS name of an object: the endpoint and alternate endpoints of a
// LoadBalancer, or the hostnames of a Route. It skips a name that would point to itself.
func claimsOf(o client.Object) (out []claim) {
	c := claim{object: o}
	c.Source = v1alpha1.DNSSource{Namespace: o.GetNamespace(), Name: o.GetName()}
	add := func(host string) {
		c.Host = dnsName(host)
		if c.Host != "" && !slices.Contains(c.Targets, c.Host) {
			out = append(out, c)
		}
	}
	switch o := o.(type) {
	case *clusterv1.LoadBalancer:
		c.Source.Kind, c.Targets, c.serving = "LoadBalancer", targets(addresses(o)), isServing(o)
		if priority, err := strconv.Atoi(cmp.Or(o.Annotations[v1alpha1.AnnotationDNSPriority], "0")); err == nil {
			c.priority = priority
		} else {
			c.invalidPriority = true
		}
		add(endpointName(o))
		for _, e := range o.Spec.AlternateEndpoints {
			c.Alternate = true
			add(e.Host)
		}
	case *v1alpha1.Route:
		c.Source.Kind, c.Targets, c.serving = "Route", targets(o.Status.Addresses), true
		if namespace := v1alpha1.OriginOf(o).Namespace; len(namespace) <= validation.DNS1123LabelMaxLength {
			c.Source.OriginNamespace = namespace
		}
		for _, v := range o.Spec.VirtualHosts {
			for _, host := range v.Hostnames {
				add(host)
			}
		}
	}
	return out
}

func addresses(l *clusterv1.LoadBalancer) (out []string) {
	for _, a := range l.Status.Addresses {
		out = append(out, a.Value)
	}
	return out
}

// targets returns the IP addresses among addresses or, if there are none, the first hostname. They are the
// values of a DNS record, and unrelated to the targets of a load balancer.
func targets(addresses []string) (ips []string) {
	var hostname string
	for _, s := range addresses {
		if a, err := netip.ParseAddr(s); err == nil {
			ips = append(ips, a.Unmap().String())
		}
		hostname = cmp.Or(hostname, dnsName(s))
	}
	if len(ips) == 0 && hostname != "" {
		return []string{hostname}
	}
	slices.Sort(ips)
	return slices.Compact(ips)
}

func isServing(l *clusterv1.LoadBalancer) bool {
	degraded := meta.FindStatusCondition(l.Status.Conditions, clusterv1.ConditionDegraded)
	return meta.IsStatusConditionTrue(l.Status.Conditions, clusterv1.ConditionReady) && (degraded == nil || !clusterv1.IsTrafficFailure(degraded.Reason)) &&
		(len(l.Status.ActiveTargets) > 0 || strings.HasPrefix(l.Status.TargetKind, "TargetGroup"))
}

// allows reports whether a namespace may publish host in a zone.
func allows(zone *v1alpha1.DNSZone, namespace, host string) bool {
	return slices.ContainsFunc(zone.Spec.Allow, func(g v1alpha1.DNSGrant) bool {
		return (slices.Contains(g.Namespaces, "*") || slices.Contains(g.Namespaces, namespace)) && slices.ContainsFunc(g.Names, func(pattern string) bool {
			suffix, wildcard := strings.CutPrefix(strings.ReplaceAll(pattern, "{namespace}", namespace), "*")
			return host == suffix || wildcard && strings.HasSuffix(host, suffix)
		})
	})
}

// choose decides which claim gets a name, and returns the record for it, or nil if there should be none.
// claims holds the claims that the zone allows, and current is the existing record or nil.
//
// The object that has the record keeps it. If that object no longer claims the name, the oldest claim with an
// address wins, and claims from the record's namespace come first. In both cases, a serving claim with a
// higher priority in the winner's namespace then takes the name over.
func choose(claims []claim, current *v1alpha1.DNSRecordSpec) *v1alpha1.DNSRecordSpec {
	var holder *claim
	var candidates []claim
	for _, c := range claims {
		if current != nil && c.Source == current.Source && c.Host == current.Host && holder == nil {
			if len(c.Targets) == 0 && c.Source.Kind == "LoadBalancer" {
				c.Targets = current.Targets // A gap in the status must not remove an API server's name.
			}
			if len(c.Targets) > 0 {
				holder = &c
			}
		} else if len(c.Targets) > 0 {
			candidates = append(candidates, c)
		}
	}
	slices.SortStableFunc(candidates, func(a, b claim) int {
		return cmp.Or(a.object.GetCreationTimestamp().Compare(b.object.GetCreationTimestamp().Time), strings.Compare(a.Source.Namespace, b.Source.Namespace), strings.Compare(a.Source.Name, b.Source.Name))
	})
	if holder == nil && len(candidates) > 0 {
		holder = &candidates[max(0, slices.IndexFunc(candidates, func(c claim) bool { return current != nil && c.Source.Namespace == current.Source.Namespace }))]
	}
	if holder == nil {
		return nil
	}
	for _, c := range candidates {
		if c.Source.Namespace == holder.Source.Namespace && c.serving && c.priority > holder.priority {
			holder = &c
		}
	}
	return &holder.DNSRecordSpec
}
