package explain

import (
	"slices"
	"strings"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/cli/inspect"
	"fairlead.dev/fairlead/internal/cli/output"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

func TestGatewayAPIStagesFollowConditions(t *testing.T) {
	key := types.NamespacedName{Namespace: "shop", Name: "web"}
	condition := func(kind string, status metav1.ConditionStatus, reason string) metav1.Condition {
		return metav1.Condition{Type: kind, Status: status, Reason: reason}
	}
	working := []metav1.Condition{
		condition("Accepted", metav1.ConditionTrue, "Accepted"),
		condition("Programmed", metav1.ConditionTrue, "Programmed"),
		condition(feedback.ConditionProgrammed, metav1.ConditionTrue, "Programmed"),
	}
	unresolved := condition("ResolvedRefs", metav1.ConditionFalse, "RefNotPermitted")
	degraded := slices.Clone(working)
	degraded[1].Message = "Proxy node-1 has ejected the Pod web-1"
	degraded[2].Message = degraded[1].Message

	for name, c := range map[string]struct {
		conditions []metav1.Condition
		want       output.State
	}{
		"working":    {working, output.OK},
		"unresolved": {append(slices.Clone(working), unresolved), output.Warning},
		"degraded":   {degraded, output.Warning},
		"rejected":   {[]metav1.Condition{condition("Accepted", metav1.ConditionFalse, "Invalid")}, output.Broken},
		"pending":    {[]metav1.Condition{condition("Accepted", metav1.ConditionUnknown, "Pending")}, output.Waiting},
		"no status":  {nil, output.Waiting},
	} {
		g := &gwv1.Gateway{}
		g.Status.Conditions = c.conditions
		g.Status.Listeners = []gwv1.ListenerStatus{{Name: "http", Conditions: c.conditions}}
		r := &inspect.GatewayRoute{}
		r.Status.Parents = []gwv1.RouteParentStatus{
			{ControllerName: "example.com/other"},
			{ControllerName: v1alpha1.GatewayController, Conditions: c.conditions},
		}
		set := &gwv1.ListenerSet{}
		set.Status.Conditions = c.conditions
		set.Status.Listeners = []gwv1.ListenerEntryStatus{{Name: "http", Conditions: c.conditions}}
		o := &inspect.Objects{
			Gateways:      []*gwv1.Gateway{g},
			ListenerSets:  []*gwv1.ListenerSet{set},
			GatewayRoutes: []*inspect.GatewayRoute{r},
		}

		for _, e := range []Explanation{
			Gateway(o, "prod-eu", key),
			ListenerSet(o, "prod-eu", key),
			GatewayRoute(o, "prod-eu", inspect.KindHTTPRoute, key),
		} {
			if got := e.Stages[0].State; got != c.want {
				t.Errorf("%s, %s: got state %v, want %v", name, e.Kind, got, c.want)
			}
			if e.Served {
				t.Errorf("%s, %s: served without an object in the hub", name, e.Kind)
			}
		}
	}
}

func TestGatewayAPIObjectsAreFoundOnlyInTheirTenant(t *testing.T) {
	key := types.NamespacedName{Namespace: "shop", Name: "web"}
	from := func(origin string) metav1.ObjectMeta {
		return metav1.ObjectMeta{Namespace: "prod-eu", Name: "web-1", Annotations: map[string]string{v1alpha1.AnnotationOrigin: origin}}
	}
	o := &inspect.Objects{
		LoadBalancers: []*clusterv1.LoadBalancer{{ObjectMeta: from("Gateway/shop/web")}},
		Routes:        []*v1alpha1.Route{{ObjectMeta: from("HTTPRoute/shop/web")}},
	}
	hasStage := func(e Explanation, name string) bool {
		return slices.ContainsFunc(e.Stages, func(s output.Stage) bool { return s.Name == name })
	}

	for namespace, want := range map[string]bool{"prod-eu": true, "prod-us": false} {
		if got := hasStage(Gateway(o, namespace, key), "class"); got != want {
			t.Errorf("namespace %s: got LoadBalancer found %t, want %t", namespace, got, want)
		}
		if got := hasStage(GatewayRoute(o, namespace, inspect.KindHTTPRoute, key), "rules"); got != want {
			t.Errorf("namespace %s: got Route found %t, want %t", namespace, got, want)
		}
	}
}

func TestGatewayRouteIsFoundOnlyByItsKind(t *testing.T) {
	key := types.NamespacedName{Namespace: "shop", Name: "web"}
	r := &v1alpha1.Route{ObjectMeta: metav1.ObjectMeta{Namespace: "prod-eu", Name: "web-1"}}
	r.Annotations = map[string]string{v1alpha1.AnnotationOrigin: "GRPCRoute/shop/web"}
	o := &inspect.Objects{Routes: []*v1alpha1.Route{r}}

	for kind, want := range map[string]bool{inspect.KindGRPCRoute: true, inspect.KindHTTPRoute: false} {
		stages := GatewayRoute(o, "prod-eu", kind, key).Stages
		got := slices.ContainsFunc(stages, func(s output.Stage) bool { return s.Name == "rules" })
		if got != want {
			t.Errorf("%s: got Route found %t, want %t", kind, got, want)
		}
	}
}

func TestLayer4RouteChecksEachOfItsGatewaysOnce(t *testing.T) {
	r := &inspect.GatewayRoute{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "db"}}
	r.Status.Parents = []gwv1.RouteParentStatus{
		{ControllerName: v1alpha1.GatewayController, ParentRef: gwv1.ParentReference{Name: "edge", Port: new(gwv1.PortNumber(5432))}},
		{ControllerName: v1alpha1.GatewayController, ParentRef: gwv1.ParentReference{Name: "edge", Port: new(gwv1.PortNumber(5433))}},
		{ControllerName: v1alpha1.GatewayController, ParentRef: gwv1.ParentReference{Name: "more", Kind: new(gwv1.Kind("ListenerSet"))}},
		{ControllerName: "example.com/other", ParentRef: gwv1.ParentReference{Name: "other"}},
	}
	l := &clusterv1.LoadBalancer{ObjectMeta: metav1.ObjectMeta{Namespace: "prod-eu", Name: "edge-1"}}
	l.Annotations = map[string]string{v1alpha1.AnnotationOrigin: "Gateway/shop/edge"}
	o := &inspect.Objects{GatewayRoutes: []*inspect.GatewayRoute{r}, LoadBalancers: []*clusterv1.LoadBalancer{l}}

	e := Layer4Route(o, "prod-eu", inspect.KindTCPRoute, types.NamespacedName{Namespace: "shop", Name: "db"})

	count := map[string]int{}
	for _, s := range e.Stages {
		count[s.Name]++
	}
	if count["tcproute"] != 3 || count["accepted"] != 1 || count["class"] != 1 {
		t.Errorf("got the stages %v, want three parents and one LoadBalancer", count)
	}
}

