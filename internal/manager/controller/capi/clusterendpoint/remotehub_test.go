package clusterendpoint

import (
	"context"
	"strings"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"k8s.io/apimachinery/pkg/api/meta"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/interceptor"
)

// fakeHub is a RemoteHub that returns a fixed result and counts calls.
type fakeHub struct {
	reason string
	calls  int
}

func (h *fakeHub) VerifyStatus(context.Context, *clusterv1.LoadBalancer) string {
	h.calls++
	return h.reason
}

// A LoadBalancer's address becomes the Cluster's endpoint only after the remote hub confirms that
// address. Restoring the Cluster's previous endpoint needs no confirmation.
func TestRemoteHubConfirmsNewEndpoint(t *testing.T) {
	r, cl := newTestReconciler(t, interceptor.Funcs{}, clusterWith("", 0, withLBName), newLoadBalancer(lbName, programmed))
	hub := &fakeHub{reason: "the hub is unreachable"}
	r.RemoteHub = hub
	if requeue := settle(t, r).RequeueAfter; requeue != hubRetryInterval {
		t.Errorf("RequeueAfter = %s, want the hub retry interval", requeue)
	}
	if got := summarize(t, cl)[0]; got != "Cluster -" {
		t.Error(got)
	}
	l := &clusterv1.LoadBalancer{}
	if err := cl.Get(t.Context(), client.ObjectKey{Namespace: key.Namespace, Name: lbName}, l); err != nil {
		t.Fatal(err)
	}
	if c := meta.FindStatusCondition(l.Status.Conditions, clusterv1.ConditionEndpointPublished); c == nil || c.Reason != clusterv1.ReasonPending || !strings.Contains(c.Message, "the hub is unreachable") {
		t.Errorf("%+v", c)
	}
	hub.reason = ""
	settle(t, r)
	if got := summarize(t, cl)[0]; got != "Cluster 192.0.2.7:6443" {
		t.Error(got)
	}
	hub.reason, hub.calls = "the hub was replaced", 0
	c := clusterWith("", 0)
	if err := cl.Get(t.Context(), key, c); err != nil {
		t.Fatal(err)
	}
	delete(c.Object["spec"].(map[string]any), "controlPlaneEndpoint")
	if err := cl.Update(t.Context(), c); err != nil {
		t.Fatal(err)
	}
	settle(t, r)
	if got := summarize(t, cl)[0]; got != "Cluster 192.0.2.7:6443" || hub.calls > 0 {
		t.Errorf("got %s after %d hub queries, want the restored endpoint and no queries", got, hub.calls)
	}
}
