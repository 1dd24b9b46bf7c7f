package check

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/cli/inspect"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
)

func TestConnectivityNeedsClassBesideAnotherLoadBalancer(t *testing.T) {
	agent := &appsv1.Deployment{ObjectMeta: metav1.ObjectMeta{Namespace: v1alpha1.SystemNamespace, Name: "fairlead-agent"}}
	agent.Spec.Template.Spec.Containers = []corev1.Container{{Args: []string{"--default-controller=false"}}}
	tenant := &inspect.Tenant{Client: fake.NewClientBuilder().WithObjects(agent).Build()}
	options := ConnectivityOptions{Timeout: time.Minute, Progress: func(step string) { t.Fatalf("the check started: %s", step) }}

	r := Report{OK: true}
	err := Connectivity(t.Context(), nil, tenant, options, &r)
	if err != nil || r.OK || !strings.Contains(r.Checks[0].Fix, "--class") {
		t.Errorf("got %+v and error %v, want a failure that asks for --class", r, err)
	}
}

func TestConnectivityWaitsOnlyForProblemsThatCanEnd(t *testing.T) {
	const timeout = 5 * time.Minute
	for reason, want := range map[string]time.Duration{
		clusterv1.ReasonNoTargets:        refusalTimeout,
		clusterv1.ReasonPoolExhausted:    refusalTimeout,
		clusterv1.ReasonProviderNotReady: timeout,
	} {
		synctest.Test(t, func(t *testing.T) {
			s := &corev1.Service{Namespace: "check", Name: "check"}
			s.Status.Conditions = []metav1.Condition{{Type: feedback.ConditionProgrammed, Status: metav1.ConditionFalse, Reason: reason}}
			c := &connectivityCheck{client: fake.NewClientBuilder().WithObjects(s).Build()}
			c.Progress = func(string) {}
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			defer cancel()

			started := time.Now()
			err := c.awaitAddress(ctx, s)
			if waited := time.Since(started); waited < want || waited > want+time.Second {
				t.Errorf("%s: waited for %s, want %s", reason, waited, want)
			}
			if err == nil || !strings.Contains(err.Error(), reason) {
				t.Errorf("got the error %v, want one with the reason %s", err, reason)
			}
		})
	}
}
