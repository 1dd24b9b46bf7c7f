package explain

import (
	"strings"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/cli/inspect"
	"fairlead.dev/fairlead/internal/cli/output"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestFixForFailingRulesNamesRouteOrigin(t *testing.T) {
	const conditions = " in the tenant cluster. Its conditions give the cause."
	for origin, want := range map[string]string{
		"Ingress/shop/web":   "Run kubectl describe ingress web -n shop in the tenant cluster. Its events give the cause.",
		"HTTPRoute/shop/web": "Run kubectl describe httproute web -n shop" + conditions,
		"GRPCRoute/shop/web": "Run kubectl describe grpcroute web -n shop" + conditions,
		"TLSRoute/shop/web":  "Run kubectl describe tlsroute web -n shop" + conditions,
		"Gateway/shop/web":   "Run kubectl describe gateway web -n shop" + conditions,
		"":                   "Check spec.virtualHosts with: kubectl describe routes.fairlead.dev web-1 -n prod-eu",
	} {
		route := &v1alpha1.Route{ObjectMeta: metav1.ObjectMeta{
			Namespace:   "prod-eu",
			Name:        "web-1",
			Annotations: map[string]string{v1alpha1.AnnotationOrigin: origin},
		}}
		withoutBackend := []v1alpha1.VirtualHost{{Rules: []v1alpha1.RouteRule{{}}}}

		stage := rulesStageOf(route, withoutBackend)
		if stage.Fix != want {
			t.Errorf("origin %q: got fix %q, want %q", origin, stage.Fix, want)
		}
	}
}

func rulesStageOf(r *v1alpha1.Route, hosts []v1alpha1.VirtualHost) output.Stage {
	r.Spec.VirtualHosts = hosts
	stage, _ := newRouteModel(&inspect.Objects{Routes: []*v1alpha1.Route{r}}, r.Namespace).rulesStage(r, "")
	return stage
}

func TestRuleDescriptionNamesEveryFeature(t *testing.T) {
	rule := &lb.Rule{Match: lb.Match{Headers: []lb.HeaderMatch{{Name: "x-key", Value: "private"}}}}
	for feature := lb.Features(1); lb.AllFeatures.Has(feature) && feature != 0; feature <<= 1 {
		got := describeRule(rule, feature)
		if feature.String() == "" || !strings.Contains(got, (feature|rule.Features()).String()) || strings.Contains(got, "private") {
			t.Errorf("got %q, want the feature %q and no header value", got, feature)
		}
	}
}

func TestConclusionReflectsFailingTrafficOfRoute(t *testing.T) {
	for reason, want := range map[string]string{
		clusterv1.ReasonTargetsUnreachable: "Not served correctly;",
		clusterv1.ReasonConnectionsFailing: "Served, but many connections fail;",
		"NoCertificate":                    "Served. HTTPS has no valid certificate;",
		"CertificateExpired":               "Served. HTTPS has no valid certificate;",
		"CertificateExpiring":              "Served.\n",
	} {
		route := &v1alpha1.Route{}
		route.Status.Conditions = []metav1.Condition{
			{Type: clusterv1.ConditionProgrammed, Status: metav1.ConditionTrue, Reason: clusterv1.ReasonProgrammed},
			{Type: clusterv1.ConditionDegraded, Status: metav1.ConditionTrue, Reason: reason},
		}
		e := Explanation{Stages: []output.Stage{inspect.RouteCondition(route)}}
		e.conclude()

		var out strings.Builder
		if err := e.WriteText(&out); err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(out.String(), want) {
			t.Errorf("%s: missing %q in:\n%s", reason, want, &out)
		}
	}
}

func TestUnusableClassPrecedesItsSymptomUntilRecovery(t *testing.T) {
	const cause, symptom = feedback.ReasonInvalidIngressClass, clusterv1.ReasonRequestsRefused
	for readyAfter, want := range map[time.Duration]string{-time.Hour: cause, time.Second: symptom} {
		refusedAt := metav1.Now()
		events := []EventLine{
			{Reason: cause, LastSeen: refusedAt},
			{Reason: clusterv1.ReasonProgrammed, LastSeen: metav1.NewTime(refusedAt.Add(readyAfter))},
		}

		e := Explanation{Stages: withUnusableClass([]output.Stage{{State: output.Broken, Reason: symptom}}, events)}
		if got := e.FirstFailure().Reason; got != want {
			t.Errorf("ready after %s: got %s, want %s", readyAfter, got, want)
		}
	}
}

func TestRefusedEndpointsPrecedeTheirSymptom(t *testing.T) {
	const refused, unreachable = feedback.ReasonEndpointNotAllowed, clusterv1.ReasonTargetsUnreachable
	for name, tc := range map[string]struct {
		failure    string
		readyAfter time.Duration
		want       string
	}{
		"ready before the refusal":       {unreachable, -time.Hour, refused},
		"ready until the proxies report": {unreachable, time.Second, refused},
		"recovered from the refusal":     {unreachable, 10 * time.Minute, unreachable},
		"unrelated failure":              {clusterv1.ReasonNoProxies, 0, clusterv1.ReasonNoProxies},
	} {
		refusedAt := metav1.Now()
		events := []EventLine{
			{Reason: refused, LastSeen: refusedAt},
			{Reason: clusterv1.ReasonProgrammed, LastSeen: metav1.NewTime(refusedAt.Add(tc.readyAfter))},
		}
		stages := []output.Stage{{State: output.OK}, {State: output.Broken, Reason: tc.failure}}

		e := Explanation{Stages: withRefusedEndpoints(stages, events)}
		if got := e.FirstFailure().Reason; got != tc.want {
			t.Errorf("%s: got %s, want %s", name, got, tc.want)
		}
	}
}

func TestFixForUnreachableTargetsPointsToTenantEvents(t *testing.T) {
	for origin, want := range map[string]bool{"Ingress/shop/web": true, "": false} {
		route := &v1alpha1.Route{}
		route.Annotations = map[string]string{v1alpha1.AnnotationOrigin: origin}
		route.Status.Conditions = []metav1.Condition{
			{Type: clusterv1.ConditionProgrammed, Status: metav1.ConditionTrue, Reason: clusterv1.ReasonProgrammed},
			{Type: clusterv1.ConditionDegraded, Status: metav1.ConditionTrue, Reason: clusterv1.ReasonTargetsUnreachable},
		}

		if fix := inspect.RouteCondition(route).Fix; strings.Contains(fix, "events") != want {
			t.Errorf("origin %q: got fix %q, want a mention of events: %t", origin, fix, want)
		}
	}
}

// The CLI may have another version than the hub, or see other objects, so it must not estimate the budget itself.
func TestBudgetOfRouteComesFromStatus(t *testing.T) {
	const message = "The Route exceeds the cluster's budget."
	for _, c := range []struct {
		status             metav1.ConditionStatus
		reason             string
		quota              int32
		admittedGeneration int64
		want               output.State
	}{
		{metav1.ConditionFalse, clusterv1.ReasonQuotaExceeded, 1024, 0, output.Broken},
		{metav1.ConditionTrue, clusterv1.ReasonProgrammed, 0, 1, output.OK},
		{metav1.ConditionFalse, clusterv1.ReasonQuotaExceeded, 1024, 1, output.OK}, // The LoadBalancer exceeds a quota.
	} {
		class := &v1alpha1.LoadBalancerClass{Name: "edge"}
		class.Spec.Proxy = &v1alpha1.ClassProxy{Pool: "default"}
		tenant := &v1alpha1.Tenant{Name: "shop"}
		tenant.Spec.Quota = &v1alpha1.TenantQuota{RouteMemoryMiB: &c.quota}
		route := &v1alpha1.Route{Namespace: tenant.NamespaceName(), Name: "web", Generation: 1}
		route.Status.AdmittedGeneration = c.admittedGeneration
		route.Spec = v1alpha1.RouteSpec{ClassName: "edge", LoadBalancer: "web", VirtualHosts: []v1alpha1.VirtualHost{{
			Hostnames: []string{"shop.example.com"},
			Rules:     []v1alpha1.RouteRule{{Response: &v1alpha1.Response{StatusCode: 200}}},
		}}}
		route.Status.Conditions = []metav1.Condition{
			{Type: clusterv1.ConditionProgrammed, Status: c.status, Reason: c.reason, Message: message, ObservedGeneration: 1},
		}
		o := &inspect.Objects{
			Routes:  []*v1alpha1.Route{route},
			Tenants: []*v1alpha1.Tenant{tenant},
			Classes: []*v1alpha1.LoadBalancerClass{class},
		}

		stage, _ := newRouteModel(o, route.Namespace).rulesStage(route, "")
		if stage.State != c.want || (stage.Evidence[0].Text == message) != (c.want == output.Broken) {
			t.Errorf("%s with the quota %d MiB: got %+v, want the state %s", c.reason, c.quota, stage, c.want)
		}
	}
}
