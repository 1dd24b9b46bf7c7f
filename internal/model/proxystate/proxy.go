package proxystate

import (
	"net/netip"
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/verdict"
	"k8s.io/apimachinery/pkg/util/sets"
)

// Proxy is the observed state of one proxy. It is shared and must not be modified.
type Proxy struct {
	Name, Pool string
	// Addresses are the IP addresses of the proxy's host.
	Addresses []netip.Addr
	// Announces is false if the proxy runs with --announce=false, or has not reported its status yet.
	Announces bool
	// Subnets lists where the proxy announces addresses.
	Subnets []Subnet
	// Yielded lists the addresses that the proxy leaves to the others.
	Yielded []netip.Addr
	// Links holds the host's address in each of its subnets. It is empty unless the proxy announces.
	Links []netip.Prefix
	// Gateways are the host's default gateways.
	Gateways []netip.Addr
	// Foreign holds the addresses that the proxy has never served because other hosts answer for them.
	Foreign sets.Set[netip.Addr]
	// Unique holds the addresses of control planes that the proxy has probed without finding another host.
	Unique sets.Set[netip.Addr]
	// InstanceID identifies the process that wrote the status.
	InstanceID string
	// Live is true if a Lease renewal was observed within LeaseTimeout.
	Live bool
	// Renewed is true if the manager has seen the proxy renew its Lease since the manager started,
	// and has also received the Proxy status that was written before that renewal.
	Renewed bool
	// OutOfService is true if the proxy is known to serve no traffic: it has spec.fenced set or is
	// decommissioned.
	OutOfService bool
	// Fenced is true if the proxy has spec.fenced set and is not decommissioned.
	Fenced bool
	// NotReady is the reason of the Proxy's Ready condition if that is false.
	NotReady string
	// Fitness and Impaired are from the Proxy's status. Read them through Verdict.
	Fitness  v1alpha1.ProxyFitness
	Impaired map[netip.Addr]verdict.Finding
	// Loading is true if the process has registered, and is loading the hub's configuration.
	Loading bool
	// HasHostObject is true if the Proxy refers to the Machine or Node of its host.
	HasHostObject bool
	// OnHubNode is true if the proxy runs on the hub's Node of the same name. NodeExcluded is true if
	// external load balancers skip that Node.
	OnHubNode, NodeExcluded bool
	// Draining and ExternalTraffic are copied from the Proxy.
	Draining        bool
	ExternalTraffic v1alpha1.ExternalTraffic
	// Tunnel is the Proxy's status.tunnel.
	Tunnel *v1alpha1.ProxyTunnel
	// Reported is true if the currently running proxy process has applied its first full
	// configuration.
	Reported bool
	// Restarting is true if Reported is false only because the proxy restarted: the new process has
	// written either the Lease or the Proxy status, and its write to the other has not been seen yet.
	Restarting bool
	// Applied holds the resource versions that the proxy has applied, apart from the failures listed
	// in Reports.
	Applied Vector
	// ReportsCurrent is true if Reports includes the latest ProxyReports that the proxy wrote.
	ReportsCurrent bool
	// HubChanged is the reason of the Proxy's HubChanged condition if the proxy detected a restored
	// or replaced hub, and empty otherwise. After such a change, Applied is empty until the proxy
	// starts using the new hub's objects.
	HubChanged string
	// Epoch is the proxy's copy of the hub's restore counter. ResyncedEpoch is the counter's value
	// when the proxy last recovered from a restore, or 0 if it never has.
	Epoch, ResyncedEpoch int64
	// DrainingAddresses is the Proxy's status.drainingAddresses.
	DrainingAddresses []string
	// UnconfirmedNamespaces lists the namespaces whose ProxyReport the proxy failed to write.
	UnconfirmedNamespaces []string
	// Reports holds the ProxyReports that the proxy has written since it last started, by namespace.
	// A namespace with nothing to report has no entry.
	Reports map[string]*v1alpha1.ProxyReport
}

// Problem is a rejected port or an ignored field, as reported by one or more proxies.
type Problem struct {
	// Protocol and Port identify the port. Port is 0 if the whole LoadBalancer is affected.
	Protocol string
	Port     int32
	// Field is the path of a field of the LoadBalancer or its class.
	Field   string
	Reason  string
	Message string
}

