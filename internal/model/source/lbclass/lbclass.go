// Package lbclass selects the LoadBalancerClass of a Service, Ingress or Gateway.
//
// A new class usually means a new address. An object that is served therefore moves only if its own
// request changes, and only to a class that works. Changes to the Tenant or to the default class affect
// new objects, except for the Tenant's spec.classReplacements. An object that requests an internal
// address never stays in a class that may be public.
package lbclass

import (
	"cmp"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"k8s.io/utils/ptr"
)

// Settings holds the hub's settings for the tenant.
type Settings struct {
	// Tenant is nil until the agent has read it.
	Tenant *v1alpha1.Tenant
	// Default is the default class, or "" if there is none.
	Default string
	// Check returns why the object cannot use a class, or nil.
	Check func(class string) *diagnostic.Problem
}

// Current describes an object's LoadBalancer or Route in the hub. It is the zero value if there is none.
type Current struct {
	Class string
	// Record is the hub object's annotation v1alpha1.AnnotationClass. See Choice.Record.
	Record string
	// Served is true if clients may depend on the current class.
	Served bool
}

// CurrentOf describes a LoadBalancer, which may be nil. It counts as served once it has an address.
func CurrentOf(l *clusterv1.LoadBalancer) Current {
	if l == nil {
		return Current{}
	}
	return Current{
		Class:  l.Spec.ClassName,
		Record: l.Annotations[v1alpha1.AnnotationClass],
		Served: len(l.Status.Addresses) > 0,
	}
}

// Outcome says whether a request can be met.
type Outcome string

const (
	// Selected means that the class meets the request.
	Selected Outcome = "Selected"
	// Blocked means that the requested class is unusable, and that the object keeps its current one.
	Blocked Outcome = "Blocked"
	// Unusable means that the requested class is unusable, and that the object has none worth keeping.
	Unusable Outcome = "Unusable"
	// NoInternalClass means that the object must not be served, because its address might be public.
	NoInternalClass Outcome = "NoInternalClass"
)

// Choice is the result of Select.
type Choice struct {
	Outcome Outcome
	// Class is the current class if the outcome is Blocked or NoInternalClass.
	Class string
	// Record identifies the last request that took effect. The caller stores it with Class in the hub.
	// It is "" for the default, the name of a named class, or a field of the Tenant and the class that
	// it named, such as internalClass/private.
	Record string
	// Problem says why the requested class is unusable, if the outcome is Blocked or Unusable.
	Problem *diagnostic.Problem
}

// Select returns the LoadBalancerClass for a Service, Ingress or Gateway, given what it requests and the class that
// it has now. A new class usually means a new address, so an object that has clients keeps its class if the requested
// one is unusable. The exception is a request for an internal address; see NoInternalClass.
func Select(request Request, current Current, settings Settings) Choice {
	wanted := settings.replacement(request.resolve(settings), request, current)
	problem := settings.Check(wanted)
	usable := wanted != "" && problem == nil
	selected := func(class string) Choice {
		return Choice{Outcome: Selected, Class: class, Record: request.record(class)}
	}

	if request.Produced(current) {
		// Without clients, an object follows the Tenant. It leaves a default class only if that is unusable.
		mayMove := !current.Served && (request.NeedsTenant() || settings.Check(current.Class) != nil)
		if mayMove && usable {
			return selected(wanted)
		}
		return selected(settings.replacement(current.Class, request, current))
	}

	switch {
	case settings.Tenant == nil && request.selector() == byName && current.Record == request.Named:
		return selected(current.Class) // The Tenant, which is still unknown, may have replaced the class.
	case request.InternalBy() != "" && !usable:
		return Choice{Outcome: NoInternalClass, Class: current.Class, Record: current.Record}
	case problem == nil:
		return selected(wanted)
	case current != Current{} && (wanted == current.Class || problem.Reason == clusterv1.ReasonNoClass):
		return selected(current.Class) // There is no other class to move to.
	case current.Served:
		return Choice{Outcome: Blocked, Class: current.Class, Record: current.Record, Problem: problem}
	}
	return Choice{Outcome: Unusable, Class: wanted, Record: request.record(wanted), Problem: problem}
}

// replacement applies the Tenant's spec.classReplacements, with which an administrator moves objects to another
// class. It returns class itself if there is no usable replacement, or if the object is pinned to a class that still
// works. An object that has already moved does not move back.
func (s Settings) replacement(class string, request Request, current Current) string {
	if s.Tenant == nil {
		return class
	}

	for _, r := range s.Tenant.Spec.ClassReplacements {
		if r.From != class {
			continue
		}
		hasMoved := r.To == current.Class
		stays := request.Pinned && s.Check(class) == nil
		if hasMoved || !stays && s.Check(r.To) == nil {
			return r.To
		}
	}
	return class
}

// Produced reports whether the current class is the result of the same request as r.
func (r Request) Produced(current Current) bool {
	if current.Class == "" || r.selector() == byName && r.Named != current.Class {
		return false
	}
	return current.Record == r.record(current.Class)
}

// record returns the Choice.Record for r, from which Select later tells whether the request has changed. It includes
// the class because the agent may write new annotations with the previous spec if the hub rejects an update. A public
// class must not pass for an internal one after that.
func (r Request) record(class string) string {
	switch r.selector() {
	case byDefault:
		return ""
	case byName:
		return r.Named
	}
	return string(r.selector()) + "/" + class
}

// resolve returns the class that a new object would get, or "" if there is none.
func (r Request) resolve(settings Settings) string {
	tenant := ptr.Deref(settings.Tenant, v1alpha1.Tenant{}).Spec
	exposure := ptr.Deref(tenant.Exposure, v1alpha1.Exposure{})
	switch r.selector() {
	case byInternal:
		return tenant.InternalClass
	case byName:
		return r.Named
	case byIntern:
		return cmp.Or(exposure.Intern, tenant.InternalClass)
	case byExtern:
		return cmp.Or(exposure.Extern, settings.Default)
	}
	return settings.Default
}

// Annotate adds c.Record to the desired annotations of a hub object. It adds an empty record only to
// replace another, because the absence of an annotation does not cause a write.
func (c Choice) Annotate(annotations map[string]string, current Current) {
	if c.Record == "" && current.Record == "" {
		delete(annotations, v1alpha1.AnnotationClass)
		return
	}
	annotations[v1alpha1.AnnotationClass] = c.Record
}
