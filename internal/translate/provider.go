package translate

import (
	"fmt"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"k8s.io/apimachinery/pkg/runtime/schema"
)

// ProviderGroup is the API group of provider kinds, and of their templates.
const ProviderGroup = "infrastructure.cluster.x-k8s.io"

// templateSuffix ends the name of a template's kind; what is before it is made from the template.
const templateSuffix = "Template"

func providerBackend() Backend {
	return Backend{
		Type: BackendProvider, Delegated: true, OperatorOnly: true, ManagesEndpoint: true, Health: HealthFromResource,
		validateClass: (*findings).classTemplate, validate: (*findings).onProvider,
		Describe: func(l *clusterv1.LoadBalancer, class *v1alpha1.LoadBalancerClass) BackendDescription {
			d := BackendDescription{Owner: providerObject(l), Programmed: "by its provider, as " + providerObject(l) + " says"}
			if ref := l.Spec.InfrastructureRef; ref != nil {
				d.Class = fmt.Sprintf("%s %s implements it", ref.Kind, ref.Name)
			} else {
				d.Class = fmt.Sprintf("an object made from %s %s, by its provider", class.Spec.InfrastructureTemplate.Kind, class.Spec.InfrastructureTemplate.Name)
			}
			return d
		},
	}
}

// providerObject names the object of a provider kind that serves l, for a message.
func providerObject(l *clusterv1.LoadBalancer) string {
	if ref := l.Spec.InfrastructureRef; ref != nil {
		return ref.Kind + " " + l.Namespace + "/" + ref.Name
	}
	of, name, _ := strings.Cut(l.Annotations[v1alpha1.AnnotationImplementedBy], "/")
	kind := schema.ParseGroupKind(of).Kind
	if kind == "" {
		return "its provider's object"
	}
	return kind + " " + l.Namespace + "/" + name
}

// KindOfTemplate is the kind that is made from a kind of template; "" where that is none.
func KindOfTemplate(kind string) string {
	of, ok := strings.CutSuffix(kind, templateSuffix)
	if !ok {
		return ""
	}
	return of
}

// infrastructureRef finds what keeps an object from serving the LoadBalancer that refers to it.
func (f *findings) infrastructureRef(l *clusterv1.LoadBalancer, tenant *v1alpha1.Tenant) {
	switch ref := l.Spec.InfrastructureRef; {
	case tenant != nil:
		f.refuse("spec.infrastructureRef", clusterv1.ReasonNotSupported, "provider kinds serve no LoadBalancers of Tenants yet: name a class with proxies or of Services")
	case ref.APIGroup != ProviderGroup:
		f.refuse("spec.infrastructureRef.apiGroup", clusterv1.ReasonInvalid, "%q has no provider kinds: use %s", ref.APIGroup, ProviderGroup)
	}
}

// classTemplate judges the template of a class.
func (f *findings) classTemplate(class *v1alpha1.LoadBalancerClass) {
	switch t := class.Spec.InfrastructureTemplate; {
	case t.APIGroup != ProviderGroup:
		f.refuse("spec.infrastructureTemplate.apiGroup", clusterv1.ReasonInvalid, "%q has no provider kinds: use %s", t.APIGroup, ProviderGroup)
	case KindOfTemplate(t.Kind) == "":
		f.refuse("spec.infrastructureTemplate.kind", clusterv1.ReasonInvalid, "%q is no kind of template: use one that ends in %s", t.Kind, templateSuffix)
	}
	if len(class.Spec.AddressPools) > 0 {
		f.without("spec.addressPools", clusterv1.ReasonNotSupported, "the provider chooses the addresses, or spec.endpoint does: remove addressPools")
	}
	if d := class.Spec.Defaults; d != nil && d.HealthCheck != nil {
		f.without("spec.defaults.healthCheck", clusterv1.ReasonNotSupported, "the provider chooses its check: say it in the LoadBalancer")
	}
}

// onProvider finds what a provider isn't told.
func (f *findings) onProvider(l *clusterv1.LoadBalancer, _ *v1alpha1.LoadBalancerClass, _ *v1alpha1.Tenant) {
	if len(l.Spec.AddressPools)+len(l.Spec.Addresses) > 0 {
		f.without("spec.addresses", clusterv1.ReasonNotSupported, "the provider chooses the addresses: say in spec.endpoint which is wanted, and remove addresses and addressPools")
	}
}
