package lb

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"
)

// TenantID identifies a tenant by the name of its namespace in the hub.
type TenantID string

// GroupID identifies a Group within its tenant. It is derived from a LoadBalancer's TargetGroup
// selector and the IP family.
type GroupID string

// PoolID identifies a Pool within its tenant.
type PoolID string

// Protocol is the transport protocol of a Frontend.
type Protocol string

const (
	TCP  Protocol = "TCP"
	UDP  Protocol = "UDP"
	SCTP Protocol = "SCTP"
)

// Hash selects the client attributes that are hashed to choose a target.
type Hash string

const (
	// HashFlow hashes the client's address and port.
	HashFlow Hash = "Flow"
	// HashClientIP hashes only the client's address.
	HashClientIP Hash = "ClientIP"
)

// CheckKind is the protocol of a health check.
type CheckKind string

const (
	CheckNone  CheckKind = "None"
	CheckTCP   CheckKind = "TCP"
	CheckHTTP  CheckKind = "HTTP"
	CheckHTTPS CheckKind = "HTTPS"
)

// Check configures a health check. It is comparable, so pools with equal Checks share one probe per
// address.
type Check struct {
	Kind CheckKind
	// Port is the port to check. It is 0 only for CheckNone.
	Port uint16
	// Path is the request path for CheckHTTP and CheckHTTPS.
	Path string
	// Interval is the time between checks. Timeout limits each check.
	Interval, Timeout time.Duration
	// Rise is the number of consecutive successes that make a target healthy. Fall is the number of
	// consecutive failures that make it unhealthy.
	Rise, Fall int
	// AdditionalStatusCodes is a sorted, comma-separated list of HTTP status codes that pass in
	// addition to 200-399.
	AdditionalStatusCodes string
	// Lenient marks the default check of an API server. It fails if connecting fails or takes over a
	// second, the response times out, or the status is 500 or above. Other errors, such as status 401
	// or 403, are inconclusive: see Fallback.
	Lenient bool
	// ProxyProtocol is the version of the PROXY header that an HTTP or HTTPS check sends, or 0 for
	// none. The header carries no client address: it says UNKNOWN in version 1 and LOCAL in version 2.
	ProxyProtocol int
	// Tenant is set if the result also depends on that tenant's Fallback. Tenants then share no probe, so
	// one cannot decide the health of another's targets by listing the same addresses.
	Tenant TenantID `json:",omitempty"`
}

// Default settings of a Check.
const (
	DefaultCheckInterval = 2 * time.Second
	DefaultCheckTimeout  = time.Second
	DefaultCheckRise     = 2
	DefaultCheckFall     = 2
)

// HasDefaultTiming reports whether c has the default interval, timeout and thresholds.
func (c Check) HasDefaultTiming() bool {
	return c.Interval == DefaultCheckInterval && c.Timeout == DefaultCheckTimeout && c.Rise == DefaultCheckRise && c.Fall == DefaultCheckFall
}

// String returns the short form used in reports, such as HTTP:10256/healthz.
func (c Check) String() string {
	if c.Kind == CheckNone || c.Kind == "" {
		return string(CheckNone)
	}
	return fmt.Sprintf("%s:%d%s", c.Kind, c.Port, c.Path)
}

// Probe is a health check of one address, shared by all pools that use it. It is comparable.
type Probe struct {
	Check   Check
	Address netip.Addr
}

// HealthStatus is the state of a probe. The zero value, Unchecked, means that there is no result
// yet.
type HealthStatus int

const (
	// Unchecked means that there is no result yet. Unchecked targets receive traffic.
	Unchecked HealthStatus = iota
	Healthy
	Unhealthy
)

func (v HealthStatus) String() string {
	switch v {
	case Healthy:
		return "Healthy"
	case Unhealthy:
		return "Unhealthy"
	}
	return "Unchecked"
}

// HealthStatuses holds the results of one Check by address. A missing address is Unchecked.
type HealthStatuses map[netip.Addr]HealthStatus

// Health holds the results of all health checks.
type Health map[Check]HealthStatuses

// Status returns the health status of an address. It returns Healthy if c disables health checking.
func (h Health) Status(c Check, a netip.Addr) HealthStatus {
	if c.Kind == CheckNone || c.Kind == "" {
		return Healthy
	}
	return h[c][a]
}

// DrainUnset is the value of Target.DrainTimeout that selects the Pool's DrainTimeout.
const DrainUnset time.Duration = -1

