package manager_test

import (
	"fmt"
	"slices"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/app"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

func checkDeletionBlocked(conditions []metav1.Condition, words string) error {
	if err := checkCondition(conditions, "DeletionBlocked=True/InUse"); err != nil {
		return err
	}
	if c := meta.FindStatusCondition(conditions, v1alpha1.ConditionDeletionBlocked); !strings.Contains(c.Message, words) {
		return fmt.Errorf("got message %q, want it to contain %q", c.Message, words)
	}
	return nil
}

// testDeletionBlocked checks that a deleted class, pool or Tenant keeps working and reports
// DeletionBlocked while it is in use.
func testDeletionBlocked(h *hub) {
	h.startManager(app.LeaderElection{})
	h.setup("203.0.113.240/29")
	p := h.startFakeProxy("1")
	p.catchUp()
	web, api := h.createLoadBalancer("web", 80), h.createLoadBalancer("api", 80)
	shared := &v1alpha1.Route{ObjectMeta: metav1.ObjectMeta{Namespace: h.name, Name: "shop"}, Spec: v1alpha1.RouteSpec{ClassName: "shared"}}
	h.Create(h.t, shared)
	h.waitFor(web, "AddressAllocated=True")
	h.waitFor(api, "AddressAllocated=True")
	p.catchUp()
	h.waitFor(web, "Ready=True")

	class, pool, tn := h.newClass(), h.newPool(), &v1alpha1.Tenant{ObjectMeta: metav1.ObjectMeta{Name: h.name}}
	// Wait for the first reconcile to add the finalizers.
	kubetest.Wait(h.t, h.API, class, "finalizer added", func(c *v1alpha1.LoadBalancerClass) error { return checkInUseFinalizer(c.Finalizers) })
	kubetest.Wait(h.t, h.API, pool, "finalizer added", func(p *v1alpha1.AddressPool) error { return checkInUseFinalizer(p.Finalizers) })
	for _, o := range []client.Object{class, pool, tn} {
		h.waitForProtection(o, true)
		h.deleteInUse(o)
	}
	kubetest.Wait(h.t, h.API, class, "deletion blocked", func(c *v1alpha1.LoadBalancerClass) error {
		return checkDeletionBlocked(c.Status.Conditions, "this class is still in use: in-use/api, in-use/web.")
	})
	kubetest.Wait(h.t, h.API, pool, "deletion blocked", func(p *v1alpha1.AddressPool) error {
		if err := checkCondition(p.Status.Conditions, "Ready=False/Deleting"); err != nil {
			return err
		}
		return checkDeletionBlocked(p.Status.Conditions, "(allocated: 2, releasing: 0)")
	})
	kubetest.Wait(h.t, h.API, tn, "deletion blocked", func(t *v1alpha1.Tenant) error {
		return checkDeletionBlocked(t.Status.Conditions, "the Tenant still has LoadBalancers: api, web.")
	})
	h.waitFor(web, "Ready=True")
	// A pool that is being deleted allocates no new addresses.
	late := h.createLoadBalancer("late", 80)
	h.waitFor(late, "AddressAllocated=False")
	if c := meta.FindStatusCondition(late.Status.Conditions, "AddressAllocated"); !strings.Contains(c.Message, "is being deleted") {
		h.t.Errorf("got %q", c.Message)
	}
	h.Delete(h.t, late)
	h.WaitDeleted(h.t, late)

	h.Delete(h.t, api)
	h.WaitDeleted(h.t, api)
	kubetest.Wait(h.t, h.API, class, "deletion blocked only by web", func(c *v1alpha1.LoadBalancerClass) error {
		return checkDeletionBlocked(c.Status.Conditions, "this class is still in use: in-use/web.")
	})
	h.Delete(h.t, web)
	h.WaitDeleted(h.t, web)
	h.WaitDeleted(h.t, class)
	p.catchUp()
	h.WaitDeleted(h.t, pool)
	kubetest.Wait(h.t, h.API, tn, "deletion blocked by a Route", func(t *v1alpha1.Tenant) error {
		return checkDeletionBlocked(t.Status.Conditions, "the Tenant still has Routes: shop.")
	})
	h.Delete(h.t, shared)
	h.WaitDeleted(h.t, tn)
}

func checkInUseFinalizer(finalizers []string) error {
	if !slices.Contains(finalizers, v1alpha1.FinalizerInUse) {
		return fmt.Errorf("finalizers %q", finalizers)
	}
	return nil
}

// testProtectionFollowsUse checks that the hub refuses to delete a class, a pool and a Tenant only while they are in use.
func testProtectionFollowsUse(h *hub) {
	h.startManager(app.LeaderElection{})
	h.setup("203.0.113.232/29")
	h.startFakeProxy("1").run()
	class, pool, tn := h.newClass(), h.newPool(), &v1alpha1.Tenant{ObjectMeta: metav1.ObjectMeta{Name: h.name}}
	route := &v1alpha1.Route{ObjectMeta: metav1.ObjectMeta{Namespace: h.name, Name: "shop"}, Spec: v1alpha1.RouteSpec{ClassName: h.name}}

	for user, protected := range map[client.Object][]client.Object{h.newLoadBalancer("web", 80): {class, pool, tn}, route: {class, tn}} {
		h.Create(h.t, user)
		for _, o := range protected {
			h.waitForProtection(o, true)
		}
		h.Delete(h.t, user)
		for _, o := range protected {
			h.waitForProtection(o, false)
		}
	}
}

func (h *hub) waitForProtection(o client.Object, want bool) {
	h.t.Helper()
	poll.Eventually(h.t, waitTimeout, fmt.Sprintf("the protection of the %T to be %t", o, want), func(ctx ctx) error {
		err := h.API.Delete(ctx, o, client.DryRunAll)
		if want && !apierrors.IsForbidden(err) {
			return fmt.Errorf("got %w, want Forbidden", err)
		}
		if want {
			return nil
		}
		return err
	})
}

func (h *hub) deleteInUse(o client.Object) {
	h.t.Helper()
	kubetest.Must(h.t, kubetest.DeleteInUse(h.t.Context(), h.API, o))
}
