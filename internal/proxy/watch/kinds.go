package watch

import (
	"reflect"
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube/compact"
	"fairlead.dev/fairlead/internal/model/proxystate"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
)

// Resource identifies a watched kind. It is an index into the kinds table.
type Resource int

// The watched kinds, in the order in which their changes are processed. The order matters: to
// decide whether to keep using a deleted object, the proxy looks at objects of earlier kinds. For
// example, it keeps a deleted LoadBalancer while an Address is allocated to it.
const (
	Addresses Resource = iota
	LoadBalancers
	TargetGroups
	Classes
	Routes
	Tenants
)

// NumResources is the number of watched kinds.
const NumResources = Resource(len(kinds))

// kinds lists the kinds that the configuration is built from. It determines what the proxy watches,
// reports as applied, saves to disk and resyncs after a hub restore. The struct literals are
// unkeyed so that omitting a field is a compile error.
var kinds = [...]kind{
	Addresses: {
		proxystate.Addresses,
		v1alpha1.GroupVersion,
		&v1alpha1.Address{},
		&v1alpha1.AddressList{},
		Compact,
		RetainNever,
		ResyncByAddress,
		byProxyPool,
	},
	LoadBalancers: {
		proxystate.LoadBalancers,
		clusterv1.GroupVersion,
		&clusterv1.LoadBalancer{},
		&clusterv1.LoadBalancerList{},
		trimLoadBalancer,
		RetainWhileAllocated,
		ResyncByNamespace,
		byNamespace,
	},
	TargetGroups: {
		proxystate.TargetGroups,
		v1alpha1.GroupVersion,
		&v1alpha1.TargetGroup{},
		&v1alpha1.TargetGroupList{},
		trimTargetGroup,
		RetainWithLoadBalancers,
		ResyncByNamespace,
		byNamespace,
	},
	Classes: {
		proxystate.Classes,
		v1alpha1.GroupVersion,
		&v1alpha1.LoadBalancerClass{},
		&v1alpha1.LoadBalancerClassList{},
		trimClass,
		RetainWhileClassInUse,
		ResyncByClass,
		unsharded,
	},
	Routes: {
		proxystate.Routes,
		v1alpha1.GroupVersion,
		&v1alpha1.Route{},
		&v1alpha1.RouteList{},
		trimRoute,
		RetainNever,
		ResyncByNamespace,
		byNamespace,
	},
	Tenants: {
		proxystate.Tenants,
		v1alpha1.GroupVersion,
		&v1alpha1.Tenant{},
		&v1alpha1.TenantList{},
		trimTenant,
		RetainWhileTenantInUse,
		ResyncByTenant,
		unsharded,
	},
}

type kind struct {
	name         string
	groupVersion schema.GroupVersion
	object       Object
	list         runtime.Object
	// trim clears the fields of an object that do not affect the proxy's configuration. If a
	// remaining status field changes, the proxy rebuilds its configuration.
	trim      func(Object)
	retention Retention
	resync    ResyncScope
	shard     shardField
}

// Retention determines how long the proxy keeps using an object that has disappeared from the hub.
type Retention int

const (
	// RetainNever drops the object immediately.
	RetainNever Retention = iota
	// RetainWhileAllocated keeps the object while an Address is allocated to it.
	RetainWhileAllocated
	// RetainWithLoadBalancers keeps the object while a deleted LoadBalancer in its namespace is still
	// served.
	RetainWithLoadBalancers
	// RetainWhileClassInUse keeps a deleted LoadBalancerClass while any LoadBalancer that has an
	// address might still use the class.
	RetainWhileClassInUse
	// RetainWhileTenantInUse keeps a deleted Tenant while addresses are allocated in its namespace,
	// unless another Tenant takes over the namespace.
	RetainWhileTenantInUse
)

// ResyncScope determines what the proxy waits for, after a hub restore or replacement, before it
// replaces its copy of an object with the hub's version.
type ResyncScope int

