package service_test

import (
	"strings"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/source/service"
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

func withOwnFinalizer(s *v1.Service) { s.Finalizers = []string{service.OwnFinalizer} }

func withSharedFinalizer(s *v1.Service) { s.Finalizers = []string{service.Finalizer} }

func withBothFinalizers(s *v1.Service) {
	s.Finalizers = []string{service.Finalizer, service.OwnFinalizer}
}

func withAgentCondition(s *v1.Service) {
	s.Status.Conditions = []metav1.Condition{{Type: service.ConditionProgrammed}}
}

func waitingForBackend(s *v1.Service) {
	s.Status.Conditions = []metav1.Condition{{Type: service.ConditionProgrammed, Reason: service.ReasonNoBackend}}
}

func deleting(s *v1.Service) { s.DeletionTimestamp = &metav1.Time{} }

func hubLoadBalancer(change ...func(*clusterv1.LoadBalancer)) *clusterv1.LoadBalancer {
	key := types.NamespacedName{Namespace: "default", Name: "web"}
	l := &clusterv1.LoadBalancer{ObjectMeta: metav1.ObjectMeta{
		Name: service.Name(key), Generation: 1, Finalizers: []string{clusterv1.Finalizer},
		Annotations: map[string]string{v1alpha1.AnnotationOrigin: "Service/default/web", v1alpha1.AnnotationOriginUID: "u-1"},
	}}
	for _, c := range change {
		c(l)
	}
	return l
}

func TestDecide(t *testing.T) {
	filter := service.Filter{ClassPrefix: "fairlead.dev", Unclassed: true}
	onlyClassed := service.Filter{ClassPrefix: "fairlead.dev"}
	mark := annotated(v1alpha1.AnnotationLoadBalancer, "web-x")
	foreign := hubLoadBalancer(func(l *clusterv1.LoadBalancer) { l.Annotations = nil })
	for _, c := range []struct {
		name string
		f    service.Filter
		s    *v1.Service
		l    *clusterv1.LoadBalancer
		want service.Action
	}{
		{"unclassed", filter, web(), nil, service.Serve},
		{"unclassed, not the default", onlyClassed, web(), nil, service.Ignore},
		{"ours by class", onlyClassed, web(classed("fairlead.dev/edge")), nil, service.Serve},
		{"foreign class", filter, web(classed("example.com/edge"), withSharedFinalizer), nil, service.Ignore},
		{"a class that only begins like ours", filter, web(classed("fairlead.dev")), nil, service.Ignore},
		{"no class after the slash", filter, web(classed("fairlead.dev/")), nil, service.Ignore},
		{"ClusterIP, never ours", filter, web(clusterIP), nil, service.Ignore},
		{"ClusterIP with a foreign finalizer", filter, web(clusterIP, withSharedFinalizer), nil, service.Ignore},
		{"ClusterIP, once ours", filter, web(clusterIP, withSharedFinalizer, mark), nil, service.Release},
		{"ClusterIP with a leftover LoadBalancer", filter, web(clusterIP), hubLoadBalancer(), service.Release},
		{"ClusterIP with an unrelated LoadBalancer", filter, web(clusterIP), foreign, service.Ignore},
		{"class changed away", filter, web(classed("example.com/edge"), withSharedFinalizer, mark), hubLoadBalancer(), service.Release},
		{"NodePort", filter, web(nodePort), nil, service.Ignore},
		{"NodePort, exposed", onlyClassed, web(exposed("true")), nil, service.Serve},
		{"NodePort, exposed with a class", onlyClassed, web(exposed("fairlead.dev/edge")), nil, service.Serve},
		{"NodePort, invalid annotation", onlyClassed, web(exposed("yes")), nil, service.Serve}, // service.Build reports the invalid annotation later.
		{"NodePort, exposed with a foreign class", filter, web(exposed("example.com/edge")), nil, service.Ignore},
		{"NodePort, not exposed", filter, web(exposed("false")), nil, service.Ignore},
		{"NodePort, no longer exposed", filter, web(nodePort, withOwnFinalizer, mark), nil, service.Release},
		{"NodePort, no longer exposed, owner annotation lost", filter, web(exposed("false"), withOwnFinalizer), nil, service.Release},
		{"NodePort, no longer exposed, finalizer lost", filter, web(nodePort), hubLoadBalancer(), service.Release},
		{"NodePort, exposed and deleting", filter, web(exposed("true"), deleting, withOwnFinalizer, mark), hubLoadBalancer(), service.Release},
		{"ClusterIP with the expose annotation", filter, web(exposed("true"), clusterIP), nil, service.Ignore},
		{"deleting", filter, web(deleting, withSharedFinalizer, mark), hubLoadBalancer(), service.Release},
		{"deleting, owner annotation lost", filter, web(deleting, withSharedFinalizer), nil, service.Release},
		{"deleting, never claimed", filter, web(deleting), nil, service.Ignore},
		{"deleting, exposed, held by both", onlyClassed, web(fronted("true"), deleting, withBothFinalizers, mark), nil, service.Release},
		{"deleting, exposed, only the cloud finalizer", onlyClassed, web(fronted("true"), deleting, withSharedFinalizer), nil, service.Ignore},
		{"deleting, exposed, cloud finalizer and leftover condition", onlyClassed, web(fronted("true"), deleting, withSharedFinalizer, withAgentCondition), nil, service.Release},
		{"deleting, exposed by default, only the cloud finalizer", service.Filter{ExposeLoadBalancers: true}, web(deleting, withSharedFinalizer), nil, service.Ignore},
		{"deleting, NodePort, exposed, another's finalizer", filter, web(exposed("true"), deleting, withSharedFinalizer), nil, service.Ignore},
		{"deleting, foreign class", filter, web(deleting, withSharedFinalizer, classed("example.com/edge")), nil, service.Ignore},
	} {
		if got := service.Decide(c.f, c.s, c.l); got != c.want {
			t.Errorf("%s: %s, want %s", c.name, got, c.want)
		}
	}
}

func TestFinalizerChanges(t *testing.T) {
	mark, published := annotated(v1alpha1.AnnotationLoadBalancer, "web-x"), annotated(v1alpha1.AnnotationPublishedAddresses, "192.0.2.7")
	for _, c := range []struct {
		name        string
		s           *v1.Service
		at          service.PublishMode
		add, remove string
	}{
		{"new", web(), service.InStatus, service.Finalizer, ""},
		{"held", web(withSharedFinalizer, mark), service.InStatus, "", ""},
		{"new, exposed", web(), service.InAnnotation, service.OwnFinalizer, ""},
		{"new, exposed, with cloud finalizer", web(withSharedFinalizer), service.InAnnotation, service.OwnFinalizer, ""},
		{"held, exposed", web(withOwnFinalizer, mark), service.InAnnotation, "", ""},
		{"claimed, exposed, with cloud finalizer", web(withBothFinalizers, mark), service.InAnnotation, "", ""},
		{"exposed from now on", web(withSharedFinalizer, mark), service.InAnnotation, service.OwnFinalizer, service.Finalizer},
		{"exposed from now on, and once before", web(exposed("true"), withSharedFinalizer, mark, published), service.InAnnotation, service.OwnFinalizer, service.Finalizer},
		{"own finalizer removed, with cloud finalizer", web(fronted("true"), withSharedFinalizer, mark, published), service.InAnnotation, service.OwnFinalizer, ""},
		{"own finalizer removed before publishing", web(fronted("true"), withSharedFinalizer, mark, waitingForBackend), service.InAnnotation, service.OwnFinalizer, ""},
		{"exposed no longer", web(withOwnFinalizer, mark), service.InStatus, service.Finalizer, service.OwnFinalizer},
	} {
		if add, remove := service.FinalizerChanges(c.s, c.at); add != c.add || remove != c.remove {
			t.Errorf("%s: add %q, remove %q", c.name, add, remove)
		}
	}
}

// The agent may remove the standard load balancer finalizer from a Service only if the agent added
// that finalizer, because cloud controllers use the same one.
func TestOwnedFinalizer(t *testing.T) {
	mark := annotated(v1alpha1.AnnotationLoadBalancer, "web-x")
	filter := service.Filter{ClassPrefix: "fairlead.dev", Unclassed: true}
	onlyClassed := service.Filter{ClassPrefix: "fairlead.dev"}
	for _, c := range []struct {
		name string
		f    service.Filter
		s    *v1.Service
		want string
	}{
		{"default controller", filter, web(withSharedFinalizer), service.Finalizer},
		{"selected by class", onlyClassed, web(classed("fairlead.dev/edge"), withSharedFinalizer), service.Finalizer},
		{"owner annotation, type changed", onlyClassed, web(clusterIP, withSharedFinalizer, mark), service.Finalizer},
		{"exposed", onlyClassed, web(fronted("true"), withBothFinalizers, mark), service.OwnFinalizer},
		{"own finalizer removed", onlyClassed, web(fronted("true"), withSharedFinalizer, mark, annotated(v1alpha1.AnnotationPublishedAddresses, "192.0.2.7")), ""},
		{"own finalizer removed before publishing", onlyClassed, web(fronted("true"), withSharedFinalizer, mark, waitingForBackend), ""},
		{"exposed, released", onlyClassed, web(fronted("true"), withSharedFinalizer), ""},
		{"exposed, never claimed", onlyClassed, web(fronted("true"), withSharedFinalizer, withAgentCondition), ""},
		{"exposed no longer, never claimed", onlyClassed, web(withSharedFinalizer, withAgentCondition), ""},
		{"NodePort, exposed, never claimed", filter, web(exposed("true"), withSharedFinalizer), ""},
		{"another's", filter, web(classed("example.com/edge"), withSharedFinalizer), ""},
	} {
		if got := c.f.OwnedFinalizer(c.s); got != c.want {
			t.Errorf("%s: %q, want %q", c.name, got, c.want)
		}
	}
}

func TestNamesAreValidAndUnique(t *testing.T) {
	seen := map[string]types.NamespacedName{}
	for _, key := range []types.NamespacedName{
		{Namespace: "a-b", Name: "c"}, {Namespace: "a", Name: "b-c"}, {Namespace: "a", Name: "c"},
		{Namespace: "a", Name: strings.Repeat("x", 63)}, {Namespace: "a", Name: strings.Repeat("x", 62)},
		{Namespace: "a", Name: strings.Repeat("x", 51) + "-" + strings.Repeat("y", 11)},
	} {
		name := service.Name(key)
		if len(name) > 63 || strings.Contains(name, "--") {
			t.Errorf("%s: %q", key, name)
		}
		if other, twice := seen[name]; twice {
			t.Errorf("%s and %s are both %q", key, other, name)
		}
		seen[name] = key
		l := hubLoadBalancer(func(l *clusterv1.LoadBalancer) {
			l.Name = name
			l.Annotations[v1alpha1.AnnotationOrigin] = "Service/" + key.String()
		})
		if back, ok := service.Origin(l); !ok || back != key {
			t.Errorf("%s: origin %s, %t", key, back, ok)
		}
	}
	if _, ok := service.Origin(hubLoadBalancer(func(l *clusterv1.LoadBalancer) { l.Name = "other" })); ok {
		t.Error("Origin accepted an object whose name does not match")
	}
}
