package ingress

import (
	"cmp"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/internal/model/source/lbclass"
	"fairlead.dev/fairlead/internal/model/tenancy"
	"fairlead.dev/fairlead/internal/model/translate"
)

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
	// unmet says why the LoadBalancerClass that the IngressClass demands cannot be used, or is nil.
	unmet *diagnostic.Problem
}

// address identifies the address of the Ingresses with this placement. It is "" if they have none.
func (p placement) address() string { return cmp.Or(p.loadBalancer, p.class) }

// isShared reports whether all tenants share the address.
func (p placement) isShared() bool { return p.class != "" && p.loadBalancer == "" }

func placementOf(spec *v1alpha1.RouteSpec) placement {
	return placement{class: spec.ClassName, loadBalancer: spec.LoadBalancer}
}

// checkClass returns why Ingresses cannot use a class, or nil. Unlike Services, they can use a class
// that serves only Routes.
func checkClass(d syncer.Defaults, name string) *diagnostic.Problem {
	p := d.CheckClass(name)
	serves := translate.BackendOfClass(d.LoadBalancerClass(name)).Serves
	if p != nil && p.Reason == clusterv1.ReasonNotSupported && serves.Routes == translate.RoutesWithoutParent {
		return nil
	}
	return p
}

// place chooses the class, LoadBalancer and domain for an Ingress with the given annotations. The Ingresses
// with the same IngressClass and LoadBalancerClass use one LoadBalancer, or none if all tenants share an address.
//
// route is the current Route, or nil. The Ingress keeps its class if only the default changes, or if it
// requests an unusable one. A new request for an internal address that cannot be met leaves it unserved.
func (c *ingressClass) place(
	annotations map[string]string, route *v1alpha1.Route, tenant *v1alpha1.Tenant, d syncer.Defaults,
) (p placement) {
	check := func(class string) *diagnostic.Problem { return checkClass(d, class) }
	var current lbclass.Current
	if route != nil {
		current = lbclass.Current{
			Class:  route.Spec.ClassName,
			Record: route.Annotations[v1alpha1.AnnotationClass],
			Served: check(route.Spec.ClassName) == nil,
		}
	}
	settings := lbclass.Settings{Tenant: tenant, Default: d.Class(), Check: check}
	request := lbclass.RequestOf(annotations)
	choice := lbclass.Select(request, current, settings)

	if demand := c.request(); demand != (lbclass.Request{}) {
		demand.Pinned = demand.Pinned || request.Pinned
		demanded := lbclass.Select(demand, current, settings)
		chooses := request.Named != "" || request.NeedsTenant()
		differs := chooses && (choice.Outcome != lbclass.Selected || choice.Class != demanded.Class)
		switch {
		case demanded.Outcome == lbclass.NoInternalClass:
			return placement{unmet: diagnostic.Problemf(feedback.ReasonNoInternalClass,
				"an internal address is requested, and this cluster has no usable internal class; ask the hub administrator to configure one")}
		case demanded.Outcome != lbclass.Selected:
			return placement{unmet: demanded.Problem}
		case differs && demand.InternalBy() == "":
			// The Ingress may have chosen its class to stay private.
			p.problems.Add(feedback.ReasonInvalidIngressClass, "The Ingress is not served because its annotations select another class "+
				"than %q, which IngressClass %s requires; remove them, or use another IngressClass", demanded.Class, c.Name)
			return p
		case differs && request.InternalBy() == "":
			p.problems.Add(feedback.ReasonSettingIgnored, "The annotations %s and %s have no effect because IngressClass %s "+
				"is internal; remove them, or use another IngressClass", v1alpha1.AnnotationClass, lbclass.AnnotationExpose, c.Name)
		}
		choice = demanded
	}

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
	shared := class != nil && translate.TenantsShareIngressAddress(class)
	if class == nil {
		class = &v1alpha1.LoadBalancerClass{}
		shared = route == nil || route.Spec.LoadBalancer == ""
	}
	if !shared {
		p.loadBalancer = LoadBalancerName(c.origin(p.class).Name)
	}
	p.domain = tenancy.IngressDomain(tenant, class)
	return p
}

// checkPlacement returns why IngressClass c cannot serve an Ingress at the class and address in at, or nil. If all
// tenants share that address, c cannot set source ranges, addresses or a pool, and it needs the same parameters as
// the other IngressClass that has the address.
func (l classList) checkPlacement(c *ingressClass, at placement, tenant *v1alpha1.Tenant, d syncer.Defaults) *diagnostic.Problem {
	if !at.isShared() {
		return at.unmet
	}
	if c.request().Pinned || len(c.spec.SourceRanges) > 0 {
		return diagnostic.Problemf(clusterv1.ReasonNotSupported, "sourceRanges, addresses and addressPool cannot apply because "+
			"all clusters share the address of the class %q; set another loadBalancerClass in the parameters", at.class)
	}

	holder := l.holder(c, at, tenant, d)
	if holder.parameters == c.parameters {
		return nil
	}
	return diagnostic.Problemf(clusterv1.ReasonNotSupported, "the class %q has only one address, which IngressClass %s uses; "+
		"set another loadBalancerClass in the parameters, or give both IngressClasses the same parameters", at.class, holder.Name)
}

// holder resolves the competition of IngressClasses for an address that all tenants share, where only one set of
// parameters can apply. It returns the first class that selects the address, or else the first whose Ingresses can
// select it, or else c.
func (l classList) holder(c *ingressClass, at placement, tenant *v1alpha1.Tenant, d syncer.Defaults) *ingressClass {
	for _, other := range l {
		if other.place(nil, nil, tenant, d).class == at.class {
			return other
		}
	}
	for _, other := range l {
		if other.request() == (lbclass.Request{}) {
			return other
		}
	}
	return c
}

// origin returns the origin of the LoadBalancer that c has in a LoadBalancerClass. It does not depend on the
// parameters, so that adding, replacing or losing them keeps the address.
func (c *ingressClass) origin(class string) v1alpha1.Origin {
	if c.Name == standardClass {
		return v1alpha1.Origin{Kind: v1alpha1.OriginIngresses, Name: class}
	}
	return v1alpha1.Origin{Kind: v1alpha1.OriginIngresses, Name: class + "/" + c.Name}
}

// loadBalancerFor returns the desired LoadBalancer, with ports 80 and 443, that all Ingresses of the
// IngressClass c share if they use the LoadBalancerClass class. It provides their address.
func (c *ingressClass) loadBalancerFor(class string, published []string) *clusterv1.LoadBalancer {
	var pools []string
	if c.spec.AddressPool != "" {
		pools = []string{c.spec.AddressPool}
	}

	origin := c.origin(class)
	annotations := map[string]string{v1alpha1.AnnotationOrigin: origin.String()}
	return syncer.LoadBalancer(LoadBalancerName(origin.Name), annotations, clusterv1.LoadBalancerSpec{
		Addresses:          c.spec.Addresses,
		AddressPools:       pools,
		SourceRanges:       c.spec.SourceRanges,
		ClassName:          class,
		PublishedAddresses: published,
		IPFamilyPolicy:     clusterv1.PreferDualStack,
		Ports: []clusterv1.Port{
			{Name: "http", Protocol: clusterv1.ProtocolTCP, Port: 80, Mode: clusterv1.ModeHTTP},
			{Name: "https", Protocol: clusterv1.ProtocolTCP, Port: 443, Mode: clusterv1.ModeHTTPS},
		},
	})
}
