package route

import (
	"strings"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/proxystate"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"
)

func TestRouteReportsMostSevereProblem(t *testing.T) {
	const clientAddress = "198.51.100.7"
	for name, c := range map[string]struct {
		rule     v1alpha1.RouteRule
		parent   string
		reported []proxystate.Problem
		want     string
	}{
		"no destination":          {want: "RequestsRefused"},
		"targets of another port": {rule: v1alpha1.RouteRule{Backend: "web"}, parent: "TargetsUnreachable"},
		"shared listener":         {rule: v1alpha1.RouteRule{Backend: "web"}, parent: "ConnectionsFailing", want: "ConnectionsFailing"},
		"failed test and warnings": {
			rule:     v1alpha1.RouteRule{Backend: "web"},
			reported: []proxystate.Problem{{Reason: "ConnectionsFailing"}, {Reason: "NoCertificate"}, {Reason: "TargetsUnreachable"}},
			want:     "TargetsUnreachable",
		},
	} {
		in := inputs{route: &v1alpha1.Route{}, parent: &clusterv1.LoadBalancer{}, proxies: proxystate.Programmed{Degraded: c.reported}}
		in.route.Namespace = "tenant"
		in.route.Spec.VirtualHosts = []v1alpha1.VirtualHost{{Rules: []v1alpha1.RouteRule{c.rule}}}
		if c.parent != "" {
			in.parent.Status.Conditions = []metav1.Condition{
				{Type: clusterv1.ConditionDegraded, Status: metav1.ConditionTrue, Reason: c.parent, Message: clientAddress},
			}
		}

		got := ptr.Deref(in.degradation(), diagnostic.Problem{})
		if got.Reason != c.want || strings.Contains(got.Message, clientAddress) {
			t.Errorf("%s: got %+v, want the reason %q and no client of another tenant", name, got, c.want)
		}
	}
}

func TestFailingConnectionsAdviceCoversBackendTLS(t *testing.T) {
	const report = "Proxy worker-1.eu-central.example.com sees many of its connections to a backend fail"
	for want, backend := range map[string]v1alpha1.RouteBackend{
		"return routes":    {},
		"serves TLS":       {Protocol: v1alpha1.BackendHTTP2TLS},
		"BackendTLSPolicy": {TLS: &v1alpha1.BackendTLS{ServerName: "shop.example.com"}},
	} {
		in := inputs{route: &v1alpha1.Route{}, parent: &clusterv1.LoadBalancer{}}
		in.route.Spec.Backends = []v1alpha1.RouteBackend{{Name: "plain"}, backend}

		got := in.withAdvice(proxystate.Problem{Reason: "ConnectionsFailing", Message: report}).Message
		if !strings.Contains(got, want) || !strings.Contains(got, "firewalls") {
			t.Errorf("got %q, want it to mention %q and firewalls", got, want)
		}
	}
}

func TestAdviceForEjectedPodMentionsItsLogs(t *testing.T) {
	in := inputs{route: &v1alpha1.Route{}}
	got := in.withAdvice(proxystate.Problem{Reason: "BackendFailing", Message: "proxy node-1 has ejected the Pod web-1"}).Message
	if !strings.Contains(got, "logs") {
		t.Errorf("got %q, want it to mention the logs", got)
	}
}

func TestRouteNamesWarningsThatDoNotFit(t *testing.T) {
	long := strings.Repeat("x", 200)
	in := inputs{route: &v1alpha1.Route{}, parent: &clusterv1.LoadBalancer{}}
	in.proxies.Degraded = []proxystate.Problem{{Reason: "Invalid", Message: long}, {Reason: "NoCertificate", Message: long}}

	if got := in.degradation().Message; !strings.HasPrefix(got, "Warning 1 of 2 (also NoCertificate): ") {
		t.Errorf("got %q, want the number of warnings and the second reason", got)
	}

	in.proxies.Degraded[1] = proxystate.Problem{Reason: "Invalid", Message: long + "y"}
	if got := in.degradation().Message; !strings.HasPrefix(got, "Warning 1 of 2: ") {
		t.Errorf("got %q, want no repetition of the condition's reason", got)
	}
}
