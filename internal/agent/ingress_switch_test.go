package agent_test

import (
	"testing"
	"time"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

func TestIngressWaitsBeforeSwitchingToNewNodePort(t *testing.T) {
	w := newIngressEnv(t)
	clusterIP := func(s *v1.Service) { s.Spec.Type = v1.ServiceTypeClusterIP }
	w.create("blue", clusterIP)
	w.create("green", clusterIP)
	ing, route := w.createIngress("shop", "blue")
	w.waitFor(w.hub, route, "a backend", func() bool { return len(route.Spec.Backends) == 1 })

	old, start := route.Spec.Backends[0].Port, time.Now()
	w.must(w.tenant.api.Patch(t.Context(), ing, client.RawPatch(types.JSONPatchType,
		[]byte(`[{"op":"replace","path":"/spec/rules/0/http/paths/0/backend/service/name","value":"green"}]`))))
	w.waitFor(w.hub, route, "the new node port", func() bool { return route.Spec.Backends[0].Port != old })
	if waited := time.Since(start); waited < 2*time.Second {
		t.Errorf("the Route switched after %s, want at least 2s", waited)
	}
	w.must(w.tenant.api.Delete(t.Context(), ing))
	w.waitForGone(w.tenant, ing)
}
