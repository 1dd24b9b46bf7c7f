package check

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/cli/output"
	"fairlead.dev/fairlead/internal/install"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/tenancy"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const (
	// unlimitedQuota is the value from which a quota no longer protects the hub.
	unlimitedQuota = 1_000_000
	// localNamespace belongs to the Tenant that the chart creates for the hub itself. The chart cannot
	// know the cluster's networks, so that Tenant relies on status.excludedTargetCIDRs.
	localNamespace = "fairlead-local"
)

// OptIn is a flag or a role binding that lifts a default restriction.
type OptIn struct {
	Object, Message, Fix string
}

// optInFlags maps the flags of the manager and proxies to their effects.
var optInFlags = map[string]string{
	"--allow-targets":              "lets tenants reach protected addresses",
	"--host-target-ports":          "changes which ports of the proxy hosts and the hub's control plane tenants can reach",
	"--allow-local-control-planes": "lets a kubeconfig point to loopback and link-local addresses",
}

// optInBindings lists the optional ClusterRoleBindings of the manager, and what they allow.
var optInBindings = []struct{ name, effect string }{
	{"fairlead-auto-join", "create Tenants and their agents' tokens"},
	{"fairlead-contour", "read the tenants' TLS keys, and write Secrets and Services"},
	{"fairlead-nodes", "annotate the hub's Nodes"},
	{"fairlead-service-backend", "write Services and EndpointSlices"},
}

// collectOptIns finds the flags and role bindings in the hub that lift one of Fairlead's default security
// restrictions, so that "fairlead check" can warn about them. It skips what the user cannot read.
func collectOptIns(ctx context.Context, hub client.Reader) (all []OptIn, err error) {
	read := func(namespace, name string, into client.Object) bool {
		getErr := hub.Get(ctx, client.ObjectKey{Namespace: namespace, Name: name}, into)
		if client.IgnoreNotFound(getErr) != nil && !apierrors.IsForbidden(getErr) {
			err = fmt.Errorf("reading %T %s: %w", into, name, getErr)
		}
		return getErr == nil
	}

	manager, proxies := &appsv1.Deployment{}, &appsv1.DaemonSet{}
	if read(v1alpha1.SystemNamespace, "fairlead-manager", manager) {
		all = append(all, flagOptIns("Deployment "+manager.Name, &manager.Spec.Template.Spec)...)

		shared, listErr := sharedReleaseNamespace(ctx, hub, manager.Annotations[install.AnnotationHelmNamespace])
		all = append(all, shared...)
		err = cmp.Or(err, listErr)
	}
	if read("fairlead-hosts", "fairlead-proxy", proxies) {
		all = append(all, flagOptIns("DaemonSet "+proxies.Name, &proxies.Spec.Template.Spec)...)
	}

	for _, binding := range optInBindings {
		if read("", binding.name, &rbacv1.ClusterRoleBinding{}) {
			all = append(all, OptIn{
				Object:  "ClusterRoleBinding " + binding.name,
				Message: "the manager can " + binding.effect,
				Fix:     "Unless you use this feature, remove it from the Helm values or delete the binding.",
			})
		}
	}
	return all, err
}

// readHubNetworks returns no networks to a user who cannot read them.
func readHubNetworks(ctx context.Context, hub client.Client) (tenancy.HubNetworks, error) {
	networks, err := install.ReadHubNetworks(ctx, hub)
	if apierrors.IsForbidden(err) || apierrors.IsNotFound(err) {
		return networks, nil
	}
	return networks, err
}

// sharedReleaseNamespace reports the RoleBindings that give others access to the namespace of the Helm release.
// namespace is empty if Helm has not installed Fairlead. It ignores the bindings of Fairlead and of the platform.
func sharedReleaseNamespace(ctx context.Context, hub client.Reader, namespace string) ([]OptIn, error) {
	if namespace == "" {
		return nil, nil
	}
	bindings := &rbacv1.RoleBindingList{}
	if err := hub.List(ctx, bindings, client.InNamespace(namespace)); err != nil && !apierrors.IsForbidden(err) {
		return nil, fmt.Errorf("listing the RoleBindings of namespace %s: %w", namespace, err)
	}

	var all []OptIn
	for _, binding := range bindings.Items {
		if strings.HasPrefix(binding.Name, "fairlead-") || strings.HasPrefix(binding.Name, "system:") {
			continue
		}
		all = append(all, OptIn{
			Object:  fmt.Sprintf("RoleBinding %s/%s", namespace, binding.Name),
			Message: "its namespace holds the Helm release, and any user who can write Secrets there chooses the image of the next upgrade",
			Fix:     "Unless only the hub's administrators have this role, delete the binding.",
		})
	}
	return all, nil
}

