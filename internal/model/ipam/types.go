package ipam

import (
	"cmp"
	"fmt"
	"net/netip"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/sets"
)

// Ref identifies a LoadBalancer.
type Ref struct{ Namespace, Name string }

func (r Ref) String() string { return r.Namespace + "/" + r.Name }

// Port is a protocol and a port number. It is comparable.
type Port struct {
	Protocol string
	Number   int32
}

// String returns the port in the format of the Address API, such as TCP/80.
func (p Port) String() string { return p.Protocol + "/" + strconv.Itoa(int(p.Number)) }

// ParsePort is the inverse of [Port.String].
func ParsePort(s string) (Port, error) {
	protocol, number, ok := strings.Cut(s, "/")
	n, err := strconv.ParseUint(number, 10, 16)
	if !ok || err != nil {
		return Port{}, fmt.Errorf("invalid port %q: must be protocol/number, such as TCP/80", s)
	}
	return Port{protocol, int32(n)}, nil
}

func comparePorts(a, b Port) int {
	return cmp.Or(cmp.Compare(a.Number, b.Number), cmp.Compare(a.Protocol, b.Protocol))
}

// SortPorts returns a sorted copy of ports without duplicates.
func SortPorts(ports []Port) []Port {
	out := slices.Clone(ports)
	slices.SortFunc(out, comparePorts)
	return slices.Compact(out)
}

// Unlimited disables a limit.
const Unlimited = -1

// Quota limits a Tenant's allocations. Each field may be Unlimited.
type Quota struct{ LoadBalancers, Addresses, Ports int }

// NoQuota is a Quota without limits.
var NoQuota = Quota{Unlimited, Unlimited, Unlimited}

// Owner describes a LoadBalancer's namespace and the Tenant that owns the namespace, if any.
type Owner struct {
	Namespace string
	Labels    labels.Set
	// System is true for the namespace that holds the hub's shared LoadBalancers.
	System bool
	// Tenant is empty if the namespace does not belong to a Tenant.
	Tenant       string
	TenantLabels labels.Set
	Quota        Quota
}

// SharingPolicy determines which LoadBalancers may share an address.
type SharingPolicy string

const (
	SharingNone      SharingPolicy = "None"
	SharingNamespace SharingPolicy = "Namespace"
	SharingAny       SharingPolicy = "Any"
)

// Pool is a parsed AddressPool.
type Pool struct {
	Name string
	// Created is the pool's creation time. An address that is in several pools belongs to the oldest
	// pool.
	Created time.Time
	Ranges  []Range
	// Subnets lists the ranges that were given as CIDRs. Some of their addresses are allocated only on
	// request: IPv4 addresses that end in .0 or .255, and the subnet-router anycast address of an
	// IPv6 /64 (RFC 4291, section 2.6.1).
	Subnets []Range
	// Leased is true if Ranges holds DHCP leases. An address that leaves them must be replaced.
	Leased bool
	// IPAMFamilies lists the families, IPv4 first, whose addresses come from an IPAM provider instead
	// of Ranges. See [Allocations.SetSupplied].
	IPAMFamilies []Family
	// ExternalLoadBalancer is true if the addresses are internal, and clients reach them through Services of the hub.
	ExternalLoadBalancer bool
	// OnlyTCP refuses new ports of other protocols if ByPort is set.
	OnlyTCP bool
	// Deleting is true if the AddressPool is being deleted.
	Deleting bool
	// ByPort is true if the pool allocates individual ports, so that LoadBalancers share its
	// addresses.
	ByPort bool
	// Hosts, if set, is the name of a proxy pool. The address pool then ignores Ranges, and allocates
	// ports on the IP addresses of those proxies' hosts.
	Hosts string
	// HostPorts is the range of ports to allocate from if Hosts is set.
	HostPorts PortRange
	// ReservedPorts lists the TCP ports that Tenants cannot get if ByPort is set.
	ReservedPorts []int32
	// Tenants and Namespaces select who may allocate from the pool. If both are nil, all Tenants and
	// the system namespace may.
	Tenants, Namespaces labels.Selector
	SharingPolicy       SharingPolicy
	// MaxPerTenant limits how many addresses (or ports, if ByPort is set) one namespace may allocate
	// from the pool. It may be Unlimited.
	MaxPerTenant int
	// Requestable allows Tenants to request specific addresses.
	Requestable bool
	// TakeOverOnly allocates only the addresses in a request's Published.
	TakeOverOnly bool
	// Restoring pauses automatic allocation during a hub restore. Specific addresses can be requested
	// meanwhile, even if Requestable is false.
	Restoring bool
	// IgnoreUnreachable assumes that proxies with an expired Lease have stopped serving.
	IgnoreUnreachable bool
	// NAT maps the addresses to public ones.
	NAT NAT
	// Unusable describes the configuration error that prevents allocation, or is empty.
	Unusable string
}

// Allows reports whether the owner may use the pool.
func (p *Pool) Allows(o Owner) bool {
	if p.Namespaces != nil && p.Namespaces.Matches(o.Labels) {
		return true
	}
	if o.Tenant == "" {
		return o.System && p.Tenants == nil && p.Namespaces == nil
	}
	if p.Tenants != nil {
		return p.Tenants.Matches(o.TenantLabels)
	}
	return p.Namespaces == nil
}

// Phase is the lifecycle state of an Entry. The values match those of the Address API.
type Phase string

const (
	Allocated Phase = "Allocated"
	Releasing Phase = "Releasing"
	Moved     Phase = "Moved"
)

// Holder is a LoadBalancer and the ports that it uses on an address.
type Holder struct {
	Ref
	// Ports is sorted in ascending order.
	Ports    []Port
	Settings Settings
}

