package provider

import (
	"cmp"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/translate"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// reference identifies a provider object in the LoadBalancer's namespace.
type reference struct {
	schema.GroupKind
	Name string
}

func (r reference) String() string { return r.GroupKind.String() + "/" + r.Name }

func (r reference) describe(namespace string) string { return r.Kind + " " + namespace + "/" + r.Name }

// desiredReference returns the provider object that l should use, and the template to create it
// from, if any. ok is false if neither l nor its class references a provider kind.
func desiredReference(l *clusterv1.LoadBalancer, class *v1alpha1.LoadBalancerClass) (of reference, template *clusterv1.ObjectReference, ok bool) {
	switch ref := l.Spec.InfrastructureRef; {
	case ref != nil:
		of = reference{schema.GroupKind{Group: ref.APIGroup, Kind: ref.Kind}, ref.Name}
	case class != nil && class.Spec.InfrastructureTemplate != nil:
		template = class.Spec.InfrastructureTemplate
		of = reference{schema.GroupKind{Group: template.APIGroup, Kind: translate.KindOfTemplate(template.Kind)}, l.Name}
	}
	if !of.isValid() {
		return reference{}, nil, false
	}
	return of, template, true
}

// isValid reports whether r is complete and in the provider API group.
func (r reference) isValid() bool {
	return r.Group == translate.ProviderGroup && r.Kind != "" && r.Name != ""
}

// recordedReference returns the provider object named in the AnnotationImplementedBy annotation of
// l, if any.
func recordedReference(l *clusterv1.LoadBalancer) (reference, bool) {
	kind, name, ok := strings.Cut(l.Annotations[v1alpha1.AnnotationImplementedBy], "/")
	r := reference{schema.ParseGroupKind(kind), name}
	// Users can edit the annotation, so restrict it to the same kinds as spec.infrastructureRef.
	return r, ok && r.isValid()
}

// HasObject reports whether the AnnotationImplementedBy annotation of l names a provider object.
func HasObject(l *clusterv1.LoadBalancer) bool {
	_, has := recordedReference(l)
	return has
}

func controllerRef(l *clusterv1.LoadBalancer) metav1.OwnerReference {
	yes := true
	return metav1.OwnerReference{APIVersion: clusterv1.GroupVersion.String(), Kind: "LoadBalancer", Name: l.Name, UID: l.UID, Controller: &yes}
}

// owner returns the name and UID of the LoadBalancer that controls o. If the controller is of
// another kind, other holds its kind and name instead.
func owner(o client.Object) (loadBalancer string, uid types.UID, other string) {
	c := metav1.GetControllerOf(o)
	if c == nil {
		return "", "", ""
	}
	gv, err := schema.ParseGroupVersion(c.APIVersion)
	if err == nil && gv.Group == clusterv1.GroupVersion.Group && c.Kind == "LoadBalancer" {
		return c.Name, c.UID, ""
	}
	return "", "", c.Kind + " " + c.Name
}

func nonControllerOwners(o client.Object) (out []metav1.OwnerReference) {
	for _, r := range o.GetOwnerReferences() {
		if r.Controller == nil || !*r.Controller {
			out = append(out, r)
		}
	}
	return out
}

// OwnerOf returns the name of the LoadBalancer that controls o, or "" if there is none.
func OwnerOf(o client.Object) string {
	name, _, _ := owner(o)
	return name
}

// RefersTo reports whether l references o in spec.infrastructureRef or in AnnotationImplementedBy.
func RefersTo(l *clusterv1.LoadBalancer, o client.Object) bool {
	ref := reference{o.GetObjectKind().GroupVersionKind().GroupKind(), o.GetName()}
	have, ok := recordedReference(l)
	if ok && have == ref {
		return true
	}
	want, _, ok := desiredReference(l, nil)
	return ok && want == ref
}

// endpointOf returns the endpoint in an object's "spec" or "status". It treats an invalid endpoint
// as absent.
func endpointOf(object map[string]any, in string) clusterv1.Endpoint {
	part, _ := object[in].(map[string]any)
	e, _ := part["endpoint"].(map[string]any)
	host, _ := e["host"].(string)
	port, _ := e["port"].(int64)
	if host == "" || len(host) > 253 || port <= 0 || port > 65535 {
		return clusterv1.Endpoint{}
	}
	return clusterv1.Endpoint{Host: host, Port: int32(port)}
}

func endpointValue(e *clusterv1.Endpoint) clusterv1.Endpoint {
	return *cmp.Or(e, &clusterv1.Endpoint{})
}
