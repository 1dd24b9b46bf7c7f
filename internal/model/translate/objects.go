package translate

import (
	"net/netip"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/ipam"
	"fairlead.dev/fairlead/internal/model/lb"
)

// Objects holds the hub objects to translate, in any order. They must not be modified during
// translation.
type Objects struct {
	LoadBalancers []*clusterv1.LoadBalancer
	Routes        []*v1alpha1.Route
	TargetGroups  []*v1alpha1.TargetGroup
	Classes       []*v1alpha1.LoadBalancerClass
	Addresses     []*v1alpha1.Address
	Tenants       []*v1alpha1.Tenant
	// Names maps the DNS names of targets to their addresses.
	Names map[string][]netip.Addr
}

// Options describes the proxy for which a configuration is built.
type Options struct {
	// ProxyPool is the proxy's pool. LoadBalancers and Addresses of other pools are ignored.
	ProxyPool string
	// Addresses are the proxy host's own IPs. They are used for AddressPools that set proxyHosts.
	Addresses []netip.Addr
	// AllowTargets lifts the protection of load balancer addresses, the proxy's host, and loopback,
	// link-local and cloud metadata addresses. It does not extend the ranges of a Tenant or class.
	AllowTargets []netip.Prefix
	// HostTargetPorts are the ports on which the proxy's host can be a target. If it is nil,
	// defaultHostTargetPorts applies.
	HostTargetPorts []ipam.PortRange
	// Zone is the proxy's topology zone. If it is empty, no zone is preferred.
	Zone string
	// Announce is true if the proxy announces addresses. BindsSockets is true if its data plane can
	// serve only addresses that are assigned to the host.
	Announce, BindsSockets bool
	// Check returns the LoadBalancers and ports that the data plane does not support. It may be nil.
	Check func(*lb.Snapshot) []lb.Problem
	// LastGood is the last applied configuration. If Check rejects a frontend, the frontend keeps its
	// settings from LastGood.
	LastGood *lb.Config
}

// Build translates all objects into a proxy configuration in one step. The result does not depend
// on their order, and its Health field is nil.
func Build(o Objects, opts Options) *lb.Config {
	return New(opts).setAll(o)
}

// setAll adds all objects and returns the resulting configuration. Build uses it to translate a complete set
// of objects at once, for the CLI and tests. A running proxy applies changes one by one instead.
func (b *Builder) setAll(o Objects) *lb.Config {
	b.SetNames(o.Names)
	for _, x := range o.Classes {
		b.Set(x)
	}
	for _, x := range o.Tenants {
		b.Set(x)
	}
	for _, x := range o.TargetGroups {
		b.Set(x)
	}
	for _, x := range o.Addresses {
		b.Set(x)
	}
	for _, x := range o.LoadBalancers {
		b.Set(x)
	}
	for _, x := range o.Routes {
		b.Set(x)
	}
	return b.Config()
}

// AllTargets returns a value of Options.AllowTargets for callers that do not know a proxy's flags.
func AllTargets() []netip.Prefix { return parsePrefixes([]string{"0.0.0.0/0", "::/0"}) }
