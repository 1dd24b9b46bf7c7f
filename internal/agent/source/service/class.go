package service

import (
	"fmt"
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/internal/model/source/lbclass"
	"fairlead.dev/fairlead/internal/model/source/serviceclaim"
	"fairlead.dev/fairlead/internal/model/source/servicespec"
	v1 "k8s.io/api/core/v1"
)

// classRequest returns the settings of s that select a class.
func classRequest(f serviceclaim.Filter, s *v1.Service) lbclass.Request {
	request := lbclass.RequestOf(s.Annotations)
	request.Named, _ = f.Class(s)
	if f.Fronts(s) && s.Annotations[v1alpha1.AnnotationInternal] == "false" {
		request.InternalAnnotation = "" // The cloud's annotation is meant only for the load balancer behind Fairlead.
	}
	return request
}

// requestsAddressOrPool reports whether s needs an address that another class may not have. l may be nil.
func requestsAddressOrPool(f serviceclaim.Filter, s *v1.Service, l *clusterv1.LoadBalancer) bool {
	want := servicespec.Request{Fronts: f.Fronts(s)}
	want.SetAddresses(s, f.PublishMode(s), l)

	// An internal Service ignores the pools that it requests.
	requestsPool := len(want.Spec.AddressPools) > 0 && classRequest(f, s).InternalBy() == ""
	return requestsPool || len(want.Spec.Addresses) > 0 || f.TakesOver(s)
}

// classSelection is the class of a Service, and its effect on the existing LoadBalancer.
type classSelection struct {
	request lbclass.Request
	choice  lbclass.Choice
	// replace is true if the LoadBalancer cannot switch to the class in place.
	replace bool
}

// selectClass selects the class of s. l is its LoadBalancer, or nil.
func (r *adapter) selectClass(s *v1.Service, l *clusterv1.LoadBalancer) classSelection {
	request := classRequest(r.filter, s)
	request.Pinned = request.Pinned || requestsAddressOrPool(r.filter, s, l)
	current := lbclass.CurrentOf(l)
	settings := lbclass.Settings{Tenant: r.Defaults.Tenant(), Default: r.Defaults.Class(), Check: r.Defaults.CheckClass}
	selection := classSelection{request: request, choice: lbclass.Select(request, current, settings)}
	if l == nil || selection.choice.Outcome != lbclass.Selected {
		return selection
	}

	class := selection.choice.Class
	if request.InternalBy() != "" {
		selection.replace = !request.Produced(current) && r.mayBePublic(l, class)
	} else if current.Served && current.Class != "" && class != current.Class {
		selection.replace = !r.canSwitchInPlace(current.Class, class)
	}
	return selection
}

// mayBePublic reports whether l may have an address that is not from the internal class.
func (r *adapter) mayBePublic(l *clusterv1.LoadBalancer, internalClass string) bool {
	if l.Spec.ClassName != internalClass || len(l.Spec.AddressPools) > 0 {
		return true
	}
	// After an edit of the class or pools, l may still have an address from an earlier pool.
	pools := r.Defaults.AddressPools(internalClass)
	fromOtherPool := func(a clusterv1.LoadBalancerAddress) bool { return !slices.Contains(pools, a.Pool) }
	return len(pools) > 0 && slices.ContainsFunc(l.Status.Addresses, fromOtherPool)
}

// canSwitchInPlace reports whether both classes use Fairlead's proxies. The previous class may have been
// deleted, and is then assumed to.
func (r *adapter) canSwitchInPlace(previous, next string) bool {
	wasProxied, known := r.Defaults.Proxied(previous)
	proxied, _ := r.Defaults.Proxied(next)
	return proxied && (wasProxied || !known)
}

// setClass writes the selected class into the desired LoadBalancer, and warns about requests that it overrides. If
// the Service asks for an internal address and l may have a public one, or there is no internal class, it closes all
// ports. l is the existing LoadBalancer, or nil.
func (w *Desired) setClass(selection classSelection, l *clusterv1.LoadBalancer) {
	request, choice := selection.request, selection.choice
	current := lbclass.CurrentOf(l)
	internalBy := request.InternalBy()

	switch {
	case internalBy != "" && (choice.Outcome == lbclass.NoInternalClass || selection.replace):
		choice = lbclass.Choice{Class: current.Class, Record: current.Record}
		w.refusePublicAddress(internalBy)
	case internalBy != "":
		w.dropPublicSettings(internalBy, choice.Class)
	case w.Spec.ClassName != request.Named:
		return // The name was rejected as too long.
	case choice.Outcome == lbclass.Blocked:
		message := fmt.Sprintf("%s. Meanwhile, the Service keeps its address and class %q", choice.Problem.Message, choice.Class)
		w.AddWarning("metadata.annotations["+v1alpha1.AnnotationClass+"]", choice.Problem.Reason, message)
	case request.Named != "" && request.Expose != "":
		w.AddWarning("", feedback.ReasonSettingIgnored, "The annotation "+lbclass.AnnotationExpose+
			" is ignored because the Service names the class "+request.Named+"; remove one of the two requests")
	}

	// If the class is unusable, the manager says so in the LoadBalancer's status.
	w.Spec.ClassName = choice.Class
	choice.Annotate(w.Annotations, current)
}

// refusePublicAddress closes all ports of a Service that requests an internal address with annotation.
func (w *Desired) refusePublicAddress(annotation string) {
	w.Spec.Ports = nil
	w.Problems = slices.Insert(w.Problems, 0, servicespec.Problem{
		Reason: feedback.ReasonNoInternalClass,
		Fatal:  true,
		Message: "The Service is not served because the annotation " + annotation + " requests an internal load balancer, " +
			"and this cluster has no usable internal class; ask the hub administrator to configure one, " +
			"or remove the annotation to use an address that may be public",
	})
}

// dropPublicSettings ignores the settings that could give an internal Service another address.
func (w *Desired) dropPublicSettings(annotation, internalClass string) {
	namesOtherClass := w.Spec.ClassName != "" && w.Spec.ClassName != internalClass
	if namesOtherClass || len(w.Spec.AddressPools) > 0 {
		w.AddWarning("", feedback.ReasonSettingIgnored, "The requested class or address pool is ignored because the annotation "+annotation+
			" selects the internal class "+internalClass+"; remove one of the two requests")
	}
	w.Spec.AddressPools = nil
}

func lacksInternalClass(problems []servicespec.Problem) bool {
	return slices.ContainsFunc(problems, func(p servicespec.Problem) bool { return p.Reason == feedback.ReasonNoInternalClass })
}
