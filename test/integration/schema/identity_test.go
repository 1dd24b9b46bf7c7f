package schema_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/config/rbac"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// notFencedYet is part of the error returned if a Proxy's spec.fenced (an order to stop serving) is
// cleared before the proxy has acknowledged it.
const notFencedYet = "has not acknowledged the fence"

// testProxyIdentities checks that a proxy's credentials let it write its own objects, such as its
// Proxy and Lease, but not those of other proxies.
func testProxyIdentities(t *testing.T, h *hub) {
	kubetest.Must(t, rbac.InstallHub(t.Context(), h.config))
	ns := "identities"
	for _, o := range []client.Object{
		kubetest.Namespace(ns),
		&corev1.ServiceAccount{ObjectMeta: metav1.ObjectMeta{Namespace: v1alpha1.ProxyNamespace, Name: "px-a"}},
		&corev1.ServiceAccount{ObjectMeta: metav1.ObjectMeta{Namespace: v1alpha1.ProxyNamespace, Name: "fairlead-manager"}},
	} {
		h.Create(t, o)
	}
	account := func(name string) client.Client {
		path, err := h.ServiceAccountKubeconfig(t.Context(), v1alpha1.ProxyNamespace, name)
		return clientOf(t, path, err)
	}
	user := func(name string) client.Client {
		path, err := h.UserKubeconfig(name, v1alpha1.ProxyGroup)
		return clientOf(t, path, err)
	}
	for identity, c := range map[string]client.Client{"px-a": account("px-a"), "px-c": user(v1alpha1.ProxyUserPrefix + "px-c")} {
		t.Run(identity, func(t *testing.T) {
			// Wait for the admission policy to take effect.
			waitForbidden(t, c, proxyOf("px-b"), "is the identity of proxy "+identity)
			ctx := t.Context()
			px, report, lease := proxyOf(identity), reportOf(ns, identity), leaseOf(identity)
			for _, o := range []client.Object{px, report, lease} {
				if err := c.Create(ctx, o); err != nil {
					t.Errorf("creating its own %T: %v", o, err)
				}
			}
			px.Status.InstanceID = "boot"
			if err := c.Status().Update(ctx, px); err != nil {
				t.Errorf("updating the proxy's status: %v", err)
			}
			others := []client.Object{proxyOf("px-b"), reportOf(ns, "px-b"), leaseOf("px-b")}
			for _, o := range others {
				waitForbidden(t, c, o, "is the identity of proxy "+identity)
				kubetest.Must(t, h.API.Create(ctx, o))
				o.SetLabels(map[string]string{"a": "b"})
				if err := c.Update(ctx, o); !apierrors.IsForbidden(err) {
					t.Errorf("updating another proxy's %T: got %v, want Forbidden", o, err)
				}
			}
			other := proxyOf("px-b")
			kubetest.Must(t, c.Get(ctx, client.ObjectKeyFromObject(other), other))
			other.Status.InstanceID = "mine"
			if err := c.Status().Update(ctx, other); !apierrors.IsForbidden(err) {
				t.Errorf("updating another proxy's status: got %v, want Forbidden", err)
			}
			if err := c.Delete(ctx, reportOf(ns, "px-b")); !apierrors.IsForbidden(err) {
				t.Errorf("deleting another proxy's report: got %v, want Forbidden", err)
			}
			if err := c.Delete(ctx, report); err != nil {
				t.Errorf("deleting its own report: %v", err)
			}
			kubetest.Must(t, h.API.Get(ctx, client.ObjectKeyFromObject(px), px))
			px.Spec.Fenced = &v1alpha1.Fence{By: "test", Reason: "test"}
			kubetest.Must(t, h.API.Update(ctx, px))
			px.Spec.Fenced = nil
			if err := h.API.Update(ctx, px.DeepCopy()); !apierrors.IsInvalid(err) || !strings.Contains(err.Error(), notFencedYet) {
				t.Errorf("removing an unacknowledged fence: got %v, want Invalid", err)
			}
			meta.SetStatusCondition(&px.Status.Conditions, metav1.Condition{Type: "Ready", Status: metav1.ConditionFalse, Reason: "Fenced"})
			kubetest.Must(t, h.API.Status().Update(ctx, px))
			px.Spec.Fenced = nil
			if err := c.Update(ctx, px); !apierrors.IsForbidden(err) {
				t.Errorf("proxy removing its fence: got %v, want Forbidden", err)
			}
			px.Spec.Fenced = &v1alpha1.Fence{By: "test", Reason: "test"}
			px.Spec.Zone = "a"
			if err := c.Update(ctx, px); err != nil {
				t.Errorf("updating the proxy's zone: %v", err)
			}
			// The policy does not apply to administrators.
			for _, o := range append(others, px, lease) {
				if err := h.API.Delete(ctx, o); err != nil {
					t.Error(err)
				}
			}
		})
	}
	waitForbidden(t, user("mallory"), proxyOf("mallory"), "is not a valid proxy user name")
	waitForbidden(t, account("fairlead-manager"), leaseOf("fairlead-manager"), "cannot be named fairlead-manager")
}

func clientOf(t *testing.T, kubeconfig string, err error) client.Client {
	t.Helper()
	kubetest.Must(t, err)
	return kubetest.Client(t, kubetest.Config(t, kubeconfig))
}

// waitForbidden retries a dry-run create until it fails with a Forbidden error that contains want.
func waitForbidden(t *testing.T, c client.Client, o client.Object, want string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	err := poll.Until(ctx, 50*time.Millisecond, fmt.Sprintf("%T %s to be rejected", o, o.GetName()), func(ctx context.Context) error {
		err := c.Create(ctx, o.DeepCopyObject().(client.Object), client.DryRunAll)
		if !apierrors.IsForbidden(err) || !strings.Contains(err.Error(), want) {
			return fmt.Errorf("got %w, want the admission policy's Forbidden error", err)
		}
		return nil
	})
	if err != nil {
		t.Error(err)
	}
}

func proxyOf(name string) *v1alpha1.Proxy {
	return &v1alpha1.Proxy{ObjectMeta: metav1.ObjectMeta{Name: name}, Spec: v1alpha1.ProxySpec{Pool: "edge"}}
}

func reportOf(namespace, name string) *v1alpha1.ProxyReport {
	return &v1alpha1.ProxyReport{ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: name}, InstanceID: "boot"}
}

func leaseOf(name string) *coordinationv1.Lease {
	return &coordinationv1.Lease{ObjectMeta: metav1.ObjectMeta{Namespace: v1alpha1.SystemNamespace, Name: name}}
}
