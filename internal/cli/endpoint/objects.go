// Package endpoint implements "fairlead endpoint", which gives the API servers of any cluster one address.
//
// An endpoint is a LoadBalancer and a TargetGroup of the same name. They are in the system namespace, so that
// they outlive the cluster's Tenant. An address outside all AddressPools also gets a pool of its own. The hub
// knows nothing of this command, and treats the objects like any that a user has written.
//
// Start with Plan, which computes the objects, and Create, which writes them.
package endpoint

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/cli/inspect"
	rules "fairlead.dev/fairlead/internal/model/capi/endpoint"
	"fairlead.dev/fairlead/internal/model/ipam"
	"fairlead.dev/fairlead/internal/model/targetstate"
	"fairlead.dev/fairlead/internal/model/translate"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// Namespace holds the objects of all endpoints. Every AddressPool without allowedConsumers admits it.
const Namespace = v1alpha1.SystemNamespace

// Request describes an endpoint.
type Request struct {
	Name string
	// Servers are the addresses of the API servers, as ParseServers returns them.
	Servers []netip.Addr
	// Address is the endpoint's address. If it is the zero value, the manager allocates one.
	Address netip.Addr
	// Class names a LoadBalancerClass. It defaults to the hub's default class.
	Class string
	// Port is the port for clients, and ServerPort that of the API servers.
	Port, ServerPort uint16
	// AdditionalPorts are forwarded to the same ports of the servers.
	AdditionalPorts []int32
	// SourceRanges lists the clients that can connect. If it is empty, all can.
	SourceRanges []string
}

// Objects holds the hub objects of an endpoint.
type Objects struct {
	// Pool is nil unless the endpoint requests an address that is in no other pool.
	Pool         *v1alpha1.AddressPool
	Servers      *v1alpha1.TargetGroup
	LoadBalancer *clusterv1.LoadBalancer
}

// all returns the objects in the order of their creation.
func (o Objects) all() []client.Object {
	if o.Pool == nil {
		return []client.Object{o.Servers, o.LoadBalancer}
	}
	return []client.Object{o.Pool, o.Servers, o.LoadBalancer}
}

// ParseAddress parses a unicast IP address without a zone.
func ParseAddress(text string) (netip.Addr, error) {
	address, err := netip.ParseAddr(text)
	if err != nil || address.Zone() != "" || address.IsUnspecified() || address.IsMulticast() {
		return netip.Addr{}, fmt.Errorf("%q is not the IP address of a host; use an address without a port or prefix length, such as 192.0.2.11", text)
	}
	return address.Unmap(), nil
}

// ParseServers parses the addresses of API servers, and removes duplicates.
func ParseServers(list []string) ([]netip.Addr, error) {
	var servers []netip.Addr
	for _, text := range list {
		address, err := ParseAddress(text)
		if err != nil {
			return nil, err
		}
		if !slices.Contains(servers, address) {
			servers = append(servers, address)
		}
	}
	return servers, nil
}

func (r Request) validate() error {
	if len(validation.IsDNS1123Label(r.Name)) > 0 {
		return fmt.Errorf("the name %q is invalid; use up to 63 lowercase letters, digits and hyphens", r.Name)
	}
	if r.Port == 0 || r.ServerPort == 0 {
		return errors.New("--port and --server-port must be from 1 to 65535")
	}
	if slices.Contains(r.AdditionalPorts, int32(r.Port)) {
		return fmt.Errorf("--additional-ports must not include %d, which is the endpoint's own port", r.Port)
	}
	if len(r.Servers) == 0 {
		return errors.New("the endpoint needs the address of at least one API server")
	}
	return validateServers(r.Servers, cmp.Or(r.Address, r.Servers[0]), r.Address)
}

// validateServers checks the servers of an endpoint. All must have the IP family of sample, because proxies do
// not translate between families. own is the endpoint's address, or the zero value if it has none yet.
func validateServers(servers []netip.Addr, sample, own netip.Addr) error {
	if len(servers) > targetstate.MaxTargets {
		return fmt.Errorf("an endpoint can have at most %d API servers", targetstate.MaxTargets)
	}
	for _, server := range servers {
		if server.Is4() != sample.Is4() {
			return fmt.Errorf("%s and %s differ in their IP family; use only IPv4 or only IPv6 addresses", sample, server)
		}
		if server == own {
			return fmt.Errorf("%s is the endpoint's own address; list the addresses of the API servers' hosts", server)
		}
	}
	return nil
}

