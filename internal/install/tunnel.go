package install

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/config/connector"
	"fairlead.dev/fairlead/config/rbac"
	"fairlead.dev/fairlead/internal/model/tenancy"
	"fairlead.dev/fairlead/internal/model/tunneladdr"
	"fairlead.dev/fairlead/internal/tunnel/aliastable"
	"fairlead.dev/fairlead/internal/tunnel/connectorstate"
	"fairlead.dev/fairlead/internal/util/backoff"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/utils/ptr"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const (
	tunnelFlag = "--tunnel"
	// tokenCacheTime exceeds the 10 s for which an API server accepts a revoked token.
	tokenCacheTime = 12 * time.Second
	// usualConnectTime is how long a new tunnel can be down although nothing is wrong.
	usualConnectTime = 20 * time.Second
)

func (o *TenantOptions) enablesTunnel() bool  { return ptr.Deref(o.Tunnel, false) }
func (o *TenantOptions) disablesTunnel() bool { return !ptr.Deref(o.Tunnel, true) }

// needsCIDRs reports whether a Tenant would get neither a tunnel nor target CIDRs. existing can be nil.
func (o *TenantOptions) needsCIDRs(existing *v1alpha1.Tenant) bool {
	if len(o.TargetCIDRs) > 0 || o.enablesTunnel() {
		return false
	}
	return existing == nil || (o.disablesTunnel() && len(existing.Spec.TargetCIDRs) == 0)
}

// hasTunnel is also true while targets move out of the tunnel.
func hasTunnel(t *v1alpha1.Tenant) bool { return t.Spec.Tunnel || t.Status.Tunnel != nil }

// installConnectors applies the connectors and the permissions for the tunnel.
func (c *Cluster) installConnectors(ctx context.Context, image string) error {
	set, setErr := connector.StatefulSet()
	budget, budgetErr := connector.Budget()
	if err := errors.Join(setErr, budgetErr); err != nil {
		return err
	}
	set.Spec.Template.Spec.Containers[0].Image = image
	if err := c.allowSharedNode(ctx, &set.Spec.Template.Spec); err != nil {
		return err
	}
	content, err := runtime.DefaultUnstructuredConverter.ToUnstructured(set)
	if err != nil {
		return err
	}

	if err := rbac.InstallTunnel(ctx, c.Config); err != nil {
		return err
	}
	for _, o := range []*unstructured.Unstructured{budget, {Object: content}} {
		if err := c.Apply(ctx, client.ApplyConfigurationFromUnstructured(o), client.ForceOwnership); err != nil {
			return err
		}
	}
	return nil
}

// removeConnectors uninstalls the tunnel from a tenant cluster: the connectors, the tunnel's permissions, and then
// the keys and aliases. Those come last, when the agent can no longer write them again.
func (h *Hub) removeConnectors(ctx context.Context, cluster *Cluster) error {
	roles, err := rbac.Tunnel()
	if err != nil {
		return err
	}
	name := inSystemNamespace(connectorstate.Name)
	objects := []client.Object{&appsv1.StatefulSet{ObjectMeta: name}, &policyv1.PodDisruptionBudget{ObjectMeta: name}}
	for _, o := range slices.Backward(roles) {
		objects = append(objects, o)
	}

	for _, o := range objects {
		if err := h.remove(ctx, cluster, o); err != nil {
			return err
		}
	}
	return cluster.RemoveTunnelState(ctx)
}

// RemoveTunnelState deletes the keys and the alias table that the agent has written for its connectors.
func (c *Cluster) RemoveTunnelState(ctx context.Context) error {
	keysErr := c.Delete(ctx, &corev1.Secret{ObjectMeta: inSystemNamespace(connectorstate.Name)})
	tableErr := c.DeleteAllOf(ctx, &corev1.ConfigMap{}, client.InNamespace(v1alpha1.SystemNamespace), client.HasLabels{aliastable.Label})
	return errors.Join(client.IgnoreNotFound(keysErr), client.IgnoreNotFound(tableErr))
}

