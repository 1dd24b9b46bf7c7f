package install

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	policyv1 "fairlead.dev/fairlead/api/gateway/v1alpha1"
	ingressv1 "fairlead.dev/fairlead/api/ingress/v1alpha1"
	"fairlead.dev/fairlead/config/rbac"
	"fairlead.dev/fairlead/internal/install/leftovers"
	"fairlead.dev/fairlead/internal/kube/credential"
	"fairlead.dev/fairlead/internal/kube/ingresspatch"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/source/serviceclaim"
	"fairlead.dev/fairlead/internal/model/tenancy"
	"fairlead.dev/fairlead/internal/telemetry/stream"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/client-go/util/retry"
	"sigs.k8s.io/controller-runtime/pkg/client"
	gatewayv1 "sigs.k8s.io/gateway-api/apis/v1"
)

const (
	routePolicyCRD = "routepolicies.gateway.fairlead.dev"
	parametersCRD  = "ingressclassparameters.ingress.fairlead.dev"
)

// each lists objects and calls do for each one, until it fails. Unlike eachItem, it makes one
// request, because a continue token could expire while do waits.
func (c *Cluster) each(ctx context.Context, list client.ObjectList, namespace string, do func(client.Object) error) error {
	if err := c.List(ctx, list, client.InNamespace(namespace)); err != nil {
		return err
	}
	return meta.EachListItem(list, func(o runtime.Object) error { return do(o.(client.Object)) })
}

// checkUnused keeps a leave or an uninstall from cutting off traffic. It returns an InUseError if a hub namespace
// has LoadBalancers or Routes in use, and otherwise waits for those that are being deleted. "" means all namespaces.
// Objects that the hub has refused serve nothing and do not count; refused lists their namespaces for removeTenant.
func (h *Hub) checkUnused(ctx context.Context, namespace string) (refused sets.Set[string], err error) {
	var tenants v1alpha1.TenantList
	if err := h.List(ctx, &tenants); err != nil {
		return nil, err
	}
	tenantNames := map[string]string{}
	for owned, tenant := range tenancy.TenantsByNamespace(tenancy.Items(tenants.Items)) {
		tenantNames[owned] = tenant.Name
	}

	var used InUseError
	err = h.wait(ctx, "deleted load balancers", func() error {
		var deleting []string
		used = nil
		refused = sets.New[string]()
		lists := map[string]client.ObjectList{"LoadBalancer": &clusterv1.LoadBalancerList{}, "Route": &v1alpha1.RouteList{}}
		for _, kind := range []string{"Route", "LoadBalancer"} {
			if err := h.each(ctx, lists[kind], namespace, func(o client.Object) error {
				name := fmt.Sprintf("%s %s/%s", kind, o.GetNamespace(), o.GetName())
				origin := v1alpha1.OriginOf(o)
				if origin.Kind.RequestsLoadBalancing() {
					name = fmt.Sprintf("%s %s in tenant %s", origin.Kind, origin.Key(), cmp.Or(tenantNames[o.GetNamespace()], o.GetNamespace()))
				}
				if owner := o.GetLabels()[v1alpha1.LabelMultiClusterService]; owner != "" {
					name = "MultiClusterService " + owner
				} else if o.GetAnnotations()[v1alpha1.AnnotationRetainUntil] != "" {
					name = describeRetained(kind, o)
				}
				switch {
				case tenancy.IsTunnelEntry(o):
					// The manager deletes it after the last Tenant with a tunnel.
				case o.GetDeletionTimestamp() != nil:
					deleting = append(deleting, fmt.Sprintf("%s (%s %s in the hub, with the finalizers %s)",
						name, kind, client.ObjectKeyFromObject(o), listNames(o.GetFinalizers())))
				case isChartLoadBalancer(o):
					// Only its Routes count.
				case origin.Kind == v1alpha1.OriginIngresses:
					// The agent deletes this LoadBalancer after the last Ingress, which a refused Route prevents.
					if !refused.Has(o.GetNamespace()) {
						deleting = append(deleting, name)
					}
				case origin.Kind.RequestsLoadBalancing() && isRefused(o):
					refused.Insert(o.GetNamespace())
				default:
					used = append(used, use{object: name, remedy: remedyFor(o)})
				}
				return nil
			}); err != nil {
				return err
			}
		}
		if len(used) == 0 && len(deleting) > 0 {
			return fmt.Errorf("%s still exists", slices.Min(deleting))
		}
		return nil
	})
	return refused, cmp.Or(err, used.orNil())
}

