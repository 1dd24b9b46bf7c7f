package service_test

import (
	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/source/hubname"
	"fairlead.dev/fairlead/internal/model/source/serviceclaim"
	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

func web(change ...func(*v1.Service)) *v1.Service {
	s := &v1.Service{
		ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: "web", UID: "u-1", Annotations: map[string]string{}},
		Spec: v1.ServiceSpec{
			Type:  v1.ServiceTypeLoadBalancer,
			Ports: []v1.ServicePort{{Name: "http", Protocol: v1.ProtocolTCP, Port: 80, NodePort: 31080}},
		},
	}
	for _, c := range change {
		c(s)
	}
	return s
}

func annotated(key, value string) func(*v1.Service) {
	return func(s *v1.Service) { s.Annotations[key] = value }
}

func classed(class string) func(*v1.Service) {
	return func(s *v1.Service) { s.Spec.LoadBalancerClass = &class }
}

func clusterIP(s *v1.Service) { s.Spec.Type = v1.ServiceTypeClusterIP }

func nodePort(s *v1.Service) { s.Spec.Type = v1.ServiceTypeNodePort }

func exposed(text string) func(*v1.Service) {
	return func(s *v1.Service) {
		nodePort(s)
		s.Annotations[v1alpha1.AnnotationExposeNodePort] = text
	}
}

func withOwnFinalizer(s *v1.Service) { s.Finalizers = []string{serviceclaim.OwnFinalizer} }

func withSharedFinalizer(s *v1.Service) { s.Finalizers = []string{serviceclaim.Finalizer} }

func withBothFinalizers(s *v1.Service) {
	s.Finalizers = []string{serviceclaim.Finalizer, serviceclaim.OwnFinalizer}
}

func hubLoadBalancer(change ...func(*clusterv1.LoadBalancer)) *clusterv1.LoadBalancer {
	key := types.NamespacedName{Namespace: "default", Name: "web"}
	l := &clusterv1.LoadBalancer{ObjectMeta: metav1.ObjectMeta{
		Name: hubname.For(key), Generation: 1, Finalizers: []string{clusterv1.Finalizer},
		Annotations: map[string]string{v1alpha1.AnnotationOrigin: "Service/default/web", v1alpha1.AnnotationOriginUID: "u-1"},
	}}
	for _, c := range change {
		c(l)
	}
	return l
}
