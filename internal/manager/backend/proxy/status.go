package proxy

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/kube/conditions"
	"fairlead.dev/fairlead/internal/manager/allocator"
	"fairlead.dev/fairlead/internal/manager/backend"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/ipam"
	"fairlead.dev/fairlead/internal/model/proxystate"
	"fairlead.dev/fairlead/internal/model/translate"
)

// evaluation holds the allocation of a LoadBalancer and the proxies' reports about it.
type evaluation struct {
	backend.Request
	allocation allocator.Result
	pool       string                          // The proxy pool.
	hosts      []clusterv1.LoadBalancerAddress // The proxy host addresses that serve the LoadBalancer.
	nat        map[string]ipam.NAT             // By address pool.
	// alreadyProgrammed is true if the proxies have already served this generation of the
	// LoadBalancer on the same addresses.
	alreadyProgrammed   bool
	programmed          proxystate.Programmed
	unpublishedProblems []proxystate.Problem // Problems reported by the proxies whose host addresses are left out of the LoadBalancer's status.
	anyHostServes       bool                 // At least one of the hosts serves a port.
	waitingMessage      string               // The existing WaitingForProxies condition message to reuse, or empty to build a new one.
}

// status converts the evaluation to a backend.Status, without the fields that depend on the Backend's
// state.
func (f evaluation) status() backend.Status {
	s := backend.Status{
		Allocated: backend.Unmet(f.allocation.Reason, f.allocation.Message), Ports: portStatuses(f),
		AddressProblem: f.addressProblem(), Ignored: f.programmed.Degraded, AlreadyProgrammed: f.alreadyProgrammed,
	}
	s.Addresses = append(f.addresses(), f.hosts...)
	s.TargetFamilies = f.targetFamilies()
	if len(f.allocation.Entries) > 0 && !f.allocation.MissingFamily {
		s.Allocated = backend.Met(clusterv1.ReasonAddressAllocated, f.allocatedMessage())
	}
	s.Programmed = programmedOutcome(f, s.Ports)
	f.requirePublic(&s)
	return s
}

// addressProblem returns why the LoadBalancer is not served on every address that it should have, or nil.
func (f evaluation) addressProblem() *diagnostic.Problem {
	var unpublished []clusterv1.PortStatus
	for _, p := range translate.Ports(f.LoadBalancer) {
		if s := f.withPortError(f.unpublishedProblems, clusterv1.PortStatus{Port: p.Port, Protocol: cmp.Or(p.Protocol, clusterv1.ProtocolTCP)}); s.Error != "" {
			unpublished = append(unpublished, s)
		}
	}
	switch missing, _ := f.missingFamily(); {
	case f.allocation.Reason != "":
		return &diagnostic.Problem{Reason: f.allocation.Reason, Message: f.allocation.Message}
	case missing != "":
		return &diagnostic.Problem{Reason: clusterv1.ReasonFamilyNotInPool, Message: f.missingFamilyMessage(missing)}
	case len(unpublished) > 0:
		return &diagnostic.Problem{Reason: unpublished[0].Error, Message: "the addresses of some proxy hosts are not published because those hosts cannot serve these ports: " + backend.PortErrors(unpublished)}
	}
	return nil
}

// portStatuses returns the status of each port, including errors from validation, allocation and
// the proxies.
func portStatuses(f evaluation) []clusterv1.PortStatus {
	ref := f.Ref()
	has := map[netip.Addr][]ipam.Port{} // The allocated ports of each address.
	for _, e := range f.allocation.Entries {
		if h, holds := e.Holder(ref); holds {
			has[e.Address] = append(has[e.Address], h.Ports...)
		}
	}
	isUnallocated := func(port ipam.Port) bool {
		for _, ports := range has {
			if !slices.Contains(ports, port) {
				return true
			}
		}
		return false
	}
	refused, _ := f.externalProblems()
	problems := slices.Concat(refused, f.programmed.Problems)
	return f.PortStatuses(func(s clusterv1.PortStatus) clusterv1.PortStatus {
		if f.allocation.Reason != "" && isUnallocated(ipam.Port{Protocol: string(s.Protocol), Number: s.Port}) {
			s.Error, s.Message = f.allocation.Reason, f.allocation.Message
			return s
		}
		return f.withPortError(problems, s)
	})
}