// isChartLoadBalancer reports whether o is the shared LoadBalancer that the hub's chart creates for Ingresses.
func isChartLoadBalancer(o client.Object) bool {
	return o.GetNamespace() == v1alpha1.SystemNamespace && o.GetAnnotations()["fairlead.dev/created-by"] == "helm"
}

func (h *Hub) removeChartLoadBalancer(ctx context.Context) error {
	return h.each(ctx, &clusterv1.LoadBalancerList{}, v1alpha1.SystemNamespace, func(o client.Object) error {
		if !isChartLoadBalancer(o) {
			return nil
		}
		return h.remove(ctx, h.Cluster, o)
	})
}

// describeRetained names a LoadBalancer or Route whose origin vanished while no agent watched, and the command
// that deletes it. Only the user knows whether the origin was deleted, or lost in a restore.
func describeRetained(kind string, o client.Object) string {
	resource := "loadbalancers.cluster.x-k8s.io"
	if kind == "Route" {
		resource = "routes.fairlead.dev"
	}
	origin := v1alpha1.OriginOf(o)
	name := fmt.Sprintf("%s %s in the hub (kept for the missing %s %s)", kind, client.ObjectKeyFromObject(o), origin.Kind, origin.Key())
	if o.GetDeletionTimestamp() != nil {
		return name
	}
	return fmt.Sprintf("%s with `kubectl -n %s delete %s %s`", name, o.GetNamespace(), resource, o.GetName())
}

// isRefused reports whether a LoadBalancer or Route has no address, for a reason that waiting does not fix.
// Such an object serves no traffic, so it does not block a leave or an uninstall.
func isRefused(o client.Object) bool {
	var addresses int
	var conditions []metav1.Condition
	switch o := o.(type) {
	case *clusterv1.LoadBalancer:
		addresses, conditions = len(o.Status.Addresses), o.Status.Conditions
	case *v1alpha1.Route:
		addresses, conditions = len(o.Status.Addresses), o.Status.Conditions
	}

	steps := []string{clusterv1.ConditionAccepted, clusterv1.ConditionAddressAllocated, clusterv1.ConditionProgrammed}
	failed := func(c metav1.Condition) bool {
		return slices.Contains(steps, c.Type) && c.Status == metav1.ConditionFalse && !clusterv1.IsTransient(c.Reason)
	}
	return addresses == 0 && slices.ContainsFunc(conditions, failed)
}

// WaitUntilAgentUnused is like CheckAgentUnused, but waits for objects that are being deleted.
func (h *Hub) WaitUntilAgentUnused(ctx context.Context, cluster *Cluster) error {
	var result error
	err := h.wait(ctx, "the agent to release deleted objects", func() error {
		result = cluster.CheckAgentUnused(ctx)
		if used, ok := errors.AsType[InUseError](result); ok && !used.needsAction() {
			return fmt.Errorf("%s still exists", used[0].object)
		}
		return nil
	})
	return errors.Join(err, result)
}

// CheckAgentUnused returns an InUseError if the agent serves Services, Ingresses or Gateways of the cluster.
func (c *Cluster) CheckAgentUnused(ctx context.Context) error {
	services, err := c.servedObjects(ctx, "Service", &corev1.ServiceList{})
	if err != nil {
		return err
	}

	// The permissions for Ingresses and Gateways are optional, and so are Gateway API's CRDs.
	ingresses, err := c.servedObjects(ctx, "Ingress", &networkingv1.IngressList{})
	if err != nil && !apierrors.IsForbidden(err) {
		return err
	}
	gateways, err := c.servedGateways(ctx)
	if err != nil && !apierrors.IsForbidden(err) && !meta.IsNoMatchError(err) {
		return err
	}

	return slices.Concat(services, ingresses, gateways).orNil()
}

