package builtin

import (
	"fmt"

	"fairlead.dev/fairlead/internal/model/lb"
)

// Problem reasons. They must match the condition reasons of the API.
const (
	reasonNotSupported     = "NotSupported"
	reasonPending          = "Pending"
	reasonPortInUse        = "PortInUse"
	reasonPortNotPermitted = "PortNotPermitted"
	reasonAddressNotLocal  = "AddressNotLocal"

	reasonDirectForwardingUnavailable = "DirectForwardingUnavailable"
)

// Check implements dataplane.Dataplane. It returns at most one Problem per frontend. If a frontend
// has several unsupported settings, Check prefers one that prevents serving the frontend to one
// that is only ignored.
func (*Dataplane) Check(s *lb.Snapshot) []lb.Problem {
	var out []lb.Problem
	for _, f := range s.Frontends {
		p := s.Pools[f.Shares()[0].Backend.Pool]
		if field, message := unsupportedField(f, p); field != "" {
			out = append(out, problem(f.ID, field, reasonNotSupported, message))
			continue
		}
		if field, reason, message := ignoredField(f, p); field != "" {
			degraded := problem(f.ID, field, reason, message)
			degraded.Effect = lb.Degraded
			out = append(out, degraded)
		}
	}
	return out
}

// ignoredField returns a setting that this data plane cannot honor, but without which it still serves the frontend.
// field is empty if there is none.
func ignoredField(f *lb.Frontend, p *lb.Pool) (field, reason, message string) {
	switch {
	case f.Forwarding != lb.ForwardNAT:
		return "spec.forwarding", reasonDirectForwardingUnavailable,
			"the builtin data plane cannot forward directly; use the PROXY protocol, or a class with the nftables data plane"
	case p == nil || !p.PreserveSourceIP:
		return "", "", ""
	case f.ProxyProtocol != 0:
		return "spec.proxy.sourceIP", reasonNotSupported,
			"a port with the PROXY protocol passes the client's address only in the header; disable the PROXY protocol, or use a class without sourceIP: Preserve"
	}
	return "spec.proxy.sourceIP", reasonNotSupported,
		"the builtin data plane cannot preserve the client source IP; use the PROXY protocol, or a class with the nftables data plane"
}

// unsupportedField returns a setting that keeps this data plane from serving the frontend. field is empty if there is
// none.
func unsupportedField(f *lb.Frontend, p *lb.Pool) (field, message string) {
	switch {
	case f.ID.Protocol != lb.TCP && f.ID.Protocol != lb.UDP:
		return "spec.ports.protocol", fmt.Sprintf("the builtin data plane does not support protocol %s; use TCP or UDP, or a class with another data plane", f.ID.Protocol)
	case f.ID.Protocol == lb.UDP && f.ProxyProtocol != 0:
		return "spec.proxyProtocol", "the builtin data plane does not support the PROXY protocol over UDP; disable it, or limit it to TCP ports"
	case f.ProxyProtocol < 0 || f.ProxyProtocol > 2:
		return "spec.proxyProtocol", fmt.Sprintf("unsupported PROXY protocol version %d; use 1 or 2", f.ProxyProtocol)
	case p != nil && !isSupportedCheck(p.Check.Kind):
		return "spec.healthCheck.type", fmt.Sprintf("unsupported health check type %s; use TCP, HTTP, HTTPS or None", p.Check.Kind)
	}
	return "", ""
}

func isSupportedCheck(k lb.CheckKind) bool {
	switch k {
	case "", lb.CheckNone, lb.CheckTCP, lb.CheckHTTP, lb.CheckHTTPS:
		return true
	}
	return false
}

func problem(id lb.FrontendID, field, reason, message string) lb.Problem {
	return lb.Problem{
		Object: lb.ObjectRef{
			Kind: "LoadBalancer", Namespace: string(id.Tenant), Name: id.LoadBalancer,
			Port: id.Port, Protocol: id.Protocol, Address: id.Address,
		},
		Field: field, Reason: reason, Message: message,
	}
}
