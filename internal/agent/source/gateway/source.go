package gateway

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/source/routing"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/diag"
	v1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/util/workqueue"
	"sigs.k8s.io/controller-runtime/pkg/cache"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/handler"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
	ctrlsource "sigs.k8s.io/controller-runtime/pkg/source"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

const (
	// workers is the number of concurrent writes.
	workers = 16
	// writeBudget is how long a step of a pass starts new writes. The rest wait for the next pass, so
	// that a large batch does not delay status updates.
	writeBudget = 2 * time.Second
	// unusedPeriod is how long a companion Service or the TargetGroups of Pods must be unused before
	// they are deleted. Proxies finish their requests in the meantime.
	unusedPeriod = time.Minute
	// companionIndex has the value "true" for the source's companion Services.
	companionIndex = "gateway-companion"
)

// source implements syncer.Source.
type source struct {
	*syncer.Env
	writer   *syncer.Writer
	resolver *routing.Resolver
	trigger  syncer.Trigger
	// installed holds the kinds with a CRD. It is nil until they are known.
	installed atomic.Pointer[[]Kind]
	// references maps each object that a pass has read to the number of the last such pass.
	references sync.Map
	deleted    syncer.Deletions[types.UID]
	updates    syncer.Expectations[types.UID, struct{}]

	// mu allows one pass at a time, and protects the remaining fields.
	mu     sync.Mutex
	passes int
	// failures holds the hub objects whose last write failed. unused holds the time since which each
	// backend object is unused, and counted the time of each parent's last status write.
	failures map[objectID]failure
	unused   map[types.UID]time.Time
	counted  map[types.UID]time.Time
	// ports holds the Service ports of the previous pass.
	ports map[string]*servicePort
}

// NewSource returns the source for Gateway API. It needs the EndpointSlice index of the source for
// Services.
func NewSource(env *syncer.Env) syncer.Source {
	w := syncer.NewWriter(env)
	return &source{Env: env, writer: w, resolver: routing.NewResolver(env, w)}
}

// changed requests a pass.
func (s *source) changed() { s.trigger.Enqueue(syncer.Key{Name: "all"}) }

// referenced returns a watch handler that requests a pass if the last one read the object.
func (s *source) referenced(kind string) func(client.Object, syncer.EventType) {
	return func(o client.Object, _ syncer.EventType) {
		name := o.GetName()
		if kind == kindService { // Companions and EndpointSlices stand for their Service.
			name = cmp.Or(o.GetLabels()[routing.LabelBackend], o.GetLabels()[discoveryv1.LabelServiceName], name)
		}
		if _, ok := s.references.Load(reference{kind, syncer.Key{Namespace: o.GetNamespace(), Name: name}}); ok {
			s.changed()
		}
	}
}

func watchTenant[T syncer.Object](s *source, kind string) syncer.Watch {
	return syncer.WatchKind(syncer.Tenant, func(_ context.Context, e syncer.WatchEvent[T]) []syncer.Key {
		s.referenced(kind)(e.Object, e.Type)
		return nil
	})
}

func watchHub[T syncer.Object](s *source) syncer.Watch {
	return syncer.WatchWritten(s.writer, func(e syncer.WatchEvent[T]) []syncer.Key {
		if owned(e.Object) {
			s.changed()
		}
		return nil
	})
}

func (s *source) Controllers() []syncer.Controller {
	return []syncer.Controller{{Name: "gateways", Reconciler: s, Workers: 1, Watches: []syncer.Watch{
		s.trigger.Watch(syncer.Key{Name: "all"}),
		syncer.IndexValues(syncer.Tenant, &v1.Service{}, companionIndex, func(o client.Object) []string {
			if o.GetLabels()[routing.LabelBackend] != "" && slices.ContainsFunc(o.GetOwnerReferences(), func(r metav1.OwnerReference) bool { return r.Kind == kindService }) {
				return []string{"true"}
			}
			return nil
		}),
		watchTenant[*v1.Service](s, kindService), watchTenant[*discoveryv1.EndpointSlice](s, kindService), watchTenant[*v1.Secret](s, kindSecret),
		watchHub[*clusterv1.LoadBalancer](s), watchHub[*v1alpha1.Route](s), watchHub[*v1alpha1.RouteCertificate](s), watchHub[*v1alpha1.TargetGroup](s),
		syncer.WatchSource(ctrlsource.Channel(s.Defaults.SettingsChanged(), handler.EnqueueRequestsFromMapFunc(func(context.Context, client.Object) []reconcile.Request {
			s.changed()
			return nil
		}))),
		{Cluster: syncer.Tenant, Source: func(c cache.Cache) ctrlsource.Source {
			return ctrlsource.Func(func(ctx context.Context, _ workqueue.TypedRateLimitingInterface[reconcile.Request]) error {
				go s.discover(ctx, c)
				return nil
			})
		}},
	}}}
}

