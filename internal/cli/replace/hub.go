package replace

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/install"
	"fairlead.dev/fairlead/internal/model/source/clusterid"
	coordinationv1 "k8s.io/api/coordination/v1"
	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/util/retry"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// hubObjects holds a Tenant and what agents have written to its namespace.
type hubObjects struct {
	tenant *v1alpha1.Tenant
	// newCluster marks the objects that the new cluster's agent has written.
	newCluster    clusterid.ID
	loadBalancers []clusterv1.LoadBalancer
	routes        []v1alpha1.Route
	groups        []v1alpha1.TargetGroup
	// byOrigin holds the LoadBalancers and Routes of each Service, Ingress, Gateway, ListenerSet and route.
	byOrigin map[ref][]client.Object
}

func readHub(ctx context.Context, hub *install.Hub, name, newClusterUID string, newNodes []v1.Node) (*hubObjects, error) {
	tenant, err := hub.ReadTenant(ctx, name)
	if err != nil {
		return nil, err
	}
	lease := &coordinationv1.Lease{}
	if err := hub.Get(ctx, client.ObjectKey{Namespace: tenant.NamespaceName(), Name: v1alpha1.AgentLease}, lease); client.IgnoreNotFound(err) != nil {
		return nil, fmt.Errorf("reading the agent's Lease: %w", err)
	}
	balancers, routes, groups := &clusterv1.LoadBalancerList{}, &v1alpha1.RouteList{}, &v1alpha1.TargetGroupList{}
	for _, list := range []client.ObjectList{balancers, routes, groups} {
		if err := hub.List(ctx, list, client.InNamespace(tenant.NamespaceName())); err != nil {
			return nil, fmt.Errorf("listing the Tenant's objects: %w", err)
		}
	}

	h := &hubObjects{
		tenant:        tenant,
		newCluster:    clusterid.Resolve(newClusterUID, newNodes, lease, groups.Items),
		loadBalancers: balancers.Items,
		routes:        routes.Items,
		groups:        groups.Items,
		byOrigin:      map[ref][]client.Object{},
	}
	for i := range h.loadBalancers {
		h.add(&h.loadBalancers[i])
	}
	for i := range h.routes {
		h.add(&h.routes[i])
	}
	return h, nil
}

func (h *hubObjects) add(o client.Object) {
	origin := v1alpha1.OriginOf(o)
	if origin.Kind.RequestsLoadBalancing() && o.GetDeletionTimestamp() == nil {
		r := ref{Kind: string(origin.Kind), Key: origin.Key()}
		h.byOrigin[r] = append(h.byOrigin[r], o)
	}
}

// describeUnmanaged names the LoadBalancers and Routes that have no origin, or returns "". No agent updates them. An
// administrator may have written them, but so may anybody who had the old cluster's credentials.
func (h *hubObjects) describeUnmanaged() string {
	var names []string
	add := func(kind string, o client.Object) {
		if v1alpha1.OriginOf(o).Kind == "" && o.GetDeletionTimestamp() == nil && o.GetName() != checkName {
			names = append(names, kind+" "+o.GetName())
		}
	}
	for i := range h.loadBalancers {
		add("LoadBalancer", &h.loadBalancers[i])
	}
	for i := range h.routes {
		add("Route", &h.routes[i])
	}

	if len(names) == 0 {
		return ""
	}
	return fmt.Sprintf("The hub's namespace %s has objects that no agent manages, so they do not move: %s. "+
		"Check their targets, and delete those that no administrator has created.", h.tenant.NamespaceName(), listFields(names))
}

// routesOf returns the Routes that were written for r.
func (h *hubObjects) routesOf(r ref) (routes []*v1alpha1.Route) {
	for _, o := range h.byOrigin[r] {
		if route, isRoute := o.(*v1alpha1.Route); isRoute {
			routes = append(routes, route)
		}
	}
	return routes
}

// isOld reports whether another agent than the new cluster's wrote o.
func (h *hubObjects) isOld(o client.Object) bool { return clusterid.Of(o) != h.newCluster }

// servedBy returns "" if the hub has nothing for r.
func (h *hubObjects) servedBy(r ref) Cluster {
	switch {
	case len(h.byOrigin[r]) == 0:
		return ""
	case slices.ContainsFunc(h.byOrigin[r], h.isOld):
		return OldCluster
	}
	return NewCluster
}