// checkUnchanged returns an error if a request would give the existing LoadBalancer l of an endpoint another
// address or class. The address is in the cluster's certificates and kubeconfigs.
func checkUnchanged(l *clusterv1.LoadBalancer, r Request) error {
	var current string
	if len(l.Status.Addresses) > 0 {
		current = l.Status.Addresses[0].Value
	} else if len(l.Spec.Addresses) > 0 {
		current = l.Spec.Addresses[0]
	}

	if r.Address.IsValid() && r.Address.String() != current {
		return fmt.Errorf("the endpoint %s already exists with another address than %s; choose another name, or delete the endpoint if no cluster uses it",
			r.Name, r.Address)
	}
	if r.Class != l.Spec.ClassName {
		return fmt.Errorf("the endpoint %s already exists with the class %s; to change that, delete the endpoint, which interrupts the API, "+
			"and create it again with --virtual-ip %s", r.Name, l.Spec.ClassName, cmp.Or(current, "and its address"))
	}
	return nil
}

// checkHostAddress returns an error if an address is the first or last one of a proxy's IPv4 subnet.
func checkHostAddress(proxies []*v1alpha1.Proxy, address netip.Addr) error {
	for _, p := range proxies {
		if p.Status.Announcement == nil {
			continue
		}
		for _, link := range p.Status.Announcement.Links {
			subnet, err := netip.ParsePrefix(link.Address)
			if err != nil || !address.Is4() || subnet.Bits() >= 31 || !subnet.Contains(address) {
				continue
			}
			if !subnet.Contains(address.Prev()) || !subnet.Contains(address.Next()) {
				return fmt.Errorf("%s is the network or broadcast address of %s; choose another one", address, subnet.Masked())
			}
		}
	}
	return nil
}

// Plan returns the objects of the requested endpoint. Of the hub's objects, it reads the classes, the address pools,
// the proxies and the endpoint itself. It returns an error if the request is invalid, if its class does not exist,
// or if the endpoint exists with another class or address.
func Plan(hub *inspect.Objects, r Request) (Objects, error) {
	if err := cmp.Or(r.validate(), checkHostAddress(hub.Proxies, r.Address)); err != nil {
		return Objects{}, err
	}
	if existing := hub.LoadBalancer(Namespace, r.Name); existing != nil && isEndpoint(existing, r.Name) {
		r.Class = cmp.Or(r.Class, existing.Spec.ClassName)
		if err := checkUnchanged(existing, r); err != nil {
			return Objects{}, err
		}
	}
	l, err := loadBalancerFor(r)
	if err != nil {
		return Objects{}, err
	}

	name, class := hub.ClassOf(l)
	if name == "" {
		return Objects{}, errors.New("the hub has no default LoadBalancerClass; choose one with --class")
	}
	if class == nil {
		return Objects{}, fmt.Errorf("the hub has no LoadBalancerClass %q; list the classes with kubectl get loadbalancerclasses", name)
	}
	l.Spec.ClassName = name

	objects := Objects{LoadBalancer: l, Servers: targetGroupFor(r)}
	if !r.Address.IsValid() {
		return objects, nil
	}
	l.Spec.Addresses = []string{r.Address.String()}
	if len(class.Spec.AddressPools) == 0 && class.Spec.Proxy == nil {
		return objects, nil // Another product assigns the address.
	}

	pool := poolWith(hub.Pools, r.Address)
	if pool == nil || isEndpoint(pool, r.Name) {
		pool = addressPoolFor(r)
		objects.Pool = pool
	}
	if owner := pool.Labels[v1alpha1.LabelEndpoint]; owner != "" && owner != r.Name {
		return Objects{}, fmt.Errorf("%s is the address of the endpoint %s; choose another one", r.Address, owner)
	}
	if !slices.Contains(class.Spec.AddressPools, pool.Name) {
		l.Spec.AddressPools = []string{pool.Name}
	}
	return objects, nil
}

func labelsFor(name string) map[string]string { return map[string]string{v1alpha1.LabelEndpoint: name} }