// flagOptIns returns a finding for each container argument in pod that lifts a default security restriction; see
// optInFlags. object names the workload in the report.
func flagOptIns(object string, pod *corev1.PodSpec) (all []OptIn) {
	for _, container := range pod.Containers {
		for _, arg := range container.Args {
			flag, value, _ := strings.Cut(arg, "=")
			if effect := optInFlags[flag]; effect != "" && value != "false" {
				all = append(all, OptIn{Object: object, Message: arg + " " + effect, Fix: "Remove the flag unless you need it."})
			}
		}
	}
	return all
}

// checkSecurity warns about each setting that weakens the threat model in docs/security.md.
func (r *Report) checkSecurity(f *Facts) {
	tenants := slices.Clone(f.Tenants)
	slices.SortFunc(tenants, func(a, b *v1alpha1.Tenant) int { return cmp.Compare(a.Name, b.Name) })

	owners := map[netip.Prefix][]*v1alpha1.Tenant{}
	for _, t := range tenants {
		for _, p := range tenancy.TargetRanges(t) {
			owners[p] = append(owners[p], t)
		}
	}
	for _, t := range tenants {
		r.checkTargetRanges(t, owners)
		r.checkRangeConflicts(t, tenants, f.HubNetworks)
		r.checkTenantOptIns(t)
		r.checkQuota(t)
		r.checkHostnameConflict(t)
	}
	r.checkRouteMemory(f)
	r.checkKeyAccess(f)
	r.checkKeysAtRest(f)

	for _, pool := range f.Pools {
		if pool.Spec.SharingPolicy == v1alpha1.SharingAny {
			r.warnLoosened("AddressPool "+pool.Name,
				"spec.sharingPolicy is Any, so load balancers can share an address without their owners' consent",
				"Unless that is intended, set spec.sharingPolicy to Namespace.")
		}
	}
	for _, o := range f.OptIns {
		r.warnLoosened(o.Object, o.Message, o.Fix)
	}
}

func (r *Report) warnLoosened(object, message, fix string) {
	r.add(Result{Area: areaSecurity, Object: object, State: output.Warning, Message: message, Fix: fix})
}

// checkTargetRanges warns if a Tenant's spec.targetCIDRs are very broad or equal to another Tenant's, because
// it could then send traffic to hosts outside its own cluster. owners lists the Tenants that have each range.
func (r *Report) checkTargetRanges(t *v1alpha1.Tenant, owners map[netip.Prefix][]*v1alpha1.Tenant) {
	var broad, common []string
	for _, p := range tenancy.TargetRanges(t) {
		if tenancy.IsBroad(p) && t.NamespaceName() != localNamespace {
			broad = append(broad, p.String())
		}
		for _, other := range owners[p] {
			if other != t && !tenancy.ShareTargets(t, other) {
				common = append(common, fmt.Sprintf("%s with Tenant %s", p, other.Name))
			}
		}
	}

	if len(broad) > 0 {
		r.warnLoosened("Tenant "+t.Name,
			"spec.targetCIDRs is very broad, so the tenant can publish hosts outside its cluster: "+strings.Join(broad, ", "),
			"List only the cluster's node and Pod networks in spec.targetCIDRs.")
	}
	if len(common) > 0 {
		r.warnLoosened("Tenant "+t.Name,
			"spec.targetCIDRs overlaps, so either tenant can reach the other's hosts: "+diagnostic.List(common, output.MaxListedNames),
			"Give each Tenant its own ranges, or list the addresses of its nodes. With fairlead join --tunnel, it needs neither.")
	}
}

