package proxy

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/ack"
	"fairlead.dev/fairlead/internal/backend"
	"fairlead.dev/fairlead/internal/diag"
	"fairlead.dev/fairlead/internal/ipam"
	"fairlead.dev/fairlead/internal/manager/allocator"
	"fairlead.dev/fairlead/internal/translate"
	"k8s.io/apimachinery/pkg/api/meta"
)

// evaluation holds the allocation of a LoadBalancer and the proxies' reports about it.
type facts struct {
	backend.Request
	grant allocator.Grant
	pool  string                          // The proxy pool.
	hosts []clusterv1.LoadBalancerAddress // The proxy host addresses that serve the LoadBalancer.
	// alreadyProgrammed is true if this generation was programmed on these addresses before.
	kept       bool
	programmed ack.Programmed
	aside      []ack.Problem // Problems of proxies that are not in hosts.
	somewhere  bool          // At least one of the hosts serves a port.
	said       string        // The WaitingForProxies message to keep, or empty to build a new one.
}

func (f facts) status() backend.Status {
	s := backend.Status{
		Allocated: backend.Unmet(f.grant.Reason, f.grant.Message), Ports: portStatuses(f),
		AddressProblem: f.addressProblem(), Ignored: f.programmed.Without, AlreadyProgrammed: f.kept,
	}
	for _, e := range f.grant.Held {
		if a := statusAddress(e.Address, e.Pool); !e.OfHosts() && !slices.Contains(s.Addresses, a) {
			s.Addresses = append(s.Addresses, a)
		}
	}
	s.Addresses = append(s.Addresses, f.hosts...)
	if len(f.grant.Held) > 0 && !f.grant.Short {
		s.Allocated = backend.Met(clusterv1.ReasonAddressAllocated, grantedText(f.grant))
	}
	s.Programmed = judgeProgrammed(f, s.Ports)
	return s
}

// addressProblem returns why the LoadBalancer is not served on every address that it should have, or nil.
func (f facts) addressProblem() *diag.Problem {
	var aside []clusterv1.PortStatus
	for _, p := range translate.Ports(f.LoadBalancer) {
		if s := refusedAt(f.aside, clusterv1.PortStatus{Port: p.Port, Protocol: cmp.Or(p.Protocol, clusterv1.ProtocolTCP)}); s.Error != "" {
			aside = append(aside, s)
		}
	}
	switch missed, _ := f.missed(); {
	case f.grant.Reason != "":
		return &diag.Problem{Reason: f.grant.Reason, Message: f.grant.Message}
	case missed != "":
		return &diag.Problem{Reason: clusterv1.ReasonFamilyNotInPool, Message: f.missedText(missed)}
	case len(aside) > 0:
		return &diag.Problem{Reason: aside[0].Error, Message: "some proxy hosts are omitted from the addresses because they cannot serve these ports: " + backend.PortErrors(aside)}
	}
	return nil
}

// portStatuses returns the status of each port, including errors from validation, allocation and
// the proxies.
func portStatuses(f facts) []clusterv1.PortStatus {
	ref := f.Ref()
	has := map[netip.Addr][]ipam.Port{} // The allocated ports of each address.
	for _, e := range f.grant.Held {
		if h, holds := e.Holder(ref); holds {
			has[e.Address] = append(has[e.Address], h.Ports...)
		}
	}
	lacks := func(port ipam.Port) bool {
		for _, ports := range has {
			if !slices.Contains(ports, port) {
				return true
			}
		}
		return false
	}
	return f.PortStatuses(func(s clusterv1.PortStatus) clusterv1.PortStatus {
		if f.grant.Reason != "" && lacks(ipam.Port{Protocol: string(s.Protocol), Number: s.Port}) {
			s.Error, s.Message = f.grant.Reason, f.grant.Message
			return s
		}
		return refusedAt(f.programmed.Problems, s)
	})
}

func judgeProgrammed(f facts, ports []clusterv1.PortStatus) backend.Outcome {
	p := &f.programmed
	switch {
	case len(f.grant.Held) == 0:
		return backend.AwaitingAddress()
	case f.kept:
		return backend.Met(clusterv1.ReasonProgrammed, "")
	case f.said != "" && waits(f):
		return backend.Unmet(clusterv1.ReasonWaitingForProxies, f.said)
	case len(p.Waiting) > 0:
		return backend.Unmet(clusterv1.ReasonWaitingForProxies, "waiting for proxies: "+ack.Names(p.Waiting))
	case len(p.Serving) == 0 && len(p.Starting) > 0:
		return backend.Unmet(clusterv1.ReasonWaitingForProxies, fmt.Sprintf("the proxies in pool %s are starting", f.pool))
	case len(p.Serving) == 0 && len(p.Silent) > 0:
		return backend.Unmet(clusterv1.ReasonNoProxies, fmt.Sprintf("all proxies in pool %s are unreachable (%d in total); ask the hub's operator to check them or start another", f.pool, len(p.Silent)))
	case len(p.Serving) == 0:
		return backend.Unmet(clusterv1.ReasonNoProxies, fmt.Sprintf("proxy pool %s has no proxies; ask the hub's operator to start one", f.pool))
	case len(backend.FailedPorts(ports)) == len(ports) && !f.somewhere:
		return backend.NoPortServed(ports)
	case f.homeless() != "":
		return backend.Unmet(clusterv1.ReasonNotServed, f.missedText(f.homeless()))
	}
	return backend.Met(clusterv1.ReasonProgrammed, "")
}

// withPortError returns port with the error of the first problem that applies to it.
func refusedAt(problems []ack.Problem, port clusterv1.PortStatus) clusterv1.PortStatus {
	for _, x := range problems {
		if x.Port == 0 || x.Port == port.Port && x.Protocol == string(port.Protocol) {
			port.Error, port.Message = x.Reason, diag.Sentence(x.Message)
			break
		}
	}
	return port
}

// allocatedMessage lists the allocated addresses and their pools.
func grantedText(g allocator.Grant) string {
	var out []string
	for _, e := range g.Held {
		text := fmt.Sprintf("%s from pool %s", e.Address, e.Pool)
		if e.OfHosts() {
			text = fmt.Sprintf("the %s addresses of the proxy hosts, from pool %s", ipam.FamilyOf(e.Address), e.Pool)
		}
		if !slices.Contains(out, text) {
			out = append(out, text)
		}
	}
	return strings.Join(out, ", ")
}

// isWaitingForProxies reports whether the LoadBalancer has addresses and only waits for live
// proxies to apply it.
func waits(f facts) bool {
	return len(f.grant.Held) > 0 && !f.kept && !f.programmed.Done() && len(f.programmed.Waiting)+len(f.programmed.Starting) > 0
}

// currentWaitingMessage returns the WaitingForProxies message of the current generation of l, or
// "".
func saidWaiting(l *clusterv1.LoadBalancer) string {
	c := meta.FindStatusCondition(l.Status.Conditions, clusterv1.ConditionProgrammed)
	if c == nil || c.ObservedGeneration != l.Generation || c.Reason != clusterv1.ReasonWaitingForProxies {
		return ""
	}
	return c.Message
}
