//go:build long

package capi_test

import (
	"context"
	"slices"
	"strings"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	capiv1 "sigs.k8s.io/cluster-api/api/core/v1beta2"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// defaultDrainTimeout limits how long a client's open watch delays the deletion of the Machine that
// serves it.
const defaultDrainTimeout = 2 * time.Second

// hookedLoadBalancer returns a control plane LoadBalancer that blocks each Machine's deletion until
// the Machine is drained. maxWait exceeds the test timeouts, so a stuck drain fails the test.
func hookedLoadBalancer(namespace string) *clusterv1.LoadBalancer {
	return &clusterv1.LoadBalancer{
		ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: clusterName},
		Spec: clusterv1.LoadBalancerSpec{
			ClassName: namespace, ClusterName: clusterName, Role: clusterv1.RoleControlPlane,
			TargetKind:   &clusterv1.KindReference{APIGroup: capiv1.GroupVersion.Group, Kind: "Machine"},
			Ports:        []clusterv1.Port{{Port: apiServerPort, Protocol: clusterv1.ProtocolTCP}},
			DrainTimeout: &metav1.Duration{Duration: defaultDrainTimeout},
			MachineHooks: &clusterv1.MachineHooks{Type: clusterv1.HookPreDrain, MaxWait: &metav1.Duration{Duration: 4 * machineTimeout}},
		},
	}
}

// readiness returns an API server health check for LoadBalancers without the control plane role. It
// detects a hung server within 3 s.
func readiness() *clusterv1.HealthCheck {
	return &clusterv1.HealthCheck{
		Type: clusterv1.HealthCheckHTTPS, Path: "/readyz",
		Interval: &metav1.Duration{Duration: time.Second}, Timeout: &metav1.Duration{Duration: time.Second},
	}
}

// manualLoadBalancer returns a LoadBalancer that selects the TargetGroup maintained by
// writeTargets.
func manualLoadBalancer(namespace string, p dataPlane) *clusterv1.LoadBalancer {
	return &clusterv1.LoadBalancer{
		ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: clusterName},
		Spec: clusterv1.LoadBalancerSpec{
			ClassName:   p.name,
			Ports:       []clusterv1.Port{{Port: apiServerPort, Protocol: clusterv1.ProtocolTCP}},
			HealthCheck: readiness(),
			Selector:    &metav1.LabelSelector{MatchLabels: map[string]string{v1alpha1.LabelLoadBalancerName: clusterName}},
		},
	}
}

// writeTargets mimics a controller without deletion hooks. Each Machine is a target from the time
// it has an address until its object is gone.
func (h *hub) writeTargets(ctx context.Context, namespace string, machines []capiv1.Machine) error {
	targets := []v1alpha1.Target{}
	for _, m := range machines {
		for _, a := range m.Status.Addresses {
			if a.Type == capiv1.MachineInternalIP {
				targets = append(targets, v1alpha1.Target{Name: m.Name, UID: string(m.UID), Addresses: []string{a.Address}})
			}
		}
	}
	slices.SortFunc(targets, func(a, b v1alpha1.Target) int { return strings.Compare(a.Name, b.Name) })
	group := &v1alpha1.TargetGroup{ObjectMeta: metav1.ObjectMeta{
		Namespace: namespace, Name: clusterName + "-0", Labels: map[string]string{v1alpha1.LabelLoadBalancerName: clusterName},
	}}
	if err := h.API.Get(ctx, client.ObjectKeyFromObject(group), group); client.IgnoreNotFound(err) != nil {
		return err
	} else if err != nil {
		group.Spec.Targets = targets
		return h.API.Create(ctx, group)
	}
	if equality.Semantic.DeepEqual(group.Spec.Targets, targets) {
		return nil
	}
	group.Spec.Targets = targets
	return h.API.Update(ctx, group)
}