// checkRangeConflicts warns if a Tenant's spec.targetCIDRs would let it send traffic to addresses that are not its
// own, such as those of the hub or of another Tenant.
func (r *Report) checkRangeConflicts(t *v1alpha1.Tenant, tenants []*v1alpha1.Tenant, hub tenancy.HubNetworks) {
	var conflicts []string
	for _, p := range tenancy.TargetRanges(t) {
		others := tenants
		if p.IsSingleIP() {
			others = nil // That is how an administrator divides a shared subnet.
		}
		if conflict := tenancy.RangeConflict(t, p, others, hub); conflict != "" {
			conflicts = append(conflicts, fmt.Sprintf("%s %s", p, conflict))
		}
	}

	if len(conflicts) > 0 {
		r.warnLoosened("Tenant "+t.Name,
			"spec.targetCIDRs lets the tenant publish protected addresses: "+diagnostic.List(conflicts, output.MaxListedNames),
			"Unless the tenant must reach these addresses, remove the ranges from spec.targetCIDRs.")
	}
}

// checkTenantOptIns warns about each field of a Tenant that weakens the isolation between tenants or namespaces. Such
// a setting may be intended, so it does not fail the check.
func (r *Report) checkTenantOptIns(t *v1alpha1.Tenant) {
	if t.Spec.ShareTargets {
		r.warnLoosened("Tenant "+t.Name,
			"spec.shareTargets lets other Tenants that set it reach this tenant's targets",
			"Unless these tenants trust each other, remove spec.shareTargets.")
	}
	if t.Spec.AllowHubNodes && t.NamespaceName() != localNamespace {
		r.warnLoosened("Tenant "+t.Name,
			"spec.allowHubNodes lets the tenant publish the hub's Nodes",
			"Unless this tenant is the hub's own cluster, remove spec.allowHubNodes.")
	}
	if t.Spec.MergeIngressNamespaces {
		r.warnLoosened("Tenant "+t.Name,
			"spec.mergeIngressNamespaces lets anyone who can create an Ingress take the requests for any host of the cluster",
			"Unless the cluster's users trust each other, remove spec.mergeIngressNamespaces.")
	}
	if t.Spec.DefaultCertificateForAllHosts {
		r.warnLoosened("Tenant "+t.Name,
			"spec.defaultCertificateForAllHosts lets the tenant's address present the default certificate for the names of other Tenants",
			"Unless all tenants trust this one, remove spec.defaultCertificateForAllHosts and list its names in spec.hostnames.")
	}
	if namespaces := t.Spec.ExternalEndpointNamespaces; len(namespaces) > 0 {
		r.warnLoosened("Tenant "+t.Name,
			"these namespaces can publish addresses other than their own Pods: "+diagnostic.List(namespaces, output.MaxListedNames),
			"List only namespaces with trusted users in spec.externalEndpointNamespaces.")
	}
	if namespaces := t.Spec.ExternalHostNamespaces; len(namespaces) > 0 {
		r.warnLoosened("Tenant "+t.Name,
			"these namespaces can publish hosts outside their cluster: "+diagnostic.List(namespaces, output.MaxListedNames),
			"List only namespaces with trusted users in spec.externalHostNamespaces.")
	}
}

// checkHostnameConflict reports a Tenant that requests the hostnames of another.
func (r *Report) checkHostnameConflict(t *v1alpha1.Tenant) {
	degraded := meta.FindStatusCondition(t.Status.Conditions, clusterv1.ConditionDegraded)
	if degraded == nil || degraded.Reason != v1alpha1.ReasonHostnameConflict {
		return
	}
	r.add(Result{
		Area:    areaSecurity,
		Object:  "Tenant " + t.Name,
		State:   output.Warning,
		Message: degraded.Reason + ": " + degraded.Message,
		Fix:     "Compare spec.hostnames and spec.domain of the Tenants: kubectl get tenants.fairlead.dev -o yaml",
	})
}

// checkQuota warns about quotas of t that are so high that the tenant could exhaust the hub. It does not look
// at usage. Unset quotas are safe, because the API server defaults them.
func (r *Report) checkQuota(t *v1alpha1.Tenant) {
	q := t.Spec.Quota
	if q == nil {
		return
	}

	var unlimited []string
	for field, limit := range map[string]*int32{
		"loadBalancers": q.LoadBalancers,
		"addresses":     q.Addresses,
		"ports":         q.Ports,
		"targets":       q.Targets,
		"routes":        q.Routes,
	} {
		if limit != nil && *limit >= unlimitedQuota {
			unlimited = append(unlimited, field)
		}
	}

	if len(unlimited) > 0 {
		slices.Sort(unlimited)
		r.warnLoosened("Tenant "+t.Name,
			"spec.quota is practically unlimited, so the tenant can exhaust the hub: "+strings.Join(unlimited, ", "),
			"Lower these quotas, or remove them to get the defaults.")
	}
}
