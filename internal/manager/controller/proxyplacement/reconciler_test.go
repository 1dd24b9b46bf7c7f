package proxyplacement

import (
	"testing"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/placement"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestDrainExpiresOnlyAfterHandover(t *testing.T) {
	nodes := []placement.Node{
		{Name: "waiting", State: placement.Draining, Proxy: placement.Proxy{Phase: placement.HandedOver}},
		{Name: "announcing", State: placement.Draining, Proxy: placement.Proxy{Phase: placement.NotServing}},
	}
	r := &reconciler{}
	start := time.Now()

	r.expireDrains(nodes, start)
	r.expireDrains(nodes, start.Add(drainTimeout))
	if nodes[0].Proxy.Phase != placement.HandedOver {
		t.Fatal("the drain expired early")
	}

	r.expireDrains(nodes, start.Add(drainTimeout+time.Second))
	if nodes[0].Proxy.Phase != placement.Drained || nodes[1].Proxy.Phase != placement.NotServing {
		t.Errorf("got %+v, want only the first proxy drained", nodes)
	}
}

func TestStrayPacketDoesNotRestartDrainTimeout(t *testing.T) {
	r := &reconciler{}
	start := time.Now()
	phaseAfter := func(elapsed time.Duration, reported placement.Phase) placement.Phase {
		nodes := []placement.Node{{Name: "surplus", State: placement.Draining, Proxy: placement.Proxy{Phase: reported}}}
		r.expireDrains(nodes, start.Add(elapsed))
		return nodes[0].Proxy.Phase
	}

	phaseAfter(0, placement.HandedOver)
	if got := phaseAfter(2*drainTimeout, placement.NotServing); got != placement.NotServing {
		t.Errorf("got phase %d while traffic arrives, want NotServing", got)
	}
	if got := phaseAfter(2*drainTimeout+time.Second, placement.HandedOver); got != placement.Drained {
		t.Errorf("got phase %d after the traffic has stopped, want Drained", got)
	}
}

func TestProxiesStayIfNetworkUsesTheirAddresses(t *testing.T) {
	hub := &objects{}
	hub.classes.Items = []v1alpha1.LoadBalancerClass{
		{Spec: v1alpha1.LoadBalancerClassSpec{Proxy: &v1alpha1.ClassProxy{Pool: "layer2"}}},
		{Spec: v1alpha1.LoadBalancerClassSpec{Proxy: &v1alpha1.ClassProxy{Pool: "bgp", Announce: v1alpha1.AnnounceBGP}}},
		{Spec: v1alpha1.LoadBalancerClassSpec{Proxy: &v1alpha1.ClassProxy{Pool: "routed", Announce: v1alpha1.AnnounceNone}}},
	}
	hub.addressPools.Items = []v1alpha1.AddressPool{
		{Spec: v1alpha1.AddressPoolSpec{ProxyHosts: &v1alpha1.ProxyHostsSource{Pool: "hosts"}}},
	}

	for pool, want := range map[string]bool{"layer2": false, "bgp": false, "routed": true, "hosts": true} {
		in := placement.Input{}
		hub.addNetwork(&in, pool)
		if in.KeepProxies != want {
			t.Errorf("pool %s: KeepProxies is %t, want %t", pool, in.KeepProxies, want)
		}
		if in.BGP != (pool == "bgp") {
			t.Errorf("pool %s: BGP is %t", pool, in.BGP)
		}
	}
}

func TestBGPProxiesStayWithoutRelay(t *testing.T) {
	hub := &objects{}
	hub.classes.Items = []v1alpha1.LoadBalancerClass{
		{Spec: v1alpha1.LoadBalancerClassSpec{Proxy: &v1alpha1.ClassProxy{Pool: "edge", Announce: v1alpha1.AnnounceBGP}}},
	}
	hub.proxyPools.Items = []v1alpha1.ProxyPool{
		{ObjectMeta: metav1.ObjectMeta{Name: "edge"}, Spec: v1alpha1.ProxyPoolSpec{Relay: new(false)}},
	}

	in := placement.Input{}
	hub.addNetwork(&in, "edge")
	if !in.KeepProxies {
		t.Error("proxies can be removed, although that would reset their connections")
	}
}

func TestOneKernelWithoutRelayAffectsOnlyItsPool(t *testing.T) {
	hub := &objects{}
	hub.proxies.Items = []v1alpha1.Proxy{{
		Spec:   v1alpha1.ProxySpec{Pool: "edge"},
		Status: v1alpha1.ProxyStatus{MissingKernelFeatures: []v1alpha1.KernelFeature{{Name: "Relay"}}},
	}}
	for pool, want := range map[string]bool{"edge": false, "other": true} {
		if got := hub.relays(pool); got != want {
			t.Errorf("pool %s: relays() = %t, want %t", pool, got, want)
		}
	}
}

func TestPlacementIgnoresNodesOfOtherPools(t *testing.T) {
	hub := &objects{nodes: map[string]*corev1.Node{"own": {}, "foreign": {}, "empty": {}}}
	hub.proxies.Items = []v1alpha1.Proxy{
		{ObjectMeta: metav1.ObjectMeta{Name: "own"}, Spec: v1alpha1.ProxySpec{Pool: "edge"}},
		{ObjectMeta: metav1.ObjectMeta{Name: "foreign"}, Spec: v1alpha1.ProxySpec{Pool: "edge-2"}},
	}

	hub.omitOtherPools("edge")
	if len(hub.nodes) != 2 || hub.nodes["foreign"] != nil {
		t.Errorf("got the Nodes %v, want own and empty", hub.nodes)
	}
}
