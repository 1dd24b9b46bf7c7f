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
	"fairlead.dev/fairlead/internal/manager/backend/service"
	"fairlead.dev/fairlead/internal/model/targetstate"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// A target is drained once it has been absent or not ready in all EndpointSlices for the whole
// drain timeout. The timeout restarts if the target becomes ready, or if a new drain begins.
func TestServiceBackendDrainUsesEndpointSlices(t *testing.T) {
	now := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	r := &Reconciler{Options: Options{Now: func() time.Time { return now }, Versions: kube.NewVersions()}, targets: map[targetKey]*targetRecord{}}
	lbKey := types.NamespacedName{Namespace: "ns", Name: "api"}
	g := &v1alpha1.TargetGroup{ObjectMeta: metav1.ObjectMeta{Namespace: "ns", Name: "api-targets-0", UID: "g", ResourceVersion: "1", Generation: 1}}
	g.Spec.Targets = []v1alpha1.Target{{Name: "a", UID: "a", Addresses: []string{"10.0.0.1", "fd00::1"}, State: v1alpha1.TargetDraining}}
	slice := func(owner, address string, ready *bool) discoveryv1.EndpointSlice {
		return discoveryv1.EndpointSlice{
			ObjectMeta: metav1.ObjectMeta{Name: "s", Labels: map[string]string{v1alpha1.LabelLoadBalancerName: owner}},
			Endpoints:  []discoveryv1.Endpoint{{Addresses: []string{address}, Conditions: discoveryv1.EndpointConditions{Ready: ready}}},
		}
	}
	observe := func(slices ...discoveryv1.EndpointSlice) (targetstate.TargetObservation, time.Duration) {
		l := &clusterv1.LoadBalancer{ObjectMeta: metav1.ObjectMeta{Namespace: lbKey.Namespace, Name: lbKey.Name}}
		l.Spec.DrainTimeout = &metav1.Duration{Duration: time.Minute}
		e := service.New(service.Options{Reader: sliceReader{items: slices}, Now: r.Now}).Targets(backend.TargetRequest{LoadBalancer: l, Class: &v1alpha1.LoadBalancerClass{}})
		seen, err := e.Observe(t.Context(), g, func(t *v1alpha1.Target) *backend.TargetEntry { return r.targetEntry(lbKey, g, t) })
		if err != nil {
			t.Fatal(err)
		}
		return seen(0), e.State().RequeueAfter
	}
	yes, no := true, false
	for _, step := range []struct {
		what  string
		after time.Duration
		state v1alpha1.TargetState // Empty keeps the previous state.
		slice []discoveryv1.EndpointSlice
		gone  bool
		says  string
		again time.Duration
	}{
		{what: "still ready", slice: []discoveryv1.EndpointSlice{slice("api", "10.0.0.1", &yes)}, says: "still ready in EndpointSlice s"},
		{what: "ready in an unmanaged slice", after: time.Hour, slice: []discoveryv1.EndpointSlice{slice("", "10.0.0.1", &yes)}, says: "still ready in EndpointSlice s"},
		{what: "readiness unset", slice: []discoveryv1.EndpointSlice{slice("api", "10.0.0.1", nil)}, says: "still ready in EndpointSlice s"},
		{what: "second address ready", slice: []discoveryv1.EndpointSlice{slice("api", "fd00:0::1", &yes)}, says: "still ready in EndpointSlice s"},
		{what: "not ready", slice: []discoveryv1.EndpointSlice{slice("api", "10.0.0.1", &no), slice("api", "10.0.0.2", &yes)}, says: "have until 2026-01-01T01:01:00Z to finish", again: time.Minute},
		{what: "just before the timeout", after: 59 * time.Second, says: "have until 2026-01-01T01:01:00Z", again: time.Second},
		{what: "ready again", slice: []discoveryv1.EndpointSlice{slice("", "10.0.0.1", &yes)}, says: "still ready in"},
		{what: "not ready again", after: time.Second, says: "have until 2026-01-01T01:02:00Z", again: time.Minute},
		{what: "timeout expired", after: time.Minute, gone: true},
		{what: "serving again", state: v1alpha1.TargetServing, slice: []discoveryv1.EndpointSlice{slice("api", "10.0.0.1", &yes)}},
		{what: "draining again", state: v1alpha1.TargetDraining, says: "have until 2026-01-01T01:03:00Z", again: time.Minute},
	} {
		now = now.Add(step.after)
		if step.state != "" {
			g = g.DeepCopy()
			g.Spec.Targets[0].State = step.state
			g.Generation++
		}
		s, requeue := observe(step.slice...)
		if s.Drained != step.gone || !strings.Contains(s.WaitReason, step.says) || requeue != step.again {
			t.Errorf("%s: unexpected observation %+v with requeue after %s", step.what, s, requeue)
		}
	}
}

type sliceReader struct {
	client.Reader
	items []discoveryv1.EndpointSlice
}

func (r sliceReader) List(_ context.Context, list client.ObjectList, _ ...client.ListOption) error {
	list.(*discoveryv1.EndpointSliceList).Items = r.items
	return nil
}