func (s *source) Reconcile(ctx context.Context, _ reconcile.Request) (reconcile.Result, error) {
	p, err := s.run(ctx, s.Hub)
	return reconcile.Result{RequeueAfter: p.requeueAfter}, err
}

func (s *source) Resync(ctx context.Context, _ *syncer.Snapshot) (bool, error) {
	p, err := s.run(ctx, s.HubLive)
	return !p.pending, err
}

// objectID identifies an object in the hub.
type objectID struct {
	kind reflect.Type
	name string
}

func idOf(o client.Object) objectID { return objectID{reflect.TypeOf(o), o.GetName()} }

// failure describes a hub object that cannot be written.
type failure struct {
	desired        client.Object
	since, retryAt time.Time
	// problem is nil until the failure is worth reporting.
	problem *diag.Problem
}

// pass is one run from the input to the status.
type pass struct {
	*source
	model   *model
	desired *desired

	// lock protects the remaining fields from the workers.
	lock sync.Mutex
	// pending is true if the hub may lack some of the desired state.
	pending      bool
	requeueAfter time.Duration
	errs         []error
}

// note records the result of a step.
func (p *pass) note(pending bool, wait time.Duration, err error) {
	p.lock.Lock()
	defer p.lock.Unlock()
	p.pending, p.requeueAfter = p.pending || pending, syncer.Soonest(p.requeueAfter, wait)
	if err != nil && len(p.errs) < 3 {
		p.errs = append(p.errs, err)
	}
}

// each runs do for the items concurrently, and reports whether it had time for all of them.
func each[T any](ctx context.Context, p *pass, items []T, do func(context.Context, T)) bool {
	var done atomic.Int64
	budget, cancel := context.WithTimeout(ctx, writeBudget)
	defer cancel()
	workqueue.ParallelizeUntil(budget, workers, len(items), func(i int) {
		ctx, cancel := context.WithTimeout(ctx, syncer.ReconcileTimeout)
		defer cancel()
		do(ctx, items[i])
		done.Add(1)
	})
	if int(done.Load()) < len(items) {
		p.note(true, time.Millisecond, nil)
		return false
	}
	return true
}

func (s *source) run(ctx context.Context, hub client.Reader) (*pass, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	p := &pass{source: s}
	installed := s.installed.Load()
	if installed == nil || s.Defaults.Tenant() == nil { // Both request a pass when they change.
		p.pending = true
		return p, nil
	}
	objects, listErr := s.list(ctx, *installed)
	state, hubErr := readHub(ctx, hub, s.Namespace)
	err := errors.Join(listErr, hubErr)
	if err != nil {
		return p, err
	}
	s.passes++
	p.model = build(&input{objects: objects, get: func(ref reference, into client.Object) bool {
		s.references.Store(ref, s.passes) // before the read, so that no change is missed
		getErr := s.Tenant.Get(ctx, ref.key, into)
		err = cmp.Or(err, client.IgnoreNotFound(getErr))
		return getErr == nil
	}}, state, s.Defaults)
	if err != nil {
		return p, err
	}
	s.references.Range(func(ref, last any) bool {
		if last != s.passes {
			s.references.Delete(ref)
		}
		return true
	})
	p.resolve(ctx)
	p.desired = p.model.desired()
	p.note(len(p.desired.postponed) > 0, p.desired.requeueAfter, nil)
	p.apply(ctx)
	p.writeStatus(ctx)
	return p, errors.Join(p.errs...)
}