// servedObjects lists the Services or Ingresses that would lose their load balancer if the agent were removed, each
// with what the user must do first.
func (c *Cluster) servedObjects(ctx context.Context, kind string, list client.ObjectList) (InUseError, error) {
	var served InUseError
	err := c.each(ctx, list, "", func(o client.Object) error {
		if !isServed(o) {
			return nil
		}
		name := fmt.Sprintf("%s %s/%s", kind, o.GetNamespace(), o.GetName())
		served = append(served, use{object: name, remedy: remedyFor(o)})
		return nil
	})
	return served, err
}

// isServed reports whether clients may depend on Fairlead to reach a Service or Ingress.
func isServed(o client.Object) bool {
	isOurs := func(finalizer string) bool { return strings.HasPrefix(finalizer, "fairlead.dev/") }
	if o.GetAnnotations()[v1alpha1.AnnotationLoadBalancer] == "" && !slices.ContainsFunc(o.GetFinalizers(), isOurs) {
		return false
	}
	if ing, ok := o.(*networkingv1.Ingress); ok {
		return ingresspatch.ShowsOwnAddresses(ing)
	}
	return !serviceclaim.IsUnserved(o.(*corev1.Service))
}

// servedGateways describes the Gateways of the agent's GatewayClasses that have an address. They are still in
// use, so CheckAgentUnused refuses to remove the agent.
func (c *Cluster) servedGateways(ctx context.Context) (InUseError, error) {
	classes := &gatewayv1.GatewayClassList{}
	if err := c.List(ctx, classes); err != nil {
		return nil, err
	}
	ours := map[string]bool{}
	for _, class := range classes.Items {
		ours[class.Name] = class.Spec.ControllerName == v1alpha1.GatewayController
	}

	gateways := &gatewayv1.GatewayList{}
	if err := c.List(ctx, gateways); err != nil {
		return nil, err
	}
	var served InUseError
	for _, g := range gateways.Items {
		if ours[string(g.Spec.GatewayClassName)] && len(g.Status.Addresses) > 0 {
			served = append(served, use{object: fmt.Sprintf("Gateway %s/%s", g.Namespace, g.Name), remedy: remedyFor(&g)})
		}
	}
	return served, nil
}

// StopAgent deletes the agent's Deployment, and then what the agent has left in the cluster: its companion
// and probe Services, and its finalizers and status on Services, Ingresses and Gateway API objects.
func (h *Hub) StopAgent(ctx context.Context, cluster *Cluster) error {
	deployment := &appsv1.Deployment{ObjectMeta: inSystemNamespace(agentName)}
	if err := h.remove(ctx, cluster, deployment, client.PropagationPolicy(metav1.DeletePropagationForeground)); err != nil {
		return err
	}

	log := slog.New(slog.DiscardHandler)
	return retry.RetryOnConflict(retry.DefaultRetry, func() error {
		if _, err := leftovers.RemoveFromServices(ctx, cluster, serviceclaim.Filter{}, log); err != nil {
			return err
		}
		if err := leftovers.RemoveProbeService(ctx, cluster); err != nil {
			return err
		}
		if err := leftovers.RemoveFromIngresses(ctx, cluster, log); err != nil {
			return err
		}
		return leftovers.RemoveFromGateways(ctx, cluster, log)
	})
}

