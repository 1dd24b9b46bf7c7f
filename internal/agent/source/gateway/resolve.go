package gateway

import (
	"cmp"
	"context"
	"reflect"
	"slices"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/routing"
	"fairlead.dev/fairlead/internal/agent/syncer"
	graph "fairlead.dev/fairlead/internal/model/source/gatewaygraph"
	"fairlead.dev/fairlead/internal/model/source/hubname"
	"fairlead.dev/fairlead/internal/model/source/routespec"
	v1 "k8s.io/api/core/v1"
	"k8s.io/utils/ptr"
)

// resolvedPort is a Service port with its targets.
type resolvedPort struct {
	*graph.ServicePort
	resolution
}

// resolvedPorts holds the ports of each Service that routes refer to, by ID. It outlives a model.
type resolvedPorts map[syncer.Key]map[string]*resolvedPort

// of returns the targets of a port. They are not resolved if no attached route uses it.
func (r resolvedPorts) of(port *graph.ServicePort) *resolvedPort {
	if port.Refusal != nil {
		return &resolvedPort{port, resolution{resolved: true, Targets: routing.Targets{Problems: port.Refusal}}}
	}
	return cmp.Or(r[keyOf(port.Service)][port.ID], &resolvedPort{ServicePort: port})
}

// origin returns the origin of the TargetGroups for p.
func (p *resolvedPort) origin() string {
	return hubname.OriginFor(graph.OriginService, keyOf(p.Service))
}

// resolution holds the targets of a ServicePort.
type resolution struct {
	// resolved is true once Targets is set, which happens after the model is built.
	resolved bool
	routing.Targets
	// validUntil is set if the companion Service cannot be written. It is the end of the delay that the
	// resolver asked for, until which later reconciles reuse Targets if the Service still has serviceVersion.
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

// resolvePorts finds the node ports or Pods of the backend Services that this reconcile
// covers. If the result for a port has changed, it adds the port's routes to the reconcile, so that their hub Routes
// and status follow. Ports that need no write go first, so that slow writes delay only their own routes.
func (rec *reconciliation) resolvePorts(ctx context.Context) {
	var known, others []task[*resolvedPort]
	before := map[*resolvedPort]resolution{}
	for ref := range rec.model.Affected {
		if ref.Kind != graph.KindService {
			continue
		}
		for port, previous := range rec.resetPorts(ref.Key) {
			before[port] = previous

			switch {
			case len(port.Routes) == 0:
			case time.Now().Before(previous.validUntil) && previous.serviceVersion == port.Service.ResourceVersion:
				port.resolution = previous
				rec.forObject(ref).outcome.requeue(time.Until(port.validUntil))
			case previous.resolved && previous.validUntil.IsZero():
				known = append(known, task[*resolvedPort]{ref, port})
			default:
				others = append(others, task[*resolvedPort]{ref, port})
			}
		}
	}
	inParallel(ctx, rec, append(known, others...), (*reconciliation).resolvePort)

	for port, previous := range before {
		if port.sameForRoutes(previous) {
			continue
		}
		for r := range port.Routes {
			rec.model.Affected.Insert(r.Ref())
			rec.requeues.forget(r.Ref())
		}
	}
}

// resetPorts replaces the entries of a Service in rec.ports with unresolved ones for the ports that routes refer to
// now. It returns each of them with its previous targets.
func (rec *reconciliation) resetPorts(service syncer.Key) map[*resolvedPort]resolution {
	used := rec.model.Services[service]
	if used == nil {
		delete(rec.ports, service)
		return nil
	}

	previous := map[*resolvedPort]resolution{}
	byID := map[string]*resolvedPort{}
	for id, port := range used.Ports {
		byID[id] = &resolvedPort{ServicePort: port}
		previous[byID[id]] = rec.ports.of(port).resolution
	}
	rec.ports[service] = byID
	return previous
}

// resolvePort finds the targets for a Service port that routes refer to, and stores them in port. The resolver may
// write a companion, which is an extra Service that provides a node port. After an error, port stays unresolved, and
// the hub objects that use it wait unless they tighten access.
func (rec *reconciliation) resolvePort(ctx context.Context, port *resolvedPort) {
	request := routing.Request{
		Service:    port.Service,
		Port:       port.Port,
		TargetType: rec.Defaults.TargetType(),
		Origin:     port.origin(),
		Groups:     rec.model.hubState.groupsOf(port.Service),
		Suffix:     "gateway",
		Owner:      routing.OwnedByService(port.Service),
	}

	var targets routing.Targets
	var err error
	if graph.IsExternalName(port.Service) {
		targets, err = rec.resolver.ResolveExternalName(ctx, request)
	} else {
		targets, err = rec.resolver.Resolve(ctx, request)
	}
	if err != nil {
		rec.outcome.fail(err)
		return
	}

	port.Targets = targets
	port.resolved = true
	if targets.Companion != "" && targets.RequeueAfter > 0 {
		port.validUntil = time.Now().Add(targets.RequeueAfter)
		port.serviceVersion = port.Service.ResourceVersion
	}
	rec.outcome.requeue(targets.RequeueAfter)
}

// groupsOf returns the TargetGroups of a Service, sorted by name.
func (h *hubState) groupsOf(s *v1.Service) (groups []v1alpha1.TargetGroup) {
	for _, group := range hubObjectsOf[*v1alpha1.TargetGroup](h, serviceRef(keyOf(s))) {
		groups = append(groups, *group)
	}
	return groups
}

// routeBackend returns the backend for p, without a name. One that cannot be used selects no targets.
func (p *resolvedPort) routeBackend() v1alpha1.RouteBackend {
	if p.Backend.Port == 0 {
		return routespec.WithoutTargets(p.Port.Port)
	}
	return p.Backend
}
