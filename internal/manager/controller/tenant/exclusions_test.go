package tenant

import (
	"errors"
	"strings"
	"testing"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/manager/overlap"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	clientgoscheme "k8s.io/client-go/kubernetes/scheme"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
)

// newIndexedClient returns a builder that has the manager's indexes for Tenants.
func newIndexedClient(scheme *runtime.Scheme) *fake.ClientBuilder {
	builder := fake.NewClientBuilder().WithScheme(scheme)
	for _, index := range overlap.Indexes() {
		if _, isTenant := index.Object.(*v1alpha1.Tenant); isTenant {
			builder.WithIndex(index.Object, index.Field, index.Keys)
		}
	}
	return builder
}

func TestStatusExcludesHubAndOtherTenants(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	tenantWith := func(name string, cidrs ...string) *v1alpha1.Tenant {
		return &v1alpha1.Tenant{
			ObjectMeta: metav1.ObjectMeta{Name: name, UID: types.UID(name)},
			Spec:       v1alpha1.TenantSpec{TargetCIDRs: cidrs},
		}
	}

	local, shop := tenantWith("local", "0.0.0.0/0"), tenantWith("shop", "10.1.0.0/24", "10.96.7.0/24")
	services := &networkingv1.ServiceCIDR{
		ObjectMeta: metav1.ObjectMeta{Name: "kubernetes"},
		Spec:       networkingv1.ServiceCIDRSpec{CIDRs: []string{"10.96.0.0/12", "fd00:96::/112"}},
	}
	apiServers := &discoveryv1.EndpointSlice{
		ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: "kubernetes"},
		Endpoints:  []discoveryv1.Endpoint{{Addresses: []string{"10.0.0.2"}}},
	}
	scheme := runtime.NewScheme()
	must(errors.Join(clientgoscheme.AddToScheme(scheme), v1alpha1.AddToScheme(scheme)))
	api := newIndexedClient(scheme).WithObjects(local, shop, services, apiServers).Build()

	now := time.Unix(0, 0)
	tracker := newExclusionTracker(Options{Client: api, Reader: api, Now: func() time.Time { return now }}, &kube.Queue{})
	expect := func(tenant *v1alpha1.Tenant, wantCIDRs, wantAddresses string) {
		t.Helper()
		must(tracker.setStatus(t.Context(), tenant))
		cidrs := strings.Join(tenant.Status.ExcludedTargetCIDRs, " ")
		addresses := strings.Join(tenant.Status.HubControlPlaneAddresses, " ")
		if cidrs != wantCIDRs || addresses != wantAddresses {
			t.Errorf("%s: got %q and %q, want %q and %q", tenant.Name, cidrs, addresses, wantCIDRs, wantAddresses)
		}
	}
	expect(local, "10.1.0.0/24 10.96.0.0/12 10.96.7.0/24", "10.0.0.2")
	expect(shop, "", "")

	must(api.Delete(t.Context(), shop))
	if got := tracker.tenantChanged(t.Context(), shop); len(got) != 1 || got[0].Name != local.Name {
		t.Errorf("got requests %v, want one for the Tenant with the broad range", got)
	}
	expect(local, "10.96.0.0/12", "10.0.0.2")

	// An API server stays protected while it restarts.
	must(api.Delete(t.Context(), apiServers))
	must(tracker.refresh(t.Context()))
	expect(local, "10.96.0.0/12", "10.0.0.2")
	now = now.Add(apiServerRetention + time.Second)
	must(tracker.refresh(t.Context()))
	expect(local, "10.96.0.0/12", "")
}

func TestStatusNeedsServiceNetwork(t *testing.T) {
	api := fake.NewClientBuilder().Build()
	tracker := newExclusionTracker(Options{Client: api, Reader: api, Now: time.Now}, &kube.Queue{})

	err := tracker.setStatus(t.Context(), &v1alpha1.Tenant{})
	if err == nil || !strings.Contains(err.Error(), "Service network") {
		t.Errorf("got error %v, want one about the Service network", err)
	}
}

