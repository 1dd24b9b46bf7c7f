package cli_test

import (
	"net/netip"
	"strings"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/cli/check"
	"fairlead.dev/fairlead/internal/cli/clitest"
	"fairlead.dev/fairlead/internal/cli/explain"
	"fairlead.dev/fairlead/internal/cli/inspect"
	"fairlead.dev/fairlead/internal/cli/status"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

func addReport(o *inspect.Objects, proxy string) *v1alpha1.ProxyReport {
	r := &v1alpha1.ProxyReport{InstanceID: o.Proxy(proxy).Status.InstanceID}
	r.Namespace, r.Name = "prod-eu", proxy
	o.Reports = append(o.Reports, r)
	return r
}

// failTraffic makes a proxy report a traffic failure for every LoadBalancer.
func failTraffic(o *inspect.Objects, proxy, reason string) {
	r := addReport(o, proxy)
	degraded := metav1.Condition{Type: clusterv1.ConditionDegraded, Status: metav1.ConditionTrue, Reason: reason}
	degraded.LastTransitionTime = metav1.NewTime(o.Now.Add(-time.Minute))
	for _, l := range o.LoadBalancers {
		r.Degraded = append(r.Degraded, v1alpha1.FrontendProblem{LoadBalancer: l.Name, Problem: v1alpha1.Problem{Reason: reason}})
		meta.SetStatusCondition(&l.Status.Conditions, degraded)
	}
}

// failChecks makes a proxy report targets of the first TargetGroup as unhealthy.
func failChecks(o *inspect.Objects, proxy string, targets ...int) {
	r, g := addReport(o, proxy), o.TargetGroups[0]
	for _, i := range targets {
		r.Targets = append(r.Targets, v1alpha1.ReportedTarget{
			GroupUID:  string(g.UID),
			TargetUID: g.Spec.Targets[i].UID,
			Address:   g.Spec.Targets[i].Addresses[0],
			Check:     "HTTP:10256/healthz",
			State:     v1alpha1.ReportedUnhealthy,
		})
	}
	unhealthy := metav1.Condition{Type: v1alpha1.ConditionHealthy, Status: metav1.ConditionFalse, Reason: v1alpha1.ReasonTargetsUnhealthy}
	meta.SetStatusCondition(&g.Status.Conditions, unhealthy)
}

func stopAnnouncing(o *inspect.Objects, proxy, reason string) {
	o.Proxy(proxy).Status.Conditions = []metav1.Condition{{Type: v1alpha1.ConditionAnnouncing, Status: metav1.ConditionFalse, Reason: reason}}
}

func explainWeb(o *inspect.Objects) explain.Explanation {
	return explain.Service(o, "prod-eu", types.NamespacedName{Namespace: "default", Name: "web"})
}

func TestFirstProxyToReportTargetsIsNotBlamed(t *testing.T) {
	o := clitest.BaseObjects(t)
	failTraffic(o, "edge-2", clusterv1.ReasonTargetsUnreachable)
	for _, l := range o.LoadBalancers {
		meta.FindStatusCondition(l.Status.Conditions, clusterv1.ConditionDegraded).LastTransitionTime = metav1.NewTime(o.Now)
	}

	if p := status.Summarize(o).Problems; len(p) != 1 || !strings.HasPrefix(p[0].Object, "LoadBalancer ") {
		t.Errorf("got problems %+v, want only that of the LoadBalancer", p)
	}
}

func TestProxyIsNotBlamedBeforeManagerSeesItsReport(t *testing.T) {
	o := clitest.BaseObjects(t)
	failTraffic(o, "edge-2", clusterv1.ReasonTargetsUnreachable)
	o.LoadBalancers = clitest.BaseObjects(t).LoadBalancers

	if report := check.Diagnose(&check.Facts{Objects: o}); !report.OK {
		t.Errorf("got checks %+v, want no failure", report.Checks)
	}
}

func TestEveryCommandReportsProxyFaultOnce(t *testing.T) {
	for cause, inject := range map[string]func(*inspect.Objects){
		"spec.fenced": func(o *inspect.Objects) { o.Proxy("edge-2").Spec.Fenced = &v1alpha1.Fence{By: "admin"} },
		"unreachable": func(o *inspect.Objects) {
			o.Lease(v1alpha1.SystemNamespace, "edge-2").Spec.RenewTime.Time = o.Now.Add(-time.Minute)
			stopAnnouncing(o, "edge-1", v1alpha1.ReasonHeartbeatsMissing)
		},
		"YieldedToPeer":      func(o *inspect.Objects) { stopAnnouncing(o, "edge-2", v1alpha1.ReasonYieldedToPeer) },
		"HeartbeatsMissing":  func(o *inspect.Objects) { stopAnnouncing(o, "edge-2", v1alpha1.ReasonHeartbeatsMissing) },
		"ForwardingBlocked":  func(o *inspect.Objects) { failTraffic(o, "edge-2", clusterv1.ReasonForwardingBlocked) },
		"TargetsUnreachable": func(o *inspect.Objects) { failTraffic(o, "edge-2", clusterv1.ReasonTargetsUnreachable) },
		"NoHealthyTargets":   func(o *inspect.Objects) { failChecks(o, "edge-2", 0, 1) },
	} {
		t.Run(cause, func(t *testing.T) {
			o := clitest.BaseObjects(t)
			inject(o)

			v := status.Summarize(o)
			if p := v.Problems; v.Healthy || len(p) != 1 || p[0].Object != "Proxy edge-2" || !strings.Contains(p[0].Reason+p[0].Message, cause) {
				t.Errorf("status: got healthy %t and problems %+v", v.Healthy, p)
			}

			var failed []check.Result
			for _, c := range check.Diagnose(&check.Facts{Objects: o}).Checks {
				if c.State.IsFailing() {
					failed = append(failed, c)
				}
			}
			if len(failed) != 1 || !strings.Contains(failed[0].Message, cause) || failed[0].Fix == "" {
				t.Errorf("check: got failures %+v", failed)
			}

			if e := explainWeb(o); !e.Degraded {
				t.Errorf("explain service: got %+v", e)
			}
			if e := explain.Proxy(o, "edge-2"); e.Served {
				t.Errorf("explain proxy: got %+v", e)
			}
		})
	}
}

// markNotReady sets the Ready condition of all proxies to False.
func markNotReady(o *inspect.Objects, reason string) {
	for _, p := range o.Proxies {
		p.Status.Conditions = []metav1.Condition{{Type: v1alpha1.ConditionReady, Status: metav1.ConditionFalse, Reason: reason}}
	}
}

func TestServiceIsServedWhileEnvoyIsMissingOrHangs(t *testing.T) {
	for _, reason := range []string{clusterv1.ReasonDataplaneUnavailable, "ApplyFailed"} {
		t.Run(reason, func(t *testing.T) {
			o := clitest.BaseObjects(t)
			markNotReady(o, reason)

			if p := status.Summarize(o).Problems; len(p) != 2 || p[0].Object != "Proxy edge-1" || p[1].Object != "Proxy edge-2" {
				t.Errorf("status: got problems %+v, want only those of the two proxies", p)
			}
			if e := explainWeb(o); !e.Served || !e.Degraded {
				t.Errorf("explain service: got %+v, want it served by proxies with a fault", e)
			}
			if e := explain.Address(o, netip.MustParseAddr("192.0.2.1")); !e.Served || !e.Degraded {
				t.Errorf("explain address: got %+v, want it served by proxies with a fault", e)
			}
		})
	}
}

func TestServiceIsNotServedByProxiesThatLostTheirRules(t *testing.T) {
	o := clitest.BaseObjects(t)
	markNotReady(o, "RepairFailed")
	if e := explainWeb(o); e.Served {
		t.Errorf("got %+v, want a failure", e)
	}
}

func TestRouteIsNotServedWithoutAnyEnvoy(t *testing.T) {
	scenario := clitest.Scenario{Sections: map[string]string{"include": "routes.yaml"}}
	o := scenario.Objects(t)
	shop := types.NamespacedName{Namespace: "prod-eu", Name: "shop-lpshtsxqyc"}
	markNotReady(o, clusterv1.ReasonDataplaneUnavailable)

	e := explain.Route(o, shop)
	if failure := e.FirstFailure(); failure == nil || failure.Reason != clusterv1.ReasonDataplaneUnavailable {
		t.Errorf("without any Envoy: got %+v, want the failure DataplaneUnavailable", e)
	}

	o.Proxy("edge-1").Status.Conditions = nil
	if e := explain.Route(o, shop); !e.Served || !e.Degraded {
		t.Errorf("with one Envoy: got %+v, want it served, and a proxy with a fault", e)
	}
}

func TestIntendedSingleProxyIsHealthy(t *testing.T) {
	for name, change := range map[string]func(*inspect.Objects){
		"never had a peer":    func(o *inspect.Objects) { o.Proxies = o.Proxies[:1] },
		"decommissioned peer": func(o *inspect.Objects) { o.Proxy("edge-2").Status.Phase = v1alpha1.ProxyDecommissioned },
		"drained peer":        func(o *inspect.Objects) { stopAnnouncing(o, "edge-2", v1alpha1.ReasonProxyDraining) },
	} {
		o := clitest.BaseObjects(t)
		change(o)
		v, r, e := status.Summarize(o), check.Diagnose(&check.Facts{Objects: o}), explainWeb(o)
		if !v.Healthy || !r.OK || !e.Served || e.Degraded {
			t.Errorf("%s: got problems %+v, checks %+v and stages %+v", name, v.Problems, r.Checks, e.Stages)
		}
	}
}

func TestManagersOnOneNodeFailStatusAndCheck(t *testing.T) {
	o := clitest.BaseObjects(t)
	o.SharedManagerNode = "hub-1"
	if v, r := status.Summarize(o), check.Diagnose(&check.Facts{Objects: o}); v.Healthy || r.OK {
		t.Errorf("got problems %+v and checks %+v", v.Problems, r.Checks)
	}
}

func TestFailureOnAllProxiesIsListedOnceByService(t *testing.T) {
	o := clitest.BaseObjects(t)
	second := o.LoadBalancers[0].DeepCopy()
	second.Name = "shop-generated"
	second.Annotations[v1alpha1.AnnotationOrigin] = "Service/default/shop"
	o.LoadBalancers = append(o.LoadBalancers, second)
	failTraffic(o, "edge-1", clusterv1.ReasonNoHealthyTargets)
	failTraffic(o, "edge-2", clusterv1.ReasonNoHealthyTargets)

	v := status.Summarize(o)
	var out strings.Builder
	if err := v.WriteText(&out, o.Now, status.Narrow); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"✗ Service default/web in prod-eu", "This affects Service default/shop", "Service/default/shop  192.0.2.1"} {
		if len(v.Problems) != 1 || !strings.Contains(out.String(), want) {
			t.Errorf("want one problem and %q in:\n%s", want, out.String())
		}
	}
}

