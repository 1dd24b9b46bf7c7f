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
	// probeRecheckInterval is how often a LoadBalancer is reconciled while the proxies probe whether direct
	// forwarding works. Polling is needed because the tracker does not signal that a proxy's unchanged
	// report has become current.
	probeRecheckInterval = 2 * time.Second
	// maxReportedProblems is the length at which a proxy cuts off the Degraded list of a ProxyReport.
	maxReportedProblems = 500
)

// setDirect records in s whether the proxies can forward a Programmed LoadBalancer directly. While they are
// still probing, it requests another reconcile.
func (f *evaluation) setDirect(s *backend.Status, pool []*proxystate.Proxy) {
	s.Direct = f.directOutcome(f.receivers(pool))
	if s.Direct == nil && s.RequeueAfter == 0 {
		s.RequeueAfter = probeRecheckInterval
	}

	// The DirectForwarding condition shows the result of the probe, so keep it out of Degraded. The
	// exception is a LoadBalancer whose spec.forwarding is Direct, but that cannot be forwarded directly.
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
		// The agent must see this reason, so it takes precedence over those of other proxies.
		if p.Reason == clusterv1.ReasonDirectForwardingBlocked {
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
	// Proxies report only failed and unfinished probes, so a truncated report does not prove success.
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

// receivers returns the proxies that can get the LoadBalancer's traffic, and whose probe results therefore
// count. With layer 2 announcement, that excludes proxies that report only other subnets. If no proxy is on
// the subnet of one of the addresses, receivers returns the whole pool.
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
