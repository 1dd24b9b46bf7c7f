package provider

import (
	"context"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/manager/backend"
	"fairlead.dev/fairlead/internal/model/targetstate"
	"fairlead.dev/fairlead/internal/model/translate"
	"fairlead.dev/fairlead/sdk/contract"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// fakeProvider reports a fixed status. A nil status simulates a missing object.
type fakeProvider struct{ status *contract.Status }

func (s fakeProvider) ReadTargets(context.Context, *clusterv1.LoadBalancer, *v1alpha1.LoadBalancerClass) (*TargetReport, string, error) {
	if s.status == nil {
		return nil, "not found", nil
	}
	return &TargetReport{Name: "FooLoadBalancer shop/web", Status: *s.status}, "", nil
}

func TestObserveIgnoresStaleAndAmbiguousStatus(t *testing.T) {
	g := &v1alpha1.TargetGroup{
		ObjectMeta: metav1.ObjectMeta{Name: "web-targets-0", UID: "g", Generation: 7},
		Spec:       v1alpha1.TargetGroupSpec{Targets: []v1alpha1.Target{{Name: "a", UID: "1", Addresses: []string{"10.0.0.1"}}, {Name: "b", UID: "2", Addresses: []string{"10.0.0.2"}, State: v1alpha1.TargetDraining}}},
	}
	status := func(generation int64, targets ...clusterv1.TargetStatus) *contract.Status {
		return &contract.Status{Targets: targets, Observed: &contract.Observed{TargetGroups: []contract.ObservedTargetGroup{{Name: g.Name, UID: string(g.UID), Generation: generation}}}}
	}
	target := func(name, address, state string) clusterv1.TargetStatus {
		return clusterv1.TargetStatus{Name: name, Address: address, State: state}
	}
	other := status(7, target("b", "10.0.0.2", contract.StateRemoved))
	other.Observed.TargetGroups[0].UID = "another"
	for name, tt := range map[string]struct {
		status *contract.Status
		at     int
		want   targetstate.TargetObservation
	}{
		"no object":                         {nil, 1, targetstate.TargetObservation{}},
		"no observed generation":            {&contract.Status{Targets: []clusterv1.TargetStatus{target("b", "10.0.0.2", contract.StateRemoved)}}, 1, targetstate.TargetObservation{}},
		"removed":                           {status(7, target("b", "10.0.0.2", contract.StateRemoved)), 1, targetstate.TargetObservation{Drained: true}},
		"removed at the drain's generation": {status(5, target("b", "10.0.0.2", contract.StateRemoved)), 1, targetstate.TargetObservation{Drained: true}},
		"stale removal":                     {status(4, target("b", "10.0.0.2", contract.StateRemoved)), 1, targetstate.TargetObservation{}},
		"different group UID":               {other, 1, targetstate.TargetObservation{}},
		"disabled":                          {status(7, target("b", "10.0.0.2", contract.StateDisabled)), 1, targetstate.TargetObservation{Drained: true}},
		"removing":                          {status(7, target("b", "10.0.0.2", contract.StateRemoving)), 1, targetstate.TargetObservation{}},
		"different address":                 {status(7, target("b", "10.0.0.9", contract.StateRemoved)), 1, targetstate.TargetObservation{}},
		"duplicate name":                    {status(7, target("b", "10.0.0.2", contract.StateRemoved), target("b", "10.0.0.2", contract.StateActive)), 1, targetstate.TargetObservation{}},
		"not reported":                      {status(7), 1, targetstate.TargetObservation{}},
		"active":                            {status(7, target("a", "10.0.0.1", contract.StateActive)), 0, targetstate.TargetObservation{Live: 1, Healthy: 1}},
		"unhealthy":                         {status(7, target("a", "10.0.0.1", contract.StateUnhealthy)), 0, targetstate.TargetObservation{Live: 1, Unhealthy: 1}},
		"adding":                            {status(7, target("a", "10.0.0.1", contract.StateAdding)), 0, targetstate.TargetObservation{Live: 1}},
		"stale active state":                {status(4, target("a", "10.0.0.1", contract.StateActive)), 0, targetstate.TargetObservation{}},
	} {
		t.Run(name, func(t *testing.T) {
			by := &targetObserver{loadBalancer: &clusterv1.LoadBalancer{}, readTargets: fakeProvider{tt.status}.ReadTargets}
			observe, err := by.Observe(t.Context(), g, func(*v1alpha1.Target) *backend.TargetEntry { return &backend.TargetEntry{Generation: 5} })
			if err != nil {
				t.Fatal(err)
			}
			got := observe(tt.at)
			if got.Observer == "" || !got.Drained && tt.at == 1 && got.WaitReason == "" {
				t.Errorf("observation lacks a source or a wait message: %+v", got)
			}
			got.Observer, got.WaitReason, got.UnhealthyReason = "", "", ""
			if got.Drained != tt.want.Drained || got.Live != tt.want.Live || got.Healthy != tt.want.Healthy || got.Unhealthy != tt.want.Unhealthy {
				t.Errorf("got %+v, want %+v", got, tt.want)
			}
		})
	}
}

func TestProviderKeepsLoadBalancerUntilReleased(t *testing.T) {
	registry := backend.Registry{defaultBackend{}, New(Options{})}
	l := &clusterv1.LoadBalancer{ObjectMeta: metav1.ObjectMeta{Annotations: map[string]string{
		v1alpha1.AnnotationImplementedBy: "FooLoadBalancer." + translate.ProviderGroup + "/web",
	}}}
	proxies := &v1alpha1.LoadBalancerClass{Spec: v1alpha1.LoadBalancerClassSpec{Proxy: &v1alpha1.ClassProxy{}}}
	template := &v1alpha1.LoadBalancerClass{Spec: v1alpha1.LoadBalancerClassSpec{InfrastructureTemplate: &clusterv1.ObjectReference{}}}
	for name, tt := range map[string]struct {
		class  *v1alpha1.LoadBalancerClass
		tenant *v1alpha1.Tenant
		want   translate.BackendType
	}{
		"class missing":               {want: translate.BackendProvider},
		"class changed":               {class: proxies, want: translate.BackendProxy},
		"provider class for a tenant": {class: template, tenant: &v1alpha1.Tenant{}, want: translate.BackendProvider},
	} {
		if got := registry.For(&backend.Request{LoadBalancer: l, Class: tt.class, Tenant: tt.tenant}).Type(); got != tt.want {
			t.Errorf("%s: got backend %q, want %q", name, got, tt.want)
		}
	}
	if observer, _ := registry.Targets(backend.TargetRequest{LoadBalancer: l, Class: proxies}); observer == nil {
		t.Error("the provider stopped reporting targets before it was released")
	}
}

type defaultBackend struct{ backend.Backend }

func (defaultBackend) Type() translate.BackendType                          { return translate.BackendProxy }
func (defaultBackend) Claim(*backend.Request) backend.Claim                 { return backend.ClaimNone }
func (defaultBackend) Targets(backend.TargetRequest) backend.TargetObserver { return nil }