// Entry is the in-memory form of an Address object. Copies share their slices, which must not be
// modified.
type Entry struct {
	Name string
	// Address is the IP address. 0.0.0.0 stands for the IPv4 addresses of all hosts in ProxyPool, and
	// :: for their IPv6 addresses.
	Address netip.Addr
	// Port is set if the entry allocates a single port, and zero if it allocates the whole address.
	Port            Port
	Pool, ProxyPool string
	// Holders lists the LoadBalancers that use the address, sorted by namespace and name.
	Holders []Holder
	Phase   Phase
	// Created is the creation time of the Address object, or zero if the object does not exist yet. A
	// LoadBalancer that has more Addresses than it needs keeps the oldest.
	Created time.Time
	// Public and External are read from the Address object. Allocation only applies the pool's NAT to Public.
	Public   []v1alpha1.PublicAddress
	External *v1alpha1.AddressExternal
}

// Key returns the address or port that the entry allocates.
func (e *Entry) Key() Key {
	w := Key{Address: e.Address, Port: e.Port}
	if w.Address.IsUnspecified() {
		w.Hosts = e.ProxyPool
	}
	return w
}

// ByPort reports whether the entry allocates a single port instead of a whole address.
func (e *Entry) ByPort() bool { return e.Port != Port{} }

// IsHostPort reports whether the entry allocates a port on all hosts of a proxy pool.
func (e *Entry) IsHostPort() bool { return e.Address.IsUnspecified() }

// Holder returns the ports that LoadBalancer r uses on the address, or false if r does not use it.
func (e *Entry) Holder(r Ref) (Holder, bool) {
	for _, h := range e.Holders {
		if h.Ref == r {
			return h, true
		}
	}
	return Holder{}, false
}

// With returns a copy of e in which r holds exactly the given ports.
func (e Entry) With(r Ref, ports []Port) Entry {
	old, _ := e.Holder(r)
	e = e.Without(r)
	e.Holders = append(e.Holders, Holder{r, SortPorts(ports), old.Settings})
	slices.SortFunc(e.Holders, func(a, b Holder) int { return compareRefs(a.Ref, b.Ref) })
	return e
}

// Without returns a copy of e without the LoadBalancer r.
func (e Entry) Without(r Ref) Entry {
	kept := make([]Holder, 0, len(e.Holders)+1)
	for _, h := range e.Holders {
		if h.Ref != r {
			kept = append(kept, h)
		}
	}
	e.Holders = kept
	return e
}

// Equal reports whether the entries are equal, ignoring Created.
func (e Entry) Equal(o Entry) bool {
	return e.Name == o.Name && e.Address == o.Address && e.Port == o.Port && e.Pool == o.Pool && e.ProxyPool == o.ProxyPool && e.Phase == o.Phase &&
		slices.EqualFunc(e.Holders, o.Holders, equalHolders) &&
		slices.Equal(e.Public, o.Public) && reflect.DeepEqual(e.External, o.External)
}

func compareRefs(a, b Ref) int {
	return cmp.Or(cmp.Compare(a.Namespace, b.Namespace), cmp.Compare(a.Name, b.Name))
}

// Family is an IP address family.
type Family string

const (
	IPv4 Family = "IPv4"
	IPv6 Family = "IPv6"
	// AnyFamily matches both IPv4 and IPv6.
	AnyFamily Family = ""
)

// FamilyOf returns the family of an address.
func FamilyOf(a netip.Addr) Family {
	if a.Unmap().Is4() {
		return IPv4
	}
	return IPv6
}

// Has reports whether the address belongs to the family.
func (f Family) Has(a netip.Addr) bool { return f == AnyFamily || f == FamilyOf(a) }

// Request describes the addresses and ports that a LoadBalancer needs.
type Request struct {
	Ref
	// Created is the LoadBalancer's creation time. Pending requests are served oldest first.
	Created time.Time
	Owner   Owner
	Ports   []Port
	// Class is the name of the LoadBalancerClass.
	Class string
	// Pools lists the address pool names in order of preference.
	Pools []string
	// PoolsRequested is true if a Service's owner chose Pools. An address from another pool is then replaced.
	PoolsRequested bool
	// ForeignPools lists those of Pools that are meant for other proxies or providers. They provide no new address.
	ForeignPools []string
	// Families lists the families that each need an address, primary first. If it is empty, one
	// address of either family is allocated.
	Families []Family
	// RequireAllFamilies allocates all Families or none. If it is false, one family is enough and the
	// other is added when it becomes available.
	RequireAllFamilies bool
	// Addresses lists specifically requested addresses. The first available one of each family is
	// used. A family without a requested address gets any free one.
	Addresses []netip.Addr
	// Published lists the addresses that clients already use. No other address of the same family is
	// allocated unless it is requested.
	Published []netip.Addr
	// Excluded holds free addresses that must not be allocated.
	Excluded sets.Set[netip.Addr]
	// Foreign lists the LoadBalancer's addresses that have never served because other hosts answer for
	// them. They are replaced unless they are requested or published.
	Foreign  []netip.Addr
	Settings Settings
	// ProxyPool is the proxy pool that will serve the addresses.
	ProxyPool string
	// External is true if a provider serves the address, and ProxyPool is empty. Such an address is
	// never shared, and cannot come from a pool that depends on proxies.
	External bool
	// OriginKind is the kind of the object that the LoadBalancer was created for, if any. It selects
	// the wording of messages, and only Services and Gateways may swap addresses.
	OriginKind v1alpha1.OriginKind
}

// CompareRequests orders requests oldest first, then by namespace and name.
func CompareRequests(a, b Request) int {
	return cmp.Or(a.Created.Compare(b.Created), compareRefs(a.Ref, b.Ref))
}
