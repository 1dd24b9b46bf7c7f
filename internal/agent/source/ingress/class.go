package ingress

import (
	"cmp"
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/feedback"
	"fairlead.dev/fairlead/internal/agent/lbclass"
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
	selects := func(class networkingv1.IngressClass) bool {
		isDefault := class.Annotations[networkingv1.AnnotationIsDefaultIngressClass] == "true"
		return class.Spec.Controller == Controller && (class.Name == name || name == "" && isDefault)
	}
	return ing.DeletionTimestamp == nil && slices.ContainsFunc(classes, selects)
}

// placement says where an Ingress is served.
type placement struct {
	// class is the LoadBalancerClass, or "" if the Ingress cannot be served.
	class string
	// requested is the last request that took effect. See lbclass.Choice.Record.
	requested string
	// loadBalancer is "" if the class has a shared LoadBalancer.
	loadBalancer string
	domain       string
	problems     feedback.Problems
}

// checkClass returns why Ingresses cannot use a class, or nil. Unlike Services, they can use a class
// that serves only Routes.
func checkClass(d syncer.Defaults, name string) *diag.Problem {
	p := d.CheckClass(name)
	serves := translate.BackendOfClass(d.LoadBalancerClass(name)).Serves
	if p != nil && p.Reason == clusterv1.ReasonNotSupported && serves.Routes == translate.RoutesWithoutParent {
		return nil
	}
	return p
}

// place chooses the class, LoadBalancer and domain for an Ingress with the given annotations. All of a
// tenant's Ingresses of a class use one LoadBalancer, or none if all tenants share an address.
//
// route is the current Route, or nil. The Ingress keeps its class if only the default changes, or if it
// requests an unusable one. A new request for an internal address that cannot be met leaves it unserved.
func place(annotations map[string]string, route *v1alpha1.Route, tenant *v1alpha1.Tenant, d syncer.Defaults) (p placement) {
	check := func(class string) *diag.Problem { return checkClass(d, class) }
	var current lbclass.Current
	if route != nil {
		current = lbclass.Current{
			Class:  route.Spec.ClassName,
			Record: route.Annotations[v1alpha1.AnnotationClass],
			Served: check(route.Spec.ClassName) == nil,
		}
	}
	request := lbclass.RequestOf(annotations)
	choice := lbclass.Select(request, current, lbclass.Settings{Tenant: tenant, Default: d.Class(), Check: check})

	problem := choice.Problem
	switch choice.Outcome {
	case lbclass.NoInternalClass:
		p.problems.Add(feedback.ReasonNoInternalClass, "The Ingress is not served because the annotation %s requests an internal address, "+
			"and this cluster has no usable internal class; ask the hub administrator to configure one, "+
			"or remove the annotation to use an address that may be public", request.InternalBy())
		return p
	case lbclass.Unusable:
		return placement{problems: feedback.Problems{*problem}}
	case lbclass.Selected:
		problem = check(choice.Class) // The class may have become unusable since the Ingress selected it.
	}
	p.class = choice.Class
	p.requested = choice.Record
	if problem != nil {
		p.problems.Add(problem.Reason, "%s. Meanwhile, the Ingress keeps the class %q", problem.Message, p.class)
	}

	class := d.LoadBalancerClass(p.class)
	if class == nil {
		class = &v1alpha1.LoadBalancerClass{}
		p.loadBalancer = ptr.Deref(route, v1alpha1.Route{}).Spec.LoadBalancer
	} else if !translate.TenantsShareIngressAddress(class) {
		p.loadBalancer = LoadBalancerName(p.class)
	}
	p.domain = policy.IngressDomain(tenant, class)
	return p
}

// loadBalancerFor returns the LoadBalancer for the Ingresses of a class.
func loadBalancerFor(class string, published []string) *clusterv1.LoadBalancer {
	origin := v1alpha1.Origin{Kind: v1alpha1.OriginIngresses, Name: class}
	annotations := map[string]string{v1alpha1.AnnotationOrigin: origin.String()}
	return syncer.LoadBalancer(LoadBalancerName(class), annotations, clusterv1.LoadBalancerSpec{
		ClassName:          class,
		PublishedAddresses: published,
		IPFamilyPolicy:     clusterv1.PreferDualStack,
		Ports: []clusterv1.Port{
			{Name: "http", Protocol: clusterv1.ProtocolTCP, Port: 80, Mode: clusterv1.ModeHTTP},
			{Name: "https", Protocol: clusterv1.ProtocolTCP, Port: 443, Mode: clusterv1.ModeHTTPS},
		},
	})
}