func TestRuleThatFailsItsRequestsIsBroken(t *testing.T) {
	hosts := []v1alpha1.VirtualHost{{Rules: []v1alpha1.RouteRule{{Split: []v1alpha1.WeightedBackend{{Weight: 1}}}}}}
	if stage := rulesStageOf(&v1alpha1.Route{}, hosts); stage.State != output.Broken {
		t.Errorf("got state %v, want %v", stage.State, output.Broken)
	}
}

func TestRouteOnTwoListenersNamesItsHostOnceAndEachPort(t *testing.T) {
	r := &v1alpha1.Route{}
	for _, port := range []int32{80, 443} {
		r.Spec.VirtualHosts = append(r.Spec.VirtualHosts, v1alpha1.VirtualHost{
			Listener:  &v1alpha1.ListenerReference{Port: port},
			Hostnames: []string{"shop.example.com"},
			Rules:     []v1alpha1.RouteRule{{Backend: "shop"}},
		})
	}

	if got := inspect.HostnamesOf(r); len(got) != 1 {
		t.Errorf("got the hostnames %v, want one", got)
	}
	stage := rulesStageOf(r, r.Spec.VirtualHosts)
	for i, want := range []string{"shop.example.com on port 80 ", "shop.example.com on port 443 "} {
		if got := stage.Evidence[i].Text; !strings.HasPrefix(got, want) {
			t.Errorf("got the rule %q, want it to start with %q", got, want)
		}
	}
}

func TestListenerSetChecksItsGatewayInAnotherNamespace(t *testing.T) {
	set := &gwv1.ListenerSet{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "web"}}
	set.Spec.ParentRef = gwv1.ParentGatewayReference{Namespace: new(gwv1.Namespace("infra")), Name: "edge"}
	l := &clusterv1.LoadBalancer{ObjectMeta: metav1.ObjectMeta{Namespace: "prod-eu", Name: "edge-1"}}
	l.Annotations = map[string]string{v1alpha1.AnnotationOrigin: "Gateway/infra/edge"}
	o := &inspect.Objects{ListenerSets: []*gwv1.ListenerSet{set}, LoadBalancers: []*clusterv1.LoadBalancer{l}}

	stages := ListenerSet(o, "prod-eu", types.NamespacedName{Namespace: "shop", Name: "web"}).Stages

	if !slices.ContainsFunc(stages, func(s output.Stage) bool { return s.Name == "class" }) {
		t.Errorf("got stages %+v, want those of the Gateway's LoadBalancer", stages)
	}
}