func TestPartlyReachablePodsAreReportedPerProxy(t *testing.T) {
	o := clitest.BaseObjects(t)
	unusedNodes, pods := o.TargetGroups[0].DeepCopy(), o.TargetGroups[0]
	pods.Name, pods.UID = "web-0", "pods"
	pods.Labels = map[string]string{v1alpha1.LabelPods: "web"}
	pods.Spec.Targets[0].Name, pods.Spec.Targets[1].Name = "pod-1", "pod-2"
	o.TargetGroups = append(o.TargetGroups, unusedNodes)
	o.LoadBalancers[0].Spec.Selector.MatchLabels = pods.Labels
	failChecks(o, "edge-1", 1)
	failChecks(o, "edge-2", 0)

	v := status.Summarize(o)
	const want = "Service default/web in prod-eu: health checks fail for pod-1 from edge-2; pod-2 from edge-1"
	if p := v.Problems; len(p) != 1 || p[0].Name()+": "+p[0].Message != want || v.Tenants[0].Targets != "2/2" {
		t.Errorf("status: got problems %+v and tenants %+v", p, v.Tenants)
	}
	checks := check.Diagnose(&check.Facts{Objects: o}).Checks
	if last := checks[len(checks)-1]; !strings.Contains(last.Fix, "explain service web -n default") {
		t.Errorf("check: got %+v", last)
	}
	if e := explainWeb(o); !e.Served {
		t.Errorf("explain: got %+v", e)
	}
}
