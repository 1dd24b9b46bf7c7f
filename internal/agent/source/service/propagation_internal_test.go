package service

import (
	"slices"
	"testing"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

func TestPropagation(t *testing.T) {
	web := types.NamespacedName{Namespace: "default", Name: "web"}
	for _, test := range []struct {
		name string
		do   func(p *propagation)
		want []string
	}{
		{"served after it was written", func(p *propagation) { p.start(web, eventCreated, "7"); p.markWritten(web); p.finish(web, "7") }, []string{eventCreated}},
		{"counts once", func(p *propagation) {
			p.start(web, eventCreated, "7")
			p.markWritten(web)
			p.finish(web, "7")
			p.finish(web, "7")
		}, []string{eventCreated}},
		{"overlapping changes count once", func(p *propagation) {
			p.start(web, eventCreated, "7")
			p.markWritten(web)
			p.start(web, eventChanged, "7")
			p.markWritten(web)
			p.finish(web, "7")
		}, []string{eventCreated}},
		{"sequential changes count separately", func(p *propagation) {
			p.start(web, eventCreated, "7")
			p.markWritten(web)
			p.finish(web, "7")
			p.start(web, eventChanged, "7")
			p.markWritten(web)
			p.finish(web, "7")
		}, []string{eventCreated, eventChanged}},
		{"change during reconcile is pending", func(p *propagation) {
			p.start(web, eventCreated, "7")
			p.markWritten(web)
			p.start(web, eventChanged, "8")
			p.finish(web, "7")
		}, nil},
		{"change during reconcile finishes later", func(p *propagation) {
			p.start(web, eventCreated, "7")
			p.markWritten(web)
			p.start(web, eventChanged, "8")
			p.finish(web, "7")
			p.finish(web, "9")
		}, []string{eventCreated}},
		{"change without a hub write", func(p *propagation) { p.start(web, eventChanged, "7"); p.finish(web, "7") }, nil},
		{"unobserved change", func(p *propagation) { p.markWritten(web); p.finish(web, "7") }, nil},
		{"rejected change", func(p *propagation) {
			p.start(web, eventChanged, "7")
			p.markWritten(web)
			p.forget(web)
			p.finish(web, "7")
		}, nil},
		{"different Service", func(p *propagation) {
			p.start(web, eventChanged, "7")
			p.markWritten(web)
			p.finish(types.NamespacedName{Namespace: "default", Name: "api"}, "7")
		}, nil},
	} {
		var got []string
		p := newPropagation(func(event string, took time.Duration) {
			got = append(got, event)
			if took < 0 || took > time.Minute {
				t.Errorf("%s: took %s", test.name, took)
			}
		})
		test.do(p)
		if !slices.Equal(got, test.want) {
			t.Errorf("%s: got %q, want %q", test.name, got, test.want)
		}
	}
}

func TestChangedByUser(t *testing.T) {
	s := &v1.Service{ObjectMeta: metav1.ObjectMeta{Name: "web"}, Spec: v1.ServiceSpec{Ports: []v1.ServicePort{{Port: 80}}}}
	for name, test := range map[string]struct {
		change func(*v1.Service)
		want   bool
	}{
		"port":             {func(s *v1.Service) { s.Spec.Ports[0].Port = 81 }, true},
		"annotation":       {func(s *v1.Service) { s.Annotations = map[string]string{"a": "b"} }, true},
		"status":           {func(s *v1.Service) { s.Status.LoadBalancer.Ingress = []v1.LoadBalancerIngress{{IP: "192.0.2.1"}} }, false},
		"owner annotation": {func(s *v1.Service) { s.Annotations = map[string]string{v1alpha1.AnnotationLoadBalancer: "x"} }, false},
		"direct addresses": {func(s *v1.Service) { s.Annotations = map[string]string{v1alpha1.AnnotationDirectAddresses: "x"} }, false},
		"finalizer":        {func(s *v1.Service) { s.Finalizers = []string{"x"}; s.ResourceVersion = "7" }, false},
	} {
		after := s.DeepCopy()
		test.change(after)
		if got := changedByUser(s, after); got != test.want {
			t.Errorf("%s: %t", name, got)
		}
	}
}