// remove deletes an object and waits until it is gone.
func (h *Hub) remove(ctx context.Context, in *Cluster, o client.Object, options ...client.DeleteOption) error {
	kind, err := in.GroupVersionKindFor(o)
	if err != nil {
		return err
	}
	what := kind.Kind + " " + o.GetName()

	err = in.Delete(ctx, o, options...)
	if apierrors.IsNotFound(err) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("deleting %s: %w", what, err)
	}

	if kind.Group == rbacv1.GroupName {
		return nil // Fairlead's roles and bindings have no finalizers, and there are many.
	}

	return h.wait(ctx, what+" to be deleted", func() error {
		current := &unstructured.Unstructured{}
		current.SetGroupVersionKind(kind)
		if err := in.Get(ctx, client.ObjectKeyFromObject(o), current); err != nil {
			return client.IgnoreNotFound(err)
		}
		if kind.Kind == "DaemonSet" {
			return h.whyProxyPodsRemain(ctx)
		}
		return whyNotDeleted(current)
	})
}

// whyNotDeleted explains why a deleted object still exists.
func whyNotDeleted(o *unstructured.Unstructured) error {
	conditions, _, _ := unstructured.NestedSlice(o.Object, "status", "conditions")
	for _, item := range conditions {
		condition, _ := item.(map[string]any)
		if condition["type"] == v1alpha1.ConditionDeletionBlocked {
			return fmt.Errorf("%v", condition["message"])
		}
	}
	return errors.New("it is terminating")
}

// whyProxyPodsRemain explains why the proxies' deleted DaemonSet still exists. It reads the Proxies,
// because Helm's hooks may not read Pods or Nodes.
func (h *Hub) whyProxyPodsRemain(ctx context.Context) error {
	proxies := &v1alpha1.ProxyList{}
	if err := h.List(ctx, proxies); err != nil {
		return fmt.Errorf("listing Proxies: %w", err)
	}

	var unreachable []string
	for _, p := range proxies.Items {
		ready := meta.FindStatusCondition(p.Status.Conditions, v1alpha1.ConditionReady)
		if ready != nil && ready.Reason == v1alpha1.ReasonLeaseExpired {
			unreachable = append(unreachable, p.Name)
		}
	}
	if len(unreachable) > 0 {
		return errors.New(diagnostic.StuckProxyPods(v1alpha1.ProxyPodNamespace, unreachable...))
	}
	return fmt.Errorf("it is terminating; if `kubectl -n %s get pods -o wide` shows a Pod on a node that is off, "+
		"delete that Pod with --force", v1alpha1.ProxyPodNamespace)
}

// Abandon deletes a Tenant together with its load balancers. It does not wait.
func (h *Hub) Abandon(ctx context.Context, t *v1alpha1.Tenant) error {
	// The load balancers of a suspended Tenant do not block its deletion.
	if err := h.Patch(ctx, t, client.RawPatch(types.MergePatchType, []byte(`{"spec":{"suspend":true}}`))); err != nil {
		return client.IgnoreNotFound(err)
	}
	return client.IgnoreNotFound(h.Delete(ctx, t))
}

// Leave deletes a Tenant, and the agent that Join installed. cluster is nil to leave the agent
// alone. Unless force is true, it returns an InUseError if the Tenant has load balancers.
func (h *Hub) Leave(ctx context.Context, name string, cluster *Cluster, force bool) error {
	t, err := h.tenant(ctx, name)
	if err != nil {
		return err
	}
	if cluster != nil {
		if err := h.checkAgentRemovable(ctx, name, cluster); err != nil {
			return err
		}
	}
	if cluster != nil && !force {
		if err := h.WaitUntilAgentUnused(ctx, cluster); err != nil {
			return err
		}
	}

	services, err := h.externalLoadBalancersOf(ctx, t)
	if err != nil {
		return err
	}

	var refused sets.Set[string]
	switch {
	case t == nil:
		h.progress("There is no Tenant %s", name)
		err = h.removeOrphans(ctx, name, force)
	case force:
		err = h.Abandon(ctx, t)
	default:
		refused, err = h.checkUnused(ctx, t.NamespaceName())
	}
	if err != nil {
		return err
	}

	if t != nil {
		// Its status may be outdated. The finalizer still waits for a load balancer that is new.
		if err := h.allowDeletion(ctx, t); err != nil {
			return err
		}
		if err := h.removeTenant(ctx, t, refused); err != nil {
			return err
		}
		// A repeated Leave would not find the Tenant, so tell the user what is left, and continue.
		if err := h.removeRoutesAndKeys(ctx, t); err != nil {
			h.progress("TLS keys may remain in namespace %s (%v); delete its Routes and RouteCertificates", t.NamespaceName(), err)
		}
	}
	if cluster != nil {
		if err := h.removeAgent(ctx, cluster); err != nil {
			return err
		}
	}
	return h.waitForExternalLoadBalancers(ctx, services.Has)
}

