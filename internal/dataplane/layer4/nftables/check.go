package nftables

import (
	"fmt"
	"slices"

	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/netfilter/nft"
)

// These problem reasons must match the condition reasons in the API.
const (
	reasonNotSupported    = "NotSupported"
	reasonPending         = "Pending"
	reasonInvalid         = "Invalid"
	reasonAddressNotLocal = "AddressNotLocal"
)

// Check reports unsupported settings. It rejects frontends that use the PROXY protocol, which package
// hybrid serves in user space, and reports the idle timeouts that it ignores.
func (d *Dataplane) Check(s *lb.Snapshot) []lb.Problem {
	var out []lb.Problem
	for _, f := range s.Frontends {
		if f.ProxyProtocol != 0 {
			out = append(out, problem(f.ID, "spec.proxyProtocol", reasonNotSupported,
				"the nftables data plane does not support the PROXY protocol; disable it, or use a load balancer class with another data plane"))
			continue
		}
		if f.IdleTimeout != 0 && f.Forwarding == lb.ForwardDirect {
			p := problem(f.ID, "spec.idleTimeout", reasonNotSupported,
				"the idle timeout is ignored, because the nodes track directly forwarded connections; remove the setting")
			p.Effect = lb.Degraded
			out = append(out, p)
			continue
		}
		if f.IdleTimeout != 0 && d.layout.idleTimeoutOf(f).seconds == 0 {
			p := problem(f.ID, "spec.idleTimeout", reasonNotSupported,
				fmt.Sprintf("the proxy host cannot set an idle timeout for %s ports, so its default applies; remove the setting, or ask the hub administrator for another load balancer class", f.ID.Protocol))
			p.Effect = lb.Degraded
			out = append(out, p)
		}
	}
	return out
}

// validateFrontend returns the reason why f cannot be written to the nftables table, or "" if f is
// valid. Unsupported settings are handled earlier, by Check.
func validateFrontend(f *frontend) string {
	switch id := f.f.ID; {
	case !id.Address.IsValid() || id.Address.Is4In6() || id.Address.Zone() != "":
		return fmt.Sprintf("%s is not a valid IP address, is IPv4-mapped, or has an IPv6 zone", id.Address)
	case nft.ProtocolNumber(id.Protocol) == 0:
		return fmt.Sprintf("protocol %q is not TCP, UDP or SCTP", id.Protocol)
	case id.Port == 0:
		return "port 0 is invalid"
	case len(f.pools) < max(len(f.f.Split), 1):
		return "the port refers to a list of targets that does not exist"
	case slices.ContainsFunc(f.pools, func(p *pool) bool { return p.p.Port == 0 }):
		return "target port 0 is invalid"
	}
	return ""
}

func problem(id lb.FrontendID, field, reason, message string) lb.Problem {
	return lb.Problem{
		Object: lb.ObjectRef{
			Kind: lb.KindLoadBalancer, Namespace: string(id.Tenant), Name: id.LoadBalancer,
			Port: id.Port, Protocol: id.Protocol, Address: id.Address,
		},
		Field: field, Reason: reason, Message: message,
	}
}
