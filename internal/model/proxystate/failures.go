package proxystate

import (
	"maps"
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
)

// MaxReportEntries is the maximum length of each list in a ProxyReport.
const MaxReportEntries = 500

// Failure is a LoadBalancer or Route whose connections fail on one proxy.
type Failure struct {
	Namespace, LoadBalancer string
	Reason, Message         string
	// Route is set instead of LoadBalancer.
	Route string
}

// Serving reports whether the proxy is live, is in service and has applied a configuration.
func (p *Proxy) Serving() bool { return p.Live && !p.OutOfService && p.Reported }

// ReportsFully reports whether the proxy is serving, and omits nothing from its report for a namespace.
func (p *Proxy) ReportsFully(namespace string) bool {
	if !p.Serving() || slices.Contains(p.UnconfirmedNamespaces, namespace) {
		return false
	}
	report := p.Reports[namespace]
	return report == nil || !report.Truncated
}

// FullReportNamespaces returns the sorted namespaces whose ProxyReport may omit problems because of
// its size limit. Omitting Degraded entries does not set Truncated, so only the length of that list
// shows it. A proxy that drops ConnectionsFailing warnings stops one entry below the limit.
func (p *Proxy) FullReportNamespaces() []string {
	var out []string
	for namespace, report := range p.Reports {
		if report.Truncated || len(report.Degraded) >= MaxReportEntries-1 {
			out = append(out, namespace)
		}
	}
	slices.Sort(out)
	return out
}

// OwnFailures returns the traffic failures whose cause is the proxy's host or its network, sorted by
// namespace. Targets that fail on every proxy of the pool are not the fault of a proxy. The CLI and the
// manager's metrics use the result to point out a faulty proxy.
func (p *Proxy) OwnFailures(pool []*Proxy) []Failure {
	var out []Failure
	for _, namespace := range slices.Sorted(maps.Keys(p.Reports)) {
		for _, f := range p.Reports[namespace].Degraded {
			failure := Failure{
				Namespace:    namespace,
				LoadBalancer: f.LoadBalancer,
				Route:        f.Route,
				Reason:       f.Problem.Reason,
				Message:      f.Problem.Message,
			}
			if failure.isProxyFault(pool) {
				out = append(out, failure)
			}
		}
	}
	return out
}

func (f Failure) isProxyFault(pool []*Proxy) bool {
	if f.MayBeOfTargets() {
		return slices.ContainsFunc(pool, f.isAbsentOn)
	}
	return f.Reason == clusterv1.ReasonForwardingBlocked || f.Reason == clusterv1.ReasonForwardingDisabled ||
		f.Reason == clusterv1.ReasonNotAnnounced
}

// MayBeOfTargets reports whether only a comparison with other proxies shows where the fault is.
func (f Failure) MayBeOfTargets() bool {
	return f.Reason == clusterv1.ReasonNoHealthyTargets || f.Reason == clusterv1.ReasonTargetsUnreachable
}

func (f Failure) isAbsentOn(p *Proxy) bool {
	if !p.ReportsFully(f.Namespace) {
		return false
	}
	report := p.Reports[f.Namespace]
	return report == nil || !slices.ContainsFunc(report.Degraded, func(other v1alpha1.FrontendProblem) bool {
		return other.LoadBalancer == f.LoadBalancer && other.Route == f.Route && clusterv1.IsTrafficFailure(other.Problem.Reason)
	})
}
