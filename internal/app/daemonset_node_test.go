package app

import (
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/cli/drain"
	"fairlead.dev/fairlead/internal/cli/inspect"
	"fairlead.dev/fairlead/internal/kube/kubeclient"
	"fairlead.dev/fairlead/internal/model/placement"
	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
	"sigs.k8s.io/yaml"
)

func TestSurplusProxyDrainsItself(t *testing.T) {
	if got := drainCauseOf(&corev1.Node{}, placement.Draining); got != drainForSurplus {
		t.Errorf("got cause %q, want %q", got, drainForSurplus)
	}
}

func TestOwnDrainRespectsAdministrator(t *testing.T) {
	scheme, err := kubeclient.Scheme()
	if err != nil {
		t.Fatal(err)
	}
	proxy := &v1alpha1.Proxy{}
	proxy.Name = "hub-1"

	expect := func(cause drainCause, want bool) {
		t.Helper()
		setDrainCause(proxy, cause)
		if proxy.Spec.Draining != want {
			t.Fatalf("with cause %q, spec.draining is %t", cause, proxy.Spec.Draining)
		}
	}

	drainProxy := func(draining bool) {
		t.Helper()
		hub := &inspect.Hub{Client: fake.NewClientBuilder().WithScheme(scheme).WithObjects(proxy).Build()}
		if err := drain.SetProxyDraining(t.Context(), hub, proxy.Name, draining); err != nil {
			t.Fatal(err)
		}
		if err := hub.Client.Get(t.Context(), client.ObjectKeyFromObject(proxy), proxy); err != nil {
			t.Fatal(err)
		}
	}

	expect(drainForCordon, true)
	drainProxy(false)
	expect(drainForCordon, false)
	expect(drainForRemoval, true)
	expect(noDrain, false)

	// A drain outlasts the cordon, whichever came first.
	expect(drainForCordon, true)
	drainProxy(true)
	expect(drainForCordon, true)
	expect(noDrain, true)
	expect(drainForCordon, true)
	expect(noDrain, true)

	expect(drainForCordon, true)
	drainProxy(false)
	expect(drainForCordon, false)
}

func TestOnlyDrainedOrIdleProxyIsDispensable(t *testing.T) {
	for manifest, want := range map[string]bool{
		`status: {frontends: 0}`:                                     true,
		`status: {frontends: 1}`:                                     false,
		`{spec: {draining: true}, status: {frontends: 1}}`:           true,
		`status: {phase: Decommissioned}`:                            false,
		`status: {conditions: [{type: HubChanged, status: "True"}]}`: false,
	} {
		proxy := &v1alpha1.Proxy{}
		if err := yaml.UnmarshalStrict([]byte(manifest), proxy); err != nil {
			t.Fatal(err)
		}
		if got := isDispensable(proxy); got != want {
			t.Errorf("%s: got %t, want %t", manifest, got, want)
		}
	}
}

func TestLastAnnouncerEndsDrainOnlyWithCurrentStatus(t *testing.T) {
	proxy := &v1alpha1.Proxy{}
	proxy.Name = "edge-1"
	proxy.Generation = 2
	proxy.Status.Announcement = &v1alpha1.ProxyAnnouncement{
		Subnets: []v1alpha1.AnnouncementSubnet{{Announcers: []string{"edge-1"}}},
	}

	proxy.Status.ObservedGeneration = 1
	if isDrainOver(proxy) {
		t.Error("a status from before the drain ended it")
	}

	proxy.Status.ObservedGeneration = 2
	if !isDrainOver(proxy) {
		t.Error("the last announcer keeps waiting, although no proxy can take over")
	}
}

func TestDrainWaitsForExternalLoadBalancers(t *testing.T) {
	for state, want := range map[v1alpha1.ExternalTraffic]bool{
		v1alpha1.ExternalReceiving: false,
		v1alpha1.ExternalLeaving:   false,
		v1alpha1.ExternalRequired:  true,
		v1alpha1.ExternalNone:      true,
	} {
		proxy := &v1alpha1.Proxy{}
		proxy.Annotations = map[string]string{v1alpha1.AnnotationExternalTraffic: string(state)}
		proxy.Status.Announcement = &v1alpha1.ProxyAnnouncement{}
		if state != v1alpha1.ExternalRequired {
			proxy.Status.Announcement.OpenConnections = new(int64(0))
		}
		if got := isDrainOver(proxy); got != want {
			t.Errorf("state %q: got %t, want %t", state, got, want)
		}
	}
}
