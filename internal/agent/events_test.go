package agent_test

import (
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/agent/source/service"
	"fairlead.dev/fairlead/internal/cli/explain"
	"fairlead.dev/fairlead/internal/cli/inspect"
	"fairlead.dev/fairlead/internal/kube/kubeclient"
)

// The explain command shows the agent's events for a Service, even without permission to read
// events in the hub.
func TestExplainShowsServiceEvents(t *testing.T) {
	w := newTestEnv(t)
	w.create("other")
	s := w.create("web")
	w.waitForReason("other", clusterv1.ReasonProgrammed)
	w.waitForReason("web", clusterv1.ReasonProgrammed)
	scheme, err := kubeclient.Scheme()
	w.must(err)
	tenant, err := inspect.NewTenant(w.tenant.RESTConfig(), scheme)
	w.must(err)
	hub, err := inspect.NewHub(w.agentHub, scheme)
	w.must(err)
	o, err := hub.ReadNamespace(t.Context(), w.hubNamespace)
	w.must(err)
	w.must(tenant.ReadService(t.Context(), service.Key(s), o))
	w.must(hub.ReadEvents(t.Context(), inspect.LoadBalancerOf(w.hubNamespace, service.Key(s)), o))
	e := explain.Service(o, w.hubNamespace, service.Key(s))
	if len(e.Events) != 1 || e.Events[0].Reason != clusterv1.ReasonProgrammed || e.Events[0].Name != service.Key(s).String() || e.Events[0].LastSeen.IsZero() {
		t.Errorf("%+v", e.Events)
	}
}
