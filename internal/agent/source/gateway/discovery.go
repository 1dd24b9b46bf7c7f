package gateway

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/kube/gatewayapi"
	graph "fairlead.dev/fairlead/internal/model/source/gatewaygraph"
	v1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	toolscache "k8s.io/client-go/tools/cache"
	"sigs.k8s.io/controller-runtime/pkg/cache"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const (
	// discoveryInterval is the time between checks for new, changed and deleted CRDs.
	discoveryInterval = 5 * time.Second
	// cacheTimeout limits the wait for the objects of a kind, whose CRD may be deleted meanwhile.
	cacheTimeout = time.Minute
)

func hasKind(kinds []graph.Kind, name string) bool {
	return slices.ContainsFunc(kinds, func(k graph.Kind) bool { return k.Name == name })
}

// installation holds the cluster's CRDs, and the kinds that are cached.
type installation struct {
	crds  gatewayapi.Installation
	kinds []graph.Kind
	// changed holds the cached kinds whose CRD the last check found changed.
	changed []graph.Kind
	// discarded holds the kinds that must be listed again before the agent may write to the hub.
	discarded []graph.Kind
}

// checkCached returns an error if the objects of an installed kind are missing from the cache, and serving the others
// without them would lift restrictions or remove routes.
func (i *installation) checkCached() error {
	for _, kind := range graph.Kinds() {
		isNeeded := hasKind(i.discarded, kind.Name) || kind.Name == graph.KindTLSPolicy && hasKind(i.kinds, graph.KindGateway)
		if isNeeded && i.crds.Serves(kind.Name) && !hasKind(i.kinds, kind.Name) {
			return fmt.Errorf("%s has a CRD, but cannot be listed yet", kind.Name)
		}
	}
	return nil
}

// discover polls for the installation, upgrade and removal of the Gateway API CRDs until ctx is done, so that
// the agent starts and stops watching their kinds without a restart.
func (s *source) discover(ctx context.Context, c cache.Cache) {
	var current installation
	for {
		err := s.refresh(ctx, c, &current)
		if err != nil && ctx.Err() == nil {
			s.Log.Warn("failed to check for Gateway API CRDs; retrying", "err", err)
			s.Watches.RecordFailure(graph.KindGateway)
		}

		select {
		case <-ctx.Done():
			return
		case <-time.After(discoveryInterval):
		}
	}
}

// refresh checks which Gateway API CRDs are installed, starts and stops the watches for them, and stores the result
// in current and s.installed. While only some of the installed kinds are cached, reconciles stop and the hub keeps its
// configuration, so that no route is served without its policies.
func (s *source) refresh(ctx context.Context, c cache.Cache, current *installation) error {
	if err := s.discardChangedKinds(ctx, c, current); err != nil {
		return err
	}

	found, err := s.findNewKinds(ctx, current.kinds)
	if len(current.kinds)+len(current.discarded)+len(found) > 0 {
		err = errors.Join(err, s.cacheKinds(ctx, c, current, found))
	}

	uncachedErr := current.checkCached()
	if err := errors.Join(err, uncachedErr); err != nil {
		if uncachedErr != nil || len(found) > 0 {
			s.installed.Store(nil)
		}
		return err
	}
	current.discarded = nil

	var kept, removed []graph.Kind
	for _, kind := range current.kinds {
		// The CRD of RoutePolicy is not read, and a failed request alone must not lift restrictions.
		if kind.Name != graph.KindRoutePolicy && !current.crds.Serves(kind.Name) && apierrors.IsNotFound(s.probe(ctx, kind)) {
			removed = append(removed, kind)
		} else {
			kept = append(kept, kind)
		}
	}
	current.kinds = kept

	published := s.installed.Load()
	if published == nil || len(found) > 0 || len(removed) > 0 || !current.crds.Unchanged(published.crds) {
		s.publish(*current)
	}
	for _, kind := range removed {
		err = errors.Join(err, s.stopWatching(ctx, c, kind))
	}
	return err
}

// readCRDs updates current.crds and current.changed.
func (s *source) readCRDs(ctx context.Context, current *installation) error {
	ctx, cancel := context.WithTimeout(ctx, syncer.ReconcileTimeout)
	defer cancel()
	crds, err := gatewayapi.Read(ctx, s.TenantLive, current.crds)
	if err != nil {
		return err
	}

	for _, kind := range current.kinds {
		if crds.SchemaChanged(kind.Name, current.crds) {
			current.changed = append(current.changed, kind)
		}
	}
	current.crds = crds
	return nil
}

// discardChangedKinds removes the kinds whose CRD has changed from the cache, so that they are listed again.
//
// The API server keeps open watches on the old schema for at least a second. An object that is written in
// that time arrives without the new fields, which may restrict access, and no later event corrects it. The
// kinds are discarded one check after the change, so that every API server has the new schema by then. A
// Gateway that is deleted before the new list counts as missing, and keeps its address for the retention period.
// RoutePolicies are not discarded, because their CRD changes only together with the agent.
func (s *source) discardChangedKinds(ctx context.Context, c cache.Cache, current *installation) error {
	var errs []error
	for _, kind := range current.changed {
		s.installed.Store(nil)
		current.kinds = slices.DeleteFunc(slices.Clone(current.kinds), func(k graph.Kind) bool { return k.Name == kind.Name })
		errs = append(errs, s.stopWatching(ctx, c, kind))
	}
	current.discarded = slices.Concat(current.discarded, current.changed)
	current.changed = nil
	return errors.Join(errs...)
}

