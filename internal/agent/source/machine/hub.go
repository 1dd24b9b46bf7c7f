package machine

import (
	"context"
	"fmt"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/capi/lifecycle"
	"fairlead.dev/fairlead/internal/capi/management"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/manager"
)

// Hub speaks for the hub, and for the proxies that send to Machines of a management cluster. It is safe for concurrent use.
type Hub interface {
	// Unsure asks the hub, and says why it isn't sure that what the status of a LoadBalancer of the management cluster says is so
	// there now; "": it is.
	Unsure(ctx context.Context, l *clusterv1.LoadBalancer) string
	// Still is why nothing of the management cluster may be written now; "": it may.
	Still() string
	// Sees returns what the hub says of the targets of a TargetGroup of the management cluster, each by its place. since is the
	// generation in which one was first seen as it stands there now.
	Sees(ctx context.Context, g *v1alpha1.TargetGroup, since func(*v1alpha1.Target) int64) (func(at int) lifecycle.Sight, error)
}

// Members adds what follows Machines and Clusters to the manager of a management cluster. wake has it look at one LoadBalancer of that cluster.
type Members func(mgr manager.Manager, hub Hub) (wake func(types.NamespacedName), err error)

// hubRead bounds how long what the hub has is waited for, where it was never read yet.
const hubRead = 2 * time.Second

// unproven is why the hub's word that a Machine is drained proves nothing; "": it does. have is the hub's LoadBalancer, nil if it has
// none: then its manager doesn't know which proxies to ask.
func (r *adapter) unproven(l, have *clusterv1.LoadBalancer) string {
	if !management.Known(have) {
		return "its manager hasn't looked at the LoadBalancer yet"
	}
	if yes, _ := r.proxied(have.Spec.ClassName); !yes {
		return fmt.Sprintf("that proxies serve class %q isn't known, and nobody else says that they have stopped", have.Spec.ClassName)
	}
	if noted := l.Annotations[clusterv1.HubAnnotation]; r.HubUID != "" && noted != r.HubUID {
		return "it is another one than served this LoadBalancer before, and its proxies don't serve it yet"
	}
	return ""
}

// Unsure asks the hub itself, within hubRead: what its cache has may be of a time when the hub was there, or another one. One that is
// silent is asked for one of many.
func (r *adapter) Unsure(ctx context.Context, l *clusterv1.LoadBalancer) string {
	// The hub's words may differ each time, and a condition that differs is looked at anew.
	const away = "the hub can't be asked; condition Mirrored says why, and it is asked again by itself"
	if !r.silent.breaks() {
		return away
	}
	soon, cancel := context.WithTimeout(ctx, hubRead)
	defer cancel()
	have, err := r.loadBalancer(soon, management.Key(l), r.HubLive)
	r.silent.heard(soon.Err())
	if err != nil {
		return away
	}
	return management.Unsure(l, have, r.HubUID)
}

// Sees returns what the hub says of the targets of a TargetGroup that was made here, each by its place.
func (r *adapter) Sees(ctx context.Context, g *v1alpha1.TargetGroup, since func(*v1alpha1.Target) int64) (func(at int) lifecycle.Sight, error) {
	of, n, ok := management.Local(g)
	if !ok {
		return nil, fmt.Errorf("TargetGroup %s/%s wasn't made from Machines", g.Namespace, g.Name)
	}
	l := &clusterv1.LoadBalancer{}
	if err := r.Tenant.Get(ctx, of, l); client.IgnoreNotFound(err) != nil {
		return nil, fmt.Errorf("reading LoadBalancer %s: %w", of, err)
	}
	// While the hub has not been read yet, nobody who waits for it is kept from what needs no word of it.
	soon, cancel := context.WithTimeout(ctx, hubRead)
	defer cancel()
	have, in, err := r.inHub(soon, of, n)
	if err != nil {
		if ctx.Err() != nil || soon.Err() == nil {
			return nil, err
		}
		return func(int) lifecycle.Sight { return lifecycle.Sight{By: management.By, Waits: "it can't be read yet"} }, nil
	}
	unproven := r.unproven(l, have)
	return func(at int) lifecycle.Sight {
		return management.See(g, at, in, since(&g.Spec.Targets[at]), unproven)
	}, nil
}

// inHub returns the hub's copies of a LoadBalancer and of one of its TargetGroups. Either may be nil.
func (r *adapter) inHub(ctx context.Context, of syncer.Key, number int) (*clusterv1.LoadBalancer, *v1alpha1.TargetGroup, error) {
	have, err := r.loadBalancer(ctx, of, r.Hub)
	if err != nil {
		return nil, nil, err
	}
	g, err := syncer.Get[*v1alpha1.TargetGroup](ctx, r.Hub, r.HubKey(management.GroupName(management.Name(of), number)))
	if g != nil && !owns(of, g) {
		g = nil
	}
	return have, g, err
}

func (r *adapter) loadBalancer(ctx context.Context, of syncer.Key, from client.Reader) (*clusterv1.LoadBalancer, error) {
	return syncer.Get[*clusterv1.LoadBalancer](ctx, from, r.HubKey(management.Name(of)))
}
