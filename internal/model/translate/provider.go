package translate

import (
	"fmt"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
)

// ProviderGroup is the API group of provider resources and their templates.
const ProviderGroup = "infrastructure.cluster.x-k8s.io"

// templateSuffix marks a template kind: a FooTemplate is used to create a Foo.
const templateSuffix = "Template"

// providerBackend describes the backend for load balancers that an infrastructure provider implements. The
// provider's own resource, named by the LoadBalancer or created from the class's template, reports their status.
func providerBackend() Backend {
	return Backend{
		Type:            BackendProvider,
		Serves:          Kinds{LoadBalancers: true},
		Delegated:       true,
		ManagesEndpoint: true,
		Health:          HealthFromResource,
		validateClass:   (*validator).validateProviderClass, validate: (*validator).validateForProvider,
		Describe: func(l *clusterv1.LoadBalancer, class *v1alpha1.LoadBalancerClass) BackendDescription {
			d := BackendDescription{Owner: providerObject(l), Programmed: "reported by " + providerObject(l)}
			if ref := l.Spec.InfrastructureRef; ref != nil {
				d.Class = fmt.Sprintf("implemented by %s %s", ref.Kind, ref.Name)
			} else {
				d.Class = fmt.Sprintf("implemented by a provider resource created from %s %s", class.Spec.InfrastructureTemplate.Kind, class.Spec.InfrastructureTemplate.Name)
			}
			return d
		},
	}
}

// providerObject returns the kind and name of the provider resource that implements l, for use in
// messages.
func providerObject(l *clusterv1.LoadBalancer) string {
	if ref := l.Spec.InfrastructureRef; ref != nil {
		return ref.Kind + " " + l.Namespace + "/" + ref.Name
	}
	of, name, _ := strings.Cut(l.Annotations[v1alpha1.AnnotationImplementedBy], "/")
	kind := schema.ParseGroupKind(of).Kind
	if kind == "" {
		return "the provider resource"
	}
	return kind + " " + l.Namespace + "/" + name
}

// ForProvider returns l as a provider may use it. A tenant must not choose the address, inherit the
// credentials or network of a Cluster, or pause the provider. The result must not be modified.
func ForProvider(l *clusterv1.LoadBalancer, tenant *v1alpha1.Tenant) *clusterv1.LoadBalancer {
	if tenant == nil {
		return l
	}
	l = l.DeepCopy()
	l.Annotations, l.Spec.Endpoint, l.Spec.ClusterName, l.Spec.Role = nil, nil, "", clusterv1.RoleWorkload
	return l
}

// ProviderUsesPools reports whether the manager allocates the address of l's provider object from
// AddressPools. class may be nil.
func ProviderUsesPools(l *clusterv1.LoadBalancer, class *v1alpha1.LoadBalancerClass) bool {
	if l.Spec.InfrastructureRef != nil || class == nil {
		return false
	}
	return class.Spec.InfrastructureTemplate != nil && len(class.Spec.AddressPools) > 0
}

// CreatedForOtherClass reports whether the manager created a Tenant's provider object for a class
// that l no longer uses. The object still has the network and credentials of that class.
func CreatedForOtherClass(o metav1.Object, l *clusterv1.LoadBalancer) bool {
	class := o.GetAnnotations()[v1alpha1.AnnotationClass]
	return class != "" && l.Spec.ClassName != "" && class != l.Spec.ClassName
}

// KindOfTemplate returns the kind that a template kind creates, or "" if kind is not a template.
func KindOfTemplate(kind string) string {
	of, ok := strings.CutSuffix(kind, templateSuffix)
	if !ok {
		return ""
	}
	return of
}

func (f *validator) validateInfrastructureRef(l *clusterv1.LoadBalancer, tenant *v1alpha1.Tenant) {
	switch ref := l.Spec.InfrastructureRef; {
	case tenant != nil:
		f.reject("spec.infrastructureRef", clusterv1.ReasonNotSupported, "tenants cannot refer to provider objects; use spec.className")
	case ref.APIGroup != ProviderGroup:
		f.reject("spec.infrastructureRef.apiGroup", clusterv1.ReasonInvalid, "API group %q is not supported; use %s", ref.APIGroup, ProviderGroup)
	}
}

// validateProviderClass checks a LoadBalancerClass whose load balancers are implemented by a provider, which
// is a separate controller for another product. The class must name a template kind of the providers' API
// group.
func (f *validator) validateProviderClass(class *v1alpha1.LoadBalancerClass) {
	switch t := class.Spec.InfrastructureTemplate; {
	case t.APIGroup != ProviderGroup:
		f.reject("spec.infrastructureTemplate.apiGroup", clusterv1.ReasonInvalid, "API group %q is not supported; use %s", t.APIGroup, ProviderGroup)
	case KindOfTemplate(t.Kind) == "":
		f.reject("spec.infrastructureTemplate.kind", clusterv1.ReasonInvalid, "%q is not a template kind; use a kind that ends in %s", t.Kind, templateSuffix)
	}
	if d := class.Spec.Defaults; d != nil && d.HealthCheck != nil {
		f.degrade("spec.defaults.healthCheck", clusterv1.ReasonNotSupported, "a default health check is not supported for provider classes; set spec.healthCheck on the LoadBalancer instead")
	}
}

// validateForProvider reports a problem if l sets fields that a provider backend ignores.
func (f *validator) validateForProvider(l *clusterv1.LoadBalancer, class *v1alpha1.LoadBalancerClass, _ *v1alpha1.Tenant) {
	usesPools := ProviderUsesPools(l, class)
	if usesPools && l.Spec.SharingKey != "" {
		f.degrade("spec.sharingKey", clusterv1.ReasonNotSupported, "a provider's address cannot be shared; remove the sharing key")
	}
	if !usesPools && len(l.Spec.AddressPools)+len(l.Spec.Addresses) > 0 {
		fix := "remove addresses and addressPools, and use spec.endpoint to request a specific address"
		if v1alpha1.OriginOf(l).Kind.HidesHub() {
			fix = "remove the requested addresses and address pools"
		}
		f.degrade("spec.addresses", clusterv1.ReasonNotSupported, "the provider assigns the addresses; %s", fix)
	}
	if d := l.Spec.IdleTimeout; d != nil && d.Duration != 0 {
		f.degrade("spec.idleTimeout", clusterv1.ReasonNotSupported, "providers ignore the idle timeout; remove it")
	}
}