func (s *source) publish(current installation) {
	for _, problem := range slices.Concat(current.crds.Problems, current.crds.Warnings) {
		s.Log.Warn("found an unsupported Gateway API CRD", "problem", problem)
	}
	s.installed.Store(&current)
	s.enqueueRebuild()
}

// stopWatching waits for the running reconcile, whose reads would start the informer again.
func (s *source) stopWatching(ctx context.Context, c cache.Cache, kind graph.Kind) error {
	s.reconcileMu.Lock()
	defer s.reconcileMu.Unlock()
	s.Log.Info("no longer watching Gateway API objects", "kind", kind.Name)
	return c.RemoveInformer(ctx, kind.Object)
}

// findNewKinds returns the installed kinds that are not watched yet. After an error, it returns those that
// it has found so far.
func (s *source) findNewKinds(ctx context.Context, watched []graph.Kind) (found []graph.Kind, err error) {
	for _, kind := range graph.Kinds() {
		if hasKind(watched, kind.Name) {
			continue
		}

		err := s.probe(ctx, kind)
		switch {
		case apierrors.IsNotFound(err) && kind.Name == graph.KindGateway:
			return nil, nil // The other kinds are useless without Gateways.
		case apierrors.IsNotFound(err):
		case err != nil:
			return found, err
		default:
			found = append(found, kind)
		}
	}
	return found, nil
}

// cacheKinds reads the CRDs, and then starts to watch the given kinds. In this order, the next check notices any
// change of a CRD after the objects were listed. It adds the kinds that are cached to current, even after an error.
func (s *source) cacheKinds(ctx context.Context, c cache.Cache, current *installation, kinds []graph.Kind) error {
	if err := s.readCRDs(ctx, current); err != nil {
		return err
	}
	for _, kind := range kinds {
		if err := s.watchKind(ctx, c, kind); err != nil {
			return err
		}
		s.Log.Info("watching Gateway API objects", "kind", kind.Name)
		current.kinds = append(slices.Clip(current.kinds), kind)
	}
	return nil
}

// probe returns a NotFound error if the CRD of a kind is not installed.
func (s *source) probe(ctx context.Context, kind graph.Kind) error {
	ctx, cancel := context.WithTimeout(ctx, syncer.ReconcileTimeout)
	defer cancel()
	return s.TenantLive.List(ctx, kind.NewList(), client.Limit(1))
}

// watchKind starts to watch a Gateway API kind whose CRD is installed, and returns once it is cached. For
// Gateways, it also watches ConfigMaps (CA certificates) and Namespaces (selectors), and records observed
// deletions, because the LoadBalancer of a Gateway that merely vanishes keeps its address for a while.
func (s *source) watchKind(ctx context.Context, c cache.Cache, kind graph.Kind) error {
	if kind.Name == graph.KindGateway && !s.watchesReferences {
		// A cluster without Gateway API needs no cache of these.
		for name, object := range map[string]client.Object{graph.KindConfigMap: &v1.ConfigMap{}, graph.KindNamespace: &v1.Namespace{}} {
			err := watch(ctx, c, object, func(o client.Object, _ syncer.EventType) {
				s.enqueueIfReferenced(graph.ObjectRef{Kind: name, Key: keyOf(o)})
			})
			if err != nil {
				return err
			}
		}
		s.watchesReferences = true
	}

	ctx, cancel := context.WithTimeout(ctx, cacheTimeout)
	defer cancel()
	return watch(ctx, c, kind.Object, func(o client.Object, event syncer.EventType) {
		ref := graph.ObjectRef{Kind: kind.Name, Key: keyOf(o)}
		if event == syncer.Deleted {
			s.deleted.Add(ref)
		} else {
			s.deleted.Forget(ref)
		}
		if event != syncer.Updated {
			s.statusWrites.Forget(o.GetUID())
		}
		s.enqueueObject(ref)
	})
}

// watch starts an informer for a kind, and calls handle for each event. It returns once the kind is cached. A
// deletion that the informer noticed only by listing again is reported as syncer.Missing.
func watch(ctx context.Context, c cache.Cache, kind client.Object, handle func(client.Object, syncer.EventType)) error {
	informer, err := c.GetInformer(ctx, kind)
	if err != nil {
		return err
	}
	_, err = informer.AddEventHandler(toolscache.ResourceEventHandlerFuncs{
		AddFunc:    func(o any) { handle(o.(client.Object), syncer.Created) },
		UpdateFunc: func(_, o any) { handle(o.(client.Object), syncer.Updated) },
		DeleteFunc: func(o any) {
			if missed, ok := o.(toolscache.DeletedFinalStateUnknown); ok {
				handle(missed.Obj.(client.Object), syncer.Missing)
			} else {
				handle(o.(client.Object), syncer.Deleted)
			}
		},
	})
	return err
}
