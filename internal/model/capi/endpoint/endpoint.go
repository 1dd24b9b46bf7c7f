package endpoint

import (
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
)

// HostPort is an endpoint. The zero value means that no endpoint is set.
type HostPort struct {
	// Host is a DNS name or an IP address.
	Host string
	Port int32
}

// Parse parses "host:port". An IPv6 address must be enclosed in brackets.
func Parse(s string) (HostPort, error) {
	host, port, err := net.SplitHostPort(s)
	if err != nil {
		return HostPort{}, fmt.Errorf("endpoint %q: must be host:port: %w", s, err)
	}
	n, err := strconv.ParseUint(port, 10, 16)
	if err != nil || n == 0 || host == "" {
		return HostPort{}, fmt.Errorf("endpoint %q: must be host:port, such as api.example.com:6443", s)
	}
	return HostPort{host, int32(n)}, nil
}

// IsComplete reports whether both host and port are set.
func (h HostPort) IsComplete() bool { return h.Host != "" && h.Port > 0 }

// IsEmpty reports whether neither host nor port is set.
func (h HostPort) IsEmpty() bool { return h.Host == "" && h.Port == 0 }

// Equivalent reports whether h and o are the same endpoint. It ignores case and a trailing dot in
// DNS names, and the notation of IP addresses.
func (h HostPort) Equivalent(o HostPort) bool { return h.Port == o.Port && sameHost(h.Host, o.Host) }

func sameHost(a, b string) bool {
	x, errX := netip.ParseAddr(a)
	y, errY := netip.ParseAddr(b)
	if errX == nil && errY == nil {
		return x.Unmap() == y.Unmap()
	}
	return strings.EqualFold(strings.TrimSuffix(a, "."), strings.TrimSuffix(b, "."))
}

// completes reports whether h has both a host and a port, o lacks at least one of them, and the
// fields that o does set match h.
func (h HostPort) completes(o HostPort) bool {
	return h.IsComplete() && !o.IsComplete() && (o.Host == "" || sameHost(h.Host, o.Host)) && (o.Port == 0 || o.Port == h.Port)
}

func (h HostPort) String() string { return net.JoinHostPort(h.Host, strconv.Itoa(int(h.Port))) }

// Source identifies the object that supplied an endpoint. That object owns the generated
// ClusterEndpoint.
type Source string

const (
	FromCluster      Source = "Cluster"
	FromInfraCluster Source = "InfraCluster"
	FromControlPlane Source = "ControlPlane"
	FromLoadBalancer Source = "LoadBalancer"
)

// ClusterEndpoint describes an existing ClusterEndpoint object.
type ClusterEndpoint struct {
	Name string
	HostPort
	// ServiceProblem explains why the referenced Service provides no host and port. It is nil if the
	// Service provides them or there is no Service reference.
	ServiceProblem *Problem
	// Primary is the value of spec.primary.
	Primary bool
	// Generated is true if the controller created this ClusterEndpoint. Source then identifies the
	// object that supplied its host and port.
	Generated bool
	Source    Source
	// Published is true if this endpoint has been seen in the Cluster's spec.controlPlaneEndpoint.
	Published bool
}

// LoadBalancer describes a LoadBalancer in front of the Cluster's control plane.
type LoadBalancer struct {
	Name string
	// Spec is spec.endpoint, and Alternates is spec.alternateEndpoints.
	Spec       HostPort
	Alternates []HostPort
	// Allocated is the address and port assigned to the LoadBalancer. It is empty until allocation.
	Allocated HostPort
	// Addresses holds all IP addresses and DNS names in status.addresses.
	Addresses []string
	// Programmed is true if the load balancer is listening, even if it has no targets.
	Programmed bool
	// UnusableReason says why clients cannot reach the address although the load balancer is listening,
	// or is empty.
	UnusableReason string
	// WaitsForDNS is true if spec.waitForDNS is set and the host in Spec does not resolve yet.
	WaitsForDNS bool
	// UnverifiedReason is set if the status may not be final: the agent could not confirm it with the
	// hub, or the proxies may yet find the address on another host.
	UnverifiedReason string
	// Provider is the provider object that implements the LoadBalancer. It is nil if another backend,
	// such as the proxies, serves the LoadBalancer.
	Provider *Provider
}