// TargetKey identifies a target within its tenant. It includes the UID, so a recreated target does
// not inherit the state of the deleted one.
type TargetKey struct {
	UID     string
	Address netip.Addr
}

// Target is one backend address in a Group.
type Target struct {
	// UID is unique among the targets of a tenant.
	UID string
	// Name is the display name of the target.
	Name string
	// TargetGroup and GroupUID are the name and UID of the TargetGroup that lists the target.
	TargetGroup, GroupUID string
	Address               netip.Addr
	Zone                  string
	// Weight is the target's relative share of new connections. A target with weight 0 gets none,
	// unless all targets have weight 0.
	Weight int
	// Ready is the readiness reported by the target's cluster, for data planes without health checks.
	Ready bool
	// IsPod is true for a Pod of a Service. It affects only diagnostics.
	IsPod bool
	// IsMachine is true for a Cluster API Machine. It affects only diagnostics.
	IsMachine bool
	// TunneledAddress is valid if Address is an alias. It is for display, and nothing may connect to it.
	TunneledAddress netip.Addr
	// Draining targets get no new connections. Open connections are closed after DrainTimeout, where
	// 0 means no limit and DrainUnset means the Pool's DrainTimeout.
	Draining     bool
	DrainTimeout time.Duration
}

// Key returns the key that identifies the target within its tenant.
func (m *Target) Key() TargetKey { return TargetKey{m.UID, m.Address} }

// Group is the union of the TargetGroups that match one selector, for one IP family. Targets are
// unique and sorted by UID, then address.
type Group struct {
	ID      GroupID
	Targets []Target
}

// HasUID reports whether the group has a target with the given UID, at any address.
func (g *Group) HasUID(uid string) bool {
	_, found := slices.BinarySearchFunc(g.Targets, uid, func(m Target, uid string) int { return strings.Compare(m.UID, uid) })
	return found
}

// Pool combines a Group of targets with a target port and balancing settings. Several Frontends can
// share a Pool.
type Pool struct {
	ID    PoolID
	Group GroupID
	// Port is the destination port on the targets.
	Port  uint16
	Check Check
	Hash  Hash
	// NoProbes forbids test connections to Port, apart from those of Check.
	NoProbes bool `json:",omitempty"`
	// FailOpen sends traffic to all targets when all of them are Unhealthy.
	FailOpen bool
	// Zone, if set, restricts new connections to targets in that zone for as long as one of them is
	// eligible and not Unhealthy.
	Zone string
	// PreserveSourceIP forwards traffic with the client's source IP instead of this host's. Targets
	// must then route their replies through this host.
	PreserveSourceIP bool
	// DrainTimeout limits how long connections of removed targets and frontends stay open. Zero means
	// no limit.
	DrainTimeout time.Duration
}

// PoolTarget identifies the connections of one Pool to one target address. It is comparable.
type PoolTarget struct {
	Tenant  TenantID
	Pool    PoolID
	Address netip.Addr
}

// FrontendID identifies a Frontend. It is comparable.
type FrontendID struct {
	Tenant       TenantID
	LoadBalancer string
	Address      netip.Addr
	Protocol     Protocol
	Port         uint16
}

// Socket returns the socket that the frontend listens on.
func (f FrontendID) Socket() Socket { return Socket{f.Address, f.Protocol, f.Port} }

// Socket is an address, protocol and port of this host. It is comparable.
type Socket struct {
	Address  netip.Addr
	Protocol Protocol
	Port     uint16
}

func (s Socket) String() string {
	return fmt.Sprintf("%s/%s", netip.AddrPortFrom(s.Address, s.Port), s.Protocol)
}

// DefaultUDPIdleTimeout applies to UDP flows whose Frontend sets no idle timeout. It is the minimum
// that RFC 4787 requires of a NAT.
const DefaultUDPIdleTimeout = 2 * time.Minute

