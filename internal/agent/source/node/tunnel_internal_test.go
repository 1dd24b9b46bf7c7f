package node

import (
	"testing"
	"testing/synctest"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/kube/kubeclient"
	"fairlead.dev/fairlead/internal/model/source/targettype"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
)

type tunnelDefaults struct{ tenantDefaults }

func (tunnelDefaults) TargetType() v1alpha1.TargetType { return targettype.Tunnel }

func TestNodesLeaveLastAndReturnFirst(t *testing.T) {
	scheme, err := kubeclient.Scheme()
	if err != nil {
		t.Fatal(err)
	}
	route := &v1alpha1.Route{ObjectMeta: metav1.ObjectMeta{Namespace: "t", Name: "web"}}
	route.Spec.Backends = []v1alpha1.RouteBackend{{Selector: map[string]string{v1alpha1.LabelTargets: v1alpha1.TargetsNodes}}}
	tenant := &v1alpha1.Tenant{Spec: v1alpha1.TenantSpec{Tunnel: true}}
	groups := []*v1alpha1.TargetGroup{{Spec: v1alpha1.TargetGroupSpec{Targets: []v1alpha1.Target{{Name: "node"}}}}}
	r := &nodes{Env: &syncer.Env{
		HubLive:   fake.NewClientBuilder().WithScheme(scheme).WithObjects(route).Build(),
		Namespace: "t",
		Defaults:  tunnelDefaults{tenantDefaults{tenant: tenant}},
		Aliases:   struct{ syncer.Aliases }{},
	}}

	synctest.Test(t, func(t *testing.T) {
		expectHidden := func(want bool) {
			t.Helper()
			time.Sleep(withdrawalDelay)
			if got, _, err := r.hiddenByTunnel(t.Context(), groups); got != want || err != nil {
				t.Fatalf("got %t, %v", got, err)
			}
		}
		expectHidden(false)
		expectHidden(false)

		r.HubLive = fake.NewClientBuilder().WithScheme(scheme).Build()
		expectHidden(false)
		expectHidden(true)

		tenant.Spec.Tunnel = false
		expectHidden(false)
	})
}
