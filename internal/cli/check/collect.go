package check

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/config/crd"
	"fairlead.dev/fairlead/config/rbac"
	"fairlead.dev/fairlead/internal/cli/inspect"
	"fairlead.dev/fairlead/internal/install"
	"fairlead.dev/fairlead/internal/kube/capi/contract"
	"fairlead.dev/fairlead/internal/kube/gatewayapi"
	"fairlead.dev/fairlead/internal/kube/minversion"
	"fairlead.dev/fairlead/internal/model/tenancy"
	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// agentRole is the ClusterRole to which the manager binds each Tenant's agent in the Tenant's namespace.
const agentRole = "fairlead-agent"

const maxConcurrentRequests = 64

// inspector queries an API server for its version, installed manifests and RBAC permissions.
type inspector struct {
	config *rest.Config
	client client.Client
}

// CollectHub reads the hub state that Diagnose evaluates. With an error, it returns the facts that it has.
func CollectHub(ctx context.Context, h *inspect.Hub, version string, progress func(string)) (*Facts, error) {
	a := &inspector{h.Config, h.Client}
	f := &Facts{Version: version}
	kinds, kindsErr := crd.All()
	roles, rolesErr := rbac.Hub()
	err := errors.Join(kindsErr, rolesErr)
	if err != nil {
		return f, err
	}

	// Check connectivity and CRDs first. If either is broken, later requests fail with confusing
	// errors.
	progress("Checking the hub's CRDs and roles")
	f.Server.Version, err = minversion.ServerVersion(ctx, a.config)
	if err != nil {
		return f, err
	}
	installed, err := a.compareManifests(ctx, areaCRDs, kinds, crd.FieldManager)
	if err != nil {
		return f, err
	}
	f.Installed = installed
	if slices.ContainsFunc(f.Installed, func(i Installed) bool { return i.State == InstalledMissing }) {
		return f, nil // The remaining checks need the CRDs.
	}
	installed, err = a.compareManifests(ctx, areaRoles, roles, rbac.FieldManager)
	if err != nil {
		return f, err
	}
	f.Installed = append(f.Installed, installed...)

	progress("Checking the hub's components")
	if err := f.readComponents(ctx, h); err != nil {
		return f, err
	}

	progress("Checking permissions in the hub")
	requirements := requirementsFromBindings(areaRoles, roles)
	for _, t := range f.Tenants {
		requirements = append(requirements, agentRequirement(roles, t))
	}
	f.Permissions, err = a.reviewAccess(ctx, requirements)
	return f, err
}

// readComponents reads the hub's objects, the agents' Leases and the hub's security settings into f. It sets
// f.Objects only if all requests succeed, so that Diagnose does not report missing data as faults.
func (f *Facts) readComponents(ctx context.Context, h *inspect.Hub) error {
	var versionsErr, optInsErr, networksErr, envoyErr, endpointErr error
	var others sync.WaitGroup
	others.Go(func() { f.Server.ResourceVersions, versionsErr = sampleResourceVersions(ctx, h) })
	others.Go(func() { f.OptIns, optInsErr = collectOptIns(ctx, h.Client) })
	others.Go(func() { f.HubNetworks, networksErr = readHubNetworks(ctx, h.Client) })
	others.Go(func() { envoyErr = f.readEnvoy(ctx, h.Client) })
	others.Go(func() { endpointErr = f.checkEndpoint(ctx, h) })

	objects, err := h.ReadAll(ctx)
	if err == nil {
		f.AgentLeases, err = agentLeases(ctx, h)
	}
	others.Wait()
	if err := cmp.Or(err, versionsErr, optInsErr, networksErr, envoyErr, endpointErr); err != nil {
		return err
	}
	f.Objects = objects
	return nil
}

// checkEndpoint sets f.OwnEndpoint.
func (f *Facts) checkEndpoint(ctx context.Context, h *inspect.Hub) error {
	err := install.CheckOwnEndpoint(ctx, h.Client, net.DefaultResolver, h.Config.Host)
	if errors.As(err, &f.OwnEndpoint) {
		return nil
	}
	return err
}

// sampleResourceVersions returns a few resource versions, oldest first, so that the check command
// can verify that the hub's versions are increasing integers.
func sampleResourceVersions(ctx context.Context, h *inspect.Hub) ([]string, error) {
	var versions []string
	for i := range 2 {
		page := &clusterv1.LoadBalancerList{}
		if err := h.Client.List(ctx, page, client.Limit(1)); err != nil {
			return nil, fmt.Errorf("listing loadbalancers: %w", err)
		}
		if i == 0 && len(page.Items) > 0 {
			versions = append(versions, page.Items[0].ResourceVersion)
		}
		versions = append(versions, page.ResourceVersion)
	}
	return versions, nil
}

