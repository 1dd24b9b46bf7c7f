package serviceclaim_test

import (
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/internal/model/source/hubname"
	"fairlead.dev/fairlead/internal/model/source/serviceclaim"
	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

func TestDecide(t *testing.T) {
	filter := serviceclaim.Filter{ClassPrefix: "fairlead.dev", Unclassed: true}
	onlyClassed := serviceclaim.Filter{ClassPrefix: "fairlead.dev"}
	mark := annotated(v1alpha1.AnnotationLoadBalancer, "web-x")
	foreign := hubLoadBalancer(func(l *clusterv1.LoadBalancer) { l.Annotations = nil })
	for _, c := range []struct {
		name string
		f    serviceclaim.Filter
		s    *v1.Service
		l    *clusterv1.LoadBalancer
		want serviceclaim.Action
	}{
		{"unclassed", filter, web(), nil, serviceclaim.Serve},
		{"unclassed, not the default", onlyClassed, web(), nil, serviceclaim.Ignore},
		{"ours by class", onlyClassed, web(classed("fairlead.dev/edge")), nil, serviceclaim.Serve},
		{"foreign class", filter, web(classed("example.com/edge"), withSharedFinalizer), nil, serviceclaim.Ignore},
		{"a class that only begins like ours", filter, web(classed("fairlead.dev")), nil, serviceclaim.Ignore},
		{"no class after the slash", filter, web(classed("fairlead.dev/")), nil, serviceclaim.Ignore},
		{"ClusterIP, never ours", filter, web(clusterIP), nil, serviceclaim.Ignore},
		{"ClusterIP with a foreign finalizer", filter, web(clusterIP, withSharedFinalizer), nil, serviceclaim.Ignore},
		{"ClusterIP, once ours", filter, web(clusterIP, withSharedFinalizer, mark), nil, serviceclaim.Release},
		{"ClusterIP with a leftover LoadBalancer", filter, web(clusterIP), hubLoadBalancer(), serviceclaim.Release},
		{"ClusterIP with an unrelated LoadBalancer", filter, web(clusterIP), foreign, serviceclaim.Ignore},
		{"class changed away", filter, web(classed("example.com/edge"), withSharedFinalizer, mark), hubLoadBalancer(), serviceclaim.Release},
		{"NodePort", filter, web(nodePort), nil, serviceclaim.Ignore},
		{"NodePort, exposed", onlyClassed, web(exposed("true")), nil, serviceclaim.Serve},
		{"NodePort, exposed with a class", onlyClassed, web(exposed("fairlead.dev/edge")), nil, serviceclaim.Serve},
		{"NodePort, invalid annotation", onlyClassed, web(exposed("yes")), nil, serviceclaim.Serve}, // service.Build reports the invalid annotation later.
		{"NodePort, exposed with a foreign class", filter, web(exposed("example.com/edge")), nil, serviceclaim.Ignore},
		{"NodePort, not exposed", filter, web(exposed("false")), nil, serviceclaim.Ignore},
		{"NodePort, no longer exposed", filter, web(nodePort, withOwnFinalizer, mark), nil, serviceclaim.Release},
		{"NodePort, no longer exposed, owner annotation lost", filter, web(exposed("false"), withOwnFinalizer), nil, serviceclaim.Release},
		{"NodePort, no longer exposed, finalizer lost", filter, web(nodePort), hubLoadBalancer(), serviceclaim.Release},
		{"NodePort, exposed and deleting", filter, web(exposed("true"), deleting, withOwnFinalizer, mark), hubLoadBalancer(), serviceclaim.Release},
		{"ClusterIP with the expose annotation", filter, web(exposed("true"), clusterIP), nil, serviceclaim.Ignore},
		{"deleting", filter, web(deleting, withSharedFinalizer, mark), hubLoadBalancer(), serviceclaim.Release},
		{"deleting, owner annotation lost", filter, web(deleting, withSharedFinalizer), nil, serviceclaim.Release},
		{"deleting, never claimed", filter, web(deleting), nil, serviceclaim.Ignore},
		{"deleting, exposed, held by both", onlyClassed, web(fronted("true"), deleting, withBothFinalizers, mark), nil, serviceclaim.Release},
		{"deleting, exposed, only the cloud finalizer", onlyClassed, web(fronted("true"), deleting, withSharedFinalizer), nil, serviceclaim.Ignore},
		{"deleting, exposed, cloud finalizer and leftover condition", onlyClassed, web(fronted("true"), deleting, withSharedFinalizer, withAgentCondition), nil, serviceclaim.Release},
		{"deleting, NodePort, exposed, another's finalizer", filter, web(exposed("true"), deleting, withSharedFinalizer), nil, serviceclaim.Ignore},
		{"deleting, foreign class", filter, web(deleting, withSharedFinalizer, classed("example.com/edge")), nil, serviceclaim.Ignore},
	} {
		if got := serviceclaim.Decide(c.f, c.s, c.l); got != c.want {
			t.Errorf("%s: %s, want %s", c.name, got, c.want)
		}
	}
}

func TestFinalizerChanges(t *testing.T) {
	mark, published := annotated(v1alpha1.AnnotationLoadBalancer, "web-x"), annotated(v1alpha1.AnnotationPublishedAddresses, "192.0.2.7")
	for _, c := range []struct {
		name        string
		s           *v1.Service
		at          serviceclaim.PublishMode
		add, remove string
	}{
		{"new", web(), serviceclaim.InStatus, serviceclaim.Finalizer, ""},
		{"held", web(withSharedFinalizer, mark), serviceclaim.InStatus, "", ""},
		{"new, exposed", web(), serviceclaim.InAnnotation, serviceclaim.OwnFinalizer, ""},
		{"new, exposed, with cloud finalizer", web(withSharedFinalizer), serviceclaim.InAnnotation, serviceclaim.OwnFinalizer, ""},
		{"held, exposed", web(withOwnFinalizer, mark), serviceclaim.InAnnotation, "", ""},
		{"claimed, exposed, with cloud finalizer", web(withBothFinalizers, mark), serviceclaim.InAnnotation, "", ""},
		{"exposed from now on", web(withSharedFinalizer, mark), serviceclaim.InAnnotation, serviceclaim.OwnFinalizer, serviceclaim.Finalizer},
		{"exposed from now on, and once before", web(exposed("true"), withSharedFinalizer, mark, published), serviceclaim.InAnnotation, serviceclaim.OwnFinalizer, serviceclaim.Finalizer},
		{"own finalizer removed, with cloud finalizer", web(fronted("true"), withSharedFinalizer, mark, published), serviceclaim.InAnnotation, serviceclaim.OwnFinalizer, ""},
		{"own finalizer removed before publishing", web(fronted("true"), withSharedFinalizer, mark, waitingForBackend), serviceclaim.InAnnotation, serviceclaim.OwnFinalizer, ""},
		{"exposed no longer", web(withOwnFinalizer, mark), serviceclaim.InStatus, serviceclaim.Finalizer, serviceclaim.OwnFinalizer},
	} {
		if add, remove := serviceclaim.FinalizerChanges(c.s, c.at); add != c.add || remove != c.remove {
			t.Errorf("%s: add %q, remove %q", c.name, add, remove)
		}
	}
}

// The agent may remove the standard load balancer finalizer from a Service only if the agent added
// that finalizer, because cloud controllers use the same one.
func TestOwnedFinalizer(t *testing.T) {
	mark := annotated(v1alpha1.AnnotationLoadBalancer, "web-x")
	filter := serviceclaim.Filter{ClassPrefix: "fairlead.dev", Unclassed: true}
	onlyClassed := serviceclaim.Filter{ClassPrefix: "fairlead.dev"}
	for _, c := range []struct {
		name string
		f    serviceclaim.Filter
		s    *v1.Service
		want string
	}{
		{"default controller", filter, web(withSharedFinalizer), serviceclaim.Finalizer},
		{"selected by class", onlyClassed, web(classed("fairlead.dev/edge"), withSharedFinalizer), serviceclaim.Finalizer},
		{"owner annotation, type changed", onlyClassed, web(clusterIP, withSharedFinalizer, mark), serviceclaim.Finalizer},
		{"exposed", onlyClassed, web(fronted("true"), withBothFinalizers, mark), serviceclaim.OwnFinalizer},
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

func TestFilterFronts(t *testing.T) {
	isDefault := serviceclaim.Filter{ClassPrefix: "fairlead.dev", Unclassed: true}
	beside := serviceclaim.Filter{ClassPrefix: "fairlead.dev"}
	for _, c := range []struct {
		name  string
		f     serviceclaim.Filter
		s     *v1.Service
		class string
		ours  bool
		front bool
	}{
		{"cloud Service", beside, web(), "", false, false},
		{"opted in", beside, web(fronted("true")), "", true, true},
		{"opted in with a class", beside, web(fronted("fairlead.dev/edge")), "edge", true, true},
		{"opted in with the class annotation", beside, web(fronted("true"), annotated(v1alpha1.AnnotationClass, "gold")), "gold", true, true},
		{"opted in with a foreign class", beside, web(fronted("example.com/edge")), "", false, false},
		{"foreign loadBalancerClass, opted in", beside, web(fronted("true"), classed("example.com/lb")), "", true, true},
		{"opted in, Fairlead is the default", isDefault, web(fronted("true")), "", true, false},
		{"opted in, Fairlead class", beside, web(fronted("true"), classed("fairlead.dev/edge")), "edge", true, false},
		{"opted out", beside, web(fronted("false")), "", false, false},
	} {
		class, ours := c.f.Class(c.s)
		if class != c.class || ours != c.ours || c.f.Fronts(c.s) != c.front {
			t.Errorf("%s: class %q, ours %t, fronted %t", c.name, class, ours, c.f.Fronts(c.s))
		}
	}
}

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

func withAgentCondition(s *v1.Service) {
	s.Status.Conditions = []metav1.Condition{{Type: feedback.ConditionProgrammed}}
}

func waitingForBackend(s *v1.Service) {
	s.Status.Conditions = []metav1.Condition{{Type: feedback.ConditionProgrammed, Reason: feedback.ReasonNoBackend}}
}

func deleting(s *v1.Service) { s.DeletionTimestamp = &metav1.Time{} }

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

func fronted(text string) func(*v1.Service) {
	return annotated(v1alpha1.AnnotationExposeLoadBalancer, text)
}

func TestFilterIgnoresServicesThatLeadToProxies(t *testing.T) {
	filter := serviceclaim.Filter{ClassPrefix: "fairlead.dev", Unclassed: true}
	for name, class := range map[string]*string{"no": nil, "own": new("fairlead.dev/edge"), "other": new("example.com/cloud")} {
		s := &v1.Service{Spec: v1.ServiceSpec{Type: v1.ServiceTypeLoadBalancer, LoadBalancerClass: class}}
		s.Labels = map[string]string{v1alpha1.LabelExternalLoadBalancer: "", v1alpha1.LabelTakeOver: "true"}
		s.Annotations = map[string]string{v1alpha1.AnnotationExposeLoadBalancer: "true"}
		s.Finalizers = []string{serviceclaim.Finalizer}
		s.Status.LoadBalancer.Ingress = []v1.LoadBalancerIngress{{IP: "192.0.2.1"}}

		if serviceclaim.Decide(filter, s, nil) != serviceclaim.Ignore || filter.TakesOver(s) || filter.OwnedFinalizer(s) != "" {
			t.Errorf("the agent claims the Service with %s class", name)
		}
	}
}
