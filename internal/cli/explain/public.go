package explain

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"unicode"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/cli/inspect"
	"fairlead.dev/fairlead/internal/cli/output"
	"fairlead.dev/fairlead/internal/model/ipam"
	"k8s.io/apimachinery/pkg/util/validation"
)

// IsHostname reports whether s is a qualified DNS name, as opposed to a mistyped IP address.
func IsHostname(s string) bool {
	dot := strings.LastIndex(s, ".")
	return dot > 0 && len(validation.IsDNS1123Subdomain(s)) == 0 && unicode.IsLetter(rune(s[dot+1]))
}

// PublicHostname implements "explain address" for the hostname of a load balancer, such as a cloud's, rather
// than a host of a Route. If the name leads to an address from a pool, it explains that address. Otherwise it
// reports on the LoadBalancer whose status has the name.
func PublicHostname(o *inspect.Objects, name string) Explanation {
	if a, ok := allocatedBehind(o, name); ok {
		return explainAddress(o, name, a)
	}

	e := Explanation{Kind: kindAddress, Subject: "Address " + name, Now: o.Now}
	e.Stages = []output.Stage{{
		Name: "owner", State: output.Broken,
		Message: "no LoadBalancer that you can read has this hostname", Fix: "List your LoadBalancers with: kubectl get lb",
	}}
	for _, l := range o.LoadBalancers {
		if slices.ContainsFunc(l.Status.Addresses, func(a clusterv1.LoadBalancerAddress) bool { return a.Value == name }) {
			message := fmt.Sprintf("LoadBalancer %s/%s has this hostname", l.Namespace, l.Name)
			e.Stages = []output.Stage{{Name: "owner", State: output.OK, Message: message}, programmedStage(o, l)}
			break
		}
	}
	e.conclude()
	return e
}

// allocatedBehind returns the pool address to which a public IP address or hostname leads, through NAT or an external
// load balancer. It returns false if no Address lists that public name.
func allocatedBehind(o *inspect.Objects, public string) (netip.Addr, bool) {
	matches := func(p v1alpha1.PublicAddress) bool { return p.IP == public || p.Hostname == public }
	for _, x := range o.Addresses {
		if slices.ContainsFunc(x.Spec.Public, matches) {
			a, err := netip.ParseAddr(x.Spec.Address)
			return a, err == nil
		}
	}
	return netip.Addr{}, false
}

// privateAddress maps a public IP address, which users know, to the pool address that NAT or an external load
// balancer forwards it to. It returns a unchanged if no mapping is known.
func privateAddress(o *inspect.Objects, a netip.Addr) netip.Addr {
	if o.IsForbidden("addresses") {
		return a
	}
	if private, ok := allocatedBehind(o, a.String()); ok {
		return private
	}
	for _, p := range o.Pools {
		nat, _ := ipam.ParseNAT(p.Spec.NAT, nil) // The pool's status reports invalid mappings.
		if private, ok := nat.Private(a); ok {
			return private
		}
	}
	return a
}

// publicEvidence describes what forwards the traffic of clients to an Address.
func publicEvidence(a *v1alpha1.Address) []output.Evidence {
	var names []string
	for _, p := range a.Spec.Public {
		names = append(names, cmp.Or(p.IP, p.Hostname))
	}
	public := strings.Join(names, ", ")

	switch external := a.Spec.External; {
	case external != nil && external.ServiceName != "":
		text := fmt.Sprintf("the external load balancer is Service %s/%s in the hub, at %s",
			v1alpha1.SystemNamespace, external.ServiceName, cmp.Or(public, "<pending>"))
		return []output.Evidence{{State: output.StateIf(public == "", output.Waiting), Text: text}}
	case external == nil && public != "":
		return []output.Evidence{{State: output.OK, Text: fmt.Sprintf("the network must translate %s to %s", public, a.Spec.Address)}}
	}
	return nil
}

// publicEvidenceOf describes the NAT or external load balancer in front of each address of l. The result is
// empty if clients reach those addresses directly.
func publicEvidenceOf(o *inspect.Objects, l *clusterv1.LoadBalancer) (out []output.Evidence) {
	isHolder := func(h v1alpha1.Holder) bool { return h.Namespace == l.Namespace && h.Name == l.Name }
	seen := map[string]bool{}
	for _, a := range o.Addresses {
		if a.Spec.Phase == v1alpha1.AddressAllocated && !seen[a.Spec.Address] && slices.ContainsFunc(a.Spec.Holders, isHolder) {
			seen[a.Spec.Address] = true
			out = append(out, publicEvidence(a)...)
		}
	}
	return out
}
