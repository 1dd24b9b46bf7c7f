package ingress

import (
	"strings"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestIsServed(t *testing.T) {
	isDefault := map[string]string{networkingv1.AnnotationIsDefaultIngressClass: "true"}
	classes := classList{{ObjectMeta: metav1.ObjectMeta{Name: "ours", Annotations: isDefault}}}
	for _, c := range []struct {
		field, annotation string
		want              bool
	}{{"", "", true}, {"ours", "", true}, {"", "ours", true}, {"theirs", "ours", false}, {"", "theirs", false}, {"missing", "", false}} {
		ing := newIngress()
		ing.Spec.IngressClassName, ing.Annotations[annotationLegacyClass] = &c.field, c.annotation
		if served := classes.of(ing) != nil; served != c.want {
			t.Errorf("%+v: got %t", c, !c.want)
		}
	}
}

type fakeDefaults struct{ syncer.Defaults }

func (fakeDefaults) Class() string { return "public" }

func (fakeDefaults) LoadBalancerClass(string) *v1alpha1.LoadBalancerClass {
	return &v1alpha1.LoadBalancerClass{}
}

func (fakeDefaults) CheckClass(name string) *diagnostic.Problem {
	if name == "missing" {
		return &diagnostic.Problem{Reason: clusterv1.ReasonClassNotFound}
	}
	return nil
}

func TestPlace(t *testing.T) {
	const class, expose = v1alpha1.AnnotationClass, "kubelb.expose"
	both := v1alpha1.TenantSpec{InternalClass: "private", Exposure: &v1alpha1.Exposure{Extern: "edge", Intern: "office"}}
	for name, c := range map[string]struct {
		key, value             string
		tenant                 v1alpha1.TenantSpec
		current, want, reasons string
	}{
		"default":                 {want: "public"},
		"changed default":         {current: "old", want: "old"},
		"named":                   {key: class, value: "edge", current: "old", want: "edge"},
		"typo":                    {key: class, value: "missing", current: "old", want: "old", reasons: "ClassNotFound"},
		"typo in a new Ingress":   {key: class, value: "missing", reasons: "ClassNotFound"},
		"extern":                  {key: expose, value: "extern", tenant: both, want: "edge"},
		"extern without exposure": {key: expose, value: "extern", want: "public"},
		"intern":                  {key: expose, value: "intern", tenant: both, want: "office"},
		"misspelled intern":       {key: expose, value: "internal", tenant: v1alpha1.TenantSpec{InternalClass: "private"}, want: "private"},
		"internal annotation":     {key: v1alpha1.AnnotationInternal, value: "true", tenant: both, want: "private"},
		"no internal class":       {key: expose, value: "intern", current: "public", reasons: "NoInternalClass"},
		"missing internal class":  {key: expose, value: "intern", tenant: v1alpha1.TenantSpec{InternalClass: "missing"}, current: "public", reasons: "NoInternalClass"},
	} {
		var route *v1alpha1.Route
		if c.current != "" {
			route = &v1alpha1.Route{Spec: v1alpha1.RouteSpec{ClassName: c.current}}
		}
		got := new(ingressClass).place(map[string]string{c.key: c.value}, route, &v1alpha1.Tenant{Spec: c.tenant}, fakeDefaults{})
		if got.class != c.want || reasons(got.problems) != c.reasons {
			t.Errorf("%s: got %+v, want class %q and reasons %q", name, got, c.want, c.reasons)
		}
	}
}

func TestGeneratedHostnameIsUniqueAndStable(t *testing.T) {
	older, newer := newIngress(), newIngress()
	newer.Namespace, newer.CreationTimestamp = "a", metav1.Unix(1, 0)
	both := []*networkingv1.Ingress{older, newer}
	plain, unique := generatedHostname(older, "lb", both, nil), generatedHostname(newer, "lb", both, nil)
	if plain != "shop.lb" || !strings.HasPrefix(unique, "shop-") {
		t.Errorf("got %q and %q", plain, unique)
	}
	route := &v1alpha1.Route{Spec: v1alpha1.RouteSpec{VirtualHosts: []v1alpha1.VirtualHost{{Hostnames: []string{unique}}}}}
	if got := generatedHostname(newer, "lb", nil, route); got != unique {
		t.Errorf("got %q after the older Ingress was deleted, want %q", got, unique)
	}
	if got := generatedHostname(older, "", nil, nil); got != "" {
		t.Errorf("got %q without a domain", got)
	}
}

func TestAdvanceEmitsOnlyChanges(t *testing.T) {
	var last outcome
	for i, step := range []struct{ programmed, degraded, dns, own, want string }{
		{programmed: "WaitingForProxies"},
		{programmed: "Programmed", want: "Programmed"},
		{programmed: "Pending"},
		{programmed: "Programmed"},
		{programmed: "HostnameNotAllowed", want: "HostnameNotAllowed"},
		{programmed: "Pending"},
		{programmed: "HostnameNotAllowed", own: "InvalidBackend", want: "InvalidBackend"},
		{programmed: "Programmed", degraded: "NoTargets", want: "Programmed NoTargets"},
		{programmed: "Programmed", want: "Programmed"},
		{programmed: "Programmed", dns: "DNSNameInUse", want: "Programmed DNSNameInUse"},
		{programmed: "Pending", dns: "DNSNameInUse"},
		{programmed: "Programmed", dns: "DNSNameInUse"},
		{programmed: "Programmed", want: "Programmed"},
	} {
		programmed := metav1.ConditionFalse
		if step.programmed == "Programmed" {
			programmed = metav1.ConditionTrue
		}
		degraded := metav1.ConditionFalse
		if step.degraded != "" {
			degraded = metav1.ConditionTrue
		}

		route := &v1alpha1.Route{Status: v1alpha1.RouteStatus{Addresses: []string{"192.0.2.1"}, Conditions: []metav1.Condition{
			{Type: clusterv1.ConditionProgrammed, Status: programmed, Reason: step.programmed},
			{Type: clusterv1.ConditionDegraded, Status: degraded, Reason: step.degraded},
		}}}
		if step.dns != "" {
			failed := metav1.Condition{Type: v1alpha1.ConditionDNSFailed, Status: metav1.ConditionTrue, Reason: step.dns}
			route.Status.Conditions = append(route.Status.Conditions, failed)
		}
		var own, got feedback.Problems
		if step.own != "" {
			own.Add(step.own, "")
		}
		next, events := advance(last, observation{problems: own, route: route})
		for _, e := range events {
			got.Add(e.Reason, "")
		}
		last = next
		if reasons(got) != step.want {
			t.Errorf("step %d: got events %q, want %q", i, reasons(got), step.want)
		}
	}
}

func reasons(all feedback.Problems) string {
	var out []string
	for _, p := range all {
		out = append(out, p.Reason)
	}
	return strings.Join(out, " ")
}

func newIngress() *networkingv1.Ingress {
	return &networkingv1.Ingress{ObjectMeta: metav1.ObjectMeta{Namespace: "web", Name: "shop", Annotations: map[string]string{}}}
}
