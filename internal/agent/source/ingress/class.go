package ingress

import (
	"cmp"
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/source/routing"
	"fairlead.dev/fairlead/internal/agent/source/service"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/diag"
	"fairlead.dev/fairlead/internal/policy"
	"fairlead.dev/fairlead/internal/translate"
	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/utils/ptr"
)

// isServed reports whether ing has one of the agent's IngressClasses and is not being deleted.
func isServed(ing *networkingv1.Ingress, classes []networkingv1.IngressClass) bool {
	name := cmp.Or(ptr.Deref(ing.Spec.IngressClassName, ""), ing.Annotations[annotationLegacyClass])
	return ing.DeletionTimestamp == nil && slices.ContainsFunc(classes, func(c networkingv1.IngressClass) bool {
		return c.Spec.Controller == Controller && (c.Name == name || name == "" && c.Annotations[networkingv1.AnnotationIsDefaultIngressClass] == "true")
	})
}

// placement says where an Ingress is served.
type placement struct {
	// class is the LoadBalancerClass, or "" if the Ingress cannot be served.
	class string
	// requested is the last selection of a class that took effect, or "" for the default.
	requested string
	// loadBalancer is "" if the class has a shared LoadBalancer.
	loadBalancer string
	domain       string
	problems     problems
}

// checkClass returns why Ingresses cannot use a class, or nil. They need no LoadBalancer if the
// class serves Routes without a parent.
func checkClass(d syncer.Defaults, name string) *diag.Problem {
	p := d.CheckClass(name)
	serves := translate.BackendOfClass(d.LoadBalancerClass(name)).Serves
	if p != nil && p.Reason == clusterv1.ReasonNotSupported && serves.Routes == translate.RoutesWithoutParent {
		return nil
	}
	return p
}

// place chooses the class for an Ingress with the given annotations. route may be nil. As with
// Services, neither a new default nor a typo moves an Ingress that is already served.
func place(annotations map[string]string, route *v1alpha1.Route, tenant *v1alpha1.Tenant, d syncer.Defaults) (p placement) {
	current := ptr.Deref(route, v1alpha1.Route{})
	previous := current.Annotations[v1alpha1.AnnotationClass]
	requested, internal := routing.RequestedClass(annotations, tenant)
	p.class, p.requested = cmp.Or(requested, d.Class()), requested
	if route != nil && requested == "" && previous == "" && checkClass(d, current.Spec.ClassName) == nil {
		p.class = current.Spec.ClassName
	}
	switch problem := checkClass(d, p.class); {
	case internal != "" && (requested == "" || problem != nil && requested != current.Spec.ClassName):
		p = placement{}
		p.problems.add(service.ReasonNoInternalClass, "The Ingress is not served because the annotation %s requests an internal address, and this cluster has no usable internal class; ask the hub administrator to configure one, or remove the annotation to use an address that may be public", internal)
		return p
	case problem != nil && route == nil:
		return placement{problems: problems{*problem}}
	case problem != nil:
		p.class, p.requested = current.Spec.ClassName, previous
		p.problems.add(problem.Reason, "%s. Meanwhile, the Ingress keeps the class %q", problem.Message, p.class)
	}
	class := d.LoadBalancerClass(p.class)
	switch {
	case class == nil:
		class, p.loadBalancer = &v1alpha1.LoadBalancerClass{}, current.Spec.LoadBalancer
	case !translate.SharesIngressAddress(class):
		p.loadBalancer = LoadBalancerName(p.class)
	}
	p.domain = policy.IngressDomain(tenant, class)
	return p
}

// loadBalancerFor returns the LoadBalancer for the Ingresses of a class.
func loadBalancerFor(class string, published []string) *clusterv1.LoadBalancer {
	return syncer.LoadBalancer(LoadBalancerName(class), map[string]string{v1alpha1.AnnotationOrigin: loadBalancerOrigin + class}, clusterv1.LoadBalancerSpec{
		ClassName: class, PublishedAddresses: published, IPFamilyPolicy: clusterv1.PreferDualStack,
		Ports: []clusterv1.Port{
			{Name: "http", Protocol: clusterv1.ProtocolTCP, Port: 80, Mode: clusterv1.ModeHTTP},
			{Name: "https", Protocol: clusterv1.ProtocolTCP, Port: 443, Mode: clusterv1.ModeHTTPS},
		},
	})
}
