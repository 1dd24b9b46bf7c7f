package proxytest

import (
	"fmt"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

func Class() *v1alpha1.LoadBalancerClass {
	return &v1alpha1.LoadBalancerClass{
		ObjectMeta: metav1.ObjectMeta{Name: "edge", UID: "class", Generation: 1},
		Spec:       v1alpha1.LoadBalancerClassSpec{Proxy: &v1alpha1.ClassProxy{Pool: "edge"}},
	}
}

// LoadBalancer returns a LoadBalancer and the Address that is allocated to it.
func LoadBalancer(namespace, name, address string) (*clusterv1.LoadBalancer, *v1alpha1.Address) {
	return &clusterv1.LoadBalancer{
		ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: name, UID: types.UID(namespace + name), Generation: 1},
		Spec: clusterv1.LoadBalancerSpec{
			ClassName: "edge", Selector: &metav1.LabelSelector{MatchLabels: map[string]string{"x": "y"}},
			Ports: []clusterv1.Port{{Port: 80, TargetPort: 8080}},
		},
	}, &v1alpha1.Address{
		ObjectMeta: metav1.ObjectMeta{Name: address, UID: types.UID("a-" + address), Generation: 1},
		Spec: v1alpha1.AddressSpec{
			Address: address, Pool: "public", ProxyPool: "edge", Phase: v1alpha1.AddressAllocated,
			Holders: []v1alpha1.Holder{{Namespace: namespace, Name: name, Ports: []string{"TCP/80"}}},
		},
	}
}

func TargetGroup(namespace string, targets ...v1alpha1.Target) *v1alpha1.TargetGroup {
	return &v1alpha1.TargetGroup{
		ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: "nodes-0", UID: types.UID("tg-" + namespace), Generation: 1, Labels: map[string]string{"x": "y"}},
		Spec:       v1alpha1.TargetGroupSpec{Targets: targets},
	}
}

// Tenant returns a Tenant with recovery counters in its status. hub is the number of the latest hub
// restore, and agent is the number of the last one that the agent has recovered from.
func Tenant(name string, hub, agent int64) *v1alpha1.Tenant {
	return &v1alpha1.Tenant{
		ObjectMeta: metav1.ObjectMeta{Name: name, UID: "t", Generation: 1},
		Spec:       v1alpha1.TenantSpec{ShareTargets: true, TargetCIDRs: []string{"10.0.0.0/8"}},
		Status:     v1alpha1.TenantStatus{HubEpoch: hub, AgentEpoch: agent},
	}
}

// WithPhase returns a copy of a with the given phase and the next generation.
func WithPhase(a *v1alpha1.Address, phase v1alpha1.AddressPhase) *v1alpha1.Address {
	a = a.DeepCopy()
	a.Spec.Phase = phase
	a.Generation++
	return a
}

// OnHosts returns a LoadBalancer and an Address that allocates one port on every proxy host.
func OnHosts(namespace, name string, port int32) (*clusterv1.LoadBalancer, *v1alpha1.Address) {
	l, a := LoadBalancer(namespace, name, fmt.Sprintf("hosts-edge.ipv4.tcp.%d", port))
	l.Spec.Ports[0].Port = port
	a.Spec.Address, a.Spec.Pool, a.Spec.Holders[0].Ports = "0.0.0.0", "hosts", []string{fmt.Sprintf("TCP/%d", port)}
	return l, a
}
