package clusterendpoint

import (
	"context"
	"strings"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/model/translate"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/interceptor"
)

func TestReportUnavailable(t *testing.T) {
	withCondition := func(status metav1.ConditionStatus, reason string) func(*clusterv1.LoadBalancer) {
		return func(l *clusterv1.LoadBalancer) {
			meta.SetStatusCondition(&l.Status.Conditions, metav1.Condition{Type: clusterv1.ConditionEndpointPublished, Status: status, Reason: reason, ObservedGeneration: 1})
		}
	}
	plane := role(clusterv1.RoleControlPlane)
	for name, c := range map[string]struct {
		l    *clusterv1.LoadBalancer
		want string
	}{
		"control plane role":       {newLoadBalancer(lbName, plane, programmed), "Unknown Forbidden"},
		"named by its Cluster":     {newLoadBalancer(lbName, programmed), "Unknown Forbidden"},
		"previously pending":       {newLoadBalancer(lbName, plane, withCondition(metav1.ConditionFalse, clusterv1.ReasonPending)), "Unknown Forbidden"},
		"already published":        {newLoadBalancer(lbName, plane, withCondition(metav1.ConditionTrue, clusterv1.ReasonPublished)), "True Published"},
		"workload role":            {newLoadBalancer(lbName, role(clusterv1.RoleWorkload)), ""},
		"role changed to workload": {newLoadBalancer(lbName, role(clusterv1.RoleWorkload), withCondition(metav1.ConditionUnknown, clusterv1.ReasonForbidden)), ""},
		"no role and not selected": {newLoadBalancer("workers"), ""},
	} {
		t.Run(name, func(t *testing.T) {
			writes := 0
			r, cl := newTestReconciler(t, interceptor.Funcs{SubResourcePatch: func(ctx context.Context, w client.Client, sub string, o client.Object, p client.Patch, opts ...client.SubResourcePatchOption) error {
				writes++
				return w.SubResource(sub).Patch(ctx, o, p, opts...)
			}}, clusterWith("", 0, withLBName), c.l)
			for range 2 {
				if err := r.ReportUnavailable(t.Context(), clusterv1.ReasonForbidden, "Apply it."); err != nil {
					t.Fatal(err)
				}
			}
			l := &clusterv1.LoadBalancer{}
			if err := cl.Get(t.Context(), client.ObjectKeyFromObject(c.l), l); err != nil {
				t.Fatal(err)
			}
			got := ""
			if cond := meta.FindStatusCondition(l.Status.Conditions, clusterv1.ConditionEndpointPublished); cond != nil {
				got = string(cond.Status) + " " + cond.Reason
				if cond.Reason == clusterv1.ReasonForbidden && cond.Message != "Apply it." {
					t.Errorf("unexpected message %q", cond.Message)
				}
			}
			if got != c.want || writes > 1 {
				t.Errorf("got condition %q after %d writes, want %q after at most one", got, writes, c.want)
			}
			if p := translate.EndpointPublishFailure(l); p != nil {
				t.Errorf("the condition blocks readiness: %+v", p)
			}
		})
	}
}

func TestReconcileReplacesUnavailableCondition(t *testing.T) {
	r, cl := newTestReconciler(t, interceptor.Funcs{}, clusterWith("", 0, withLBName), newLoadBalancer(lbName, programmed))
	if err := r.ReportUnavailable(t.Context(), clusterv1.ReasonForbidden, "Apply it."); err != nil {
		t.Fatal(err)
	}
	settle(t, r)
	if got := strings.Join(summarize(t, cl), ", "); !strings.HasSuffix(got, "Published") {
		t.Error(got)
	}
}