func loadBalancerFor(r Request) (*clusterv1.LoadBalancer, error) {
	l := &clusterv1.LoadBalancer{
		TypeMeta:   metav1.TypeMeta{APIVersion: clusterv1.GroupVersion.String(), Kind: "LoadBalancer"},
		ObjectMeta: metav1.ObjectMeta{Namespace: Namespace, Name: r.Name, Labels: labelsFor(r.Name)},
		Spec: clusterv1.LoadBalancerSpec{
			Role:       clusterv1.RoleControlPlane,
			ClassName:  r.Class,
			Selector:   &metav1.LabelSelector{MatchLabels: labelsFor(r.Name)},
			IPFamilies: []clusterv1.IPFamily{clusterv1.IPv4},
			Ports:      []clusterv1.Port{{Protocol: clusterv1.ProtocolTCP, Port: int32(r.Port), TargetPort: int32(r.ServerPort)}},
		},
	}
	if r.Servers[0].Is6() {
		l.Spec.IPFamilies = []clusterv1.IPFamily{clusterv1.IPv6}
	}
	for _, port := range slices.Compact(slices.Sorted(slices.Values(r.AdditionalPorts))) {
		l.Spec.Ports = append(l.Spec.Ports, clusterv1.Port{Protocol: clusterv1.ProtocolTCP, Port: port})
	}

	ranges, err := rules.ParseSourceRanges(r.SourceRanges)
	if err != nil {
		return nil, fmt.Errorf("--source-ranges: %w", err)
	}
	l.Spec.SourceRanges = ranges
	return l, checkAdmitted(ranges, r.Servers)
}

// checkAdmitted returns an error if source ranges exclude a server. Its kubelet uses the endpoint too.
func checkAdmitted(ranges []string, servers []netip.Addr) error {
	for _, server := range servers {
		if len(ranges) > 0 && !anyRangeHas(ranges, server) {
			return fmt.Errorf("the source ranges %s would lock out the node %s; include the networks of all nodes", strings.Join(ranges, ", "), server)
		}
	}
	return nil
}

// targetGroupFor spells out the default health check, so that neither a class's default nor an unusual port
// replaces it. The additional ports follow the API server's readiness too.
func targetGroupFor(r Request) *v1alpha1.TargetGroup {
	check := translate.Readyz()
	check.Port = int32(r.ServerPort)
	g := &v1alpha1.TargetGroup{
		TypeMeta:   metav1.TypeMeta{APIVersion: v1alpha1.GroupVersion.String(), Kind: "TargetGroup"},
		ObjectMeta: metav1.ObjectMeta{Namespace: Namespace, Name: r.Name, Labels: labelsFor(r.Name)},
		Spec:       v1alpha1.TargetGroupSpec{HealthCheck: check},
	}
	for _, server := range r.Servers {
		g.Spec.Targets = append(g.Spec.Targets, targetFor(server))
	}
	return g
}

func targetFor(server netip.Addr) v1alpha1.Target {
	return v1alpha1.Target{Name: server.String(), UID: server.String(), Addresses: []string{server.String()}}
}

// indexOf returns the position of a server among g's targets, or -1. A user may have renamed the targets.
func indexOf(g *v1alpha1.TargetGroup, server netip.Addr) int {
	return slices.IndexFunc(g.Spec.Targets, func(t v1alpha1.Target) bool { return t.PrimaryAddress() == server.String() })
}

func poolName(endpoint string) string { return "endpoint-" + endpoint }

// addressPoolFor returns a pool with only the requested address. No class lists it, and no Tenant can use it.
func addressPoolFor(r Request) *v1alpha1.AddressPool {
	namespace := &metav1.LabelSelector{MatchLabels: map[string]string{corev1.LabelMetadataName: Namespace}}
	return &v1alpha1.AddressPool{
		TypeMeta:   metav1.TypeMeta{APIVersion: v1alpha1.GroupVersion.String(), Kind: "AddressPool"},
		ObjectMeta: metav1.ObjectMeta{Name: poolName(r.Name), Labels: labelsFor(r.Name)},
		Spec: v1alpha1.AddressPoolSpec{
			Ranges:           []string{netip.PrefixFrom(r.Address, r.Address.BitLen()).String()},
			AllowedConsumers: &v1alpha1.AllowedConsumers{NamespaceSelector: namespace},
		},
	}
}

// poolWith returns the pool whose ranges contain an address, or nil.
func poolWith(pools []*v1alpha1.AddressPool, address netip.Addr) *v1alpha1.AddressPool {
	for _, pool := range pools {
		if anyRangeHas(pool.Spec.Ranges, address) {
			return pool
		}
	}
	return nil
}

func anyRangeHas(ranges []string, address netip.Addr) bool {
	return slices.ContainsFunc(ranges, func(text string) bool {
		r, err := ipam.ParseRange(text)
		return err == nil && r.Contains(address)
	})
}
