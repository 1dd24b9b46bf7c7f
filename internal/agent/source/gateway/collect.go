package gateway

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/routing"
	"fairlead.dev/fairlead/internal/agent/syncer"
	graph "fairlead.dev/fairlead/internal/model/source/gatewaygraph"
	"fairlead.dev/fairlead/internal/model/source/hubname"
	"fairlead.dev/fairlead/internal/model/source/routespec"
	"fairlead.dev/fairlead/internal/model/source/secretcopy"
	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/sets"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const (
	// unusedPeriod is how long a certificate, a companion Service or the TargetGroups of Pods must be
	// unused before they are deleted. Proxies finish their requests in the meantime.
	unusedPeriod = time.Minute
	// companionIndex finds the source's companion Services by the key of their original, and by anyService.
	companionIndex = "gateway-companion"
	anyService     = "*"
)

// isCompanion tells the source's companions from those for Ingresses by the kind of their owner.
// Those for the Ingresses of other namespaces have the same kind, but list their users.
func isCompanion(o client.Object) bool {
	if len(routing.CompanionUsers(o)) > 0 {
		return false
	}
	isService := func(owner metav1.OwnerReference) bool { return owner.Kind == graph.KindService }
	return o.GetLabels()[v1alpha1.LabelCompanionOf] != "" && slices.ContainsFunc(o.GetOwnerReferences(), isService)
}

func indexCompanion(o client.Object) []string {
	if !isCompanion(o) {
		return nil
	}
	return []string{anyService, originalOf(o).Key.String()}
}

func (s *source) listCompanions(ctx context.Context, original string) (map[syncer.Key]*v1.Service, error) {
	return syncer.List[*v1.Service](ctx, s.Tenant, &v1.ServiceList{}, client.MatchingFields{companionIndex: original})
}

// collect deletes the RouteCertificates, TargetGroups and companions (extra NodePort Services) that Gateways
// and routes no longer need. A proxy may still use them through an older Route, so it waits until they have
// been unused for unusedPeriod, and the proxies have applied all Routes.
func (rec *reconciliation) collect(ctx context.Context) {
	expired := rec.trackUnused(allGateways, rec.unusedByGateways())
	for ref := range rec.model.Affected {
		if ref.Kind == graph.KindService {
			unused, err := rec.unusedByService(ctx, ref)
			rec.forObject(ref).outcome.fail(err)
			expired = append(expired, rec.trackUnused(ref, unused)...)
		}
	}
	if len(expired) == 0 {
		return
	}

	// A proxy that has not applied a Route may still use its previous backends.
	if rec.requeues.isIncomplete() || rec.model.hubState.waitsForProxies() {
		for _, t := range expired {
			rec.forObject(t.ref).outcome.requeue(syncer.DeletionPollInterval)
		}
		return
	}
	inParallel(ctx, rec, expired, func(rec *reconciliation, ctx context.Context, o client.Object) {
		rec.outcome.fail(rec.deleteUnused(ctx, o))
	})
}

// unusedByService returns the TargetGroups and companions (extra NodePort Services) that the agent created for
// the backend Service ref, and that no route needs anymore. collect deletes them after a delay.
func (rec *reconciliation) unusedByService(ctx context.Context, ref graph.ObjectRef) (unused []client.Object, err error) {
	podSets := sets.New[string]()
	companionNames := sets.New[string]()
	for _, port := range rec.ports[ref.Key] {
		podSets.Insert(port.PodSet)
		companionNames.Insert(port.Companion)
	}

	for _, group := range hubObjectsOf[*v1alpha1.TargetGroup](rec.model.hubState, ref) {
		// Package previouscluster deletes another cluster's groups, once nothing selects them.
		if !podSets.Has(group.Labels[v1alpha1.LabelPods]) && !rec.FromPreviousCluster(group) {
			unused = append(unused, group)
		}
	}
	companions, err := rec.listCompanions(ctx, ref.Key.String())
	for _, companion := range companions {
		if !companionNames.Has(companion.Name) {
			unused = append(unused, companion)
		}
	}
	return unused, err
}

// unusedByGateways returns the unused hub objects that belong to no Service: the RouteCertificates that
// nothing needs anymore, and the TargetGroups whose origin is not a Service.
//
// A certificate that has only been renamed counts as used while a Route in the hub refers to its old name,
// because Routes keep that name until the proxies have had time to load the new copy. So does one that a Route of the
// previous cluster refers to.
func (rec *reconciliation) unusedByGateways() (unused []client.Object) {
	m := rec.model
	inRoutes := sync.OnceValue(func() sets.Set[string] { return m.hubState.certificatesIn(func(client.Object) bool { return true }) })
	inPreviousRoutes := sync.OnceValue(func() sets.Set[string] { return m.hubState.certificatesIn(rec.FromPreviousCluster) })
	for name, certificate := range m.hubState.Certificates {
		if m.CertificateUsers[name] > 0 || inPreviousRoutes().Has(name) {
			continue
		}
		if !m.isRenamed(certificate) || !inRoutes().Has(name) {
			unused = append(unused, certificate)
		}
	}
	for _, group := range hubObjectsOf[*v1alpha1.TargetGroup](m.hubState, allGateways) {
		unused = append(unused, group)
	}
	return unused
}

// isRenamed reports whether a needed RouteCertificate has the same Secret and data as old, under another name.
// See routing.Resolver.KeepLoadedCopies.
func (m *model) isRenamed(old *v1alpha1.RouteCertificate) bool {
	secret, _ := hubname.OriginKey(graph.OriginSecret, old)
	return slices.ContainsFunc(m.Secrets[secret], func(use graph.SecretUse) bool {
		return m.CertificateUsers[use.Name] > 0 && secretcopy.Same(old, m.Certificates[use.Name])
	})
}

// certificatesIn returns the RouteCertificates that the matching Routes refer to.
func (h *hubState) certificatesIn(matches func(client.Object) bool) sets.Set[string] {
	names := sets.New[string]()
	for _, r := range h.routes {
		if matches(r) {
			maps.Copy(names, routespec.Certificates(r))
		}
	}
	return names
}

// trackUnused records since when each of the objects that belong to ref has been unused. It returns those that have been
// unused for unusedPeriod and can be deleted, and requeues ref for the others.
func (rec *reconciliation) trackUnused(ref graph.ObjectRef, unused []client.Object) (expired []task[client.Object]) {
	if len(unused) == 0 {
		delete(rec.unusedSince, ref)
		return nil
	}

	previous := rec.unusedSince[ref]
	rec.unusedSince[ref] = map[types.UID]time.Time{}
	for _, o := range unused {
		since, known := previous[o.GetUID()]
		if !known {
			since = time.Now()
		}
		rec.unusedSince[ref][o.GetUID()] = since

		if wait := unusedPeriod - time.Since(since); wait > 0 {
			rec.forObject(ref).outcome.requeue(wait)
		} else {
			expired = append(expired, task[client.Object]{ref, o})
		}
	}
	return expired
}

// waitsForProxies reports whether a proxy may not have applied one of the Routes yet.
func (h *hubState) waitsForProxies() bool {
	for _, r := range h.routes {
		if routing.WaitsForProxies(r) {
			return true
		}
	}
	return false
}

func (rec *reconciliation) deleteUnused(ctx context.Context, o client.Object) error {
	if companion, ok := o.(*v1.Service); ok {
		return rec.resolver.Release(ctx, keyOf(companion), graph.KindService, companion.Labels[v1alpha1.LabelCompanionOf])
	}
	_, err := rec.writer.Apply(ctx, syncer.Unused(o))
	return err
}