// agentLeases returns the agents' Leases by namespace, or nil if listing them is forbidden.
func agentLeases(ctx context.Context, h *inspect.Hub) (map[string]AgentLease, error) {
	o := &inspect.Objects{}
	leases, err := inspect.List(ctx, h, o, "leases", &coordinationv1.LeaseList{}, func(l *coordinationv1.LeaseList) []coordinationv1.Lease { return l.Items },
		client.MatchingFields{"metadata.name": v1alpha1.AgentLease})
	if err != nil || o.IsForbidden("leases") {
		return nil, err
	}
	out := map[string]AgentLease{}
	for _, l := range leases {
		if l.Spec.RenewTime != nil {
			out[l.Namespace] = AgentLease{
				RenewTime:       l.Spec.RenewTime.Time,
				Timeout:         metav1.Duration{Duration: tenancy.AgentTimeout(l)},
				RejectedCluster: l.Annotations[v1alpha1.AnnotationRejectedCluster],
				TokenExpires:    l.Annotations[v1alpha1.AnnotationTokenExpires],
			}
		}
	}
	return out, nil
}

// CollectTenant collects the facts about a tenant cluster that Diagnose needs. tenant is the
// Tenant's name, or empty for the one that is bound to the cluster.
func CollectTenant(ctx context.Context, t *inspect.Tenant, tenant string) (*ClusterFacts, error) {
	a := &inspector{t.Config, t.Client}
	f := &ClusterFacts{Tenant: tenant}
	var err error
	f.Server.Version, err = minversion.ServerVersion(ctx, a.config)
	if err != nil {
		return nil, err
	}
	kube := &corev1.Namespace{}
	switch err := t.Client.Get(ctx, types.NamespacedName{Name: metav1.NamespaceSystem}, kube); {
	case err == nil:
		f.UID = string(kube.UID)
	case !apierrors.IsForbidden(err):
		return nil, fmt.Errorf("reading namespace %s of the tenant cluster: %w", metav1.NamespaceSystem, err)
	}
	f.GatewayAPI, err = gatewayapi.Read(ctx, t.Client, gatewayapi.Installation{})
	f.GatewayAPIForbidden = apierrors.IsForbidden(err)
	if err != nil && !f.GatewayAPIForbidden {
		return nil, err
	}
	roles, err := agentRoles(ctx, t.Client)
	if err != nil {
		return nil, err
	}
	if f.Installed, err = a.compareManifests(ctx, areaTenant, roles, rbac.FieldManager); err != nil {
		return nil, err
	}
	optional, err := optionalRoles(ctx, t.Client)
	if err != nil {
		return nil, err
	}
	f.Permissions, err = a.reviewAccess(ctx, requirementsFromBindings(areaTenant, append(roles, optional...)))
	return f, err
}

// CollectManagement collects the data that "fairlead check --management" needs about a Cluster API
// management cluster.
func CollectManagement(ctx context.Context, t *inspect.Tenant, hub *inspect.Hub) (*ManagementFacts, error) {
	a, f := &inspector{t.Config, t.Client}, &ManagementFacts{}
	kube := &corev1.Namespace{}
	switch err := hub.Client.Get(ctx, types.NamespacedName{Name: metav1.NamespaceSystem}, kube); {
	case err == nil:
		f.HubUID = string(kube.UID)
	case !apierrors.IsForbidden(err):
		return nil, fmt.Errorf("reading namespace %s of the hub: %w", metav1.NamespaceSystem, err)
	}
	for _, kind := range []string{"Cluster", "Machine"} {
		is, err := contract.ServedKind(t.Client.RESTMapper(), kind)
		if err != nil {
			return nil, err
		}
		if is.Empty() {
			f.MissingKinds = append(f.MissingKinds, kind)
		}
	}
	here := &inspect.Hub{Client: t.Client, Config: t.Config}
	leader, err := here.DescribeLeader(ctx, v1alpha1.ManagerLease)
	if err != nil && !errors.Is(err, inspect.ErrLeaseForbidden) {
		return nil, err
	}
	f.Manager, f.Forbidden = leader, err != nil
	kinds, err := crd.All()
	if err != nil {
		return nil, err
	}
	roles, err := rbac.Management()
	if err != nil {
		return nil, err
	}
	if f.Installed, err = a.compareManifests(ctx, areaManagement, kinds, crd.FieldManager); err != nil {
		return nil, err
	}
	more, err := a.compareManifests(ctx, areaManagement, roles, rbac.FieldManager)
	if err != nil {
		return nil, err
	}
	f.Installed = append(f.Installed, more...)
	f.Permissions, err = a.reviewAccess(ctx, requirementsFromBindings(areaManagement, roles))
	return f, err
}

