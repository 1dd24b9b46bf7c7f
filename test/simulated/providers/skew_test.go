//go:build long

package providers_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/examples/foo-provider/api"
	"fairlead.dev/fairlead/sdk/contract"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	"fairlead.dev/fairlead/test/framework/testkit"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// testNewerSettings sets a field that the provider lacks in each kind that it reads. The manager is stopped, because
// it lacks the field too, and only the provider's behavior is under test.
func testNewerSettings(t *testing.T, h *hub, control string, controller *testkit.Process) {
	operators := h.newFooFixture(t, control, "newer", 230, 0, 231)
	class := fooClass("newer")
	h.Create(t, fooTemplate(class.Name), class)
	operatorsLB := &clusterv1.LoadBalancer{ObjectMeta: metav1.ObjectMeta{Namespace: "newer", Name: "newer"}}
	tenants, tenant, tenantsLB := h.newTenantFixture(t, "newer-tenant", class.Name, 232)

	kubetest.Must(t, h.manager.Kill())
	defer func() { kubetest.Must(t, h.manager.Start()) }()
	kubetest.Must(t, controller.Kill()) // An open watch would keep pruning the field for a few seconds.
	for _, crd := range []string{"loadbalancers.cluster.x-k8s.io", "loadbalancerclasses.fairlead.dev", "targetgroups.fairlead.dev", "tenants.fairlead.dev"} {
		kubetest.AddFutureField(t, h.API, crd)
	}
	for _, o := range []client.Object{operatorsLB, class, operators.group, tenant} {
		h.setFuture(t, o, "true")
		h.setFuture(t, o, "null")
	}
	kubetest.Must(t, controller.Start())

	for _, c := range []struct {
		name    string
		object  client.Object
		fixture *fooFixture
		serves  bool
	}{
		{name: "operator's LoadBalancer", object: operatorsLB, fixture: operators, serves: true},
		{name: "TargetGroup", object: operators.group, fixture: operators},
		{name: "tenant's LoadBalancer", object: tenantsLB, fixture: tenants},
		{name: "Tenant", object: tenant, fixture: tenants},
		{name: "class", object: class, fixture: tenants},
	} {
		t.Log("setting the field in the " + c.name)
		h.setFuture(t, c.object, "true")
		c.fixture.waitForOutcome(metav1.ConditionTrue, contract.ReasonNotSupported, c.serves)
		h.setFuture(t, c.object, "null")
		c.fixture.waitForOutcome(metav1.ConditionFalse, contract.ReasonAsExpected, true)
	}

	t.Log("deleting a target beside a refused TargetGroup")
	refused := &v1alpha1.TargetGroup{ObjectMeta: metav1.ObjectMeta{Namespace: "newer", Name: "refused", Labels: operators.group.Labels}}
	refused.Spec.Targets = []v1alpha1.Target{{Name: "other", UID: "other", Addresses: []string{h.Address(233).String()}}}
	h.Create(t, refused)
	h.setFuture(t, refused, "true")
	operators.waitForOutcome(metav1.ConditionTrue, contract.ReasonNotSupported, true)
	kubetest.Update(t, h.API, operators.group, func(g *v1alpha1.TargetGroup) { g.Spec.Targets = nil })
	operators.waitForOutcome(metav1.ConditionTrue, contract.ReasonNotSupported, false)
}

// newTenantFixture creates a Tenant with a LoadBalancer of a class, whose target's address ends in machine.
func (h *hub) newTenantFixture(t *testing.T, name, class string, machine byte) (*fooFixture, *v1alpha1.Tenant, *clusterv1.LoadBalancer) {
	tenant := &v1alpha1.Tenant{
		ObjectMeta: metav1.ObjectMeta{Name: name},
		Spec:       v1alpha1.TenantSpec{Classes: []string{class}, TargetCIDRs: []string{h.Subnet().String()}},
	}
	h.Create(t, tenant)
	kubetest.Wait(t, h.API, tenant, "ready", func(o *v1alpha1.Tenant) error {
		if o.Status.NamespaceState != v1alpha1.NamespaceClaimed {
			return fmt.Errorf("got the status %+v", o.Status)
		}
		return nil
	})

	in := metav1.ObjectMeta{Namespace: name, Name: name, Labels: map[string]string{"scenario": name}}
	f := &fooFixture{hub: h, t: t, foo: fooLB(name, name), group: &v1alpha1.TargetGroup{ObjectMeta: in}, machines: map[string]net.Listener{}}
	f.add(machine)
	l := newLoadBalancer(name, name, func(s *clusterv1.LoadBalancerSpec) { s.ClassName = class })
	h.Create(t, f.group, l)
	f.waitForState(machine, contract.StateActive)
	return f, tenant, l
}

// setFuture sets spec.future to a JSON value, once the API server accepts that field.
func (h *hub) setFuture(t *testing.T, o client.Object, value string) {
	t.Helper()
	patch := client.RawPatch(types.MergePatchType, fmt.Appendf(nil, `{"spec": {"future": %s}}`, value))
	poll.Eventually(t, waitTimeout, "the API server to accept the field", func(ctx context.Context) error {
		return h.API.Patch(ctx, o, patch, client.FieldValidation("Strict"))
	})
}

// waitForOutcome waits for the provider object's Degraded condition, and until connections work or fail.
func (f *fooFixture) waitForOutcome(degraded metav1.ConditionStatus, reason string, serves bool) {
	f.t.Helper()
	kubetest.Wait(f.t, f.API, f.foo, "reason "+reason, func(o *api.FooLoadBalancer) error {
		c, _, err := dial(*o.Spec.Endpoint)
		if err == nil {
			err = errors.Join(echo(c), c.Close())
		}
		if (err == nil) != serves {
			return fmt.Errorf("got the connection error %v, want it to serve: %t", err, serves)
		}
		return kubetest.CheckCondition(o.Status.Conditions, contract.ConditionDegraded, degraded, reason)
	})
}
