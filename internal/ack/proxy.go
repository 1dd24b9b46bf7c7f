package ack

import (
	"net/netip"
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/diag"
)

// Proxy is the observed state of one proxy. It is shared and must not be modified.
type Proxy struct {
	Name, Pool string
	// Addresses are the IP addresses of the proxy's host.
	Addresses []netip.Addr
	// InstanceID identifies the process that wrote the status.
	Boot string
	// Live is true if a Lease renewal was observed within LeaseTimeout.
	Live bool
	// Renewed is true if the Lease was renewed after the observer started, and the Proxy status that
	// the Lease refers to has been observed too.
	Renewed bool
	// OutOfService is true if the proxy is fenced or decommissioned.
	Out bool
	// OnMachine is true if the Proxy has spec.machineRef.
	OnMachine bool
	// Reported is true if the process that renews the Lease has applied its first full configuration.
	Reported bool
	// Restarting is true if Reported is false only because different processes wrote the Lease and
	// the status. One of the two is stale and will be updated shortly.
	Passing bool
	// Applied holds the resource versions that the proxy has applied, apart from the failures listed
	// in Reports.
	Through Vector
	// ReportsCurrent is true if Reports includes the latest ProxyReports that the proxy wrote.
	Settled bool
	// HubChanged is the condition reason if the proxy detected a restored or replaced hub, and empty
	// otherwise. Applied then refers to the new hub, and is empty while the proxy is frozen.
	HubChanged string
	// Epoch is the hub epoch that the proxy last adopted. ResyncedEpoch is the epoch in which it last
	// resynchronized after a hub change, or 0 if it never has.
	Epoch, Thawed int64
	// UnconfirmedNamespaces lists the namespaces whose ProxyReport the proxy failed to write.
	Held []string
	// Reports holds the ProxyReports of the current process by namespace. A namespace with nothing to
	// report has no entry.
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
	// Serving lists the proxies that have applied it, with or without problems.
	Serving []string
	// Waiting lists the live proxies that have not acknowledged it.
	Waiting []Waiting
	// Starting lists the live proxies that have not applied any configuration. They do not block
	// Done.
	Starting []string
	// Unreachable lists the proxies whose Lease has expired. They do not block Done.
	Silent []string
	// Problems lists the rejections that proxies report, without duplicates.
	Problems []Problem
	// Degraded lists the ignored fields and traffic failures that proxies report, without duplicates.
	Without []Problem
}

// Waiting names a proxy whose acknowledgement is outstanding, and the reason.
type Waiting struct {
	Proxy, Why string
	// Unreachable is true if the proxy's Lease has expired.
	Silent bool
}

// Done reports whether at least one proxy serves the LoadBalancer and no acknowledgement is
// outstanding.
func (p *Programmed) Done() bool { return len(p.Waiting) == 0 && len(p.Serving) > 0 }

// Equal reports whether p and o have the same contents.
func (p *Programmed) Equal(o *Programmed) bool {
	return slices.Equal(p.Serving, o.Serving) && slices.Equal(p.Waiting, o.Waiting) && slices.Equal(p.Starting, o.Starting) &&
		slices.Equal(p.Silent, o.Silent) && slices.Equal(p.Problems, o.Problems) && slices.Equal(p.Without, o.Without)
}

// EvaluateProgrammed determines which proxies have applied a LoadBalancer at the resource versions
// in need. proxies must belong to one pool and be sorted by name.
func JudgeProgrammed(namespace, name string, need Vector, proxies []*Proxy) Programmed {
	var out Programmed
	for _, p := range proxies {
		switch {
		case p.Out:
		case !p.Live:
			out.Silent = append(out.Silent, p.Name)
		case p.Frozen():
			out.Waiting = append(out.Waiting, Waiting{Proxy: p.Name, Why: p.lacks(namespace, need)})
			out.problems(p, namespace, name, need)
		case p.Passing:
			out.Waiting = append(out.Waiting, Waiting{Proxy: p.Name, Why: "has restarted and has not reported its status yet"})
		case !p.Reported:
			out.Starting = append(out.Starting, p.Name)
		default:
			if why := p.lacks(namespace, need); why != "" {
				out.Waiting = append(out.Waiting, Waiting{Proxy: p.Name, Why: why})
			} else {
				out.Serving = append(out.Serving, p.Name)
			}
			out.problems(p, namespace, name, need)
		}
	}
	return out
}

// Rejections returns the parts of a LoadBalancer that the proxy rejects. known is false unless the
// proxy is live and has acknowledged the resource versions in need.
func (p *Proxy) Refuses(namespace, name string, need Vector) (refused []Problem, known bool) {
	if p.Out || !p.Live || p.Passing || !p.Reported || p.lacks(namespace, need) != "" {
		return nil, false
	}
	if r := p.Reports[namespace]; r != nil {
		refused = appendProblems(nil, r.Refused, name)
	}
	return refused, true
}

// addProblems adds the problems that a proxy reports for a LoadBalancer, if its report covers the
// resource versions in need.
func (p *Programmed) problems(of *Proxy, namespace, name string, need Vector) {
	r := of.Reports[namespace]
	if r != nil && of.reaches(namespace, need) == "" {
		p.Problems = appendProblems(p.Problems, r.Refused, name)
	}
	// A traffic failure must stay visible while the report is truncated or a newer one is in flight.
	if r != nil && of.Through.Reaches(need) {
		p.Without = appendProblems(p.Without, r.ServedWithout, name)
	}
}

// pendingReason explains why the proxy has not acknowledged the versions in need for a namespace.
// It returns "" if it has.
func (p *Proxy) lacks(namespace string, need Vector) string {
	switch {
	case p.Frozen():
		return "is serving its last known configuration because the hub was restored or replaced"
	case !p.Renewed:
		return "has not renewed its Lease since the manager started"
	}
	return p.reaches(namespace, need)
}

// incompleteReason explains why the proxy's report for a namespace does not fully cover the
// versions in need. It returns "" if it does.
func (p *Proxy) reaches(namespace string, need Vector) string {
	if why := p.unproven(namespace); why != "" {
		return why
	}
	switch r := p.Reports[namespace]; {
	case r != nil && r.Truncated:
		return "has too many problems in this namespace to report them all"
	case !p.Through.Reaches(need):
		return "has not applied the change yet"
	}
	return ""
}

// staleReason explains why the proxy's report for a namespace may be out of date. It returns "" if
// the report is current.
func (p *Proxy) unproven(namespace string) string {
	switch {
	case slices.Contains(p.Held, namespace):
		return "failed to write its report for this namespace"
	case !p.Settled:
		return "has written reports that the manager has not received yet"
	}
	return ""
}

// appendProblems appends the reported problems of the named LoadBalancer, skipping duplicates.
func appendProblems(have []Problem, reported []v1alpha1.RefusedFrontend, name string) []Problem {
	for _, f := range reported {
		if f.LoadBalancer != name {
			continue
		}
		next := Problem{string(f.Protocol), f.Port, f.Problem.Field, f.Problem.Reason, f.Problem.Message}
		if next.Protocol == "" && next.Port != 0 {
			next.Protocol = "TCP"
		}
		if !slices.Contains(have, next) {
			have = append(have, next)
		}
	}
	return have
}

// FormatWaiting formats up to three proxies with their reasons, and counts the rest.
func Names(waiting []Waiting) string {
	var names []string
	for _, w := range waiting {
		names = append(names, w.Proxy+" "+w.Why)
	}
	return diag.Clauses(names, 3)
}
