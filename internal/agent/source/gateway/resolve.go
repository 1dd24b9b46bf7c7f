package gateway

import (
	"context"
	"reflect"
	"slices"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/routing"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/model/source/hubname"
	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/utils/ptr"
)

// servicePort is a port that at least one route refers to.
type servicePort struct {
	id      string
	service *v1.Service
	port    v1.ServicePort
	// routes holds the attached routes that use the port. Without any, it is not resolved.
	routes sets.Set[*route]
	// refused is true if the port gets no targets because a node port would bypass the route's restrictions.
	refused bool
	resolution
}

// origin returns the origin of the TargetGroups for p.
func (p *servicePort) origin() string { return hubname.OriginFor(originService, keyOf(p.service)) }

// resolution holds the targets of a servicePort.
type resolution struct {
	// resolved is true once Targets is set, which happens after the model is built.
	resolved bool
	routing.Targets
	// validUntil is set if the companion Service cannot be written. It is the end of the delay that the
	// resolver asked for, until which later passes reuse Targets if the Service still has serviceVersion.
	validUntil     time.Time
	serviceVersion string
}

// sameForRoutes compares all that the Routes and the status of a port's routes depend on. That excludes
// the addresses of the Pods.
func (r resolution) sameForRoutes(other resolution) bool {
	return r.resolved == other.resolved &&
		r.Pods == other.Pods &&
		ptr.Deref(r.NodePort, syncer.NodePort{}).Pods == ptr.Deref(other.NodePort, syncer.NodePort{}).Pods &&
		reflect.DeepEqual(r.Backend, other.Backend) &&
		slices.Equal(r.Problems, other.Problems)
}

// resolvePorts finds the node ports or Pods of the backend Services that this run of the reconciler (pass)
// covers. If the result for a port has changed, it adds the port's routes to the pass, so that their hub Routes
// and status follow. Ports that need no write go first, so that slow writes delay only their own routes.
func (p *reconcilePass) resolvePorts(ctx context.Context) {
	var known, others []task[*servicePort]
	before := map[*servicePort]resolution{}
	for key, used := range p.model.affectedServices() {
		subject := reference{kindService, key}
		for _, port := range used.ports {
			previous := p.previousResolution(port)
			before[port] = previous
			port.resolution = resolution{}

			switch {
			case len(port.routes) == 0:
			case time.Now().Before(previous.validUntil) && previous.serviceVersion == port.service.ResourceVersion:
				port.resolution = previous
				p.about(subject).outcome.requeue(time.Until(port.validUntil))
			case previous.resolved && previous.validUntil.IsZero():
				known = append(known, task[*servicePort]{subject, port})
			default:
				others = append(others, task[*servicePort]{subject, port})
			}
		}
	}
	p.previousServices = p.model.services
	inParallel(ctx, p, append(known, others...), (*reconcilePass).resolvePort)

	for port, previous := range before {
		if port.sameForRoutes(previous) {
			continue
		}
		for r := range port.routes {
			p.model.affected.Insert(r.subject())
			p.agenda.forget(r.subject())
		}
	}
}

// previousResolution returns the targets that the previous pass found for a Service port, even if the model has been
// rebuilt since. resolvePorts compares them with the new ones to find the routes that need an update.
func (p *reconcilePass) previousResolution(port *servicePort) resolution {
	used := p.previousServices[keyOf(port.service)]
	if used == nil || used.ports[port.id] == nil {
		return resolution{}
	}
	return used.ports[port.id].resolution
}

// resolvePort finds the targets for a Service port that routes refer to, and stores them in port. The resolver may
// write a companion, which is an extra Service that provides a node port. After an error, port stays unresolved, and
// the hub objects that use it wait unless they tighten access.
func (p *reconcilePass) resolvePort(ctx context.Context, port *servicePort) {
	request := routing.Request{
		Service:    port.service,
		Port:       port.port,
		TargetType: p.Defaults.TargetType(),
		Origin:     port.origin(),
		Groups:     p.model.hub.groupsOf(port.service),
		Suffix:     "gateway",
		// Routes of several namespaces share a companion, so its owner is the Service.
		Owner: metav1.OwnerReference{APIVersion: "v1", Kind: kindService, Name: port.service.Name, UID: port.service.UID},
	}

	var targets routing.Targets
	var err error
	if isExternalName(port.service) {
		targets, err = p.resolver.ResolveExternalName(ctx, request)
	} else {
		targets, err = p.resolver.Resolve(ctx, request)
	}
	if err != nil {
		p.outcome.fail(err)
		return
	}

	port.Targets = targets
	port.resolved = true
	if targets.Companion != "" && targets.RequeueAfter > 0 {
		port.validUntil = time.Now().Add(targets.RequeueAfter)
		port.serviceVersion = port.service.ResourceVersion
	}
	p.outcome.requeue(targets.RequeueAfter)
}

// groupsOf returns the TargetGroups of a Service, sorted by name.
func (h *hubState) groupsOf(s *v1.Service) (groups []v1alpha1.TargetGroup) {
	for _, group := range hubObjectsOf[*v1alpha1.TargetGroup](h, reference{kindService, keyOf(s)}) {
		groups = append(groups, *group)
	}
	return groups
}

// routeBackend returns the backend for p, without a name. One that cannot be used selects no targets.
func (p *servicePort) routeBackend() v1alpha1.RouteBackend {
	if p.Backend.Port == 0 {
		return backendWithoutTargets(p.port.Port)
	}
	return p.Backend
}

func backendWithoutTargets(port int32) v1alpha1.RouteBackend {
	return v1alpha1.RouteBackend{Selector: routing.NoTargets(), Port: port}
}