func TestHubNodesBelongToHubTenant(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	tenantWith := func(name string, cidrs ...string) *v1alpha1.Tenant {
		return &v1alpha1.Tenant{
			ObjectMeta: metav1.ObjectMeta{Name: name, UID: types.UID(name)},
			Spec:       v1alpha1.TenantSpec{TargetCIDRs: cidrs},
		}
	}
	nodeAt := func(address string) *corev1.Node {
		return &corev1.Node{
			ObjectMeta: metav1.ObjectMeta{Name: address},
			Status:     corev1.NodeStatus{Addresses: []corev1.NodeAddress{{Type: corev1.NodeInternalIP, Address: address}}},
		}
	}

	local, shop, demo := tenantWith("local", "10.0.0.0/8"), tenantWith("shop", "10.1.0.0/24"), tenantWith("demo", "127.0.0.0/8")
	local.Spec.AllowHubNodes = true
	first := nodeAt("10.1.0.2")
	scheme := runtime.NewScheme()
	must(errors.Join(clientgoscheme.AddToScheme(scheme), v1alpha1.AddToScheme(scheme)))
	services := &networkingv1.ServiceCIDR{
		ObjectMeta: metav1.ObjectMeta{Name: "kubernetes"},
		Spec:       networkingv1.ServiceCIDRSpec{CIDRs: []string{"172.20.0.0/16"}},
	}
	api := newIndexedClient(scheme).WithObjects(local, shop, demo, services, first, nodeAt("127.0.0.2")).Build()

	tracker := newExclusionTracker(Options{Client: api, Reader: api, Now: time.Now}, &kube.Queue{})
	expect := func(tenant *v1alpha1.Tenant, wantExcluded, wantAllowed string) {
		t.Helper()
		must(tracker.setStatus(t.Context(), tenant))
		excluded := strings.Join(tenant.Status.ExcludedTargetCIDRs, " ")
		allowed := strings.Join(tenant.Status.AllowedHubNodeAddresses, " ")
		if excluded != wantExcluded || allowed != wantAllowed {
			t.Errorf("%s: got %q and %q, want %q and %q", tenant.Name, excluded, allowed, wantExcluded, wantAllowed)
		}
	}
	expect(local, "10.1.0.0/24", "10.1.0.2")
	expect(shop, "10.1.0.2/32", "")
	expect(demo, "", "")

	// The hub replaces its node.
	must(api.Delete(t.Context(), first))
	must(api.Create(t.Context(), nodeAt("10.1.0.3")))
	must(tracker.refresh(t.Context()))
	expect(local, "10.1.0.0/24", "10.1.0.3")
	expect(shop, "10.1.0.3/32", "")

	// A Node's Pods belong to the hub too.
	withPods := nodeAt("10.9.0.1")
	withPods.Spec.PodCIDRs = []string{"10.1.0.128/25"}
	must(api.Create(t.Context(), withPods))
	must(tracker.refresh(t.Context()))
	expect(local, "10.1.0.0/24", "10.1.0.3 10.9.0.1")
	expect(shop, "10.1.0.128/25 10.1.0.3/32", "")
}

func TestUncountedResourceQuotaKeepsChanging(t *testing.T) {
	tenant := &v1alpha1.Tenant{Spec: v1alpha1.TenantSpec{Quota: &v1alpha1.TenantQuota{Routes: new(int32(1))}}}
	first, second := resourceQuota(tenant), resourceQuota(tenant)
	if lacksUsage(first) {
		t.Error("a ResourceQuota without a status lacks usage, although it is not enforced")
	}
	first.Status = corev1.ResourceQuotaStatus{Hard: first.Spec.Hard, Used: corev1.ResourceList{countLeases: count(0)}}
	if !lacksUsage(first) {
		t.Error("uncounted Routes were not detected")
	}

	now := time.Unix(100, 0)
	requestRecount(first, now)
	requestRecount(second, now.Add(recountInterval))
	if first.Spec.Hard[countLeases].Equal(second.Spec.Hard[countLeases]) {
		t.Error("the ResourceQuota did not change, so Kubernetes would not recount it")
	}
}

func TestExclusionsAreWrittenIfNamespaceNamesMissingTenant(t *testing.T) {
	scheme := runtime.NewScheme()
	if err := errors.Join(clientgoscheme.AddToScheme(scheme), v1alpha1.AddToScheme(scheme)); err != nil {
		t.Fatal(err)
	}
	wide := &v1alpha1.Tenant{
		ObjectMeta: metav1.ObjectMeta{Name: "wide", UID: "wide"},
		Spec:       v1alpha1.TenantSpec{TargetCIDRs: []string{"0.0.0.0/0"}},
	}
	narrow := &v1alpha1.Tenant{
		ObjectMeta: metav1.ObjectMeta{Name: "narrow", UID: "narrow"},
		Spec:       v1alpha1.TenantSpec{TargetCIDRs: []string{"10.1.0.0/24"}},
	}
	api := newIndexedClient(scheme).WithObjects(wide, narrow).WithStatusSubresource(wide).Build()
	options := Options{Client: api, Reader: api, Now: time.Now}
	r := &Reconciler{Options: options, exclusions: newExclusionTracker(options, &kube.Queue{})}
	r.exclusions.hub = &hubNetwork{}

	namespace := &metav1.PartialObjectMetadata{
		ObjectMeta: metav1.ObjectMeta{Name: wide.NamespaceName(), Labels: map[string]string{v1alpha1.LabelTenant: "deleted"}},
	}
	if err := r.recordClaim(t.Context(), wide, namespace, false); err != nil {
		t.Fatal(err)
	}

	stored := &v1alpha1.Tenant{}
	if err := api.Get(t.Context(), types.NamespacedName{Name: wide.Name}, stored); err != nil {
		t.Fatal(err)
	}
	if got := strings.Join(stored.Status.ExcludedTargetCIDRs, " "); got != "10.1.0.0/24" {
		t.Errorf("got the stored exclusions %q, want 10.1.0.0/24", got)
	}
}