// removeRoutesAndKeys deletes the agent's objects from a namespace that outlives its Tenant.
// The manager may not delete RouteCertificates, because the response can contain their keys.
func (h *Hub) removeRoutesAndKeys(ctx context.Context, t *v1alpha1.Tenant) error {
	namespace := &corev1.Namespace{}
	if err := h.Get(ctx, client.ObjectKey{Name: t.NamespaceName()}, namespace); err != nil {
		return client.IgnoreNotFound(err)
	}
	if namespace.DeletionTimestamp != nil || namespace.Labels[v1alpha1.LabelTenant] != t.Name {
		return nil
	}
	return h.deleteAgentObjects(ctx, namespace.Name)
}

// deleteAgentObjects deletes the Routes, RouteCertificates and TargetGroups that agents created in a
// namespace. "" means all namespaces.
func (h *Hub) deleteAgentObjects(ctx context.Context, namespace string) error {
	deleteIfFromAgent := func(o client.Object) error {
		if o.GetAnnotations()[v1alpha1.AnnotationOrigin] == "" {
			return nil
		}
		return client.IgnoreNotFound(h.Delete(ctx, o))
	}
	routesErr := h.each(ctx, &v1alpha1.RouteList{}, namespace, deleteIfFromAgent)
	keysErr := h.each(ctx, &v1alpha1.RouteCertificateList{}, namespace, deleteIfFromAgent)
	groupsErr := h.each(ctx, &v1alpha1.TargetGroupList{}, namespace, deleteIfFromAgent)
	return cmp.Or(keysErr, routesErr, groupsErr)
}

// removeTenant deletes a Tenant and waits until it is gone. refused is the result of checkUnused.
func (h *Hub) removeTenant(ctx context.Context, t *v1alpha1.Tenant, refused sets.Set[string]) error {
	// Suspension cuts a tunnel at once, even if the deletion has to wait for a proxy.
	if refused.Has(t.NamespaceName()) || t.Status.Tunnel != nil {
		if err := h.Abandon(ctx, t); err != nil {
			return err
		}
	}
	return h.remove(ctx, h.Cluster, t)
}

// checkAgentRemovable fails if a cluster's agent belongs to Helm or another Tenant.
func (h *Hub) checkAgentRemovable(ctx context.Context, tenant string, cluster *Cluster) error {
	if _, err := cluster.agent(ctx); err != nil {
		return err
	}
	return h.checkBinding(ctx, tenant, cluster)
}

func inSystemNamespace(name string) metav1.ObjectMeta {
	return metav1.ObjectMeta{Namespace: v1alpha1.SystemNamespace, Name: name}
}

