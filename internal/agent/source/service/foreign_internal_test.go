package service

import (
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/source/servicespec"
	v1 "k8s.io/api/core/v1"
)

func TestTakeOverMarksLoadBalancer(t *testing.T) {
	s := &v1.Service{}
	s.Status.LoadBalancer.Ingress = []v1.LoadBalancerIngress{{IP: "192.0.2.1"}}

	want := Desired{Request: servicespec.Build("", s, "", nil)}
	want.takeOver(s)

	if want.Annotations[v1alpha1.AnnotationTakenOver] != "true" {
		t.Errorf("got annotations %v, want %s", want.Annotations, v1alpha1.AnnotationTakenOver)
	}
}