// programmedOutcome returns the Programmed condition. The order of the cases matters: a generation that is
// already Programmed stays so, even if its proxies later restart or become unreachable.
func programmedOutcome(f evaluation, ports []clusterv1.PortStatus) backend.Outcome {
	p := &f.programmed
	switch {
	case len(f.allocation.Entries) == 0:
		return backend.AwaitingAddress()
	case f.allocation.Reason == clusterv1.ReasonNotServed: // The address belongs to another proxy pool.
		return backend.Unmet(f.allocation.Reason, f.allocation.Message)
	case f.alreadyProgrammed:
		return backend.Met(clusterv1.ReasonProgrammed, "")
	case f.waitingMessage != "" && isWaitingForProxies(f):
		return backend.Unmet(clusterv1.ReasonWaitingForProxies, f.waitingMessage)
	case len(p.Waiting) > 0:
		return backend.Unmet(clusterv1.ReasonWaitingForProxies, "waiting for proxies: "+proxystate.FormatWaiting(p.Waiting))
	case len(p.Serving) == 0 && len(p.Starting) > 0:
		return backend.Unmet(clusterv1.ReasonWaitingForProxies, fmt.Sprintf("the proxies in pool %s are starting", f.pool))
	case len(p.Serving) == 0 && len(p.Unreachable) > 0:
		return backend.Unmet(clusterv1.ReasonNoProxies, fmt.Sprintf("all proxies in pool %s are unreachable (%d in total); ask the hub administrator to check them or start another", f.pool, len(p.Unreachable)))
	case len(p.Serving) == 0:
		return backend.Unmet(clusterv1.ReasonNoProxies, fmt.Sprintf("proxy pool %s has no proxies; ask the hub administrator to start one", f.pool))
	case len(backend.FailedPorts(ports)) == len(ports) && !f.anyHostServes:
		return backend.NoPortServed(ports)
	case f.missingRequiredFamily() != "":
		return backend.Unmet(clusterv1.ReasonNotServed, f.missingFamilyMessage(f.missingRequiredFamily()))
	}
	return backend.Met(clusterv1.ReasonProgrammed, "")
}

// withPortError returns port with its Error field set from the first problem that affects the port.
func (f evaluation) withPortError(problems []proxystate.Problem, port clusterv1.PortStatus) clusterv1.PortStatus {
	for _, x := range problems {
		if x.Port == 0 || x.Port == port.Port && x.Protocol == string(port.Protocol) {
			message := x.Message
			if x.Reason == clusterv1.ReasonNotSupported && translate.ForService(f.LoadBalancer) {
				// Data planes do not know which setting of the Service enables the feature.
				message = translate.WithField(f.LoadBalancer, x.Field, message)
			}
			port.Error, port.Message = x.Reason, diagnostic.Sentence(message)
			break
		}
	}
	return port
}

// allocatedMessage returns the message of the AddressAllocated condition, such as "192.0.2.1 from pool
// public".
func (f evaluation) allocatedMessage() string {
	var out []string
	for _, e := range f.allocation.Entries {
		addresses := f.addressesOf(e)
		if len(addresses) == 0 && !e.IsHostPort() {
			continue
		}
		text := fmt.Sprintf("%s from pool %s", backend.JoinAddresses(addresses), e.Pool)
		if e.IsHostPort() {
			text = fmt.Sprintf("the %s addresses of the proxy hosts, from pool %s", ipam.FamilyOf(e.Address), e.Pool)
		}
		if !slices.Contains(out, text) {
			out = append(out, text)
		}
	}
	return strings.Join(out, ", ")
}

// isWaitingForProxies reports whether the LoadBalancer has its addresses, but some live proxies
// have yet to apply its configuration.
func isWaitingForProxies(f evaluation) bool {
	return len(f.allocation.Entries) > 0 && !f.alreadyProgrammed && !f.programmed.Done() && len(f.programmed.Waiting)+len(f.programmed.Starting) > 0
}

// currentWaitingMessage returns the message of l's Programmed condition if the condition is up to
// date and has the reason WaitingForProxies. Otherwise it returns "".
func currentWaitingMessage(l *clusterv1.LoadBalancer) string {
	c := conditions.Current(l.Status.Conditions, clusterv1.ConditionProgrammed, l.Generation)
	if c == nil || c.Reason != clusterv1.ReasonWaitingForProxies {
		return ""
	}
	return c.Message
}