// Programmed describes which proxies have applied the current version of a LoadBalancer.
type Programmed struct {
	// Serving lists the proxies that have applied the LoadBalancer, with or without problems.
	Serving []string
	// Waiting lists the live proxies that have not confirmed applying the LoadBalancer.
	Waiting []Waiting
	// Starting lists the live proxies that have not applied any configuration. The Done method
	// ignores them.
	Starting []string
	// Unreachable lists the proxies whose Lease has expired. The Done method ignores them.
	Unreachable []string
	// Problems lists the parts of the LoadBalancer that proxies reject, without duplicates.
	Problems []Problem
	// Degraded lists, without duplicates, the LoadBalancer fields that proxies ignore and the traffic
	// failures that they report.
	Degraded []Problem
}

// Waiting names a proxy that has not yet confirmed a change, and the reason.
type Waiting struct {
	Proxy, Reason string
	// Unreachable is true if the proxy's Lease has expired.
	Unreachable bool
}

// Done reports whether at least one proxy serves the LoadBalancer and no proxy's confirmation is
// pending.
func (p *Programmed) Done() bool { return len(p.Waiting) == 0 && len(p.Serving) > 0 }

// Equal reports whether p and o have the same contents.
func (p *Programmed) Equal(o *Programmed) bool {
	return slices.Equal(p.Serving, o.Serving) && slices.Equal(p.Waiting, o.Waiting) && slices.Equal(p.Starting, o.Starting) &&
		slices.Equal(p.Unreachable, o.Unreachable) && slices.Equal(p.Problems, o.Problems) && slices.Equal(p.Degraded, o.Degraded)
}

// EvaluateProgrammed determines which proxies have applied a LoadBalancer at the required resource
// versions (need). proxies must belong to one pool and be sorted by name.
func EvaluateProgrammed(namespace, name string, need Vector, proxies []*Proxy) Programmed {
	var out Programmed
	for _, p := range proxies {
		switch {
		case p.OutOfService:
		case !p.Live:
			out.Unreachable = append(out.Unreachable, p.Name)
		case p.Frozen():
			out.Waiting = append(out.Waiting, Waiting{Proxy: p.Name, Reason: p.pendingReason(namespace, need)})
			out.addProblems(p, namespace, name, need)
		case p.Restarting || p.Loading && p.keepsTraffic(proxies):
			out.Waiting = append(out.Waiting, Waiting{Proxy: p.Name, Reason: "has restarted and has not reported its status yet"})
		case !p.Reported:
			out.Starting = append(out.Starting, p.Name)
		default:
			if reason := p.pendingReason(namespace, need); reason != "" {
				out.Waiting = append(out.Waiting, Waiting{Proxy: p.Name, Reason: reason})
			} else {
				out.Serving = append(out.Serving, p.Name)
			}
			out.addProblems(p, namespace, name, need)
		}
	}
	return out
}

// Rejections returns the parts of a LoadBalancer that the proxy rejects. The second result is true only if the
// proxy is live and has applied the resource versions in need. For a LoadBalancer on the proxy hosts' own
// addresses, the manager uses this to find the hosts that serve each port.
func (p *Proxy) Rejections(namespace, name string, need Vector) (rejected []Problem, known bool) {
	if p.OutOfService || !p.Live || p.Restarting || !p.Reported || p.pendingReason(namespace, need) != "" {
		return nil, false
	}
	if r := p.Reports[namespace]; r != nil {
		rejected = appendProblems(nil, r.Rejected, name)
	}
	return rejected, true
}

// UnreachableConnectors returns the connectors of a namespace that do not answer the proxy. The others are
// known to answer only if complete is true.
func (p *Proxy) UnreachableConnectors(namespace string, need Vector) (ordinals []int32, complete bool) {
	if r := p.Reports[namespace]; r != nil {
		ordinals = r.UnreachableConnectors
	}
	return ordinals, p.Reported && p.Renewed && !p.Frozen() && p.staleReason(namespace) == "" && p.Applied.Reaches(need)
}

