package manager_test

import (
	"fmt"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/app"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	coordinationv1 "k8s.io/api/coordination/v1"
	eventsv1 "k8s.io/api/events/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// testEpochs checks the two counters (epochs) with which a Tenant tracks hub restores. The hub's
// counter increases when a proxy detects a restore. The agent's counter catches up when the agent
// has synced its objects again, or after a timeout.
func testEpochs(h *hub) {
	h.startManager(app.LeaderElection{})
	h.setup("192.0.2.192/30")
	other := &v1alpha1.Tenant{ObjectMeta: metav1.ObjectMeta{Name: h.name + "-other"}}
	h.Create(h.t, other)
	tenant := &v1alpha1.Tenant{ObjectMeta: metav1.ObjectMeta{Name: h.name}}
	p := h.startFakeProxy("1")
	p.epoch = 41 // The epoch counts hub restores. Use a higher count than any other scenario reaches.
	p.catchUp()
	lease := &coordinationv1.Lease{ObjectMeta: metav1.ObjectMeta{Namespace: h.name, Name: v1alpha1.AgentLease, Annotations: map[string]string{v1alpha1.AnnotationClusterUID: "c"}}}
	renew := func(epoch string) {
		lease.Annotations[v1alpha1.AnnotationEpoch] = epoch
		lease.Spec.RenewTime = &metav1.MicroTime{Time: time.Now()}
	}
	renew("0")
	h.Create(h.t, lease)

	is := func(hub, agent int64) func(*v1alpha1.Tenant) error {
		return func(t *v1alpha1.Tenant) error {
			if t.Status.HubEpoch != hub || t.Status.AgentEpoch != agent {
				return fmt.Errorf("hub %d, agent %d", t.Status.HubEpoch, t.Status.AgentEpoch)
			}
			return nil
		}
	}
	held := func(t *v1alpha1.Tenant) error {
		until, err := time.Parse(time.RFC3339, t.Annotations[v1alpha1.AnnotationRetainUntil])
		if left := time.Until(until); err != nil || left < 23*time.Hour || left > 25*time.Hour {
			return fmt.Errorf("retain-until = %q, want about 24h from now", t.Annotations[v1alpha1.AnnotationRetainUntil])
		}
		return nil
	}
	p.hubChangedReason = v1alpha1.ReasonHubRestored
	p.catchUp()
	kubetest.Wait(h.t, h.API, tenant, "hub epoch updated", is(42, 0))
	kubetest.Wait(h.t, h.API, other, "hub epoch updated", is(42, 0))
	kubetest.Wait(h.t, h.API, tenant, "retention period set", held)
	kubetest.Wait(h.t, h.API, other, "retention period set", held)
	late := &v1alpha1.Tenant{ObjectMeta: metav1.ObjectMeta{Name: h.name + "-late"}}
	h.Create(h.t, late)
	kubetest.Wait(h.t, h.API, late, "hub epoch updated", is(42, 0))

	h.update(lease, func(client.Object) { renew("43") }) // The agent reports a higher epoch (number of hub restores) than the hub has recorded.
	h.update(lease, func(client.Object) { renew("42") })
	kubetest.Wait(h.t, h.API, tenant, "resync confirmed", is(42, 42))
	kubetest.Wait(h.t, h.API, tenant, "retention cleared", func(t *v1alpha1.Tenant) error {
		if s := t.Annotations[v1alpha1.AnnotationRetainUntil]; s != "" {
			return fmt.Errorf("retain-until = %s, want none", s)
		}
		return nil
	})
	h.update(other, func(o client.Object) {
		o.GetAnnotations()[v1alpha1.AnnotationRetainUntil] = time.Now().UTC().Format(time.RFC3339)
	})
	kubetest.Wait(h.t, h.API, other, "retention expired", is(42, 42))
	poll.Eventually(h.t, waitTimeout, "an event on the Tenant", func(ctx ctx) error {
		var list eventsv1.EventList
		if err := h.API.List(ctx, &list); err != nil {
			return err
		}
		for _, e := range list.Items {
			if e.Regarding.Kind == "Tenant" && e.Regarding.Name == other.Name && e.Reason == v1alpha1.ReasonAgentLeaseExpired {
				return nil
			}
		}
		return fmt.Errorf("no match among %d events", len(list.Items))
	})

	p.epoch, p.hubChangedReason = 42, ""
	p.catchUp()
	p.hubChangedReason = v1alpha1.ReasonHubRestored
	p.catchUp()
	kubetest.Wait(h.t, h.API, tenant, "hub epoch updated again", is(43, 42))
	p.epoch, p.hubChangedReason = 43, ""
	p.catchUp()
	h.update(lease, func(client.Object) { renew("43") })
	kubetest.Wait(h.t, h.API, tenant, "resync confirmed", is(43, 43))
	h.Delete(h.t, late)
	h.Delete(h.t, other)
}
