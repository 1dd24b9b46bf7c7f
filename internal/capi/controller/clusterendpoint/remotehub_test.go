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
type hubSays struct {
	why   string
	asked int
}

func (h *hubSays) Unsure(context.Context, *clusterv1.LoadBalancer) string {
	h.asked++
	return h.why
}

// A new endpoint is only published after the remote hub confirms it. Restoring a Cluster's previous
// endpoint does not need the hub.
func TestAnotherClustersHubIsAsked(t *testing.T) {
	r, here := stage(t, interceptor.Funcs{}, clusterWith("", 0, names), balancer(frontName, served))
	says := &hubSays{why: "the hub is unreachable"}
	r.Elsewhere = says
	if again := rest(t, r).RequeueAfter; again != askAgain {
		t.Errorf("RequeueAfter = %s, want the hub retry interval", again)
	}
	if got := shows(t, here)[0]; got != "Cluster -" {
		t.Error(got)
	}
	l := &clusterv1.LoadBalancer{}
	if err := here.Get(t.Context(), client.ObjectKey{Namespace: key.Namespace, Name: frontName}, l); err != nil {
		t.Fatal(err)
	}
	if c := meta.FindStatusCondition(l.Status.Conditions, clusterv1.ConditionEndpointPublished); c == nil || c.Reason != clusterv1.ReasonPending || !strings.Contains(c.Message, "the hub is unreachable") {
		t.Errorf("%+v", c)
	}
	says.why = ""
	rest(t, r)
	if got := shows(t, here)[0]; got != "Cluster 192.0.2.7:6443" {
		t.Error(got)
	}
	says.why, says.asked = "the hub was replaced", 0
	c := clusterWith("", 0)
	if err := here.Get(t.Context(), key, c); err != nil {
		t.Fatal(err)
	}
	delete(c.Object["spec"].(map[string]any), "controlPlaneEndpoint")
	if err := here.Update(t.Context(), c); err != nil {
		t.Fatal(err)
	}
	rest(t, r)
	if got := shows(t, here)[0]; got != "Cluster 192.0.2.7:6443" || says.asked > 0 {
		t.Errorf("got %s after %d hub queries, want the restored endpoint and no queries", got, says.asked)
	}
}
