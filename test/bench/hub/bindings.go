package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube/tenantcopy"
	"fairlead.dev/fairlead/test/bench/report"
	"github.com/google/pprof/profile"
	coordinationv1 "k8s.io/api/coordination/v1"
	v1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	coordinationapply "k8s.io/client-go/applyconfigurations/coordination/v1"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// measureBindings measures what Leases and ClusterRoleBindings cost the hub. The control adds a binding for each tenant.
func (b *bench) measureBindings(ctx context.Context) error {
	h := &tenantSimulator{bench: b}
	if err := h.addTenantsWithoutAgents(ctx); err != nil {
		return err
	}
	if err := h.measureLeases(ctx); err != nil {
		return err
	}
	if err := h.addBindingsShare(ctx, "installed", bindingsCPUPercentBounds); err != nil {
		return err
	}

	err := forEach(h.tenants, concurrency, func(t *simulatedTenant) error {
		return createWithRetry(ctx, h.Hub.API, &rbacv1.ClusterRoleBinding{
			ObjectMeta: metav1.ObjectMeta{Name: t.name},
			RoleRef:    rbacv1.RoleRef{APIGroup: rbacv1.GroupName, Kind: "ClusterRole", Name: "fairlead-discovery"},
			Subjects:   []rbacv1.Subject{{Kind: rbacv1.ServiceAccountKind, Namespace: t.name, Name: v1alpha1.AgentServiceAccount}},
		})
	})
	if err != nil {
		return fmt.Errorf("creating the control's ClusterRoleBindings: %w", err)
	}
	return h.addBindingsShare(ctx, "control", bindingsControlBounds)
}

// addTenantsWithoutAgents creates Tenants, and waits until their agents' credentials work.
func (h *tenantSimulator) addTenantsWithoutAgents(ctx context.Context) error {
	first := netip.MustParseAddr("198.18.0.0")
	for _, name := range numberedNames("hollow", h.options.tenants) {
		h.tenants = append(h.tenants, &simulatedTenant{name: name, class: "bench", nodeRange: netip.PrefixFrom(first, 29)})
		first = addressAfter(first, 8)
	}

	h.progress("creating %d Tenants", len(h.tenants))
	if err := forEach(h.tenants, concurrency, func(t *simulatedTenant) error { return h.createTenant(ctx, t) }); err != nil {
		return err
	}
	if err := h.awaitEach(ctx, h.tenants, func(t *simulatedTenant) error { return h.checkReady(ctx, t) }); err != nil {
		return err
	}
	// One tenant at a time lets the controllers keep up, so that their requests do not dilute the profile.
	return h.awaitEach(ctx, h.tenants, func(t *simulatedTenant) error {
		if _, err := h.connect(ctx, t); err != nil {
			return err
		}
		return t.renewAndIdentify(ctx)
	})
}

// renewAndIdentify makes the requests of an agent that checks the identity of the hub, and renews its Lease.
func (t *simulatedTenant) renewAndIdentify(ctx context.Context) error {
	return errors.Join(
		t.hub.Get(ctx, client.ObjectKey{Namespace: t.name, Name: tenantcopy.Name}, &v1.ConfigMap{}),
		t.hub.Get(ctx, client.ObjectKey{Name: metav1.NamespaceSystem}, &v1.Namespace{}),
		t.renewLease(ctx),
	)
}

func (t *simulatedTenant) renewLease(ctx context.Context) error {
	lease := coordinationapply.Lease(v1alpha1.AgentLease, t.name).
		WithAnnotations(map[string]string{v1alpha1.AnnotationClusterUID: t.name}).
		WithSpec(coordinationapply.LeaseSpec().WithHolderIdentity(t.name).WithRenewTime(metav1.NowMicro()))
	return errors.Join(
		t.hub.Apply(ctx, lease, client.FieldOwner("bench"), client.ForceOwnership),
		t.hub.Get(ctx, client.ObjectKey{Namespace: t.name, Name: v1alpha1.AgentLease}, &coordinationv1.Lease{}),
	)
}

func (h *tenantSimulator) addBindingsShare(ctx context.Context, variant string, bounds report.Bounds) error {
	bindings := &rbacv1.ClusterRoleBindingList{}
	if err := h.Hub.API.List(ctx, bindings); err != nil {
		return err
	}
	h.progress("profiling the API server with %d ClusterRoleBindings", len(bindings.Items))
	cpu, err := h.profileRenewals(ctx, "bindings-"+variant+".pprof")
	if err != nil {
		return err
	}

	var total, inAuthorizer, inBindings float64
	for _, sample := range cpu.Sample {
		count := float64(sample.Value[0])
		total += count
		if !hasFrame(sample, ".VisitRulesFor") {
			continue
		}
		inAuthorizer += count
		// The rest of VisitRulesFor lists the ClusterRoleBindings and compares subjects.
		if !hasFrame(sample, ".ListRoleBindings", ".GetRoleReferenceRules", "(*authorizingVisitor).visit") {
			inBindings += count
		}
	}

	name := fmt.Sprintf("%d tenants, %s: API server's CPU time for ClusterRoleBindings", len(h.tenants), variant)
	details := fmt.Sprintf("%d bindings, %.0f samples; all of RBAC: %.1f%%", len(bindings.Items), total, 100*inAuthorizer/total)
	h.results.Add(name, "%", 100*inBindings/total, bounds, details)
	return nil
}

// profileRenewals returns a CPU profile of the hub's API server while the tenants renew their Leases without a pause.
func (h *tenantSimulator) profileRenewals(ctx context.Context, name string) (*profile.Profile, error) {
	admin, err := rest.HTTPClientFor(h.Hub.RESTConfig())
	if err != nil {
		return nil, err
	}
	file := filepath.Join(cmp.Or(h.options.profile, h.Dir), name)
	url := fmt.Sprintf("%s/debug/pprof/profile?seconds=%d", h.Hub.RESTConfig().Host, profileSeconds)
	downloaded := make(chan error, 1)
	go func() { downloaded <- download(admin, url, file) }()

	for len(downloaded) == 0 {
		if err := forEach(h.tenants, concurrency, func(t *simulatedTenant) error { return t.renewAndIdentify(ctx) }); err != nil {
			return nil, err
		}
	}
	if err := <-downloaded; err != nil {
		return nil, err
	}

	data, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	return profile.ParseData(data)
}

// hasFrame reports whether the name of a function on a sample's stack contains one of the names.
func hasFrame(sample *profile.Sample, names ...string) bool {
	for _, location := range sample.Location {
		for _, line := range location.Line {
			if slices.ContainsFunc(names, func(name string) bool { return strings.Contains(line.Function.Name, name) }) {
				return true
			}
		}
	}
	return false
}