// Provider describes the provider-specific object that implements a LoadBalancer.
type Provider struct {
	// Spec is the object's spec.endpoint.
	Spec HostPort
	// Exists is true once the external load balancer has been created.
	Exists bool
}

// InfraCluster describes the object that the Cluster's spec.infrastructureRef refers to.
type InfraCluster struct {
	// Group and Kind determine which provider-specific rule in InfraRules applies.
	Group, Kind, Name string
	// Version is the API version in which Spec was read.
	Version  string
	Endpoint HostPort
	// Spec is the object's unstructured spec.
	Spec map[string]any
}

// Input is the observed state of all objects that affect a Cluster's endpoint.
type Input struct {
	// PauseReason is set while the Cluster is paused or being deleted, and during clusterctl move. It
	// prevents all writes.
	PauseReason string
	// Missing names an object that the Cluster refers to and that does not exist yet, or is empty. It may
	// specify an endpoint or a port.
	Missing string
	// Cluster is the Cluster's spec.controlPlaneEndpoint.
	Cluster HostPort
	// InUse is true if a kubeconfig Secret or a Machine was created with the Cluster's endpoint.
	InUse bool
	// MayHaveKubeconfig is true if a kubeconfig Secret may exist, which implies that the Cluster once
	// had an endpoint. Callers only need to set it if NeedsKubeconfigCheck returns true.
	MayHaveKubeconfig bool
	// Accepted is the endpoint that a user has approved to replace the one in use.
	Accepted HostPort
	// ControlPlane is the spec.controlPlaneEndpoint of the control plane object, if it has one.
	ControlPlane HostPort
	// Kubeadm is the clusterConfiguration.controlPlaneEndpoint of the control plane object, if it has one.
	// The Machines use it instead of the Cluster's.
	Kubeadm HostPort
	// ClusterPort is the Cluster's spec.clusterNetwork.apiServerPort, or 0.
	ClusterPort int32
	// InfraCluster is nil if the Cluster has none.
	InfraCluster *InfraCluster
	// LoadBalancer is nil if the Cluster has none.
	LoadBalancer *LoadBalancer
	// Endpoints are the Cluster's ClusterEndpoints.
	Endpoints []ClusterEndpoint
}

// explicit returns the user-created ClusterEndpoints, sorted by name. It includes those that
// reference a Service that does not provide a host and port yet.
func (f *Input) explicit() []ClusterEndpoint {
	out := slices.DeleteFunc(slices.Clone(f.Endpoints), func(e ClusterEndpoint) bool { return e.Generated || !e.IsComplete() && e.ServiceProblem == nil })
	slices.SortFunc(out, func(a, b ClusterEndpoint) int { return strings.Compare(a.Name, b.Name) })
	return out
}

func (f *Input) generated() *ClusterEndpoint {
	for i := range f.Endpoints {
		if e := &f.Endpoints[i]; e.Generated {
			return e
		}
	}
	return nil
}

// wasPublished reports whether the host and port of the generated ClusterEndpoint gen were ever
// written to the Cluster. The controller creates gen before it updates the Cluster, so gen can
// exist although that update failed.
func (f *Input) wasPublished(gen *ClusterEndpoint) bool {
	l := f.LoadBalancer
	return gen.Source != FromLoadBalancer || gen.Published || f.MayHaveKubeconfig || l != nil && (l.Spec.Equivalent(gen.HostPort) || slices.ContainsFunc(l.Alternates, gen.Equivalent))
}

// NeedsKubeconfigCheck reports whether the caller must look up the Cluster's kubeconfig Secret and
// set MayHaveKubeconfig. The Secret shows that a Cluster without an endpoint used to have one.
func (f *Input) NeedsKubeconfigCheck() bool {
	gen := f.generated()
	return f.PauseReason == "" && !f.Cluster.IsComplete() && gen != nil && !f.wasPublished(gen)
}
