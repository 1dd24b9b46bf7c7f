package targetsync

import (
	"context"
	"strings"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/manager/backend"
	"fairlead.dev/fairlead/internal/manager/backend/external"
	"fairlead.dev/fairlead/internal/manager/backend/proxy"
	"fairlead.dev/fairlead/internal/manager/backend/service"
	"fairlead.dev/fairlead/internal/manager/proxytracker"
	"fairlead.dev/fairlead/internal/model/proxystate"
	"fairlead.dev/fairlead/internal/model/targetstate"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

// After a LoadBalancerClass switches from the proxies to another backend, the proxies may still
// carry traffic. A target therefore counts as drained only when both the new backend and the
// proxies confirm the drain.
func TestDrainWaitsForFormerProxies(t *testing.T) {
	g := &v1alpha1.TargetGroup{
		ObjectMeta: metav1.ObjectMeta{Namespace: "ns", Name: "api-targets-0", UID: "g", Generation: 7, ResourceVersion: "7"},
		Spec:       v1alpha1.TargetGroupSpec{Targets: []v1alpha1.Target{{Name: "a", UID: "a", Addresses: []string{"10.0.0.1"}, State: v1alpha1.TargetDraining}}},
	}
	wants := map[string]string{targetstate.DesiredStatePrefix + "api": string(v1alpha1.TargetDraining)}
	answers := map[string]string{targetstate.DesiredStatePrefix + "api": string(v1alpha1.TargetDraining), targetstate.ObservedStatePrefix + "api": string(targetstate.ObservedGone)}
	ref := clusterv1.ObjectReference{Kind: "F5Pool", Name: "by-hand"}
	none := metav1.Duration{Duration: time.Nanosecond} // The drain timeout expires immediately.
	for name, class := range map[string]v1alpha1.LoadBalancerClassSpec{
		"service":  {Service: &v1alpha1.ClassService{Type: "LoadBalancer"}, Defaults: &v1alpha1.ClassDefaults{DrainTimeout: &none}},
		"external": {HooksOnly: &v1alpha1.ClassHooksOnly{InfrastructureRef: ref}},
	} {
		t.Run(name, func(t *testing.T) {
			now := time.Now()
			edge := &proxystate.Proxy{Name: "edge-1", InstanceID: "b", Live: true, Renewed: true, Reported: true, ReportsCurrent: true}
			r := New(Options{Versions: kube.NewVersions(), Backends: backend.Registry{
				proxy.New(proxy.Options{
					Tracker: proxytracker.New(proxytracker.Options{Now: time.Now}),
					ProxiesFor: func(context.Context, *v1alpha1.TargetGroup) ([]*proxystate.Proxy, error) {
						return []*proxystate.Proxy{edge}, nil
					},
				}),
				service.New(service.Options{Reader: sliceReader{}, Now: func() time.Time { now = now.Add(time.Second); return now }}),
				external.Backend{},
			}})
			l := &clusterv1.LoadBalancer{ObjectMeta: metav1.ObjectMeta{Namespace: "ns", Name: "api"}}
			annotations := answers
			observe := func() (targetstate.TargetObservation, time.Duration) {
				t.Helper()
				observer, problem := r.observer(l, &v1alpha1.LoadBalancerClass{Spec: class}, func(string) (map[string]string, bool) { return annotations, true })
				if problem != nil {
					t.Fatal(problem)
				}
				groups, err := observer.Observe(t.Context(), g, func(target *v1alpha1.Target) *backend.TargetEntry { return r.targetEntry(targetKey{}.lb, g, target) })
				if err != nil {
					t.Fatal(err)
				}
				return groups(0), observer.State().RequeueAfter
			}
			for _, step := range []struct {
				what    string
				through proxystate.Version
				state   v1alpha1.ReportedState
				waits   string
			}{
				{"is behind", 6, v1alpha1.ReportedGone, "has not applied the change yet"},
				{"has connections", 7, v1alpha1.ReportedDraining, "has open connections"},
				{"has finished draining", 7, v1alpha1.ReportedGone, ""},
			} {
				edge.Applied = proxystate.Vector{proxystate.TargetGroups: step.through, proxystate.Addresses: step.through}
				edge.Reports = map[string]*v1alpha1.ProxyReport{"ns": {Targets: []v1alpha1.ReportedTarget{{GroupUID: "g", TargetUID: "a", Address: "10.0.0.1", State: step.state}}}}
				if s, requeue := observe(); s.Drained != (step.waits == "") || !strings.Contains(proxystate.FormatWaiting(s.PendingProxies), step.waits) || !s.Drained && (requeue <= 0 || requeue > pollInterval) {
					t.Errorf("proxy %s: unexpected observation %+v with requeue after %s", step.what, s, requeue)
				}
			}
			if name != "external" {
				return
			}
			// Both the external load balancer and the proxies must confirm the drain.
			annotations = wants
			if s, _ := observe(); s.Drained || !strings.Contains(s.WaitReason, "Gone yet") {
				t.Errorf("%+v", s)
			}
			edge.ReportsCurrent = false
			if s, _ := observe(); s.Drained || !strings.Contains(s.WaitReason, "Gone yet") || !strings.Contains(s.WaitReason, "edge-1 has sent a status") {
				t.Errorf("%+v", s)
			}
		})
	}
}

func TestPruneTargetsDropsOnlyRemovedTargets(t *testing.T) {
	r := New(Options{Versions: kube.NewVersions()})
	api, other := types.NamespacedName{Name: "api"}, types.NamespacedName{Name: "other"}
	kept, removed := v1alpha1.Target{UID: "kept"}, v1alpha1.Target{UID: "removed"}
	g := &v1alpha1.TargetGroup{
		ObjectMeta: metav1.ObjectMeta{UID: "g", ResourceVersion: "7"},
		Spec:       v1alpha1.TargetGroupSpec{Targets: []v1alpha1.Target{kept}},
	}
	r.targetEntry(api, g, &kept)
	r.targetEntry(api, g, &removed)
	r.targetEntry(other, g, &removed)
	r.pruneTargets(api, map[int]*v1alpha1.TargetGroup{0: g})
	if len(r.targets) != 2 || r.targets[targetKey{api, "g", "removed"}] != nil {
		t.Errorf("records = %v, want all but the removed target of api", r.targets)
	}
}