// removeAgent deletes the agent, and then its companion Services, credentials and permissions.
func (h *Hub) removeAgent(ctx context.Context, cluster *Cluster) error {
	h.progress("Removing the agent")
	if err := h.StopAgent(ctx, cluster); err != nil {
		return err
	}
	if err := h.removeConnectors(ctx, cluster); err != nil {
		return err
	}

	manifests, err := cluster.agentManifests(ctx)
	if err != nil {
		return err
	}

	// Routes and Ingresses outlive the agent, and the next agent needs their policies and parameters.
	for _, kind := range []struct {
		crd  string
		list client.ObjectList
	}{
		{routePolicyCRD, &policyv1.RoutePolicyList{}},
		{parametersCRD, &ingressv1.IngressClassParametersList{}},
	} {
		inUse, err := cluster.hasObjects(ctx, kind.list)
		if err != nil {
			return fmt.Errorf("listing %s: %w", kind.crd, err)
		}
		if inUse {
			h.progress("Keeping the CRD %s, because the cluster has such objects", kind.crd)
			manifests = slices.DeleteFunc(manifests, func(o *unstructured.Unstructured) bool { return o.GetName() == kind.crd })
		}
	}

	objects := []client.Object{
		&corev1.Service{ObjectMeta: inSystemNamespace(string(stream.Agent))},
		&corev1.Secret{ObjectMeta: inSystemNamespace(kubeconfigSecret)},
		&corev1.Secret{ObjectMeta: inSystemNamespace(credential.SecretName)},
	}
	for _, o := range slices.Backward(manifests) {
		objects = append(objects, o)
	}

	if err := h.removeSecretBindings(ctx, cluster, nil); err != nil {
		return err
	}
	for _, o := range objects {
		if o.GetName() == parametersCRD { // An admission policy protects it even without objects.
			if err := cluster.allowDeletion(ctx, o); err != nil {
				return err
			}
		}
		if err := h.remove(ctx, cluster, o); err != nil {
			return err
		}
	}
	return nil
}

// hasObjects is false for a kind whose CRD is not installed.
func (c *Cluster) hasObjects(ctx context.Context, list client.ObjectList) (bool, error) {
	err := c.List(ctx, list, client.Limit(1))
	if meta.IsNoMatchError(err) || apierrors.IsNotFound(err) {
		return false, nil
	}
	return meta.LenList(list) > 0, err
}

// agentManifests returns the RBAC manifests that only the agent needs, in the order of their installation. If
// the cluster may also be a hub, it omits those that a hub needs too. removeAgent deletes them when a cluster
// leaves.
func (c *Cluster) agentManifests(ctx context.Context) ([]*unstructured.Unstructured, error) {
	tenant, tenantErr := rbac.Tenant()
	ingress, ingressErr := rbac.Ingress()
	hub, hubErr := rbac.Hub()
	if err := errors.Join(tenantErr, ingressErr, hubErr); err != nil {
		return nil, err
	}
	manifests := slices.Concat(tenant, ingress)

	err := c.Get(ctx, client.ObjectKey{Namespace: v1alpha1.SystemNamespace, Name: managerName}, &corev1.ServiceAccount{})
	if apierrors.IsNotFound(err) {
		return manifests, nil
	}
	if err != nil {
		return nil, fmt.Errorf("checking whether the cluster is a hub: %w", err)
	}

	neededByHub := func(o *unstructured.Unstructured) bool {
		return slices.ContainsFunc(hub, func(other *unstructured.Unstructured) bool {
			return other.GetKind() == o.GetKind() && other.GetName() == o.GetName()
		})
	}
	return slices.DeleteFunc(manifests, neededByHub), nil
}

// PrepareUninstall removes everything in the hub that needs running managers and proxies to be
// deleted. It returns an InUseError, and changes nothing, if there are load balancers.
func (h *Hub) PrepareUninstall(ctx context.Context) error {
	refused, err := h.checkUnused(ctx, "")
	if err != nil {
		return err
	}
	if err := h.removeDeletionPolicy(ctx); err != nil {
		return err
	}
	if err := h.removeChartLoadBalancer(ctx); err != nil {
		return err
	}
	if err := h.waitForExternalLoadBalancers(ctx, anyService); err != nil {
		return err
	}
	if err := h.waitForDNSRecords(ctx); err != nil {
		return err
	}

	removeTenant := func(o client.Object) error {
		t := o.(*v1alpha1.Tenant)
		if uid := t.BoundClusterUID(); uid != "" && uid != h.UID {
			h.progress("The agent of Tenant %[1]s stays in its cluster. Uninstall its Helm release, or run this before you "+
				"delete the CRDs: kubectl fairlead leave %[1]s --tenant-context CONTEXT", t.Name)
		}
		return h.removeTenant(ctx, t, refused)
	}
	if err := h.each(ctx, &v1alpha1.TenantList{}, "", removeTenant); err != nil {
		return err
	}
	// Namespaces that users created outlive their Tenants, including those that were deleted earlier.
	if err := h.deleteAgentObjects(ctx, ""); err != nil {
		return fmt.Errorf("deleting the objects that agents left in the hub: %w", err)
	}

	remove := func(o client.Object) error { return h.remove(ctx, h.Cluster, o) }
	for _, list := range []client.ObjectList{&v1alpha1.LoadBalancerClassList{}, &v1alpha1.AddressPoolList{}} {
		if err := h.each(ctx, list, "", remove); err != nil {
			return err
		}
	}
	if err := h.deleteExternalLoadBalancers(ctx); err != nil {
		return err
	}
	return h.removeProxies(ctx)
}

