package backend

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/proxystate"
	"fairlead.dev/fairlead/internal/model/translate"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// Status is the result of Backend.Ensure.
type Status struct {
	Addresses []clusterv1.LoadBalancerAddress
	// TargetFamilies maps each address of an external load balancer to the IP family that its targets need.
	// The address itself does not tell, because it can be a hostname or of another family.
	TargetFamilies        map[string]clusterv1.IPFamily
	Allocated, Programmed Outcome
	// AnnouncedBy is the value of status.announcedBy.
	AnnouncedBy string
	// Ports holds the status of each port of the LoadBalancer. Build it with Request.PortStatuses.
	Ports []clusterv1.PortStatus
	// AddressProblem and Degraded both set the Degraded condition, which shows only one cause.
	// AddressProblem has the highest priority, then a problem with the selected Machines or Nodes,
	// and then Degraded.
	AddressProblem, Degraded *diagnostic.Problem
	// Ignored lists the settings that the backend could not apply, and any failures to forward
	// traffic to the targets.
	Ignored []proxystate.Problem
	// Direct says whether the proxies can forward the LoadBalancer directly. It is nil unless the
	// LoadBalancer requests that and is Programmed, and while the proxies are still testing it.
	Direct *Outcome
	// ReportsNoTargets is true if the backend itself reports when no target is serving.
	ReportsNoTargets bool
	// Conditions are the conditions that a provider reports on its custom resource and that are
	// copied to the LoadBalancer.
	Conditions []metav1.Condition
	// AlreadyProgrammed excludes the LoadBalancer from the time-to-programmed metric.
	AlreadyProgrammed bool

	RequeueAfter time.Duration
	// Unchanged, if true, leaves the LoadBalancer's status as it is. All other fields except
	// RequeueAfter are then ignored.
	Unchanged bool
	// Postpone, if set, is called before a changed status is written. If it returns true, the write
	// is skipped and the backend must enqueue the LoadBalancer later.
	Postpone func() bool
	// Written, if set, is called once the status is stored.
	Written func()
}

// Outcome is the status, reason and message of a condition.
type Outcome struct {
	OK              bool
	Reason, Message string
}

// Met returns an Outcome that sets a condition to True.
func Met(reason, message string) Outcome { return Outcome{true, reason, message} }

// Unmet returns an Outcome that sets a condition to False.
func Unmet(reason, message string) Outcome { return Outcome{false, reason, message} }

// AwaitingAddress returns the Programmed condition of a LoadBalancer that has no address yet.
func AwaitingAddress() Outcome {
	return Unmet(clusterv1.ReasonPending, "no traffic is served until an address is allocated")
}

// NoPortServed returns the Programmed condition of a LoadBalancer whose ports have all failed.
func NoPortServed(ports []clusterv1.PortStatus) Outcome {
	return Unmet(clusterv1.ReasonNotServed, "no port is served: "+PortErrors(ports))
}

// PortStatuses returns the status of every port. If check is not nil, it is called for each valid
// port so that the backend can add its own error.
func (r *Request) PortStatuses(check func(clusterv1.PortStatus) clusterv1.PortStatus) []clusterv1.PortStatus {
	var out []clusterv1.PortStatus
	for _, p := range translate.Ports(r.LoadBalancer) {
		s := clusterv1.PortStatus{Port: p.Port, Protocol: cmp.Or(p.Protocol, clusterv1.ProtocolTCP)}
		if rejection, ok := translate.PortRejection(r.Problems, p); ok {
			s.Error, s.Message = rejection.Reason, translate.WithField(r.LoadBalancer, rejection.Field, rejection.Message)
		} else if check != nil {
			s = check(s)
		}
		s.Message = diagnostic.Sentence(s.Message)
		out = append(out, s)
	}
	return out
}

