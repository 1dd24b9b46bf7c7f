//go:build long

package providers_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/examples/foo-provider/api"
	"fairlead.dev/fairlead/examples/foo-provider/balancer"
	"fairlead.dev/fairlead/examples/foo-provider/foo"
	"fairlead.dev/fairlead/internal/model/targetstate"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	"fairlead.dev/fairlead/test/framework/testkit"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// newMachine creates a control plane Machine with the Cluster API finalizer and an IP address that
// ends in n.
func (h *hub) newMachine(t *testing.T, namespace, cluster, name string, n byte) *unstructured.Unstructured {
	t.Helper()
	m := &unstructured.Unstructured{Object: map[string]any{"spec": map[string]any{
		"clusterName": cluster, "bootstrap": map[string]any{"dataSecretName": "none"},
		"infrastructureRef": map[string]any{"apiGroup": "infrastructure.cluster.x-k8s.io", "kind": "DevMachine", "name": name},
	}}}
	m.SetAPIVersion("cluster.x-k8s.io/v1beta2")
	m.SetKind("Machine")
	m.SetNamespace(namespace)
	m.SetName(name)
	m.SetLabels(map[string]string{clusterv1.ClusterNameLabel: cluster, targetstate.ControlPlaneLabel: ""})
	m.SetFinalizers([]string{"machine.cluster.x-k8s.io"})
	h.Create(t, m)
	poll.Eventually(t, waitTimeout, "Machine "+name+" to have an address", func(ctx context.Context) error {
		if err := h.API.Get(ctx, client.ObjectKeyFromObject(m), m); err != nil {
			return err
		}
		m.Object["status"] = map[string]any{"addresses": []any{map[string]any{"type": "InternalIP", "address": h.Address(n).String()}}}
		return h.API.Status().Update(ctx, m)
	})
	return m
}

// testMachineHooks checks that a Cluster gets the provider's endpoint, and that a Machine's
// deletion waits until the provider has removed it from the load balancer. No connection may fail,
// even if the manager and the provider restart.
func testMachineHooks(t *testing.T, h *hub, control string, controller *testkit.Process) {
	const name = "behind"
	h.Create(t, kubetest.Namespace(name))
	f := &fooFixture{hub: h, t: t, control: control}
	f.set(balancer.Settings{ApplyDelay: "500ms"})
	t.Cleanup(func() { f.set(balancer.Settings{ApplyDelay: "0s"}) })
	listeners := map[string]net.Listener{"a": serve(t, h.Address(252)), "b": serve(t, h.Address(253))}
	l := newLoadBalancer(name, name, func(s *clusterv1.LoadBalancerSpec) {
		s.ClassName, s.ClusterName, s.Role = name, "prod", clusterv1.RoleControlPlane
		s.Selector.MatchLabels = map[string]string{clusterv1.ClusterNameLabel: "prod"}
	})
	cluster := newCluster(name)
	h.Create(t, cluster, fooTemplate(name), fooClass(name), l)
	kubetest.Wait(t, h.API, cluster, "to have the provider's endpoint, with no Machine yet", func(c *unstructured.Unstructured) error {
		at, _, err := unstructured.NestedMap(c.Object, "spec", "controlPlaneEndpoint")
		if err == nil && (at["host"] == nil || at["port"] != int64(7443)) {
			err = fmt.Errorf("got %v", at)
		}
		return err
	})
	deleted, remaining := h.newMachine(t, name, "prod", "a", 252), h.newMachine(t, name, "prod", "b", 253)
	active := func(names ...string) {
		t.Helper()
		kubetest.Wait(t, h.API, l, fmt.Sprint(names, " to be active"), func(l *clusterv1.LoadBalancer) error {
			if !slices.Equal(l.Status.ActiveTargets, names) {
				return fmt.Errorf("got targets %+v, conditions %+v", l.Status.Targets, l.Status.Conditions)
			}
			return nil
		})
	}
	active("a", "b")
	f.foo = fooLB(name, name)
	waitForState := func(machine, state string) {
		t.Helper()
		kubetest.WaitFast(t, h.API, f.foo, machine+" to be "+state, func(o *api.FooLoadBalancer) error {
			for _, x := range o.Status.Targets {
				if x.Name == machine && x.State == state {
					return nil
				}
			}
			return fmt.Errorf("got targets %+v", o.Status.Targets)
		})
	}
	waitForState("a", "active")
	stop := startTraffic(t, *f.foo.Spec.Endpoint)
	h.Delete(t, deleted)
	killAndRestart(t, h.manager)
	waitForState("a", "removing")
	began := time.Now()
	killAndRestart(t, controller)
	hooked := func(m *unstructured.Unstructured) (bool, error) {
		err := h.API.Get(t.Context(), client.ObjectKeyFromObject(m), m)
		return targetstate.HasHook(m.GetAnnotations(), name), err
	}
	if has, err := hooked(deleted); err != nil || !has {
		t.Errorf("draining Machine has hook = %t, %v; want true", has, err)
	}
	killAndRestart(t, h.manager)
	poll.Every(t, 50*time.Millisecond, waitTimeout, "the hook of Machine a to be removed", func(context.Context) error {
		if has, err := hooked(deleted); err != nil || has {
			return errors.Join(err, fmt.Errorf("got %v", deleted.GetAnnotations()))
		}
		return nil
	})
	if took := time.Since(began); took < foo.Settle {
		t.Errorf("hook removed after %s, want at least %s", took, foo.Settle)
	}
	kubetest.Must(t, listeners["a"].Close())
	active("b")
	kubetest.Update(t, h.API, deleted, func(m *unstructured.Unstructured) { m.SetFinalizers(nil) })
	good, bad := stop()
	if len(bad) > 0 || good == 0 {
		t.Errorf("%d connections were served, and %d lost: %v", good, len(bad), errors.Join(bad...))
	}
	h.Delete(t, l)
	h.WaitDeleted(t, l)
	h.WaitDeleted(t, f.foo)
	if has, err := hooked(remaining); err != nil || has {
		t.Errorf("after deleting the LoadBalancer, Machine b has hook = %t, %v; want false", has, err)
	}
	kubetest.Update(t, h.API, remaining, func(m *unstructured.Unstructured) { m.SetFinalizers(nil) })
}
