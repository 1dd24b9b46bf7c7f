package endpoint

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"
)

// DefaultPort is the default port of API servers and of their endpoint.
const DefaultPort = 6443

// provenance says who chose the endpoint of an InfraCluster or control plane object.
type provenance int

const (
	chosenByUnknown provenance = iota
	chosenByUser
	chosenByProvider
)

// provenance returns who chooses the control plane endpoint of i, which may be nil. An endpoint that a user
// chose is one for Fairlead to serve, whereas one that the infrastructure provider chose belongs to the
// provider's own load balancer.
func (i *InfraCluster) provenance() provenance {
	if i == nil {
		return chosenByUnknown
	}

	rule, known := lookUpInfraRule(i.Group, i.Kind)
	switch {
	case !known:
		return chosenByUnknown
	case rule.Policy == PolicySelfManaged, rule.Policy == PolicyNeverWrite, len(i.missingSettings()) > 0:
		return chosenByProvider
	}
	return chosenByUser
}

// provenance returns who chose an endpoint that came from source.
func (f *Input) provenance(source Source) provenance {
	switch source {
	case FromInfraCluster:
		return f.InfraCluster.provenance()
	case FromControlPlane:
		return chosenByUnknown
	}
	return chosenByUser
}

// belongsElsewhere reports whether an endpoint is assumed to belong to another load balancer. An IP
// address of unknown provenance can be requested from a pool, which settles the question. A DNS name
// cannot.
func belongsElsewhere(h HostPort, chosenBy provenance) bool {
	return chosenBy == chosenByProvider || chosenBy == chosenByUnknown && !h.IsIP()
}

// UnusedEndpoint returns the endpoint that a user has set on i if it differs from the Cluster's, and otherwise
// the zero value. It omits the kinds that need an endpoint, for which Decide reports a mismatch. i may be nil.
func (i *InfraCluster) UnusedEndpoint(cluster HostPort) HostPort {
	if i.provenance() != chosenByUser || InfraRuleFor(i.Group, i.Kind).Policy != PolicyIgnore || i.Endpoint.Equivalent(cluster) {
		return HostPort{}
	}
	return i.Endpoint
}

// IsIP reports whether the host is an IP address.
func (h HostPort) IsIP() bool {
	_, err := netip.ParseAddr(h.Host)
	return err == nil
}

// Requested returns the endpoint that a new LoadBalancer must serve, or the zero value if it may get
// any address. That is the Cluster's endpoint, or else one that a user set on another object. An
// endpoint that a provider created for its own load balancer is not requested.
func (f *Input) Requested() HostPort {
	if f.Cluster.IsComplete() {
		if len(f.explicit()) == 0 && belongsElsewhere(f.Cluster, f.provenance(f.source(f.Cluster))) {
			return HostPort{}
		}
		return f.Cluster
	}

	specified, _ := f.specified()
	return specified
}

// specified returns the endpoint that a user set on the InfraCluster or in the kubeadm configuration, and
// describes that place. It returns the zero value if there is none.
func (f *Input) specified() (h HostPort, where string) {
	if i := f.InfraCluster; i.provenance() == chosenByUser && i.Endpoint.Host != "" {
		return HostPort{Host: i.Endpoint.Host, Port: cmp.Or(i.Endpoint.Port, f.Port())}, i.Kind + " " + i.Name
	}
	if f.Kubeadm.IsComplete() {
		return f.Kubeadm, "the clusterConfiguration of the control plane object"
	}
	return HostPort{}, ""
}

// Port returns the port for an endpoint whose host is not specified. Some templates set only the port
// of the InfraCluster's endpoint.
func (f *Input) Port() int32 {
	if i := f.InfraCluster; i.provenance() == chosenByUser {
		return cmp.Or(f.ClusterPort, i.Endpoint.Port, DefaultPort)
	}
	return cmp.Or(f.ClusterPort, DefaultPort)
}

// bypass returns a problem if the Cluster got its endpoint g from a provider's object, and g does not
// lead to the LoadBalancer. Cluster API copies such an endpoint if it is ready before Fairlead's. g
// is nil if a user's ClusterEndpoint supplies the endpoint.
func (f *Input) bypass(g *Generated) *Problem {
	l := f.LoadBalancer
	if g == nil || l == nil || g.Source != FromInfraCluster && g.Source != FromControlPlane {
		return nil
	}

	isHost := func(address string) bool { return sameHost(address, g.Host) }
	if slices.ContainsFunc(l.Addresses, isHost) || slices.ContainsFunc(l.Alternates, g.Equivalent) {
		return nil
	}
	hasOtherAddress := g.IsIP() && len(l.Addresses) > 0
	if !hasOtherAddress && !belongsElsewhere(g.HostPort, f.provenance(g.Source)) {
		return nil
	}

	supplier, fix := f.describeBypass(g)
	return &Problem{
		Reason:  ReasonLoadBalancerBypassed,
		Source:  FromLoadBalancer,
		Message: fmt.Sprintf("the Cluster's endpoint %s from %s bypasses the LoadBalancer: %s", g.HostPort, supplier, fix),
	}
}

// describeBypass words the problem of a Cluster whose control plane endpoint g does not come from its LoadBalancer.
// It returns the object that supplied the endpoint, and advice on how to fix that.
func (f *Input) describeBypass(g *Generated) (supplier, fix string) {
	i := f.InfraCluster
	switch {
	case g.Source == FromControlPlane:
		return "its control plane object", "remove Fairlead's class or name annotation, and delete the LoadBalancer"
	case i == nil:
		return "its InfraCluster", "recreate the Cluster with the provider's own load balancer disabled"
	}

	supplier = i.Kind + " " + i.Name
	rule := InfraRuleFor(i.Group, i.Kind)
	missing := i.missingSettings()
	switch {
	case len(missing) > 0:
		return supplier, rule.withCaveat(fmt.Sprintf("recreate the Cluster with %s in the %s", strings.Join(missing, ", "), i.Kind))
	case rule.Alternative != "":
		return supplier, "delete the LoadBalancer, then " + rule.Alternative
	case i.provenance() == chosenByProvider:
		return supplier, fmt.Sprintf("recreate the Cluster, and keep the %s paused until the Cluster has Fairlead's endpoint", i.Kind)
	case i.provenance() == chosenByUser:
		return supplier, fmt.Sprintf("request %s in the LoadBalancer's spec.addresses", g.Host)
	}
	return supplier, "if it does lead there, create a ClusterEndpoint for it; " +
		"otherwise recreate the Cluster without it and with the provider's own load balancer disabled"
}
