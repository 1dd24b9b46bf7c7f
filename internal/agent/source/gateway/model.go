package gateway

import (
	"cmp"
	"reflect"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	policyv1 "fairlead.dev/fairlead/api/gateway/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/kube/gatewayapi"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/source/foreignpolicy"
	"k8s.io/apimachinery/pkg/util/sets"
	"sigs.k8s.io/controller-runtime/pkg/client"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

// model is the Gateway API configuration of a cluster. Invalid objects stay in it with their problems.
// A nil problem means that the corresponding condition is met.
type model struct {
	in       *input
	hub      *hubState
	defaults syncer.Defaults

	// affected holds the subjects of the current pass. They need not exist.
	affected sets.Set[reference]

	crds gatewayapi.Installation
	// kinds holds the pointer type of each installed kind.
	kinds map[string]reflect.Type
	// configuration holds the objects of these kinds, except for the routes.
	configuration map[reference]client.Object
	classes       map[string]*gwv1.GatewayClass
	// grants holds the readable ReferenceGrants of each namespace.
	grants map[string][]*gwv1.ReferenceGrant
	// policies holds all BackendTLSPolicies, and servicePolicies those of each Service, oldest first.
	policies        map[reference]*policy
	servicePolicies map[syncer.Key][]*policy
	// routePolicies holds all RoutePolicies, and targetPolicies those of each Gateway and route, oldest first.
	routePolicies  map[reference]*routePolicy
	targetPolicies map[reference][]*routePolicy
	// foreignPolicies holds the policies of other implementations.
	foreignPolicies []*foreignpolicy.Policy
	// parents holds the Gateways that the agent serves, and their ListenerSets.
	parents  map[reference]*parent
	gateways []*gateway
	routes   map[reference]*route
	// newLoadBalancers holds the names that Gateways need and the hub does not have yet.
	newLoadBalancers sets.Set[string]
	// secrets holds the uses of each Secret. certificates holds their valid results, by name.
	secrets      map[syncer.Key][]secretUse
	certificates map[string]*v1alpha1.RouteCertificate
	// certificateUsers counts the users of each certificate that the hub needs.
	certificateUsers map[string]int
	// keptCopies is true if a Route has kept a renamed certificate, which does not follow its Secret.
	keptCopies bool
	// services holds the Services that the routes refer to.
	services map[syncer.Key]*usedService
}

// newModel returns an empty model of a cluster's Gateway API configuration, which build then fills. The agent
// derives hub objects and status from it, and "migrate check" its predictions.
func newModel(in *input, hub *hubState, defaults syncer.Defaults) *model {
	return &model{
		in:               in,
		hub:              hub,
		defaults:         defaults,
		affected:         sets.New(allGateways),
		kinds:            map[string]reflect.Type{},
		configuration:    map[reference]client.Object{},
		classes:          map[string]*gwv1.GatewayClass{},
		grants:           map[string][]*gwv1.ReferenceGrant{},
		policies:         map[reference]*policy{},
		servicePolicies:  map[syncer.Key][]*policy{},
		routePolicies:    map[reference]*routePolicy{},
		targetPolicies:   map[reference][]*routePolicy{},
		parents:          map[reference]*parent{},
		routes:           map[reference]*route{},
		newLoadBalancers: sets.New[string](),
		secrets:          map[syncer.Key][]secretUse{},
		certificates:     map[string]*v1alpha1.RouteCertificate{},
		certificateUsers: map[string]int{},
		services:         map[syncer.Key]*usedService{},
	}
}

// build fills an empty model. It validates the objects, attaches routes to listeners, and reads only the caches.
func (m *model) build(installed installation, objects map[reference]client.Object) {
	m.crds = installed.crds
	for _, kind := range installed.kinds {
		m.kinds[kind.Name] = reflect.TypeOf(kind.object)
	}
	for _, grant := range objectsOf[*gwv1.ReferenceGrant](objects) {
		if checkGrantReadable(grant) == nil {
			m.grants[grant.Namespace] = append(m.grants[grant.Namespace], grant)
		}
	}
	for _, o := range objectsOf[*gwv1.BackendTLSPolicy](objects) {
		m.addPolicy(o)
	}
	for _, o := range objectsOf[*policyv1.RoutePolicy](objects) {
		m.addRoutePolicy(o)
	}

	for _, class := range objectsOf[*gwv1.GatewayClass](objects) {
		m.classes[class.Name] = class
	}
	for _, o := range objectsOf[*gwv1.Gateway](objects) {
		m.addGateway(o, m.classes[string(o.Spec.GatewayClassName)])
	}
	for _, o := range objectsOf[*gwv1.ListenerSet](objects) {
		m.addListenerSet(o)
	}
	for _, g := range m.gateways {
		g.limitPorts()
		g.resolveConflicts()
		m.attachGatewayPolicies(g)
	}

	for ref, o := range objects {
		m.affected.Insert(ref)
		if isRouteKind(ref.kind) {
			m.addRoute(newRoute(o))
		} else {
			m.configuration[ref] = o
		}
	}
}

// affectedAmong returns the entries of all that are subjects of the current pass.
func affectedAmong[T any](m *model, all map[reference]T) map[reference]T {
	found := map[reference]T{}
	for subject := range m.affected {
		if entry, exists := all[subject]; exists {
			found[subject] = entry
		}
	}
	return found
}

func problemf[Reason ~string](reason Reason, format string, args ...any) *diagnostic.Problem {
	return diagnostic.Problemf(string(reason), format, args...)
}

// firstProblem returns the first problem that is not nil. A condition has room for only one.
func firstProblem(problems ...*diagnostic.Problem) *diagnostic.Problem { return cmp.Or(problems...) }

func keyOf(o client.Object) syncer.Key { return client.ObjectKeyFromObject(o) }