// Frontend is one port of one LoadBalancer on one address.
type Frontend struct {
	ID FrontendID
	// Name is the display name of the port.
	Name string
	// Mode is set only in Snapshot.HTTPFrontends. Those frontends have no Pool.
	Mode Mode
	Pool PoolID
	// Split, if set, replaces Pool. Each Share names a Pool of the frontend's tenant, and all those
	// Pools have the same Hash, PreserveSourceIP and DrainTimeout. A Pool without targets refuses its
	// Share.
	Split []Share
	// Class is the name of the LoadBalancer's class.
	Class string
	// Sources lists the allowed client ranges. If it is empty, all clients are allowed. The prefixes
	// are masked, sorted, disjoint and, without TrustedProxies, of the frontend's IP family.
	Sources []netip.Prefix
	// Shared is true if Mode is set, and the Routes of other tenants can use the frontend.
	Shared bool
	// TrustedProxies is nil unless Mode is set.
	TrustedProxies *TrustedProxies
	// ClientUnknown says why the clients' addresses are unknown, if they are and Mode is set. Sources already
	// accounts for it. See Route.ForUnknownClients.
	ClientUnknown string
	// AllowUnderscoresInHeaders is true if Mode is set, and Ingresses get header names with HyphenSubstitutes.
	AllowUnderscoresInHeaders bool
	// IdleTimeout is how long a connection or UDP flow may be idle before it is closed. Zero means no
	// limit for connections and the data plane's default for UDP flows.
	IdleTimeout time.Duration
	// ProxyProtocol is the version of the PROXY header sent to targets, or 0 for none.
	ProxyProtocol int
	// Forwarding is ForwardNAT for frontends that have a Split or a ProxyProtocol, and for SCTP.
	Forwarding Forwarding
	// NeedsSockets is true if a target accepts connections from this host's sockets, but no forwarded packets.
	NeedsSockets bool
	// TunnelEntry is true if the targets are the WireGuard ports of proxies. Such flows never end, and
	// continue on another proxy, so a proxy that shuts down does not wait for them.
	TunnelEntry bool
	// ControlPlane is true if the LoadBalancer has that role. The proxy then reports whether the address is
	// unique on its subnet, and lists failed targets in Config.Disconnected. Data planes ignore the field.
	ControlPlane bool
	// PreviousHolder names a target that can still claim the address, or is empty. The proxy does not start to
	// announce the address meanwhile. Data planes ignore the field.
	PreviousHolder string
	// AssignAddress makes the data plane add the address to this host while a frontend uses it. The
	// data plane removes only addresses that it added.
	AssignAddress bool
	// Announce is how the proxy attracts traffic for the address. Data planes ignore it.
	Announce AnnounceMode
	// External lists the sorted sockets at which an external load balancer delivers the frontend's traffic. No
	// other frontend has them. Data planes neither add their addresses to the host nor close their other ports.
	External []Socket
}

// Sockets returns all sockets at which the frontend's clients arrive.
func (f *Frontend) Sockets() []Socket { return append([]Socket{f.ID.Socket()}, f.External...) }

// NeedsUserSpace reports whether the kernel cannot serve f by forwarding packets.
func (f *Frontend) NeedsUserSpace() bool { return f.ProxyProtocol != 0 || f.NeedsSockets }

// Listener is a socket on this host and the frontends that use it. There is currently exactly one
// frontend; the slice leaves room for routing by server name.
type Listener struct {
	Socket    Socket
	Frontends []FrontendID
}

// Kinds of objects that a Problem can refer to.
const (
	KindLoadBalancer = "LoadBalancer"
	KindTargetGroup  = "TargetGroup"
)

// ObjectRef identifies the object, or part of an object, that a Problem affects.
type ObjectRef struct {
	Kind, Namespace, Name string
	// Port and Protocol select one port. Port 0 means the whole object.
	Port     uint16
	Protocol Protocol
	// Address selects one of the LoadBalancer's addresses. The zero value selects all addresses.
	Address netip.Addr
}

// Effect is the consequence of a Problem.
type Effect int

const (
	// Rejected means that the object is not served.
	Rejected Effect = iota
	// Degraded means that the object is served, but Problem.Field is ignored.
	Degraded
)

func (e Effect) String() string {
	if e == Degraded {
		return "Degraded"
	}
	return "Rejected"
}

// Problem explains why an object is rejected or one of its fields is ignored. Reason is an API
// condition reason. Message states the cause and then the fix.
type Problem struct {
	Object  ObjectRef
	Field   string
	Reason  string
	Message string
	Effect  Effect
	// OfHost is true if the cause is on the proxy's host and no tenant can provoke it, such as a stopped Envoy.
	OfHost bool `json:",omitempty"`
}