const (
	// ResyncByAddress waits until the restored hub allocates the address in the same way as the
	// configuration that the proxy is serving.
	ResyncByAddress ResyncScope = iota
	// ResyncByNamespace waits until the agent has rewritten the objects in the namespace.
	ResyncByNamespace
	// ResyncByClass waits until the proxy has accepted the restored hub's objects in every namespace
	// that uses the class.
	ResyncByClass
	// ResyncByTenant waits until the proxy has accepted the restored hub's objects in the Tenant's
	// namespace.
	ResyncByTenant
)

// String returns the plural resource name, which is also the key in status.appliedResourceVersions.
func (r Resource) String() string { return kinds[r].name }

// New returns an empty object of the kind.
func (r Resource) New() Object { return kinds[r].object.DeepCopyObject().(Object) }

// Retention returns how long deleted objects of this kind stay in use.
func (r Resource) Retention() Retention { return kinds[r].retention }

// ResyncScope returns what the proxy waits for before it accepts objects of this kind from a
// restored hub.
func (r Resource) ResyncScope() ResyncScope { return kinds[r].resync }

// ParseResource returns the watched kind with the given plural name.
func ParseResource(name string) (Resource, bool) {
	i := slices.IndexFunc(kinds[:], func(k kind) bool { return k.name == name })
	return Resource(i), i >= 0
}

// ResourceOf returns the kind of an object, which must be of a watched kind.
func ResourceOf(o Object) Resource {
	return Resource(slices.IndexFunc(kinds[:], func(k kind) bool { return reflect.TypeOf(k.object) == reflect.TypeOf(o) }))
}

func trimLoadBalancer(o Object) {
	if IsMoving(o) {
		o.SetDeletionTimestamp(nil) // The LoadBalancer is being migrated to another hub. Keep serving it until clients have switched.
	}
	l := o.(*clusterv1.LoadBalancer)
	l.Status = clusterv1.LoadBalancerStatus{}
	Compact(l)
}

// serviceAnnotations replaces the annotations of most LoadBalancers, because the proxy reads only the
// kind of their origin. It is never modified.
var serviceAnnotations = map[string]string{v1alpha1.AnnotationOrigin: string(v1alpha1.OriginService) + "/-/-"}

// Compact makes o share memory with other objects. It must not be modified afterwards.
func Compact(o Object) {
	switch o := o.(type) {
	case *v1alpha1.Address:
		compact.Address(o)
	case *clusterv1.LoadBalancer:
		compact.LoadBalancer(o)
		if len(o.Annotations) == 1 && v1alpha1.OriginOf(o).Kind == v1alpha1.OriginService {
			o.Annotations = serviceAnnotations
		}
	}
}

func trimTargetGroup(o Object) {
	g := o.(*v1alpha1.TargetGroup)
	s := quotaStatus(g)
	s.Tenant, s.FirstSeen = g.Status.Tenant, g.Status.FirstSeen
	g.Status = s
}

func trimClass(o Object) {
	c := o.(*v1alpha1.LoadBalancerClass)
	c.Status = v1alpha1.LoadBalancerClassStatus{AddressRanges: c.Status.AddressRanges, Tunnel: c.Status.Tunnel}
}

func trimRoute(o Object) {
	r := o.(*v1alpha1.Route)
	r.Status = v1alpha1.RouteStatus{AdmittedGeneration: r.Status.AdmittedGeneration}
}

// trimTenant drops the status fields of a watched Tenant that the proxy does not use, so that they are not
// stored and their changes do not affect the configuration. A status field that the proxy needs must be listed
// here.
func trimTenant(o Object) {
	t := o.(*v1alpha1.Tenant)
	t.Status = v1alpha1.TenantStatus{
		NamespaceState:           t.Status.NamespaceState,
		Hostnames:                t.Status.Hostnames,
		ExcludedTargetCIDRs:      t.Status.ExcludedTargetCIDRs,
		AllowedHubNodeAddresses:  t.Status.AllowedHubNodeAddresses,
		HubControlPlaneAddresses: t.Status.HubControlPlaneAddresses,
		HubEpoch:                 t.Status.HubEpoch,
		AgentEpoch:               t.Status.AgentEpoch,
		Tunnel:                   t.Status.Tunnel,
	}
}
