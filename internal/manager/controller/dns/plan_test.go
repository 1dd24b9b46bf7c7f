package dns

import (
	"strings"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestZoneAllowsOnlyGrantedNames(t *testing.T) {
	zone := &v1alpha1.DNSZone{Spec: v1alpha1.DNSZoneSpec{Allow: []v1alpha1.DNSGrant{
		{Namespaces: []string{"*"}, Names: []string{"*.{namespace}.example.com"}},
		{Namespaces: []string{"shop"}, Names: []string{"www.example.com"}},
	}}}
	for _, c := range []struct {
		namespace, host string
		want            bool
	}{
		{"a", "x.y.a.example.com", true}, {"a", "*.a.example.com", true}, {"shop", "www.example.com", true},
		{"a", "a.example.com", false}, {"a", "x.ba.example.com", false}, {"a", "www.example.com", false},
		{"shop", "x.www.example.com", false}, {"shop", "*.example.com", false},
	} {
		if got := allows(zone, c.namespace, c.host); got != c.want {
			t.Errorf("allows(%s, %s) = %t", c.namespace, c.host, got)
		}
	}
}

func TestChooseKeepsNameUntilServingClaimOutranksIt(t *testing.T) {
	age := 0
	newClaim := func(namespace, name string, priority int, serving bool, targets ...string) claim {
		age++
		return claim{
			DNSRecordSpec: v1alpha1.DNSRecordSpec{Targets: targets, Source: v1alpha1.DNSSource{Kind: "LoadBalancer", Namespace: namespace, Name: name}},
			object:        &clusterv1.LoadBalancer{ObjectMeta: metav1.ObjectMeta{CreationTimestamp: metav1.NewTime(time.Unix(int64(age), 0))}}, priority: priority, serving: serving,
		}
	}
	stranger, older, holder := newClaim("b", "x", 9, true, "stranger"), newClaim("a", "older", 0, true, "older"), newClaim("a", "holder", 0, false, "holder")
	for name, c := range map[string]struct {
		claims []claim
		want   string
	}{
		"older and foreign claims":    {[]claim{stranger, older, holder}, "holder"},
		"holder without an address":   {[]claim{older, newClaim("a", "holder", 0, false)}, "holder"},
		"higher priority, not served": {[]claim{holder, newClaim("a", "new", 1, false, "new")}, "holder"},
		"higher priority":             {[]claim{holder, newClaim("a", "new", 1, true, "new")}, "new"},
		"holder deleted":              {[]claim{stranger, older}, "older"},
		"namespace gave it up":        {[]claim{stranger}, "stranger"},
	} {
		if got := choose(c.claims, &holder.DNSRecordSpec); got.Targets[0] != c.want {
			t.Errorf("%s: got %s, want %s", name, got.Targets[0], c.want)
		}
	}
}

func TestDNSNameRejectsLongLabels(t *testing.T) {
	longest := strings.Repeat("a", 63) + ".example.com"
	if dnsName(longest) != longest || dnsName("a"+longest) != "" {
		t.Error("the limit for a label is not 63 characters")
	}
}

func TestClaimReportsInvalidPriority(t *testing.T) {
	for value, want := range map[string]claim{"": {}, "2": {priority: 2}, "high": {invalidPriority: true}} {
		l := &clusterv1.LoadBalancer{Spec: clusterv1.LoadBalancerSpec{Endpoint: &clusterv1.Endpoint{Host: "api.example.com"}}}
		l.Annotations = map[string]string{v1alpha1.AnnotationDNSPriority: value}
		if got := claimsOf(l)[0]; got.priority != want.priority || got.invalidPriority != want.invalidPriority {
			t.Errorf("%q: got priority %d, invalid %t", value, got.priority, got.invalidPriority)
		}
	}
}

func TestInternalIngressYieldsNameToExternalOne(t *testing.T) {
	ingress := func(cluster, name string, addresses ...string) claim {
		origin := v1alpha1.Origin{Kind: v1alpha1.OriginIngress, Namespace: "web", Name: name}
		route := &v1alpha1.Route{ObjectMeta: metav1.ObjectMeta{Namespace: cluster, Name: name}}
		route.Annotations = map[string]string{v1alpha1.AnnotationOrigin: origin.String()}
		route.Spec.VirtualHosts = []v1alpha1.VirtualHost{{Hostnames: []string{"shop.test"}}}
		route.Status.Addresses = addresses
		return claimsOf(route)[0]
	}
	private := ingress("a", "office", "10.0.0.1")
	internal := private
	internal.internal = true

	for name, c := range map[string]struct {
		holder, other claim
		want          string
	}{
		"internal class":      {internal, ingress("a", "www", "10.0.0.2"), "www"},
		"private address":     {private, ingress("a", "www", "192.0.2.1"), "www"},
		"no external address": {internal, ingress("a", "www"), ""},
		"another cluster":     {internal, ingress("b", "www", "192.0.2.1"), "office"},
	} {
		var got string
		if record := chooseForOwner(preferExternal([]claim{c.holder, c.other}), &c.holder.DNSRecordSpec); record != nil {
			got = record.Source.Name
		}
		if got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
