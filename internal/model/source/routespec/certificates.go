package routespec

import (
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"k8s.io/apimachinery/pkg/util/sets"
)

// CertificateFields returns pointers to the fields of spec that name a RouteCertificate, so that a caller can
// list those references, or redirect them to another copy of the same Secret.
func CertificateFields(spec *v1alpha1.RouteSpec) (fields []*string) {
	for _, listener := range spec.Listeners {
		for i := range listener.Certificates {
			fields = append(fields, &listener.Certificates[i])
		}
	}
	for i := range spec.VirtualHosts {
		host := &spec.VirtualHosts[i]
		fields = append(fields, &host.Certificate)
		for j := range host.Rules {
			if auth := host.Rules[j].BasicAuth; auth != nil {
				fields = append(fields, &auth.Credentials)
			}
		}
	}
	if spec.UnlistedHosts != nil {
		fields = append(fields, &spec.UnlistedHosts.Certificate)
	}
	for _, backend := range spec.Backends {
		if backend.TLS != nil {
			fields = append(fields, &backend.TLS.ClientCertificate)
		}
	}
	return slices.DeleteFunc(fields, func(name *string) bool { return *name == "" })
}

// Certificates returns the names of the RouteCertificates that route refers to. route may be nil.
func Certificates(route *v1alpha1.Route) sets.Set[string] {
	names := sets.New[string]()
	if route == nil {
		return names
	}
	for _, name := range CertificateFields(&route.Spec) {
		names.Insert(*name)
	}
	return names
}
