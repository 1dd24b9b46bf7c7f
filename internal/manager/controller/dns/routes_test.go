package dns

import (
	"strings"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/kube/kubeclient"
	"fairlead.dev/fairlead/internal/kube/setup"
	"fairlead.dev/fairlead/internal/manager/overlap"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
)

func TestRouteReportsNamesThatAreNotPublished(t *testing.T) {
	const shop = "shop.apps.example.com"
	scheme, err := kubeclient.Scheme()
	if err != nil {
		t.Fatal(err)
	}
	record := func(namespace string, status metav1.ConditionStatus, reason string) *v1alpha1.DNSRecord {
		r := &v1alpha1.DNSRecord{ObjectMeta: metav1.ObjectMeta{Name: shop}}
		r.Spec.Source.Namespace = namespace
		r.Status.Conditions = []metav1.Condition{{Type: v1alpha1.ConditionPublished, Status: status, Reason: reason, Message: "ns.internal"}}
		return r
	}

	for name, c := range map[string]struct {
		host      string
		record    *v1alpha1.DNSRecord
		zoneFails bool
		want      string
	}{
		"in no zone":               {host: "shop.test"},
		"no record yet":            {host: shop},
		"pending":                  {host: shop, record: record("prod", metav1.ConditionFalse, "Pending")},
		"published":                {host: shop, record: record("prod", metav1.ConditionTrue, "Published"), zoneFails: true},
		"generated":                {host: "shop.prod.lb.example.com"},
		"not allowed":              {host: "www.example.com", want: v1alpha1.ReasonDNSNameNotAllowed},
		"covers another's name":    {host: "*.apps.example.com", want: v1alpha1.ReasonHostnameNotAllowed},
		"zone does not work":       {host: shop, zoneFails: true, want: v1alpha1.ReasonDNSUpdateFailed},
		"used by another tenant":   {host: shop, record: record("other", metav1.ConditionTrue, "Published"), want: v1alpha1.ReasonDNSNameInUse},
		"records of another owner": {host: shop, record: record("prod", metav1.ConditionFalse, "DNSRecordNotOwned"), want: "DNSRecordNotOwned"},
		"failed update":            {host: shop, record: record("prod", metav1.ConditionFalse, "DNSUpdateFailed"), want: "DNSUpdateFailed"},
	} {
		t.Run(name, func(t *testing.T) {
			zone := &v1alpha1.DNSZone{ObjectMeta: metav1.ObjectMeta{Name: "example"}, Spec: v1alpha1.DNSZoneSpec{
				Zone:  "example.com",
				Allow: []v1alpha1.DNSGrant{{Namespaces: []string{"*"}, Names: []string{"*.apps.example.com"}}},
			}}
			if c.zoneFails {
				zone.Status.Conditions = []metav1.Condition{{Type: v1alpha1.ConditionReady, Status: metav1.ConditionFalse}}
			}
			class := &v1alpha1.LoadBalancerClass{ObjectMeta: metav1.ObjectMeta{Name: "edge"}}
			class.Spec.Ingress = &v1alpha1.ClassIngress{Domain: "lb.example.com"}
			other := &v1alpha1.Tenant{ObjectMeta: metav1.ObjectMeta{Name: "other"}}
			other.Spec.Hostnames = []string{"bank.apps.example.com"}
			route := &v1alpha1.Route{ObjectMeta: metav1.ObjectMeta{Namespace: "prod", Name: "shop"}}
			route.Spec.VirtualHosts = []v1alpha1.VirtualHost{{Hostnames: []string{c.host}}}
			route.Status.Addresses = []string{"192.0.2.1"}
			route.Status.Conditions = []metav1.Condition{{Type: v1alpha1.ConditionDNSFailed, Status: metav1.ConditionTrue, Reason: "Outdated"}}
			hub := fake.NewClientBuilder().WithScheme(scheme).WithObjects(zone, class, other, route).WithStatusSubresource(route)
			hub.WithIndex(other, kube.TenantByNamespace, func(o client.Object) []string { return []string{o.GetName()} })
			for _, index := range overlap.Indexes() {
				hub.WithIndex(index.Object, index.Field, index.Keys)
			}
			if c.record != nil {
				hub.WithObjects(c.record)
			}
			r := &routeReporter{client: hub.Build()}

			if _, err := r.Reconcile(t.Context(), setup.Request(route.Namespace, route.Name)); err != nil {
				t.Fatal(err)
			}

			if err := r.client.Get(t.Context(), client.ObjectKeyFromObject(route), route); err != nil {
				t.Fatal(err)
			}
			got := meta.FindStatusCondition(route.Status.Conditions, v1alpha1.ConditionDNSFailed)
			switch {
			case got == nil && c.want == "":
			case got == nil || got.Reason != c.want:
				t.Errorf("got condition %+v, want reason %q", got, c.want)
			case !strings.Contains(got.Message, c.host) || strings.Contains(got.Message, "ns.internal"):
				t.Errorf("got message %q, want the hostname and no text from the DNS server", got.Message)
			}
		})
	}
}
