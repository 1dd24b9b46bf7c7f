package agent_test

import (
	"context"
	"fmt"
	"slices"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/test/framework/testkit"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

func TestPodTargetLifecycle(t *testing.T) {
	w := newTestEnv(t)
	waitForGroups := func(sizes ...int) []v1alpha1.TargetGroup {
		t.Helper()
		var list v1alpha1.TargetGroupList
		w.eventually(fmt.Sprint("Pod TargetGroups of sizes ", sizes), func(ctx context.Context) error {
			if err := w.hub.api.List(ctx, &list, client.InNamespace(w.hubNamespace), client.HasLabels{v1alpha1.LabelPods}); err != nil {
				return err
			}
			if !slices.EqualFunc(list.Items, sizes, func(g v1alpha1.TargetGroup, n int) bool { return len(g.Spec.Targets) == n }) {
				return fmt.Errorf("the %d groups do not match", len(list.Items))
			}
			return nil
		})
		return list.Items
	}
	setAccepted := func(groups []v1alpha1.TargetGroup, status metav1.ConditionStatus, reason string) {
		for _, g := range groups {
			meta.SetStatusCondition(&g.Status.Conditions, metav1.Condition{Type: v1alpha1.ConditionAccepted, Status: status, Reason: reason})
			w.must(w.hub.api.Status().Update(t.Context(), &g))
		}
	}
	nodePort := w.create("web").Spec.Ports[0].NodePort
	w.waitForReason("web", clusterv1.ReasonProgrammed)
	first, err := w.loadBalancer(t.Context(), "web")
	w.must(err)
	waitForPort := func(port int32) {
		t.Helper()
		w.waitForLoadBalancer("web", fmt.Sprint("keeps its UID and targets port ", port), func(l *clusterv1.LoadBalancer) error {
			if l.UID != first.UID || l.Spec.Ports[0].TargetPort != port {
				return fmt.Errorf("got UID %s and ports %+v", l.UID, l.Spec.Ports)
			}
			return nil
		})
	}
	tally := w.countWrites()
	expectHubWrites := func(want ...string) {
		t.Helper()
		var got []testkit.Write
		w.eventually(fmt.Sprint("writes to ", want), func(context.Context) error {
			got = slices.DeleteFunc(append(got, tally.writes()...), func(x testkit.Write) bool {
				return x.Name == w.nodeGroup() || x.Resource != "targetgroups" && x.Resource != "loadbalancers"
			})
			if !slices.EqualFunc(got, want, func(x testkit.Write, resource string) bool { return x.Resource == resource }) {
				return fmt.Errorf("got:%s", formatWrites(got))
			}
			return nil
		})
	}
	slice := &discoveryv1.EndpointSlice{
		ObjectMeta:  metav1.ObjectMeta{Namespace: w.namespace, Name: "web", Labels: map[string]string{discoveryv1.LabelServiceName: "web"}},
		AddressType: discoveryv1.AddressTypeIPv4,
		Ports:       []discoveryv1.EndpointPort{{Name: ptr.To("http"), Port: ptr.To[int32](8080)}},
	}
	for i := range 101 {
		slice.Endpoints = append(slice.Endpoints, discoveryv1.Endpoint{Addresses: []string{fmt.Sprintf("10.244.0.%d", 100+i)}})
	}
	w.must(w.tenant.api.Create(t.Context(), slice))

	// When the Service switches to Pod targets, the agent writes the TargetGroups before the
	// LoadBalancer. Restarting the agent ensures that it has seen the EndpointSlice.
	w.stop()
	w.updateTenant(func(tenant *v1alpha1.Tenant) { tenant.Spec.TargetType = v1alpha1.TargetTypePod })
	w.start()
	setAccepted(waitForGroups(100, 1), metav1.ConditionTrue, "Accepted")
	waitForPort(8080)
	expectHubWrites("targetgroups", "targetgroups", "loadbalancers")

	// A change to one Pod causes exactly one write to the hub.
	slice.Endpoints[0].Conditions.Ready = ptr.To(false)
	w.must(w.tenant.api.Update(t.Context(), slice))
	waitForGroups(99, 1)
	expectHubWrites("targetgroups")

	w.updateTenant(func(tenant *v1alpha1.Tenant) { tenant.Spec.TargetType = v1alpha1.TargetTypeNodePort })
	waitForPort(nodePort)
	waitForGroups()

	// If the hub rejects the Pod targets, the Service reports the rejection and traffic still goes to
	// its node ports. Changes to the Service's source ranges must still apply.
	w.patch("web", `{"metadata":{"annotations":{"fairlead.dev/target-type":"Pod"}}}`)
	setAccepted(waitForGroups(100), metav1.ConditionFalse, clusterv1.ReasonTargetNotAllowed)
	w.waitForReason("web", clusterv1.ReasonTargetNotAllowed)
	w.patch("web", `{"spec":{"loadBalancerSourceRanges":["192.0.2.0/24"]}}`)
	w.waitForLoadBalancer("web", "is restricted", func(l *clusterv1.LoadBalancer) error {
		if len(l.Spec.SourceRanges) != 1 {
			return fmt.Errorf("got source ranges %v", l.Spec.SourceRanges)
		}
		return nil
	})
	waitForPort(nodePort)

	// The agent cleans up a Service that was deleted while it was down.
	w.stop()
	w.delete("web")
	w.start()
	w.waitForDeleted("web")
	waitForGroups()
}

func TestLocalServiceFollowsEndpointSlices(t *testing.T) {
	w := newTestEnv(t)
	w.create("web")
	w.patch("web", `{"spec":{"externalTrafficPolicy":"Local"}}`)
	waitForNodes := func(want string) (generation int64) {
		t.Helper()
		w.waitForLoadBalancer("web", "lists the Nodes "+want, func(l *clusterv1.LoadBalancer) error {
			if got := l.Annotations["fairlead.dev/ready-targets"]; got != want {
				return fmt.Errorf("got %q", got)
			}
			generation = l.Generation
			return nil
		})
		return generation
	}
	slice := &discoveryv1.EndpointSlice{
		ObjectMeta:  metav1.ObjectMeta{Namespace: w.namespace, Name: "web", Labels: map[string]string{discoveryv1.LabelServiceName: "web"}},
		AddressType: discoveryv1.AddressTypeIPv4,
	}
	for i, node := range []string{"node-3", "node-1", "node-3"} {
		slice.Endpoints = append(slice.Endpoints, discoveryv1.Endpoint{Addresses: []string{fmt.Sprintf("10.244.0.%d", 1+i)}, NodeName: &node})
	}
	w.must(w.tenant.api.Create(t.Context(), slice))
	before := waitForNodes("node-1,node-3")
	slice.Endpoints[1].Conditions.Ready = ptr.To(false)
	w.must(w.tenant.api.Update(t.Context(), slice))
	if after := waitForNodes("node-3"); after != before {
		t.Errorf("a Pod change raised the generation from %d to %d, which invalidates the conditions", before, after)
	}
}
