package proxy

import (
	"slices"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/manager/backend"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/ipam"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/proxystate"
	"fairlead.dev/fairlead/internal/model/translate"
)

const (
	// probeRecheckInterval is how often an undecided probe is evaluated. The tracker does not signal
	// that a proxy's unchanged report has become current.
	probeRecheckInterval = 2 * time.Second
	// maxReportedProblems is the length at which a proxy cuts off the Degraded list of a ProxyReport.
	maxReportedProblems = 500
)

// setDirect adds the proxies' answer about direct forwarding to the status of a programmed LoadBalancer.
func (f *evaluation) setDirect(s *backend.Status, pool []*proxystate.Proxy) {
	s.Direct = f.directOutcome(f.receivers(pool))
	if s.Direct == nil && s.RequeueAfter == 0 {
		s.RequeueAfter = probeRecheckInterval
	}

	// The result of a probe does not degrade the LoadBalancer. A Direct one that uses NAT is degraded.
	s.Ignored = slices.DeleteFunc(slices.Clone(s.Ignored), func(p proxystate.Problem) bool {
		return p.Reason == clusterv1.ReasonProbingDirectForwarding || p.Reason == clusterv1.ReasonDirectForwardingUnavailable ||
			p.Reason == clusterv1.ReasonDirectForwardingBlocked
	})
	if f.LoadBalancer.Spec.Forwarding == clusterv1.ForwardingDirect && s.Direct != nil && !s.Direct.OK {
		s.Degraded = &diagnostic.Problem{Reason: s.Direct.Reason, Message: s.Direct.Message}
	}
}

// directOutcome returns whether the proxies can forward the LoadBalancer directly, or nil if one of
// them has not decided.
func (f *evaluation) directOutcome(proxies []*proxystate.Proxy) *backend.Outcome {
	if slices.ContainsFunc(f.allocation.Entries, func(e ipam.Entry) bool { return e.IsHostPort() }) {
		return &backend.Outcome{
			Reason:  clusterv1.ReasonNotSupported,
			Message: "direct forwarding cannot use the addresses of the proxy hosts; use another address pool or class",
		}
	}
	if slices.ContainsFunc(f.allocation.Entries, f.isTranslated) {
		// Nodes accept only the address in the Service's status, which the packets no longer have.
		return &backend.Outcome{
			Reason:  clusterv1.ReasonNotSupported,
			Message: "direct forwarding does not work behind one-to-one NAT or an external load balancer; use another address pool or class",
		}
	}

	// The LoadBalancer is programmed, so the reports are about its current generation.
	l := f.LoadBalancer
	reports := proxystate.EvaluateProgrammed(l.Namespace, l.Name, proxystate.Vector{}, proxies)
	for _, p := range reports.Degraded {
		if p.Reason == clusterv1.ReasonDirectForwardingBlocked { // No other reason may hide it from the agent.
			return &backend.Outcome{Reason: p.Reason, Message: p.Message}
		}
	}

	decided := reports.Done()
	for _, p := range reports.Degraded {
		switch p.Reason {
		case clusterv1.ReasonDirectForwardingUnavailable:
			return &backend.Outcome{Reason: p.Reason, Message: p.Message}
		case clusterv1.ReasonProbingDirectForwarding:
			decided = false
		}
	}
	mayOmitProblem := func(p *proxystate.Proxy) bool {
		report := p.Reports[l.Namespace]
		return p.Live && report != nil && len(report.Degraded) >= maxReportedProblems
	}

	switch {
	case l.Spec.Forwarding == clusterv1.ForwardingDirect:
		return &backend.Outcome{OK: true, Reason: clusterv1.ReasonAsExpected, Message: "the targets answer clients directly"}
	case !decided || slices.ContainsFunc(proxies, mayOmitProblem):
		return nil
	}
	return &backend.Outcome{OK: true, Reason: clusterv1.ReasonAsExpected, Message: "the targets can answer clients directly"}
}

// receivers returns the proxies that can get the LoadBalancer's traffic. With layer 2 announcement,
// that excludes those on other subnets.
func (f *evaluation) receivers(pool []*proxystate.Proxy) []*proxystate.Proxy {
	if translate.AnnounceMode(f.Class) != lb.AnnounceLayer2 {
		return pool
	}

	var receivers []*proxystate.Proxy
	for _, e := range f.allocation.Entries {
		onSubnet := func(p *proxystate.Proxy) bool {
			return slices.ContainsFunc(p.Subnets, func(s proxystate.Subnet) bool { return s.Prefix.Contains(e.Address) })
		}
		if !slices.ContainsFunc(pool, onSubnet) {
			return pool
		}
		for _, p := range pool {
			if (onSubnet(p) || len(p.Subnets) == 0) && !slices.Contains(receivers, p) {
				receivers = append(receivers, p)
			}
		}
	}
	return receivers
}
