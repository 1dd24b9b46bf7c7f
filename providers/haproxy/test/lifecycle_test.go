//go:build long

package test

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/providers/haproxy/api"
	"fairlead.dev/fairlead/sdk/contract"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/testkit"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// lifecycle follows one LoadBalancer of the example class, whose pool has a single address.
type lifecycle struct {
	*appliance
	hub    *kubetest.Cluster
	at     netip.AddrPort
	lb     *clusterv1.LoadBalancer
	group  *v1alpha1.TargetGroup
	object *api.HAProxyLoadBalancer
}

func startLifecycle(t *testing.T, binary string) *lifecycle {
	hub := kubetest.StartHub(t, testkit.Options{Name: "hub"})
	installProvider(t, hub)
	l := &lifecycle{
		appliance: startAppliance(t, hub, binary),
		hub:       hub,
		at:        netip.AddrPortFrom(hub.Address(101), 7443),
		lb:        newLoadBalancer("web"),
		group:     &v1alpha1.TargetGroup{ObjectMeta: objectMeta("web")},
		object:    &api.HAProxyLoadBalancer{ObjectMeta: objectMeta("web")},
	}

	hub.StartManager(t, "--leader-elect=false")
	kubetest.StartProcess(t, testkit.Command{Name: "controller", Path: binary, Args: []string{
		"controller",
		"--resync-period=1s",
		"--cert-dir", l.clientTLS,
		"--kubeconfig", hub.KubeconfigFor(t, systemNamespace, "fairlead-haproxy"),
	}})

	example := strings.NewReplacer("192.0.2.64/27", l.at.Addr().String()+"/32", "https://haproxy.example.com:5557", l.url)
	apply(t, hub, example.Replace(readFile(t, "../examples/class.yaml")))
	return l
}

func objectMeta(name string) metav1.ObjectMeta {
	return metav1.ObjectMeta{Namespace: "default", Name: name}
}

func newLoadBalancer(name string) *clusterv1.LoadBalancer {
	return &clusterv1.LoadBalancer{
		ObjectMeta: objectMeta(name),
		Spec: clusterv1.LoadBalancerSpec{
			ClassName:    "haproxy",
			Selector:     &metav1.LabelSelector{MatchLabels: map[string]string{"app": "web"}},
			Ports:        []clusterv1.Port{{Name: "first", Port: 7443, TargetPort: targetPort}},
			DrainTimeout: &metav1.Duration{Duration: time.Hour},
		},
	}
}

func newTarget(address string) v1alpha1.Target {
	return v1alpha1.Target{Name: address, UID: address, Addresses: []string{address}}
}

func (l *lifecycle) addPort(t *testing.T, port uint16) netip.AddrPort {
	t.Helper()
	kubetest.Update(t, l.hub.API, l.lb, func(lb *clusterv1.LoadBalancer) {
		lb.Spec.Ports = append(lb.Spec.Ports, clusterv1.Port{Name: fmt.Sprint("port-", port), Port: int32(port), TargetPort: targetPort})
	})
	return netip.AddrPortFrom(l.at.Addr(), port)
}

// waitForCondition waits until a condition of a LoadBalancer has the status and contains the text.
func (l *lifecycle) waitForCondition(t *testing.T, lb *clusterv1.LoadBalancer, kind string, status metav1.ConditionStatus, text string) {
	t.Helper()
	kubetest.Wait(t, l.hub.API, lb, fmt.Sprintf("%s=%s with %q", kind, status, text), func(lb *clusterv1.LoadBalancer) error {
		c := meta.FindStatusCondition(lb.Status.Conditions, kind)
		if c == nil || c.Status != status || !strings.Contains(c.Message, text) {
			return fmt.Errorf("got %+v", lb.Status.Conditions)
		}
		return nil
	})
}

func (l *lifecycle) waitForState(t *testing.T, target, state string) {
	t.Helper()
	kubetest.Wait(t, l.hub.API, l.object, target+" to be "+state, func(o *api.HAProxyLoadBalancer) error {
		if !slices.ContainsFunc(o.Status.Targets, func(s clusterv1.TargetStatus) bool { return s.Name == target && s.State == state }) {
			return fmt.Errorf("got %+v", o.Status)
		}
		return nil
	})
}

func (l *lifecycle) checkCreation(t *testing.T) {
	l.group.Labels = map[string]string{"app": "web"}
	l.group.Spec.Targets = []v1alpha1.Target{newTarget(l.targets[0])}
	l.hub.Create(t, l.group, l.lb)

	l.waitForCondition(t, l.lb, clusterv1.ConditionProgrammed, metav1.ConditionTrue, "")
	if got := l.lb.Status.Addresses; len(got) != 1 || got[0].Value != l.at.Addr().String() {
		t.Fatalf("status.addresses = %+v, want the pool's address %s", got, l.at.Addr())
	}
	l.waitForState(t, l.targets[0], contract.StateActive)
}
