package routing

import (
	"context"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/model/source/routespec"
	"fairlead.dev/fairlead/internal/model/source/secretcopy"
	"k8s.io/apimachinery/pkg/util/sets"
)

// CopyLoadTime is how long proxies get to load a RouteCertificate that replaces an equal one. They do not
// acknowledge certificates, and waiting costs nothing, so it allows for a proxy that restarts.
const CopyLoadTime = 5 * time.Minute

// KeepLoadedCopies avoids a gap in service when the hub's copy of a Secret gets a new name but keeps its data. It
// changes next to refer to the old RouteCertificate of current until proxies have had time to load the new one.
// Changed data never waits. wanted holds the RouteCertificates of next by name, and current may be nil. The result is
// when to call again, or 0.
func (r *Resolver) KeepLoadedCopies(
	ctx context.Context, current, next *v1alpha1.Route, wanted map[string]*v1alpha1.RouteCertificate,
) (requeueAfter time.Duration, _ error) {
	before, after := routespec.Certificates(current), routespec.Certificates(next)
	added := after.Difference(before)
	kept := map[string]string{}
	for _, oldName := range sets.List(before.Difference(after)) {
		old, err := syncer.Get[*v1alpha1.RouteCertificate](ctx, r.Hub, r.HubKey(oldName))
		if err != nil {
			return 0, err
		}
		for name := range added {
			if !secretcopy.Same(old, wanted[name]) {
				continue
			}
			if wait := r.loadWait(ctx, name); wait > 0 {
				kept[name] = oldName
				requeueAfter = syncer.Soonest(requeueAfter, wait)
			}
		}
	}
	if len(kept) == 0 {
		return 0, nil
	}

	next.Spec = *next.Spec.DeepCopy() // Routes can share their parts.
	for _, name := range routespec.CertificateFields(&next.Spec) {
		if oldName, ok := kept[*name]; ok {
			*name = oldName
		}
	}
	return requeueAfter, nil
}

// loadWait returns when to ask again whether proxies have a RouteCertificate, or 0 if they should have it.
func (r *Resolver) loadWait(ctx context.Context, name string) time.Duration {
	key := r.HubKey(name)
	if err := r.Hub.Get(ctx, key, &v1alpha1.RouteCertificate{}); err != nil {
		r.copyAges.Stop(key)
		return syncer.RejectedRetry
	}
	return max(CopyLoadTime-r.copyAges.Start(key), 0)
}
