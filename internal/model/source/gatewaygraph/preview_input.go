package gatewaygraph

import (
	"cmp"
	"fmt"
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/skew"
	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/sets"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

// PreviewInput holds the objects of a cluster or of its manifests.
type PreviewInput struct {
	// Objects can have any kinds. It includes the Namespaces. Those of Gateway API must be converted to
	// version v1.
	Objects  []unstructured.Unstructured
	Services []v1.Service
	// Secrets holds all Secrets as NAMESPACE/NAME. It is nil if they are unknown.
	Secrets sets.Set[string]
	// Complete is true if a Service, Gateway or route that is missing here does not exist.
	Complete bool
	// Tunnel is true if all Services have Pod targets, whatever their annotations say.
	Tunnel bool
}

// reader lets a migration preview read Services and Namespaces from in, in place of the agent's caches.
// Manifests are often incomplete, so it assumes that the objects which it cannot know are suitable, instead of
// reporting them as missing.
func (in PreviewInput) reader() *Input {
	services := map[types.NamespacedName]*v1.Service{}
	for i := range in.Services {
		s := in.Services[i].DeepCopy()
		for j := range s.Spec.Ports {
			s.Spec.Ports[j].Protocol = cmp.Or(s.Spec.Ports[j].Protocol, v1.ProtocolTCP)
		}
		if in.Tunnel {
			s.Annotations = labels.Merge(s.Annotations, labels.Set{v1alpha1.AnnotationTargetType: string(v1alpha1.TargetTypePod)})
		}
		services[keyOf(s)] = s
	}
	namespaces := map[string]labels.Set{}
	for _, o := range in.Objects {
		if o.GetKind() == KindNamespace {
			namespaces[o.GetName()] = labels.Merge(o.GetLabels(), labels.Set{v1.LabelMetadataName: o.GetName()})
		}
	}

	get := func(ref ObjectRef, into Object) bool {
		switch o := into.(type) {
		case *v1.Namespace:
			o.Labels = namespaces[ref.Key.Name]
			return true
		case *v1.Service:
			if known := services[ref.Key]; known != nil {
				*o = *known
				return true
			}
			o.Namespace, o.Name = ref.Key.Namespace, ref.Key.Name
			o.Spec.Type = v1.ServiceTypeExternalName // It has every port.
			return !in.Complete
		}
		return false
	}
	assume := func(ref ObjectRef) bool {
		switch ref.Kind {
		case KindSecret:
			return in.Secrets == nil || in.Secrets.Has(ref.Key.String())
		case KindNamespace:
			return namespaces[ref.Key.Name] == nil
		}
		return true
	}
	return &Input{Get: get, assume: assume}
}

// decode returns a typed copy of o, or nil if the source does not read its kind. After a strict decoding
// error, the copy has all known fields.
func decode(o *unstructured.Unstructured) (Object, error) {
	for _, kind := range Kinds() {
		if kind.GroupVersionKind().GroupKind() == o.GroupVersionKind().GroupKind() {
			typed := kind.Object.DeepCopyObject().(Object)
			if field := skew.UnreadableField(o); field != "" {
				return typed, fmt.Errorf("the value of %s is out of range or has the wrong type", field)
			}
			return typed, runtime.DefaultUnstructuredConverter.FromUnstructuredWithValidation(o.Object, typed, true)
		}
	}
	return nil, nil
}

// withoutExtensions returns a copy of a route without the ExtensionRef filters of its rules. A migration
// preview checks this copy, because Fairlead fails such a rule as a whole, which would hide its other problems.
// The preview reports the filters separately.
func withoutExtensions(route Object) Object {
	route = route.DeepCopyObject().(Object)
	switch o := route.(type) {
	case *gwv1.HTTPRoute:
		for i, rule := range o.Spec.Rules {
			o.Spec.Rules[i].Filters = slices.DeleteFunc(rule.Filters, func(f gwv1.HTTPRouteFilter) bool { return f.ExtensionRef != nil })
		}
	case *gwv1.GRPCRoute:
		for i, rule := range o.Spec.Rules {
			o.Spec.Rules[i].Filters = slices.DeleteFunc(rule.Filters, func(f gwv1.GRPCRouteFilter) bool { return f.ExtensionRef != nil })
		}
	}
	return route
}

// previewDefaults describes a hub that has every class.
type previewDefaults struct{}

func (previewDefaults) Class() string                         { return "default" }
func (previewDefaults) CheckClass(string) *diagnostic.Problem { return nil }
func (previewDefaults) TargetType() v1alpha1.TargetType       { return v1alpha1.TargetTypeNodePort }

func (previewDefaults) Tenant() *v1alpha1.Tenant {
	return &v1alpha1.Tenant{Spec: v1alpha1.TenantSpec{InternalClass: "internal"}}
}