// UnresolvedTarget is a target whose DNS name resolves to no IP address, or to at least one that
// cannot be used.
type UnresolvedTarget struct {
	// TargetGroup and GroupUID are the TargetGroup's name and UID. Target and UID are the target's
	// name and UID.
	TargetGroup, GroupUID, UID, Target string
	// Name is the target's DNS name.
	Name string
	// Used counts the IP addresses that the target's DNS name resolves to and that are in use. If it
	// is 0, the target gets no traffic.
	Used int
	// Disallowed counts the IP addresses from DNS that are not permitted as targets. OverLimit counts
	// those dropped because DNS returned too many.
	Disallowed, OverLimit int
}

// Limits bounds a tenant's use of one proxy. A zero field selects the proxy's default.
type Limits struct {
	// Connections limits open connections and UDP flows.
	Connections           int
	HealthChecksPerSecond int
	// NewConnectionsPerSecond limits the new TCP connections and UDP flows that are forwarded directly.
	// Zero means no limit.
	NewConnectionsPerSecond int
}

// Snapshot is the configuration of one tenant.
type Snapshot struct {
	Limits Limits
	// Frontends is sorted by LoadBalancer, address, protocol and port.
	Frontends []*Frontend
	// HTTPFrontends, in the same order, and Routes, sorted by name, are for the layer 7 data plane.
	// Layer 4 data planes ignore them.
	HTTPFrontends []*Frontend
	Routes        []*Route
	Pools         map[PoolID]*Pool
	Groups        map[GroupID]*Group
	// Problems lists validation errors in the API objects, sorted by object, field and reason. The
	// proxy does not report them to the hub, because the manager finds the same errors itself.
	Problems []Problem
	// Rejected lists problems that only this proxy can detect, and that it must therefore report to
	// the hub. The affected objects are not served, or keep their last valid configuration. The list
	// is sorted like Problems.
	Rejected []Problem
	// Unresolved lists the targets whose DNS name resolves to no address or to unusable addresses.
	// The proxy reports these targets to the hub. The list omits draining targets and is sorted by
	// TargetGroup, then UID.
	Unresolved []UnresolvedTarget
	// Forbidden lists the selected targets that this proxy refuses on every frontend. It can contain
	// duplicates.
	Forbidden []ForbiddenTarget
}

// ForbiddenTarget is a target that a proxy must not connect to.
type ForbiddenTarget struct {
	Target
	Reason string
	// Message omits the address, which may be the result of a private DNS lookup.
	Message string
}

// PolicyCheck takes the place of a health check's name in the report of a ForbiddenTarget.
const PolicyCheck = "Policy"

// Config is the complete configuration of a proxy. If two LoadBalancers request the same address
// and port, the proxy serves the LoadBalancer that holds the allocation. The other one is listed in
// its tenant's Snapshot.Rejected.
type Config struct {
	Tenants map[TenantID]*Snapshot
	// Listeners has one entry per socket, sorted by address, protocol and port. Each new or removed
	// socket copies the slice, which pointers keep small.
	Listeners []*Listener
	Health    Health
	// Disconnected holds the targets whose open connections a layer 4 data plane must reset, including idle
	// ones. Each is Unhealthy, and gets no new connections from its Pool.
	Disconnected map[PoolTarget]bool
	// Permissions also covers tenants without a Snapshot, whose connections may still be draining.
	Permissions map[TenantID]*Permission
}

// IsDisconnected reports whether the open connections of f to a target address must be reset.
func (c *Config) IsDisconnected(f *Frontend, target netip.Addr) bool {
	if len(c.Disconnected) == 0 {
		return false
	}
	return slices.ContainsFunc(f.Shares(), func(s Share) bool {
		return c.Disconnected[PoolTarget{Tenant: f.ID.Tenant, Pool: s.Backend.Pool, Address: target}]
	})
}

// HealthWithUnhealthy returns a Health in which exactly the given probes are Unhealthy.
func HealthWithUnhealthy(probes []Probe) Health {
	h := Health{}
	for _, p := range probes {
		h.SetUnhealthy(p)
	}
	return h
}

// SetUnhealthy marks a probe as Unhealthy. It modifies h, so call it before passing h to other
// code.
func (h Health) SetUnhealthy(p Probe) {
	if h[p.Check] == nil {
		h[p.Check] = HealthStatuses{}
	}
	h[p.Check][p.Address] = Unhealthy
}

// Unhealthy returns the probes that are Unhealthy, in no particular order.
func (h Health) Unhealthy() []Probe {
	var out []Probe
	for check, results := range h {
		for address, result := range results {
			if result == Unhealthy {
				out = append(out, Probe{Check: check, Address: address})
			}
		}
	}
	return out
}