// FailedPorts returns the ports that have an error.
func FailedPorts(ports []clusterv1.PortStatus) []clusterv1.PortStatus {
	return slices.DeleteFunc(slices.Clone(ports), func(p clusterv1.PortStatus) bool { return p.Error == "" })
}

// ResourceState is the state of the Kubernetes object that implements a LoadBalancer, such as a
// Service in the hub or a provider's custom resource.
type ResourceState struct {
	Addresses []clusterv1.LoadBalancerAddress
	// AddressSource is a message suffix that says where the addresses come from, such as " from the
	// backing Service in the hub".
	AddressSource string
	// Reason and Message explain why the backing object, such as a Service, is not ready. They are
	// empty if it is ready.
	Reason, Message string
	// Ports lists the LoadBalancer ports for which the backing object reports an error.
	Ports        []clusterv1.PortStatus
	Degraded     *diagnostic.Problem
	RequeueAfter time.Duration
}

// Port returns the status of the given port if the port has failed. Otherwise it returns false.
func (s *ResourceState) Port(number int32, protocol clusterv1.Protocol) (clusterv1.PortStatus, bool) {
	i := slices.IndexFunc(s.Ports, func(p clusterv1.PortStatus) bool { return p.Port == number && p.Protocol == protocol })
	if i < 0 {
		return clusterv1.PortStatus{}, false
	}
	return s.Ports[i], true
}

// Status converts s, the state of the hub Service or provider object that implements a LoadBalancer, to the
// Status that Backend.Ensure returns. The LoadBalancer is programmed if it has an address, s gives no reason
// against it, and not all of its ports have failed.
func (s *ResourceState) Status(req *Request) Status {
	out := Status{Addresses: s.Addresses, Degraded: s.Degraded, ReportsNoTargets: true, RequeueAfter: s.RequeueAfter}
	out.Ports = req.PortStatuses(func(p clusterv1.PortStatus) clusterv1.PortStatus {
		if failed, ok := s.Port(p.Port, p.Protocol); ok {
			return failed
		}
		return p
	})
	out.Allocated = Met(clusterv1.ReasonAddressAllocated, JoinAddresses(s.Addresses)+s.AddressSource)
	switch {
	case len(s.Addresses) == 0:
		out.Allocated, out.Programmed = Unmet(s.Reason, s.Message), AwaitingAddress()
	case s.Reason != "":
		out.Programmed = Unmet(s.Reason, s.Message)
	case len(out.Ports) > 0 && len(FailedPorts(out.Ports)) == len(out.Ports):
		out.Programmed = NoPortServed(out.Ports)
	default:
		out.Programmed = Met(clusterv1.ReasonProgrammed, "")
	}
	return out
}

// addressesByTargetFamily returns the addresses, each with the IP family that its targets need.
func (s Status) addressesByTargetFamily() []clusterv1.LoadBalancerAddress {
	out := slices.Clone(s.Addresses)
	for i, a := range out {
		out[i].Family = cmp.Or(s.TargetFamilies[a.Value], a.Family)
	}
	return out
}

// JoinAddresses formats addresses for a message.
func JoinAddresses(addresses []clusterv1.LoadBalancerAddress) string {
	var out []string
	for _, a := range addresses {
		out = append(out, a.Value)
	}
	return strings.Join(out, ", ")
}

// AddressOf converts an IP address or a host name to a status address.
func AddressOf(host string) clusterv1.LoadBalancerAddress {
	a, err := netip.ParseAddr(host)
	switch {
	case err != nil:
		return clusterv1.LoadBalancerAddress{Type: clusterv1.AddressTypeHostname, Value: host}
	case a.Unmap().Is4():
		return clusterv1.LoadBalancerAddress{Type: clusterv1.AddressTypeIP, Value: a.Unmap().String(), Family: clusterv1.IPv4}
	}
	return clusterv1.LoadBalancerAddress{Type: clusterv1.AddressTypeIP, Value: a.String(), Family: clusterv1.IPv6}
}