// FinishJoin waits for the agent and its tunnel. If the Tenant is giving up its tunnel, FinishJoin
// removes the connectors once they are unused. o and joined are the options and the result of Join.
func (h *Hub) FinishJoin(ctx context.Context, cluster *Cluster, o JoinOptions, joined *Joined) error {
	if err := h.WaitForAgent(ctx, cluster, o.Name); err != nil {
		return err
	}
	switch {
	case joined.Tunnel:
		return h.waitForTunnel(ctx, cluster, o.Name)
	case !joined.hasConnectors:
		h.suggestTunnel(ctx, o.Name)
		return nil
	}

	var routedErr error
	err := h.wait(ctx, "the tunnel to drain", func() error {
		t, err := h.tenant(ctx, o.Name)
		if t == nil {
			return err
		}
		routedErr = h.checkRoutedPath(ctx, t.NamespaceName())
		if hasTunnel(t) {
			return cmp.Or(routedErr, errors.New("open connections have until their drain timeout, 5 minutes by default"))
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("%w; run the command again later to remove the connectors", err)
	}
	if routedErr != nil {
		return fmt.Errorf("%w; to remove the connectors anyway, run the command again", routedErr)
	}
	if _, err := h.Join(ctx, cluster, o); err != nil {
		return err
	}
	return h.WaitForAgent(ctx, cluster, o.Name)
}

// checkRoutedPath returns an error if a LoadBalancer or Route in the namespace has no reachable targets. FinishJoin
// checks this before it removes the connectors of a Tenant that is giving up its tunnel.
func (h *Hub) checkRoutedPath(ctx context.Context, namespace string) error {
	check := func(o client.Object, conditions []metav1.Condition) error {
		for _, c := range conditions {
			switch c.Reason {
			case clusterv1.ReasonNoTargets, clusterv1.ReasonNoHealthyTargets, clusterv1.ReasonTargetsUnreachable:
				return fmt.Errorf("%s reports %s; check its Pods and the route to the cluster, or join again with --tunnel",
					cmp.Or(o.GetAnnotations()[v1alpha1.AnnotationOrigin], o.GetName()), c.Reason)
			}
		}
		return nil
	}
	balancersErr := h.each(ctx, &clusterv1.LoadBalancerList{}, namespace, func(o client.Object) error {
		return check(o, o.(*clusterv1.LoadBalancer).Status.Conditions)
	})
	routesErr := h.each(ctx, &v1alpha1.RouteList{}, namespace, func(o client.Object) error {
		return check(o, o.(*v1alpha1.Route).Status.Conditions)
	})
	return cmp.Or(balancersErr, routesErr)
}

// removeOrphans handles a Leave for a Tenant that is already gone, but whose agent's LoadBalancers remain.
// Proxies retain the Tenant, and its tunnel, while these have addresses. It deletes them if force is true,
// and otherwise returns an error that names one.
func (h *Hub) removeOrphans(ctx context.Context, tenant string, force bool) error {
	namespaces, tenants := &corev1.NamespaceList{}, &v1alpha1.TenantList{}
	if err := cmp.Or(h.List(ctx, namespaces, client.MatchingLabels{v1alpha1.LabelTenant: tenant}), h.List(ctx, tenants)); err != nil {
		return err
	}

	remove := func(o client.Object) error {
		switch {
		case o.GetAnnotations()[v1alpha1.AnnotationOrigin] == "" || o.GetDeletionTimestamp() != nil:
			return nil
		case !force:
			return fmt.Errorf("proxies may still serve LoadBalancer %s; use --force to delete it", client.ObjectKeyFromObject(o))
		}
		return client.IgnoreNotFound(h.Delete(ctx, o))
	}
	for namespace := range tenancy.Items(namespaces.Items) {
		if tenancy.TenantOf(namespace.Name, tenancy.Items(tenants.Items)) != nil {
			continue
		}
		if err := h.each(ctx, &clusterv1.LoadBalancerList{}, namespace.Name, remove); err != nil {
			return err
		}
	}
	return nil
}

// waitForTunnel waits until a joined cluster's tunnel is connected. At first it reports only "it is connecting"
// instead of troubleshooting advice, because every new tunnel starts out down.
func (h *Hub) waitForTunnel(ctx context.Context, cluster *Cluster, tenant string) error {
	started, grace := time.Now(), usualConnectTime
	if deadline, ok := ctx.Deadline(); ok {
		grace = min(grace, time.Until(deadline)/2-pollInterval) // A timeout must name the cause.
	}
	return h.wait(ctx, "the tunnel", func() error {
		err := h.checkTunnel(ctx, cluster, tenant)
		if err != nil && time.Since(started) < grace {
			return errors.New("it is connecting")
		}
		return err
	})
}

// checkTunnel returns why the tunnel is not connected or the connectors are not rolled out, or nil.
func (h *Hub) checkTunnel(ctx context.Context, cluster *Cluster, tenant string) error {
	t := &v1alpha1.Tenant{}
	if err := h.Get(ctx, client.ObjectKey{Name: tenant}, t); err != nil {
		return err
	}
	set := &appsv1.StatefulSet{ObjectMeta: inSystemNamespace(connectorstate.Name)}
	if err := cluster.Get(ctx, client.ObjectKeyFromObject(set), set); err != nil {
		return err
	}
	pods := &corev1.PodList{}
	if err := cluster.List(ctx, pods, client.InNamespace(set.Namespace), client.MatchingLabels(set.Spec.Selector.MatchLabels)); err != nil {
		return err
	}

	// The hub cannot tell a Pod that does not start from blocked UDP.
	var unscheduled []string
	for i := range pods.Items {
		pod := &pods.Items[i]
		if problem := cluster.podProblem(ctx, pod); problem != "" {
			return fmt.Errorf("the Pod %s is not ready: %s", pod.Name, problem)
		}
		if problem := schedulingProblem(pod); problem != "" {
			unscheduled = append(unscheduled, problem)
		}
	}

	condition := meta.FindStatusCondition(t.Status.Conditions, v1alpha1.ConditionTunnelConnected)
	updated := set.Status.ObservedGeneration >= set.Generation && set.Status.UpdatedReplicas == tunneladdr.Lanes
	switch {
	case len(unscheduled) == tunneladdr.Lanes || (len(unscheduled) > 0 && !updated):
		return errors.New("a connector cannot be scheduled: " + unscheduled[0])
	case condition == nil:
		return errors.New("the Tenant has no condition TunnelConnected yet")
	case condition.Status != metav1.ConditionTrue:
		return errors.New(condition.Message)
	case !updated || int(set.Status.ReadyReplicas)+len(unscheduled) < tunneladdr.Lanes:
		return errors.New("the connectors are starting")
	case len(unscheduled) > 0:
		h.progress("Warning: the tunnel has one connector until another node can run the second: %s", unscheduled[0])
	}
	return nil
}

// suggestTunnel prints a hint after a join without a tunnel if the cluster may need one: another Tenant has the same
// target CIDR, or none of its load balancers is known to reach its targets. It is only advice, so it ignores errors.
func (h *Hub) suggestTunnel(ctx context.Context, name string) {
	tenants := &v1alpha1.TenantList{}
	t, _ := h.tenant(ctx, name)
	if t == nil || t.Spec.Tunnel || t.Spec.AllowHubNodes || h.List(ctx, tenants) != nil {
		return
	}

	for other := range tenancy.Items(tenants.Items) {
		if other.Name == name || tenancy.ShareTargets(t, other) {
			continue
		}
		for _, network := range tenancy.TargetRanges(t) {
			if slices.Contains(tenancy.TargetRanges(other), network) {
				h.progress("Warning: Tenant %s also has the target CIDR %s. If these are separate networks, join again with --tunnel",
					other.Name, network)
				return
			}
		}
	}

	// Proxies check only the nodes that a load balancer uses.
	balancers := &clusterv1.LoadBalancerList{}
	if h.List(ctx, balancers, client.InNamespace(t.NamespaceName())) != nil {
		return
	}
	isUnreachable := func(c metav1.Condition) bool {
		return c.Reason == clusterv1.ReasonNoHealthyTargets || c.Reason == clusterv1.ReasonTargetsUnreachable
	}
	for _, balancer := range balancers.Items {
		if !slices.ContainsFunc(balancer.Status.Conditions, isUnreachable) {
			return
		}
	}
	if len(balancers.Items) > 0 {
		h.progress("Warning: all of the tenant's load balancers have unreachable targets")
	}
	h.progress("If the proxies have no route to %s, join again with --tunnel", strings.Join(t.Spec.TargetCIDRs, ", "))
}

// revokeConnectors makes the proxies drop a revoked Tenant's connectors. It does so twice, because the
// revoked token can publish keys for some more seconds.
func (h *Hub) revokeConnectors(ctx context.Context, t *v1alpha1.Tenant) error {
	withdraw := func() error {
		return client.IgnoreNotFound(connectorstate.Publish(ctx, h, t, []v1alpha1.TunnelConnector{}))
	}
	if err := withdraw(); err != nil || !hasTunnel(t) {
		return err
	}

	h.progress("Closing the tunnel, which stops the tenant's traffic until it joins again. "+
		"If its keys may have leaked, first delete the Secret %s/%s in its cluster", v1alpha1.SystemNamespace, connectorstate.Name)
	if !backoff.Sleep(ctx, tokenCacheTime) {
		return fmt.Errorf("the tunnel may still be open; run the command again: %w", ctx.Err())
	}
	return withdraw()
}
