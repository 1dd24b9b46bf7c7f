package status

import (
	"slices"
	"strings"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/cli/clitest"
	"fairlead.dev/fairlead/internal/kube/watchhealth"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestStuckDeletionIsUnhealthy(t *testing.T) {
	o := clitest.BaseObjects(t)
	for age, want := range map[time.Duration]bool{time.Second: true, time.Hour: false} {
		o.LoadBalancers[0].DeletionTimestamp = &metav1.Time{Time: o.Now.Add(-age)}
		if got := Summarize(o).Healthy; got != want {
			t.Errorf("deleting for %s: got healthy %t, want %t", age, got, want)
		}
	}
}

func TestFullProxyReportIsListed(t *testing.T) {
	for _, tt := range []struct {
		degraded  int
		truncated bool
		want      bool
	}{
		{degraded: 498},
		{degraded: 499, want: true},
		{degraded: 500, want: true},
		{truncated: true, want: true},
	} {
		o := clitest.BaseObjects(t)
		proxy := o.Proxies[0]
		o.Reports = []*v1alpha1.ProxyReport{{
			ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: proxy.Name},
			InstanceID: proxy.Status.InstanceID,
			Degraded:   make([]v1alpha1.FrontendProblem, tt.degraded),
			Truncated:  tt.truncated,
		}}

		problems := Summarize(o).Problems
		got := slices.ContainsFunc(problems, func(p Problem) bool { return strings.Contains(p.Message, "ProxyReport in shop is full") })
		if got != tt.want {
			t.Errorf("%+v: got problems %+v", tt, problems)
		}
	}
}

func TestFailingWatchesOfManagerAreListed(t *testing.T) {
	o := clitest.BaseObjects(t)
	if v := Summarize(o); !v.Healthy {
		t.Fatalf("got problems without a failing watch: %+v", v.Problems)
	}

	lease := o.Lease(v1alpha1.SystemNamespace, v1alpha1.ManagerLease)
	metav1.SetMetaDataAnnotation(&lease.ObjectMeta, watchhealth.Annotation, "Route")
	if v := Summarize(o); v.Healthy || len(v.Problems) != 1 || !strings.HasSuffix(v.Problems[0].Message, ": Route") {
		t.Errorf("got %+v, want one problem that names the kind", v.Problems)
	}
}

func TestDNSRecordsThatAreNotReadyAreListed(t *testing.T) {
	record := func(name string, conditions ...metav1.Condition) *v1alpha1.DNSRecord {
		return &v1alpha1.DNSRecord{
			ObjectMeta: metav1.ObjectMeta{Name: name},
			Status:     v1alpha1.DNSRecordStatus{Conditions: conditions},
		}
	}
	published := metav1.Condition{Type: v1alpha1.ConditionPublished, Status: metav1.ConditionTrue}
	o := clitest.BaseObjects(t)
	o.DNSRecords = []*v1alpha1.DNSRecord{
		record("ready", published),
		record("new"),
		record("refused", metav1.Condition{Type: v1alpha1.ConditionPublished, Status: metav1.ConditionFalse}),
		record("no-certificate", published, metav1.Condition{Type: v1alpha1.ConditionCertificateReady, Status: metav1.ConditionFalse}),
	}

	var got []string
	for _, problem := range Summarize(o).Problems {
		got = append(got, problem.Object)
	}
	want := []string{"DNSRecord new", "DNSRecord refused", "DNSRecord no-certificate"}
	if !slices.Equal(got, want) {
		t.Errorf("got problems for %q, want %q", got, want)
	}
}

func TestFailingExternalLoadBalancerIsListed(t *testing.T) {
	o := clitest.BaseObjects(t)
	pool := o.Pools[0]
	pool.Spec.ExternalLoadBalancer = &v1alpha1.ExternalLoadBalancer{}
	pool.Status.Conditions = []metav1.Condition{{
		Type: clusterv1.ConditionDegraded, Status: metav1.ConditionTrue, ObservedGeneration: pool.Generation,
		Reason: clusterv1.ReasonWaitingForService, Message: "access denied",
	}}
	if got := Summarize(o).Problems; len(got) != 1 || got[0].Message != "access denied" {
		t.Errorf("got %+v, want the cloud's error", got)
	}
}

func TestRejectionOfTargetGroupComesFromStatus(t *testing.T) {
	o := clitest.BaseObjects(t)
	g := o.TargetGroups[0]
	meta.SetStatusCondition(&g.Status.Conditions, metav1.Condition{
		Type:               v1alpha1.ConditionAccepted,
		Status:             metav1.ConditionFalse,
		Reason:             clusterv1.ReasonTargetNotAllowed,
		Message:            "The address of node-1 is outside the allowed CIDRs.",
		ObservedGeneration: g.Generation,
	})

	problems := Summarize(o).Problems
	if len(problems) != 1 || problems[0].Reason != clusterv1.ReasonTargetNotAllowed {
		t.Errorf("got %+v, want only the rejected target", problems)
	}
}
