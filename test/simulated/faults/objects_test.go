//go:build long

package faults

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/test/framework/fleet"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	"fairlead.dev/fairlead/test/framework/traffic"
	appsv1 "k8s.io/api/apps/v1"
	v1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const (
	namespace = "default"
	webPort   = fleet.WebPort
)

// serveWeb applies the web example to each tenant and waits until it responds through each proxy.
func (w *fixture) serveWeb(t *testing.T) {
	t.Helper()
	for _, tenant := range w.Tenants {
		kubetest.Must(t, w.ApplyExample(t.Context(), tenant.Cluster, "web.yaml"))
	}
	for _, tenant := range w.Tenants {
		poll.Eventually(t, waitTimeout, "the Pods of "+tenant.Name(), func(ctx context.Context) error {
			d := &appsv1.Deployment{}
			if err := tenant.API.Get(ctx, client.ObjectKey{Namespace: namespace, Name: "web"}, d); err != nil {
				return err
			}
			if d.Status.ReadyReplicas != 3 {
				return fmt.Errorf("got %d ready replicas, want 3", d.Status.ReadyReplicas)
			}
			return nil
		})
		a := waitForAddress(t, tenant, "web")
		w.web = append(w.web, a)
		waitForResponses(t, tenant, a, w.allProxies()...)
	}
}

// createService creates a Service. It waits for a terminating Service of the same name to
// disappear.
func createService(t *testing.T, tenant *fleet.Tenant, name, class string) {
	t.Helper()
	poll.Eventually(t, waitTimeout, fmt.Sprintf("%s's Service %s to be created", tenant.Name(), name), func(ctx context.Context) error {
		old := &v1.Service{}
		err := tenant.API.Create(ctx, fleet.WebService(name, class))
		if !apierrors.IsAlreadyExists(err) {
			kubetest.Must(t, err)
			return nil
		}
		if err := tenant.API.Get(ctx, client.ObjectKey{Namespace: namespace, Name: name}, old); err == nil && old.DeletionTimestamp == nil {
			t.Fatalf("%s's Service %s already exists", tenant.Name(), name)
		}
		return err
	})
}

func deleteService(t *testing.T, tenant *fleet.Tenant, name string) {
	t.Helper()
	kubetest.Must(t, tenant.API.Delete(t.Context(), &v1.Service{ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: name}}))
}

// changeToNodePort changes a Service's type to NodePort. That releases its address but keeps its
// node ports open for proxies with stale configuration.
func changeToNodePort(t *testing.T, tenant *fleet.Tenant, name string) {
	t.Helper()
	kubetest.Must(t, tenant.API.Patch(t.Context(), &v1.Service{ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: name}},
		client.RawPatch(types.MergePatchType, []byte(`{"spec":{"type":"NodePort","loadBalancerClass":null}}`))))
}

func waitForAddress(t *testing.T, tenant *fleet.Tenant, name string) netip.Addr {
	t.Helper()
	a := netip.Addr{}
	poll.Eventually(t, waitTimeout, fmt.Sprintf("%s's Service %s to get an address", tenant.Name(), name), func(ctx context.Context) (err error) {
		a, err = tenant.ServiceAddress(ctx, name)
		return err
	})
	return a
}

// checkResponds sends one request through each proxy. Every response must come from the tenant's
// Pods.
func checkResponds(ctx context.Context, tenant *fleet.Tenant, a netip.Addr, proxies ...entryPoint) error {
	for _, f := range proxies {
		if _, err := tenant.Request(ctx, f.Route(a, webPort), v1.ProtocolTCP, "web"); err != nil {
			return err
		}
	}
	return nil
}

func waitForResponses(t *testing.T, tenant *fleet.Tenant, a netip.Addr, proxies ...entryPoint) {
	t.Helper()
	poll.Eventually(t, waitTimeout, fmt.Sprintf("%s to reach the Pods of %s", a, tenant.Name()), func(ctx context.Context) error { return checkResponds(ctx, tenant, a, proxies...) })
}

// checkRefused returns an error unless every proxy refuses connections to the address.
func checkRefused(ctx context.Context, a netip.Addr, proxies ...entryPoint) error {
	for _, f := range proxies {
		route := f.Route(a, webPort)
		if _, err := route.Request(ctx, "/"); traffic.KindOf(err) != traffic.FailureRefused {
			return fmt.Errorf("%s through %s: got %v, want connection refused", a, route.Name, err)
		}
	}
	return nil
}

