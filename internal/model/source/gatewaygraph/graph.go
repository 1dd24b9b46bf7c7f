package gatewaygraph

import (
	"cmp"
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	policyv1 "fairlead.dev/fairlead/api/gateway/v1alpha1"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/source/clusterid"
	"fairlead.dev/fairlead/internal/model/source/foreignpolicy"
	"fairlead.dev/fairlead/internal/model/source/routespec"
	"fairlead.dev/fairlead/internal/model/source/secretcopy"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/sets"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

// Graph is the Gateway API configuration of a cluster. Invalid objects stay in it with their problems.
// A nil problem means that the corresponding condition is met.
type Graph struct {
	Input    *Input
	hub      HubObjects
	defaults Defaults

	// Affected holds the objects whose hub objects or status may have changed. They need not exist. The caller
	// replaces the set once it has processed them.
	Affected sets.Set[ObjectRef]

	// CRDProblems says why the installed CRDs allow no Gateways.
	CRDProblems []string
	// Configuration holds the objects of Kinds, except for the routes.
	Configuration map[ObjectRef]Object
	Classes       map[string]*gwv1.GatewayClass
	// grants holds the readable ReferenceGrants of each namespace.
	grants map[string][]*gwv1.ReferenceGrant
	// TLSPolicies holds all BackendTLSPolicies, and servicePolicies those of each Service, oldest first.
	TLSPolicies     map[ObjectRef]*TLSPolicy
	servicePolicies map[types.NamespacedName][]*TLSPolicy
	// RoutePolicies holds all RoutePolicies, and targetPolicies those of each Gateway and route, oldest first.
	RoutePolicies  map[ObjectRef]*RoutePolicy
	targetPolicies map[ObjectRef][]*RoutePolicy
	// ForeignPolicies holds the policies of other implementations.
	ForeignPolicies []*foreignpolicy.Policy
	// Parents holds the Gateways that the agent serves, and their ListenerSets.
	Parents  map[ObjectRef]*Parent
	Gateways []*Gateway
	Routes   map[ObjectRef]*Route
	// newLoadBalancers holds the names that Gateways need and the hub does not have yet.
	newLoadBalancers sets.Set[string]
	// Secrets holds the uses of each Secret. Certificates holds their valid results, by name.
	Secrets      map[types.NamespacedName][]SecretUse
	Certificates map[string]*v1alpha1.RouteCertificate
	// CertificateUsers counts the users of each certificate that the hub needs.
	CertificateUsers map[string]int
	// KeptCopies is true if a Route has kept a renamed certificate, which does not follow its Secret.
	KeptCopies bool
	// Services holds the Services that the routes refer to.
	Services map[types.NamespacedName]*UsedService
}

// Defaults provides the hub's settings for the tenant.
type Defaults interface {
	Tenant() *v1alpha1.Tenant
	// Class returns the default LoadBalancerClass. CheckClass returns why the Tenant cannot use a class, or nil.
	Class() string
	CheckClass(name string) *diagnostic.Problem
	TargetType() v1alpha1.TargetType
}

// New returns an empty graph of a cluster's Gateway API configuration, which Build then fills. The agent
// derives hub objects and status from it, and "migrate check" its predictions.
func New(in *Input, hub HubObjects, defaults Defaults) *Graph {
	return &Graph{
		Input:            in,
		hub:              hub,
		defaults:         defaults,
		Affected:         sets.New[ObjectRef](),
		Configuration:    map[ObjectRef]Object{},
		Classes:          map[string]*gwv1.GatewayClass{},
		grants:           map[string][]*gwv1.ReferenceGrant{},
		TLSPolicies:      map[ObjectRef]*TLSPolicy{},
		servicePolicies:  map[types.NamespacedName][]*TLSPolicy{},
		RoutePolicies:    map[ObjectRef]*RoutePolicy{},
		targetPolicies:   map[ObjectRef][]*RoutePolicy{},
		Parents:          map[ObjectRef]*Parent{},
		Routes:           map[ObjectRef]*Route{},
		newLoadBalancers: sets.New[string](),
		Secrets:          map[types.NamespacedName][]SecretUse{},
		Certificates:     map[string]*v1alpha1.RouteCertificate{},
		CertificateUsers: map[string]int{},
		Services:         map[types.NamespacedName]*UsedService{},
	}
}

// Build fills an empty graph. It validates the objects, attaches routes to listeners, and reads only the caches.
func (gr *Graph) Build(objects map[ObjectRef]Object) {
	for _, grant := range objectsOf[*gwv1.ReferenceGrant](objects) {
		if CheckGrantReadable(grant) == nil {
			gr.grants[grant.Namespace] = append(gr.grants[grant.Namespace], grant)
		}
	}
	for _, o := range objectsOf[*gwv1.BackendTLSPolicy](objects) {
		gr.addPolicy(o)
	}
	for _, o := range objectsOf[*policyv1.RoutePolicy](objects) {
		gr.addRoutePolicy(o)
	}

	for _, class := range objectsOf[*gwv1.GatewayClass](objects) {
		gr.Classes[class.Name] = class
	}
	for _, o := range objectsOf[*gwv1.Gateway](objects) {
		gr.addGateway(o, gr.Classes[string(o.Spec.GatewayClassName)])
	}
	for _, o := range objectsOf[*gwv1.ListenerSet](objects) {
		gr.addListenerSet(o)
	}
	for _, g := range gr.Gateways {
		g.limitPorts()
		g.resolveConflicts()
		gr.attachGatewayPolicies(g)
	}

	for ref, o := range objects {
		gr.Affected.Insert(ref)
		if IsRouteKind(ref.Kind) {
			gr.addRoute(newRoute(o))
		} else {
			gr.Configuration[ref] = o
		}
	}
}

// ObjectRef identifies an object in the tenant cluster.
type ObjectRef struct {
	Kind string
	Key  types.NamespacedName
}

// Input provides the objects that Gateways and routes refer to.
type Input struct {
	// Get reads an object of the core API group into the given one, and reports whether it exists.
	Get func(ObjectRef, Object) bool
	// assume is set in a preview. It selects the Secrets, ConfigMaps and Namespaces that count as suitable unread.
	assume func(ObjectRef) bool
	// Cluster is the cluster that Get reads.
	Cluster clusterid.ID
	// SecretNamespaces says which Secrets Get can read.
	SecretNamespaces secretcopy.Namespaces
	// Err is the first error of Get. It makes the graph unusable.
	Err error
}

func (in *Input) isAssumedValid(ref ObjectRef) bool { return in.assume != nil && in.assume(ref) }

// objectsOf returns the objects of type T, oldest first.
func objectsOf[T Object](objects map[ObjectRef]Object) (found []T) {
	for _, o := range objects {
		if typed, ok := o.(T); ok {
			found = append(found, typed)
		}
	}
	sortByAge(found)
	return found
}

func sortByAge[T Object](objects []T) {
	keys := make(map[Object]string, len(objects))
	for _, o := range objects {
		keys[o] = routespec.Precedence(o)
	}
	slices.SortStableFunc(objects, func(a, b T) int { return cmp.Compare(keys[a], keys[b]) })
}

// UnsupportedVersion returns a problem with the first of the messages, or nil.
func UnsupportedVersion(messages []string) *diagnostic.Problem {
	if len(messages) == 0 {
		return nil
	}
	return diagnostic.Problemf(gwv1.GatewayClassReasonUnsupportedVersion, "%s", messages[0])
}

// Object is an object of any kind. It has the same methods as controller-runtime's Object.
type Object interface {
	metav1.Object
	runtime.Object
}

func keyOf(o metav1.Object) types.NamespacedName {
	return types.NamespacedName{Namespace: o.GetNamespace(), Name: o.GetName()}
}
