package gateway_test

import (
	"testing"
	"time"

	apiextensionsv1 "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"sigs.k8s.io/controller-runtime/pkg/client"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
	"sigs.k8s.io/gateway-api/pkg/consts"
)

func (f *fixture) createCRD(resource, release, version string) {
	crd := &apiextensionsv1.CustomResourceDefinition{}
	crd.Name = resource + "." + gwv1.GroupName
	crd.Annotations = map[string]string{consts.BundleVersionAnnotation: release}
	crd.Spec.Versions = []apiextensionsv1.CustomResourceDefinitionVersion{{Name: version, Served: true}}
	f.must(f.tenant.Create(f.Context(), crd))
}

func TestUnsupportedCRDIsReported(t *testing.T) {
	for name, c := range map[string]struct {
		resource, release, version string
		served                     bool
	}{
		"old release":         {"httproutes", "v1.1.0", "v1", false},
		"unreadable policies": {"backendtlspolicies", "v1.0.0", "v1alpha2", false},
		"leftover route kind": {"tcproutes", "v1.0.0", "v1alpha2", true},
		"later release":       {"httproutes", "v1.99.0", "v1", true},
		"unknown release":     {"httproutes", "", "v1", true},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(f *fixture) {
				f.createCRD("gateways", "v1.2.0", "v1")
				s := newShop(f)
				s.refresh(s.class)
				s.expectCondition(s.class.Status.Conditions, "SupportedVersion", "True/SupportedVersion", nil)

				s.createCRD(c.resource, c.release, c.version)
				s.advance(time.Minute + settleTime)
				s.refresh(s.class)
				s.expectCondition(s.class.Status.Conditions, "SupportedVersion", "False/UnsupportedVersion",
					[]string{c.resource, c.release, "Gateway API 1.2 to"})
				if got := len(s.loadBalancer().Spec.Ports) > 0; got != c.served {
					s.Errorf("the Gateway has ports: got %t, want %t", got, c.served)
				}
			})
		})
	}
}

func TestNoRouteIsAddedWhileNewPoliciesCannotBeListed(t *testing.T) {
	run(t, func(f *fixture) {
		f.tenant.setFaults(failToList[*gwv1.BackendTLSPolicyList]())
		s := newShop(f)
		s.createCRD("backendtlspolicies", "v1.2.1", "v1alpha3")
		s.advance(2 * settleTime)

		s.create(&gwv1.HTTPRoute{}, "late", `spec: {parentRefs: [{name: edge}], rules: [{backendRefs: [{name: web, port: 80}]}]}`)
		if s.servedRoute() == nil || s.hubRoute("HTTPRoute/shop/late") != nil {
			s.Fatal("want only the earlier route to be served")
		}

		s.tenant.setFaults(faults{})
		s.advance(2 * settleTime)
		if s.hubRoute("HTTPRoute/shop/late") == nil {
			s.Error("the route is not served although the policies are known")
		}
	})
}

// failToList makes a kind look as if its CRD were not established.
func failToList[List client.ObjectList]() faults {
	return faults{list: func(list client.ObjectList) error {
		if _, ok := list.(List); ok {
			return apierrors.NewNotFound(schema.GroupResource{}, "")
		}
		return nil
	}}
}

func TestRouteKindThatCannotBeListedYetStopsNothing(t *testing.T) {
	run(t, func(f *fixture) {
		f.tenant.setFaults(failToList[*gwv1.UDPRouteList]())
		f.createCRD("gateways", "v1.6.0", "v1")
		f.createCRD("udproutes", "v1.6.0", "v1")

		if newShop(f).servedRoute() == nil {
			f.Error("the HTTPRoute is not served")
		}
	})
}

func TestRoutesStayWhileTheirChangedKindCannotBeListed(t *testing.T) {
	run(t, func(f *fixture) {
		s := newShop(f)
		f.tenant.setFaults(failToList[*gwv1.HTTPRouteList]())
		f.createCRD("httproutes", "v1.6.0", "v1")
		s.advance(time.Minute)

		if s.servedRoute() == nil {
			f.Error("the HTTPRoute was removed from the hub")
		}
	})
}