// resolve finds the targets of the Service ports. Those that need no write go first, so that slow writes
// delay only their own routes.
func (p *pass) resolve(ctx context.Context) {
	groups := map[string][]v1alpha1.TargetGroup{}
	for _, name := range slices.Sorted(maps.Keys(p.model.hub.groups)) {
		g := p.model.hub.groups[name]
		groups[g.Annotations[v1alpha1.AnnotationOrigin]] = append(groups[g.Annotations[v1alpha1.AnnotationOrigin]], *g)
	}
	var known, added []*servicePort
	for _, port := range p.model.usedPorts() {
		switch last := cmp.Or(p.ports[port.id], &servicePort{}); {
		case time.Now().Before(last.retryAt) && last.service.ResourceVersion == port.service.ResourceVersion:
			*port = *last
			p.note(false, time.Until(last.retryAt), nil)
		case last.resolved && last.retryAt.IsZero():
			known = append(known, port)
		default:
			added = append(added, port)
		}
	}
	p.ports = p.model.ports
	each(ctx, p, append(known, added...), func(ctx context.Context, port *servicePort) {
		s, origin := port.service, routing.OriginOf(originService, keyOf(port.service))
		var err error
		port.Targets, err = p.resolver.Resolve(ctx, routing.Request{
			Service: s, Port: port.port, TargetType: p.Defaults.TargetType(), Origin: origin, Groups: groups[origin],
			// Routes of several namespaces share a companion, so its owner is the Service.
			Suffix: "gateway", Owner: metav1.OwnerReference{APIVersion: "v1", Kind: kindService, Name: s.Name, UID: s.UID},
		})
		if port.resolved = err == nil; port.Companion != "" && port.RequeueAfter > 0 {
			port.retryAt = time.Now().Add(port.RequeueAfter)
		}
		p.note(false, port.RequeueAfter, err)
	})
}

// usedPorts returns the Service ports of the routes that are attached to a listener.
func (m *model) usedPorts() []*servicePort {
	used := map[*servicePort]bool{}
	for _, r := range m.routes {
		for _, parent := range r.parents {
			for _, b := range parent.binding.backends {
				used[b.port] = used[b.port] || parent.rejected == nil
			}
		}
	}
	maps.DeleteFunc(used, func(_ *servicePort, attached bool) bool { return !attached })
	return slices.Collect(maps.Keys(used))
}

// apply writes the hub objects, each after those that it refers to.
func (p *pass) apply(ctx context.Context) {
	m, d := p.model, p.desired
	var dependencies []syncer.Change
	for name, c := range m.certificates {
		dependencies = append(dependencies, syncer.Change{Desired: c, Current: m.hub.certificates[name]})
	}
	for _, port := range m.ports {
		dependencies = append(dependencies, port.Changes...)
	}
	changes := p.retire()
	for name, l := range d.loadBalancers {
		switch current := m.hub.loadBalancers[name]; {
		case current != nil && (current.DeletionTimestamp != nil || current.Spec.ClassName != l.Spec.ClassName): // The class is immutable.
			changes = append(changes, syncer.Change{Current: current})
		case !d.postponed[l]:
			changes = append(changes, syncer.Change{Desired: l, Current: current})
		}
	}
	for name, r := range d.routes {
		if !d.postponed[r] {
			changes = append(changes, syncer.Change{Desired: r, Current: m.hub.routes[name]})
		}
	}
	previous := p.failures
	p.failures = map[objectID]failure{}
	for _, c := range slices.Concat(dependencies, changes) {
		if id := idOf(cmp.Or(c.Desired, c.Current)); previous[id].desired != nil {
			p.failures[id] = previous[id]
		}
	}
	write := func(ctx context.Context, c syncer.Change) { p.write(ctx, c, previous) }
	if each(ctx, p, dependencies, write) && each(ctx, p, changes, write) {
		p.collect(ctx)
	}
}

// write applies a change, and remembers a failure.
func (p *pass) write(ctx context.Context, c syncer.Change, previous map[objectID]failure) {
	object := cmp.Or(c.Desired, c.Current)
	last, failed := previous[idOf(object)]
	if wait := time.Until(last.retryAt); failed && wait > 0 && syncer.Matches(last.desired, object) {
		p.note(false, wait, nil)
		return
	}
	set := syncer.Objects{Primary: &c}
	if r, _ := c.Desired.(*v1alpha1.Route); r != nil && p.model.hub.routes[r.Name] != nil {
		set.Closed = &syncer.Change{Desired: fallback(p.model.hub.routes[r.Name], r), Current: c.Current}
	}
	res, err := p.writer.Apply(ctx, set)
	p.note(res.Changed, res.RequeueAfter, nil)
	next := failure{desired: object, since: cmp.Or(last.since, time.Now())}
	if err != nil {
		problem, retry, visible := syncer.HubProblem(err, time.Since(next.since))
		if visible {
			next.problem, next.retryAt = &problem, time.Now().Add(retry)
		}
		if visible && retry > 0 {
			p.note(syncer.IgnorePermanent(err) != nil, retry, nil)
		} else {
			p.note(true, 0, err)
		}
	}
	p.lock.Lock()
	defer p.lock.Unlock()
	if p.failures[idOf(object)] = next; err == nil {
		delete(p.failures, idOf(object))
	}
}

