package ingress_test

import (
	"slices"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	v1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func readySliceOf(service string) *discoveryv1.EndpointSlice {
	return &discoveryv1.EndpointSlice{
		ObjectMeta:  metav1.ObjectMeta{Namespace: namespace, Name: service, Labels: map[string]string{discoveryv1.LabelServiceName: service}},
		AddressType: discoveryv1.AddressTypeIPv4,
		Endpoints:   []discoveryv1.Endpoint{{Addresses: []string{"10.0.0.1"}}},
	}
}

func TestDefaultBackendServesErrorsAndServicesWithoutEndpoints(t *testing.T) {
	run(t, func(f *fixture) {
		ing := newIngress("cart", "/")
		ing.Annotations[nginx+"default-backend"] = "pages"
		ing.Annotations[nginx+"custom-http-errors"] = "503, 404"
		webSlice, pagesSlice := readySliceOf("web"), readySliceOf("pages")
		f.create(newService("web", 80), newService("pages", 8080), webSlice, pagesSlice, ing)
		f.start()
		rule := func() v1alpha1.RouteRule { return f.route(ing).Spec.VirtualHosts[0].Rules[0] }

		pages := rule().ErrorPages
		if rule().Backend != "web:http" || pages == nil {
			f.Fatalf("got %+v, want the backend web:http with error pages", rule())
		}
		port := v1alpha1.Header{Name: "X-Service-Port", Value: "http"}
		if !slices.Equal(pages.StatusCodes, []int32{404, 503}) || !slices.Contains(pages.SetHeaders, port) {
			f.Errorf("got %+v, want both statuses and %+v", pages, port)
		}

		f.remove(webSlice)
		if got := rule().Backend; got != pages.Backend {
			f.Errorf("got the backend %q without endpoints, want %q", got, pages.Backend)
		}

		f.remove(pagesSlice)
		if got := rule(); got.Backend != "web:http" || got.ErrorPages != nil {
			f.Errorf("got %+v, want no use of a default backend without endpoints", got)
		}
		f.wantWarning(ing, feedback.ReasonInvalidBackend, "no ready endpoints")
	})
}

func TestDefaultBackendOfClassServesOtherNamespaces(t *testing.T) {
	run(t, func(f *fixture) {
		pages, slice := newService("pages", 8080), readySliceOf("pages")
		pages.Namespace = "edge"
		slice.Namespace = "edge"
		f.create(pages, slice)
		o := f.serveOffice(`{defaultBackend: {namespace: edge, name: pages}, defaultAnnotations: {` + nginx + `custom-http-errors: "404"}}`)

		spec := f.route(o.ingress).Spec
		rule := spec.VirtualHosts[0].Rules[0]
		if rule.Backend != "web:http" || rule.ErrorPages == nil || rule.ErrorPages.Backend != spec.UnlistedHosts.Backend {
			f.Fatalf("got %+v, want error pages from the default backend", spec)
		}

		f.remove(slice)
		if got := f.route(o.ingress).Spec; got.UnlistedHosts != nil || got.VirtualHosts[0].Rules[0].ErrorPages != nil {
			f.Errorf("got %+v, want no use of a default backend without endpoints", got)
		}
		f.wantWarning(o.ingress, feedback.ReasonInvalidBackend, "no ready endpoints")
	})
}

func TestCustomHeadersFollowTheirConfigMap(t *testing.T) {
	run(t, func(f *fixture) {
		ing := newIngress("cart", "/")
		ing.Annotations[nginx+"custom-headers"] = namespace + "/headers"
		headers := &v1.ConfigMap{
			ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: "headers"},
			Data:       map[string]string{"X-Price": "$5"},
		}
		wantPrice := func(value string) {
			f.Helper()
			got := f.route(ing).Spec.VirtualHosts[0].Rules[0].ResponseHeaders
			if got == nil || !slices.Equal(got.Set, []v1alpha1.Header{{Name: "X-Price", Value: value}}) {
				f.Errorf("got %+v, want the literal value %q", got, value)
			}
		}
		f.create(newService("web", 80), headers, ing)
		f.start()
		wantPrice("$5")

		f.patch(headers, `data: {X-Price: "$6"}`)
		wantPrice("$6")

		f.remove(headers)
		f.wantWarning(ing, feedback.ReasonIngressRejected, "does not exist")
	})
}