// oldGroups returns the TargetGroups that hold the old cluster's Nodes or Pods.
func (h *hubObjects) oldGroups() (groups []*v1alpha1.TargetGroup) {
	for i := range h.groups {
		if g := &h.groups[i]; h.isOld(g) && (v1alpha1.NamesNodes(g.Labels) || holdsPods(g)) {
			groups = append(groups, g)
		}
	}
	return groups
}

// holdsPods reports whether an agent wrote g for Pods, rather than for a host outside its cluster.
func holdsPods(g *v1alpha1.TargetGroup) bool {
	set := g.Labels[v1alpha1.LabelPods]
	isExternal := strings.HasPrefix(set, v1alpha1.ExternalHostSetPrefix+"-") && !strings.Contains(set, "-pods-")
	return set != "" && !isExternal && g.Annotations[v1alpha1.AnnotationOrigin] != ""
}

// record is the progress of a replacement, which lets the command continue after an interruption. The Tenant stores
// it in the annotation v1alpha1.AnnotationReplacement.
type record struct {
	// From is the UID of the old cluster.
	From string `json:"from,omitempty"`
	// Account is the UID of the ServiceAccount whose tokens the old cluster has.
	Account string `json:"account,omitempty"`
	// CIDRs holds the Tenant's target ranges in which old clusters had targets.
	CIDRs []string `json:"cidrs,omitempty"`
	// MovedAt is when all objects were first seen in the new cluster. The drains started before.
	MovedAt *metav1.Time `json:"movedAt,omitempty"`
}

// recordOf returns nil if the Tenant has no valid record.
func recordOf(t *v1alpha1.Tenant) *record {
	r := &record{}
	if err := json.Unmarshal([]byte(t.Annotations[v1alpha1.AnnotationReplacement]), r); err != nil {
		return nil
	}
	return r
}

func (r *record) storeIn(t *v1alpha1.Tenant) error {
	encoded, err := json.Marshal(r)
	metav1.SetMetaDataAnnotation(&t.ObjectMeta, v1alpha1.AnnotationReplacement, string(encoded))
	return err
}

// updateTenant applies edit to the current Tenant. It fails if that was bound to another cluster since c.hub was
// read, for example by a second run of the command.
func (c *command) updateTenant(ctx context.Context, edit func(*v1alpha1.Tenant) error) error {
	return retry.RetryOnConflict(retry.DefaultBackoff, func() error {
		t, err := c.Hub.ReadTenant(ctx, c.Tenant)
		if err != nil {
			return err
		}
		if uid := t.BoundClusterUID(); uid != c.hub.tenant.BoundClusterUID() && uid != c.To.UID {
			return fmt.Errorf("the Tenant %s was just bound to another cluster; check who else is replacing it", c.Tenant)
		}

		before := t.DeepCopy()
		if err := edit(t); err != nil {
			return err
		}
		if err := c.Hub.Patch(ctx, t, client.MergeFromWithOptions(before, client.MergeFromWithOptimisticLock{})); err != nil {
			return err
		}
		c.hub.tenant = t
		return nil
	})
}

// refresh reads the hub again, and updates which cluster serves each object.
func (c *command) refresh(ctx context.Context) error {
	hub, err := readHub(ctx, c.Hub, c.Tenant, c.To.UID, c.newNodes)
	if err != nil {
		return err
	}
	c.hub = hub
	for _, o := range c.result.Objects {
		o.ServedBy = hub.servedBy(o.ref())
	}
	return nil
}

// annotate sets an annotation on the hub's LoadBalancers and Routes for o.
func (c *command) annotate(ctx context.Context, o *Object, key, value string) error {
	patch := fmt.Appendf(nil, `{"metadata":{"annotations":{%q:%q}}}`, key, value)
	for _, object := range c.hub.byOrigin[o.ref()] {
		if err := c.Hub.Patch(ctx, object, client.RawPatch(types.MergePatchType, patch)); client.IgnoreNotFound(err) != nil {
			return fmt.Errorf("annotating %s in the hub: %w", o, err)
		}
	}
	return nil
}

// classRestrictsSources reports whether r belongs to an Ingress whose IngressClass has source ranges.
func (h *hubObjects) classRestrictsSources(r *v1alpha1.Route) bool {
	isRestrictedParent := func(l clusterv1.LoadBalancer) bool {
		return l.Name == r.Spec.LoadBalancer && len(l.Spec.SourceRanges) > 0
	}
	return v1alpha1.OriginOf(r).Kind == v1alpha1.OriginIngress && slices.ContainsFunc(h.loadBalancers, isRestrictedParent)
}