// retire returns the changes that remove the LoadBalancers and Routes that the model does not need. If
// a Gateway has vanished without an observed deletion, its cluster may have been restored from a
// backup. Its LoadBalancer then loses its ports, but keeps its address for syncer.RetentionPeriod.
func (p *pass) retire() (changes []syncer.Change) {
	for name, r := range p.model.hub.routes {
		if p.desired.routes[name] == nil {
			changes = append(changes, syncer.Change{Current: r})
		}
	}
	existing := map[syncer.Key]bool{}
	for _, g := range objectsOf[*gwv1.Gateway](p.model.in) {
		existing[keyOf(g)] = true
	}
	for name, l := range p.model.hub.loadBalancers {
		if p.desired.loadBalancers[name] != nil || l.DeletionTimestamp != nil {
			continue
		}
		key, _ := routing.Origin(kindGateway, l)
		retained := l.Annotations[v1alpha1.AnnotationRetainUntil]
		deleted := existing[key] || p.deleted.Has(types.UID(l.Annotations[v1alpha1.AnnotationOriginUID])) || len(l.Spec.Ports) == 0 && retained == ""
		keep, until := syncer.EvaluateOrphan(syncer.OrphanState{Absent: true, Deleted: deleted, RetainUntil: retained, Now: time.Now()})
		change := syncer.Change{Current: l}
		if keep != "" {
			change.Desired = closed(l)
			change.Desired.GetAnnotations()[v1alpha1.AnnotationRetainUntil] = until.UTC().Format(time.RFC3339)
			p.note(false, syncer.RetentionPollInterval, nil)
		}
		changes = append(changes, change)
	}
	return changes
}

// collect deletes the certificates, TargetGroups and companion Services that nothing needs.
func (p *pass) collect(ctx context.Context) {
	m := p.model
	companions, err := syncer.List[*v1.Service](ctx, p.Tenant, &v1.ServiceList{}, client.MatchingFields{companionIndex: "true"})
	p.note(false, 0, err)
	podSets := map[string]bool{}
	for _, port := range m.ports {
		delete(companions, syncer.Key{Namespace: port.service.Namespace, Name: port.Companion})
		podSets[port.PodSet] = true
	}
	var candidates []client.Object
	for _, s := range companions {
		candidates = append(candidates, s)
	}
	for _, g := range m.hub.groups {
		if !podSets[g.Labels[v1alpha1.LabelPods]] {
			candidates = append(candidates, g)
		}
	}
	for name, c := range m.hub.certificates {
		if m.certificates[name] == nil {
			candidates = append(candidates, c)
		}
	}
	// A proxy that has not applied a Route may still use its previous backends.
	settled := !slices.ContainsFunc(slices.Collect(maps.Values(m.hub.routes)), func(r *v1alpha1.Route) bool {
		c := currentCondition(r, r.Status.Conditions, clusterv1.ConditionProgrammed)
		return c == nil || c.Reason == clusterv1.ReasonWaitingForProxies
	}) && !p.pending
	previous := p.unused
	p.unused = map[types.UID]time.Time{}
	candidates = slices.DeleteFunc(candidates, func(o client.Object) bool {
		since := cmp.Or(previous[o.GetUID()], time.Now())
		p.unused[o.GetUID()] = since
		wait := unusedPeriod - time.Since(since)
		if wait > 0 {
			p.note(false, wait, nil)
		}
		return wait > 0 || !settled
	})
	each(ctx, p, candidates, func(ctx context.Context, o client.Object) {
		if s, ok := o.(*v1.Service); ok {
			p.note(false, 0, p.resolver.Release(ctx, keyOf(s), kindService, s.Labels[routing.LabelBackend]))
			return
		}
		_, err := p.writer.Apply(ctx, syncer.Objects{Obsolete: []client.Object{o}})
		p.note(false, 0, err)
	})
}