func waitForRefused(t *testing.T, a netip.Addr, proxies ...entryPoint) {
	t.Helper()
	poll.Eventually(t, waitTimeout, fmt.Sprintf("%s to refuse connections", a), func(ctx context.Context) error { return checkRefused(ctx, a, proxies...) })
}

// annotateNode sets a Node annotation, or removes it if value is nil.
func annotateNode(t *testing.T, tenant *fleet.Tenant, node, annotation string, value any) {
	t.Helper()
	patchNode(t, tenant, node, "annotations", annotation, value)
}

// labelNode sets a Node label, or removes it if value is nil.
func labelNode(t *testing.T, tenant *fleet.Tenant, node, label string, value any) {
	t.Helper()
	patchNode(t, tenant, node, "labels", label, value)
}

func patchNode(t *testing.T, tenant *fleet.Tenant, node, field, key string, value any) {
	t.Helper()
	text, err := json.Marshal(map[string]any{"metadata": map[string]any{field: map[string]any{key: value}}})
	kubetest.Must(t, err)
	kubetest.Must(t, tenant.API.Patch(t.Context(), &v1.Node{ObjectMeta: metav1.ObjectMeta{Name: node}}, client.RawPatch(types.MergePatchType, text)))
}

// isTarget reports whether the node is in the tenant's TargetGroup.
func (w *fixture) isTarget(ctx context.Context, tenant *fleet.Tenant, node string) (bool, error) {
	g, err := w.NodesGroup(ctx, tenant)
	return slices.ContainsFunc(g.Spec.Targets, func(x v1alpha1.Target) bool { return x.Name == node }), err
}

// waitForTargetState waits until the TargetGroup reports the given state and message for a node.
func (w *fixture) waitForTargetState(t *testing.T, tenant *fleet.Tenant, node, state, message string) {
	t.Helper()
	poll.Every(t, pollInterval, waitTimeout, fmt.Sprintf("%s of %s to be %q: %s", node, tenant.Name(), state, message), func(ctx context.Context) error {
		return w.CheckTarget(ctx, tenant, node, state, message)
	})
}

// fence takes a proxy out of service by setting spec.fenced. An empty reason clears the field.
func (w *fixture) fence(t *testing.T, proxy, reason string) {
	t.Helper()
	kubetest.Must(t, w.tryFence(t, proxy, reason))
}

func (w *fixture) tryFence(t *testing.T, proxy, reason string) error {
	patch := `{"spec":{"fenced":null}}`
	if reason != "" {
		patch = fmt.Sprintf(`{"spec":{"fenced":{"by":"test","reason":%q}}}`, reason)
	}
	return w.Hub.API.Patch(t.Context(), &v1alpha1.Proxy{ObjectMeta: metav1.ObjectMeta{Name: proxy}}, client.RawPatch(types.MergePatchType, []byte(patch)))
}

func (w *fixture) waitForProxyReason(t *testing.T, proxy, reason string) {
	t.Helper()
	poll.Eventually(t, waitTimeout, proxy+" to be "+reason, func(ctx context.Context) error {
		p := &v1alpha1.Proxy{}
		if err := w.Hub.API.Get(ctx, client.ObjectKey{Name: proxy}, p); err != nil {
			return err
		}
		c := meta.FindStatusCondition(p.Status.Conditions, v1alpha1.ConditionReady)
		if c == nil || c.Reason != reason {
			return fmt.Errorf("unexpected condition %v", c)
		}
		return nil
	})
}

func (w *fixture) checkProgrammed(ctx context.Context) error {
	list := &clusterv1.LoadBalancerList{}
	if err := w.Hub.API.List(ctx, list); err != nil {
		return err
	}
	if len(list.Items) == 0 {
		return errors.New("there is no LoadBalancer")
	}
	for i := range list.Items {
		l := &list.Items[i]
		if !meta.IsStatusConditionTrue(l.Status.Conditions, clusterv1.ConditionProgrammed) {
			return fmt.Errorf("LoadBalancer %s/%s is not Programmed: %v", l.Namespace, l.Name, meta.FindStatusCondition(l.Status.Conditions, clusterv1.ConditionProgrammed))
		}
	}
	return nil
}

// checkNotFound takes the results of a Get and returns nil only if the object does not exist.
func checkNotFound[T client.Object](o T, err error) error {
	switch {
	case apierrors.IsNotFound(err):
		return nil
	case err != nil:
		return err
	}
	return fmt.Errorf("%s still exists", o.GetName())
}
