package clusterendpoint

import (
	"context"
	"errors"
	"slices"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/interceptor"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

// update reads an object, applies change and writes it back.
func update[T client.Object](t *testing.T, cl client.Client, o T, of client.ObjectKey, change func(T)) {
	t.Helper()
	if err := cl.Get(t.Context(), of, o); err != nil {
		t.Fatal(err)
	}
	change(o)
	if err := cl.Update(t.Context(), o); err != nil {
		t.Fatal(err)
	}
}

func pause(c *unstructured.Unstructured) {
	withLBName(c)
	a := c.GetAnnotations()
	a[clusterv1.PausedAnnotation] = ""
	c.SetAnnotations(a)
}

func unpause(c *unstructured.Unstructured) { withLBName(c) }

func clearEndpoint(c *unstructured.Unstructured) {
	unstructured.RemoveNestedField(c.Object, "spec", "controlPlaneEndpoint")
}

func clearGeneratedStatus(t *testing.T, cl client.Client) {
	t.Helper()
	e := endpointAt(key.Name, key.Name, "")
	if err := cl.Get(t.Context(), key, e); err != nil {
		t.Fatal(err)
	}
	e.Status = clusterv1.ClusterEndpointStatus{}
	if err := cl.Status().Update(t.Context(), e); err != nil {
		t.Fatal(err)
	}
}

func kubeconfig() client.Object {
	return &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Namespace: key.Namespace, Name: key.Name + "-kubeconfig"}}
}

// The Cluster's endpoint is empty and the LoadBalancer's address has changed. If the old address
// was once the Cluster's endpoint, the controller must restore it. Otherwise it must use the new
// address.
func TestOnlyPublishedEndpointIsRestored(t *testing.T) {
	lbRef := client.ObjectKey{Namespace: key.Namespace, Name: lbName}
	withRole := func(l *clusterv1.LoadBalancer) { l.Spec.Role = clusterv1.RoleControlPlane }
	for name, c := range map[string]struct {
		// patchFails makes the first patch of the Cluster fail.
		patchFails bool
		// meanwhile runs before the LoadBalancer's address changes.
		meanwhile func(t *testing.T, r *Reconciler, cl client.Client)
		want      string
	}{
		"never written": {true, nil, "192.0.2.8"},
		"never written, temporarily paused": {true, func(t *testing.T, r *Reconciler, cl client.Client) {
			update(t, cl, clusterWith("", 0), key, pause)
			settle(t, r)
			update(t, cl, clusterWith("", 0), key, unpause)
		}, "192.0.2.8"},
		"never written, Machine exists": {true, func(t *testing.T, _ *Reconciler, cl client.Client) {
			if err := cl.Create(t.Context(), machineOf(key.Name)); err != nil {
				t.Fatal(err)
			}
		}, "192.0.2.8"},
		"never written, temporarily not programmed": {true, func(t *testing.T, r *Reconciler, cl client.Client) {
			l := newLoadBalancer(lbName)
			if err := cl.Get(t.Context(), lbRef, l); err != nil {
				t.Fatal(err)
			}
			l.Status = clusterv1.LoadBalancerStatus{}
			if err := cl.Status().Update(t.Context(), l); err != nil {
				t.Fatal(err)
			}
			settle(t, r)
			checkSummary(t, cl, "Cluster -", lbName+" ControlPlane - Pending")
		}, "192.0.2.8"},
		"written": {false, nil, "192.0.2.7"},
		"written, then cleared while paused": {false, func(t *testing.T, r *Reconciler, cl client.Client) {
			update(t, cl, clusterWith("", 0), key, pause)
			update(t, cl, clusterWith("", 0), key, clearEndpoint)
			settle(t, r)
			update(t, cl, clusterWith("", 0), key, unpause)
		}, "192.0.2.7"},
		"written, then status lost in a move": {false, func(t *testing.T, _ *Reconciler, cl client.Client) {
			clearGeneratedStatus(t, cl)
		}, "192.0.2.7"},
		"written, then crash before the status update": {false, func(t *testing.T, _ *Reconciler, cl client.Client) {
			clearGeneratedStatus(t, cl)
			update(t, cl, newLoadBalancer(lbName), lbRef, func(l *clusterv1.LoadBalancer) { l.Spec.Endpoint = nil })
			if err := cl.Create(t.Context(), kubeconfig()); err != nil {
				t.Fatal(err)
			}
		}, "192.0.2.7"},
	} {
		for where, hub := range map[string]RemoteHub{"local hub": nil, "remote hub": &fakeHub{}} {
			t.Run(name+", "+where, func(t *testing.T) {
				failPatch := c.patchFails
				r, cl := newTestReconciler(t, interceptor.Funcs{Patch: func(ctx context.Context, w client.WithWatch, o client.Object, p client.Patch, opts ...client.PatchOption) error {
					if failPatch && o.GetObjectKind().GroupVersionKind().Kind == "Cluster" {
						return errors.New("rejected")
					}
					return w.Patch(ctx, o, p, opts...)
				}}, clusterWith("", 0, withLBName), newLoadBalancer(lbName, programmed, withRole))
				r.RemoteHub = hub
				if _, err := r.Reconcile(t.Context(), reconcile.Request{NamespacedName: key}); (err != nil) != c.patchFails {
					t.Fatal(err)
				}
				failPatch = false
				if c.meanwhile != nil {
					c.meanwhile(t, r, cl)
				}
				if !c.patchFails {
					update(t, cl, clusterWith("", 0), key, clearEndpoint)
				}
				l := newLoadBalancer(lbName)
				if err := cl.Get(t.Context(), lbRef, l); err != nil {
					t.Fatal(err)
				}
				l.Status.Addresses = nil
				onAddress("192.0.2.8")(l)
				programmed(l)
				if err := cl.Status().Update(t.Context(), l); err != nil {
					t.Fatal(err)
				}
				settle(t, r)
				if got := summarize(t, cl)[:2]; !slices.Equal(got, []string{"Cluster " + c.want + ":6443", "ClusterEndpoint " + c.want + ":6443 from LoadBalancer of LoadBalancer"}) {
					t.Errorf("got %q, want host %s", got, c.want)
				}
			})
		}
	}
}
