package agent

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/agent/podtargets"
	"fairlead.dev/fairlead/internal/agent/source/service"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/internal/model/source/hubname"
	"fairlead.dev/fairlead/internal/model/source/serviceclaim"
	v1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

// A Service that stops working gets a False condition and one warning, even if the agent restarts.
func TestStuckServiceIsReported(t *testing.T) {
	for name, reason := range map[string]string{"update": "Pending", "deletion": "Deleting", "deletion in the hub": "Deleting", "no Pods": "NoReadyPods"} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				must := func(errs ...error) {
					t.Helper()
					if err := errors.Join(errs...); err != nil {
						t.Fatal(err)
					}
				}
				ctx, s, l := t.Context(), &v1.Service{}, &clusterv1.LoadBalancer{}
				tenant, hub := newFakeClients(t, -1)
				must(discoveryv1.AddToScheme(tenant.Scheme()), tenant.Get(ctx, key, s))
				tenant = fake.NewClientBuilder().WithScheme(tenant.Scheme()).WithObjects(s).
					WithIndex(&discoveryv1.EndpointSlice{}, podtargets.OwnerIndex, func(client.Object) []string { return []string{key.String()} }).Build()
				env, warnings := newSyncerEnv(tenant, hub), 0
				env.Emit = func(e syncer.Event) {
					if e.Warning {
						warnings++
					}
				}
				// run starts an agent that reconciles the Service until it requests no further reconcile.
				run := func(limit int) {
					r := service.NewSource(env, serviceclaim.Filter{Unclassed: true}).Controllers()[0].Reconciler
					for range limit {
						res, err := r.Reconcile(ctx, reconcile.Request{NamespacedName: key})
						if must(err); res.RequeueAfter == 0 {
							break
						}
						time.Sleep(res.RequeueAfter) // fake clock
					}
					must(tenant.Get(ctx, key, s), hub.Get(ctx, env.HubKey(hubname.For(key)), l))
				}
				run(1)
				l.Status.Addresses = []clusterv1.LoadBalancerAddress{{Type: clusterv1.AddressTypeIP, Value: "192.0.2.1"}}
				l.Status.Conditions = []metav1.Condition{{Type: clusterv1.ConditionProgrammed, Status: metav1.ConditionTrue, ObservedGeneration: l.Generation}}
				must(hub.Update(ctx, l))
				if run(1); !meta.IsStatusConditionTrue(s.Status.Conditions, feedback.ConditionProgrammed) {
					t.Fatalf("got conditions %v, want a programmed Service", s.Status.Conditions)
				}
				switch name {
				case "update":
					l.Status.Conditions[0].ObservedGeneration--
					must(hub.Update(ctx, l))
				case "deletion":
					must(tenant.Delete(ctx, s))
				case "deletion in the hub":
					must(hub.Delete(ctx, l))
				case "no Pods":
					must(tenant.Create(ctx, &discoveryv1.EndpointSlice{ObjectMeta: metav1.ObjectMeta{Namespace: key.Namespace, Name: key.Name}}))
				}
				for range 2 {
					run(20)
					if c := s.Status.Conditions[0]; c.Status != metav1.ConditionFalse || c.Reason != reason || warnings != 1 {
						t.Fatalf("got condition %+v and %d warnings, want False, %s and one warning", c, warnings, reason)
					}
				}
			})
		})
	}
}
