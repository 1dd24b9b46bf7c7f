package cli

import (
	"testing"
	"time"

	"fairlead.dev/fairlead/internal/agent/source/service"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestStuckServiceFailsCommands(t *testing.T) {
	o := readScenario(t, "testdata/explain/served.txtar").objects(t)
	s := &corev1.Service{ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: "web"}, Spec: corev1.ServiceSpec{Type: corev1.ServiceTypeLoadBalancer}}
	s.Status.LoadBalancer.Ingress = []corev1.LoadBalancerIngress{{IP: "192.0.2.1"}}
	o.Services = []*corev1.Service{s}
	for status, want := range map[metav1.ConditionStatus]bool{metav1.ConditionTrue: true, metav1.ConditionFalse: false} {
		s.Status.Conditions = []metav1.Condition{{Type: service.ConditionProgrammed, Status: status, Reason: "Invalid"}}
		if got := ExplainService(o, "prod-eu", service.Key(s)).Served; got != want {
			t.Errorf("condition %s: got served %t, want %t", status, got, want)
		}
	}
	for age, want := range map[time.Duration]bool{time.Second: true, time.Hour: false} {
		o.LoadBalancers[0].DeletionTimestamp = &metav1.Time{Time: o.Now.Add(-age)}
		if got := Summarize(o).Healthy; got != want {
			t.Errorf("deleting for %s: got healthy %t, want %t", age, got, want)
		}
	}
}
