package podtargets

import (
	"context"
	"slices"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/syncer"
	v1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// indexedPods lists Pods by addressIndex, as the agent's cache does.
type indexedPods struct {
	client.Reader
	pods []*v1.Pod
}

func (r indexedPods) List(_ context.Context, list client.ObjectList, options ...client.ListOption) error {
	key, _ := new(client.ListOptions).ApplyOptions(options).FieldSelector.RequiresExactMatch(addressIndex)
	found := list.(*v1.PodList)
	for _, pod := range r.pods {
		trimmed, err := TrimPod(pod)
		if err != nil {
			return err
		}
		if slices.Contains(podAddressKeys(trimmed.(*v1.Pod)), key) {
			found.Items = append(found.Items, *pod)
		}
	}
	return nil
}

// strictTenant allows no external endpoints.
type strictTenant struct{ syncer.Defaults }

func (strictTenant) Synced() bool { return true }

func (strictTenant) Tenant() *v1alpha1.Tenant { return &v1alpha1.Tenant{} }

func TestDisguisedEndpointsAreRefused(t *testing.T) {
	const own, finished, foreign = "10.244.0.1", "10.244.0.2", "10.244.0.3"
	pod := func(namespace, address string, phase v1.PodPhase) *v1.Pod {
		return &v1.Pod{
			ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: "web"},
			Status:     v1.PodStatus{Phase: phase, PodIPs: []v1.PodIP{{IP: address}}},
		}
	}
	pods := []*v1.Pod{pod("shop", own, v1.PodRunning), pod("shop", finished, v1.PodSucceeded), pod("bank", foreign, v1.PodRunning)}
	env := &syncer.Env{Pods: indexedPods{pods: pods}, Defaults: strictTenant{}}
	s := &v1.Service{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "web"}}

	for name, endpoint := range map[string]discoveryv1.Endpoint{
		"address of a finished Pod": {Addresses: []string{finished}},
		"own Pod as second address": {Addresses: []string{foreign, own}},
		"IPv4-mapped address":       {Addresses: []string{"::ffff:" + foreign}},
		"forged reference": {
			Addresses: []string{foreign},
			TargetRef: &v1.ObjectReference{Kind: "Pod", Namespace: "shop", Name: "web"},
		},
		"terminating": {
			Addresses:  []string{foreign},
			Conditions: discoveryv1.EndpointConditions{Ready: new(false), Terminating: new(true)},
		},
	} {
		slice := discoveryv1.EndpointSlice{
			ObjectMeta:  metav1.ObjectMeta{Labels: map[string]string{discoveryv1.LabelManagedBy: sliceController}},
			AddressType: discoveryv1.AddressTypeIPv4,
			Endpoints:   []discoveryv1.Endpoint{{Addresses: []string{own}}, endpoint},
		}
		got, err := VerifyEndpoints(t.Context(), env, s, []discoveryv1.EndpointSlice{slice})
		if err != nil {
			t.Fatal(err)
		}
		if len(got.Slices[0].Endpoints) != 1 || !slices.Equal(got.Refused, endpoint.Addresses[:1]) {
			t.Errorf("%s: got %+v, want only the own Pod and one refusal", name, got)
		}
	}
}