// addProblems adds the problems that a proxy reports for a LoadBalancer, if the proxy has applied
// the required resource versions (need).
func (p *Programmed) addProblems(proxy *Proxy, namespace, name string, need Vector) {
	r := proxy.Reports[namespace]
	if r != nil && proxy.incompleteReason(namespace, need) == "" {
		p.Problems = appendProblems(p.Problems, r.Rejected, name)
	}
	// Keep showing traffic failures even if the ProxyReport is truncated or a newer one has yet to
	// arrive.
	if r != nil && proxy.Applied.Reaches(need) {
		p.Degraded = appendProblems(p.Degraded, r.Degraded, name)
	}
}

// pendingReason explains why the proxy has not confirmed applying the required resource versions
// (need) in a namespace. It returns "" if the proxy has confirmed them. Tenants read the text, so it
// names no hub objects.
func (p *Proxy) pendingReason(namespace string, need Vector) string {
	switch {
	case p.Frozen():
		return "is serving its last known configuration because the hub was restored or replaced"
	case !p.Renewed:
		return "has not confirmed that it is running yet"
	}
	return p.incompleteReason(namespace, need)
}

// incompleteReason explains why the proxy's ProxyReport for a namespace may not list every problem,
// for example because the proxy has not applied the resource versions in need. It returns "" if the
// report is complete.
func (p *Proxy) incompleteReason(namespace string, need Vector) string {
	if reason := p.staleReason(namespace); reason != "" {
		return reason
	}
	switch r := p.Reports[namespace]; {
	case r != nil && r.Truncated:
		return "cannot confirm the change because too many ports are rejected, or too many targets are unhealthy or draining"
	case !p.Applied.Reaches(need):
		return "has not applied the change yet"
	}
	return ""
}

// staleReason explains why the proxy's report for a namespace may be out of date. It returns "" if
// the report is current.
func (p *Proxy) staleReason(namespace string) string {
	switch {
	case slices.Contains(p.UnconfirmedNamespaces, namespace):
		return "has not been able to report its status yet"
	case !p.ReportsCurrent:
		return "has sent a status that the hub has not processed yet"
	}
	return ""
}

// appendProblems appends the reported problems of the named LoadBalancer, skipping duplicates.
func appendProblems(have []Problem, reported []v1alpha1.FrontendProblem, name string) []Problem {
	for _, f := range reported {
		if f.Subject() != name {
			continue
		}
		next := Problem{string(f.Protocol), f.Port, f.Problem.Field, f.Problem.Reason, f.Problem.Message}
		if next.Protocol == "" && next.Port != 0 {
			next.Protocol = "TCP"
		}
		if !slices.ContainsFunc(have, next.repeats) {
			have = append(have, next)
		}
	}
	return have
}

// repeats reports whether p adds nothing to other. One proxy's example of failing connections is enough.
func (p Problem) repeats(other Problem) bool {
	isExample := p.Reason == clusterv1.ReasonConnectionsFailing || p.Reason == clusterv1.ReasonBackendFailing
	return p == other || isExample && other.Reason == p.Reason
}

// FormatWaiting returns a message that names up to three proxies, says why each has not confirmed a
// change, and gives the number of remaining proxies. Unreachable proxies follow, with the way to end the wait.
func FormatWaiting(waiting []Waiting) string {
	var names []string
	for _, w := range waiting {
		if !w.Unreachable {
			names = append(names, w.Proxy+" "+w.Reason)
		}
	}

	unreachable := UnreachableNames(waiting)
	switch {
	case len(unreachable) == 0:
		return diagnostic.Clauses(names, 3)
	case len(names) == 0:
		return diagnostic.UnreachableProxies(unreachable...)
	}
	return diagnostic.Clauses(names, 3) + "; " + diagnostic.UnreachableProxies(unreachable...)
}

// UnreachableNames returns the names of the unreachable proxies in waiting, in the given order.
func UnreachableNames(waiting []Waiting) []string {
	var names []string
	for _, w := range waiting {
		if w.Unreachable {
			names = append(names, w.Proxy)
		}
	}
	return names
}