// runParallel calls do for 0 to n-1 with bounded concurrency, and returns the error with the lowest
// index.
func runParallel(n int, do func(i int) error) error {
	errs := make([]error, n)
	free := make(chan struct{}, maxConcurrentRequests)
	var all sync.WaitGroup
	for i := range n {
		free <- struct{}{}
		all.Go(func() {
			errs[i] = do(i)
			<-free
		})
	}
	all.Wait()
	for _, err := range errs {
		if err != nil {
			return err
		}
	}
	return nil
}

// compareManifests reports whether the CRDs or RBAC objects in a cluster match the manifests that are built
// into this binary. It changes nothing, because it uses a dry-run server-side apply as the field manager named
// manager. area is the section of the report that shows the results.
func (a *inspector) compareManifests(ctx context.Context, area string, objects []*unstructured.Unstructured, manager string) ([]Installed, error) {
	c, err := dynamic.NewForConfig(a.config)
	if err != nil {
		return nil, fmt.Errorf("creating client for %s: %w", a.config.Host, err)
	}
	out := make([]Installed, len(objects))
	err = runParallel(len(objects), func(i int) error {
		o := objects[i]
		out[i] = Installed{Area: area, Kind: o.GetKind(), Name: strings.TrimPrefix(o.GetNamespace()+"/"+o.GetName(), "/")}
		// Deriving the resource name from the kind is safe, because all of these kinds have regular
		// plurals.
		gvr, _ := meta.UnsafeGuessKindToResource(o.GroupVersionKind())
		var r dynamic.ResourceInterface = c.Resource(gvr)
		if ns := o.GetNamespace(); ns != "" {
			r = c.Resource(gvr).Namespace(ns)
		}
		var err error
		out[i].State, err = compareManifest(ctx, r, o, manager)
		if err != nil {
			return fmt.Errorf("checking %s %s on %s: %w", out[i].Kind, out[i].Name, a.config.Host, err)
		}
		return nil
	})
	return out, err
}

// compareManifest reports whether the installed object matches its manifest o. The API server adds defaults, so an
// object that looks different is compared with the result of a dry-run apply as the given field manager.
func compareManifest(ctx context.Context, r dynamic.ResourceInterface, o *unstructured.Unstructured, manager string) (InstalledState, error) {
	existing, err := r.Get(ctx, o.GetName(), metav1.GetOptions{})
	switch {
	case apierrors.IsNotFound(err) && apierrors.HasStatusCause(err, metav1.CauseTypeUnexpectedServerResponse):
		return InstalledUnserved, nil // A plain 404 without a Status body means that the kind is not served.
	case apierrors.IsNotFound(err):
		return InstalledMissing, nil
	case apierrors.IsForbidden(err):
		return InstalledForbidden, nil
	case err != nil:
		return "", err
	}
	if matchesManifest(existing, o) {
		return InstalledSame, nil
	}

	applied, err := r.Apply(ctx, o.GetName(), o, metav1.ApplyOptions{FieldManager: manager, Force: true, DryRun: []string{metav1.DryRunAll}})
	switch {
	case apierrors.IsForbidden(err):
		return InstalledPresent, nil
	case err != nil:
		return "", err
	}
	if !equality.Semantic.DeepEqual(comparableFields(existing), comparableFields(applied)) {
		return InstalledDifferent, nil
	}
	return InstalledSame, nil
}

// matchesManifest reports whether an object equals its manifest, so that no dry run is necessary.
// The dry run of a CRD is expensive, because the API server compiles all of its validation rules.
func matchesManifest(existing, manifest *unstructured.Unstructured) bool {
	existing = existing.DeepCopy()
	if strategy, _, _ := unstructured.NestedString(existing.Object, "spec", "conversion", "strategy"); strategy == "None" {
		unstructured.RemoveNestedField(existing.Object, "spec", "conversion") // The default of a CRD.
	}

	// Compare JSON, because the two decoders use different types for numbers.
	have, haveErr := json.Marshal(comparableFields(existing))
	want, wantErr := json.Marshal(comparableFields(manifest))
	return haveErr == nil && wantErr == nil && bytes.Equal(have, want)
}

// comparableFields returns u without its metadata and status.
func comparableFields(u *unstructured.Unstructured) map[string]any {
	c := maps.Clone(u.Object)
	delete(c, "metadata")
	delete(c, "status")
	return c
}