// waitForDNSRecords waits until there are no DNSRecords. The manager removes the finalizer of a
// DNSRecord after its records on the DNS server.
func (h *Hub) waitForDNSRecords(ctx context.Context) error {
	return h.wait(ctx, "DNS records to be removed", func() error {
		records := &v1alpha1.DNSRecordList{}
		if err := h.List(ctx, records); err != nil {
			return err
		}
		if len(records.Items) > 0 {
			first := &records.Items[0]
			return fmt.Errorf("DNSRecord %s still exists; check its status, or delete DNSZone %s and remove its finalizer "+
				"to leave its records on the DNS server", first.Name, first.Spec.ZoneName)
		}

		return h.each(ctx, &v1alpha1.DNSZoneList{}, "", func(zone client.Object) error {
			if slices.Contains(zone.GetFinalizers(), v1alpha1.FinalizerInUse) {
				return fmt.Errorf("the manager has not removed the finalizer of DNSZone %s yet", zone.GetName())
			}
			return nil
		})
	})
}

func proxyDaemonSet() *appsv1.DaemonSet {
	return &appsv1.DaemonSet{ObjectMeta: metav1.ObjectMeta{Namespace: v1alpha1.ProxyPodNamespace, Name: "fairlead-proxy"}}
}

// RemoveProxyPods deletes the proxies' DaemonSet, waits for its Pods, and then deletes their namespace. That needs
// an override of the deletion policy, which must not outlast a failed or reverted upgrade.
func (h *Hub) RemoveProxyPods(ctx context.Context) error {
	namespace := &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: v1alpha1.ProxyPodNamespace}}
	return h.withoutProtection(ctx, namespace, func() error {
		if err := h.waitUntilDeletable(ctx, proxyDaemonSet()); err != nil {
			return err
		}
		if err := h.removeProxyDaemonSet(ctx); err != nil {
			return err
		}
		// Like Helm, this does not wait for Envoy to drain.
		if err := h.Delete(ctx, namespace); client.IgnoreNotFound(err) != nil {
			return fmt.Errorf("deleting namespace %s: %w", namespace.Name, err)
		}
		return nil
	})
}

// removeProxyDaemonSet waits for the Pods, because a proxy cleans up its node when its DaemonSet is deleted,
// and needs its permissions until then.
func (h *Hub) removeProxyDaemonSet(ctx context.Context) error {
	return h.remove(ctx, h.Cluster, proxyDaemonSet(), client.PropagationPolicy(metav1.DeletePropagationForeground))
}

// removeProxies deletes the proxies' DaemonSet and all Proxies.
func (h *Hub) removeProxies(ctx context.Context) error {
	if err := h.removeProxyDaemonSet(ctx); err != nil {
		return err
	}

	return h.each(ctx, &v1alpha1.ProxyList{}, "", func(o client.Object) error {
		if o.(*v1alpha1.Proxy).Status.Phase != v1alpha1.ProxyDecommissioned {
			h.progress("Proxy %s was not decommissioned; stop it and run fairlead proxy cleanup on its host", o.GetName())
		}
		return h.remove(ctx, h.Cluster, o)
	})
}
