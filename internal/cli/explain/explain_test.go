package explain

import (
	"testing"

	"fairlead.dev/fairlead/internal/cli/clitest"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

func TestServiceIsNotServedIfAgentReportsFailure(t *testing.T) {
	o := clitest.BaseObjects(t)
	s := &corev1.Service{ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: "web"}, Spec: corev1.ServiceSpec{Type: corev1.ServiceTypeLoadBalancer}}
	s.Status.LoadBalancer.Ingress = []corev1.LoadBalancerIngress{{IP: "192.0.2.1"}}
	o.Services = []*corev1.Service{s}
	for status, want := range map[metav1.ConditionStatus]bool{metav1.ConditionTrue: true, metav1.ConditionFalse: false} {
		s.Status.Conditions = []metav1.Condition{{Type: feedback.ConditionProgrammed, Status: status, Reason: "Invalid"}}
		if got := Service(o, "prod-eu", client.ObjectKeyFromObject(s)).Served; got != want {
			t.Errorf("condition %s: got served %t, want %t", status, got, want)
		}
	}
}
