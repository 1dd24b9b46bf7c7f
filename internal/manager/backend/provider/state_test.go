package provider

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/manager/backend"
	"fairlead.dev/fairlead/sdk/contract"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
)

func object(generation int64, spec, status map[string]any) *unstructured.Unstructured {
	o := &unstructured.Unstructured{Object: map[string]any{"spec": spec, "status": status}}
	o.SetNamespace("shop")
	o.SetName("web")
	o.SetGeneration(generation)
	return o
}

func newCondition(kind, status, reason string, generation int64) any {
	return map[string]any{"type": kind, "status": status, "reason": reason, "message": "Because.", "observedGeneration": generation}
}

func endpointAt(host string) map[string]any { return map[string]any{"host": host, "port": int64(443)} }

var foo = reference{schema.GroupKind{Group: "infrastructure.cluster.x-k8s.io", Kind: "FooLoadBalancer"}, "web"}

func TestState(t *testing.T) {
	k := New(Options{Logger: slog.New(slog.DiscardHandler), Now: time.Now})
	for name, tt := range map[string]struct {
		spec, status              map[string]any
		address, reason, degraded string
	}{
		"no status": {reason: clusterv1.ReasonWaitingForProvider},
		"there": {status: map[string]any{"endpoint": endpointAt("192.0.2.1"), "conditions": []any{newCondition("LBExists", "True", "AsExpected", 1), newCondition("Ready", "True", "AsExpected", 1)}},
			address: "192.0.2.1"},
		"endpoint only in spec": {spec: map[string]any{"endpoint": endpointAt("api.example.com")}, status: map[string]any{"conditions": []any{newCondition("LBExists", "True", "AsExpected", 1), newCondition("Ready", "True", "AsExpected", 1)}},
			address: "api.example.com"},
		"not created yet": {spec: map[string]any{"endpoint": endpointAt("api.example.com")}, status: map[string]any{"conditions": []any{newCondition("Ready", "False", "Pending", 1)}}, reason: clusterv1.ReasonWaitingForProvider},
		"refused":         {status: map[string]any{"conditions": []any{newCondition("Ready", "False", "NotSupported", 1)}}, reason: clusterv1.ReasonProviderNotReady},
		"degraded": {status: map[string]any{"endpoint": endpointAt("::1"), "conditions": []any{newCondition("LBExists", "True", "", 0), newCondition("Ready", "True", "", 0), newCondition("Degraded", "True", "NoActiveTargets", 0)}},
			address: "::1", degraded: clusterv1.ReasonProviderDegraded},
		"no endpoint":             {status: map[string]any{"conditions": []any{newCondition("LBExists", "True", "x", 1), newCondition("Ready", "True", "x", 1)}}, reason: clusterv1.ReasonWaitingForProvider},
		"malformed fields":        {spec: map[string]any{"endpoint": "x"}, status: map[string]any{"endpoint": []any{}, "conditions": "x"}, reason: clusterv1.ReasonWaitingForProvider},
		"malformed nested fields": {status: map[string]any{"endpoint": map[string]any{"host": int64(1), "port": "x"}, "conditions": []any{"x", map[string]any{"type": "Ready"}}}, reason: clusterv1.ReasonWaitingForProvider},
	} {
		t.Run(name, func(t *testing.T) {
			s := k.state(foo, object(1, tt.spec, tt.status))
			address, degraded := "", ""
			if len(s.Addresses) > 0 {
				address = s.Addresses[0].Value
			}
			if s.Degraded != nil {
				degraded = s.Degraded.Reason
			}
			if address != tt.address || s.Reason != tt.reason || degraded != tt.degraded {
				t.Errorf("%q, %q, %q: %s", address, s.Reason, degraded, s.Message)
			}
			for _, c := range s.Conditions {
				if c.Reason == "" {
					t.Errorf("condition %s has an empty reason", c.Type)
				}
			}
		})
	}
}

func TestUnobservedGenerationIsReportedAfterTimeout(t *testing.T) {
	now := time.Unix(1000, 0)
	k := New(Options{Now: func() time.Time { return now }})
	served := map[string]any{"endpoint": endpointAt("192.0.2.1"), "conditions": []any{newCondition("LBExists", "True", "AsExpected", 1), newCondition("Ready", "True", "AsExpected", 1)}}
	if s := k.state(foo, object(2, nil, served)); s.Reason != "" || s.Degraded != nil || s.RequeueAfter != observeTimeout {
		t.Errorf("right after the change: got %+v, want no problem", s)
	}
	now = now.Add(observeTimeout - time.Second)
	if s := k.state(foo, object(2, nil, served)); s.Degraded != nil || s.RequeueAfter != time.Second {
		t.Errorf("before the timeout: got %+v, want no problem", s)
	}
	now = now.Add(time.Second)
	if s := k.state(foo, object(2, nil, served)); s.Reason != "" || s.Degraded == nil || !strings.Contains(s.Degraded.Message, "has observedGeneration 1 but generation 2") {
		t.Errorf("after the timeout: got %+v, want Degraded", s)
	}
	if s := k.state(foo, object(3, nil, served)); s.Degraded != nil {
		t.Errorf("new generation: got %+v, want no problem", s)
	}
	k.state(foo, object(1, nil, served))
	if len(k.unobserved) > 0 {
		t.Errorf("got tracked objects %v, want none", k.unobserved)
	}
}

func TestStatusIsKeptUntilCacheSyncs(t *testing.T) {
	k := New(Options{Now: time.Now})
	f := &kindWatch{}
	f.busy.Lock() // Simulate another reconcile that is starting the watch.
	k.kinds[foo.GroupKind] = f
	l := &clusterv1.LoadBalancer{}
	l.Spec.InfrastructureRef = &clusterv1.ObjectReference{APIGroup: foo.Group, Kind: foo.Kind, Name: foo.Name}
	l.Status.Addresses = []clusterv1.LoadBalancerAddress{backend.AddressOf("192.0.2.1")}
	s, err := k.ensure(t.Context(), &backend.Request{LoadBalancer: l})
	if err != nil || s.Syncing || len(s.Addresses) > 0 || s.Reason != clusterv1.ReasonWaitingForProvider {
		t.Errorf("no recorded object: got %+v, %v, want WaitingForProvider", s, err)
	}
	l.Annotations = map[string]string{v1alpha1.AnnotationImplementedBy: foo.String()}
	s, err = k.ensure(t.Context(), &backend.Request{LoadBalancer: l})
	if err != nil || !s.Syncing || len(s.Addresses) != 1 || s.RequeueAfter == 0 {
		t.Errorf("recorded object: got %+v, %v, want the status to be kept", s, err)
	}
	f.busy.Unlock()
	f.blocker, f.retryAt = notInstalled(foo.GroupKind), time.Now().Add(time.Hour)
	s, err = k.ensure(t.Context(), &backend.Request{LoadBalancer: l})
	if err != nil || s.Syncing || len(s.Addresses) != 1 || s.Reason != clusterv1.ReasonProviderNotInstalled {
		t.Errorf("CRD deleted: got %+v, %v, want ProviderNotInstalled and one address", s, err)
	}
}

func TestRecordedReferenceAcceptsOnlyProviderKinds(t *testing.T) {
	for text, want := range map[string]bool{
		"FooLoadBalancer.infrastructure.cluster.x-k8s.io/web": true, "Secret/web": false, "FooLoadBalancer.infrastructure.cluster.x-k8s.io/": false,
		"": false, "/": false, ".infrastructure.cluster.x-k8s.io/web": false, "FooLoadBalancer.example.com/web": false,
	} {
		l := &clusterv1.LoadBalancer{ObjectMeta: metav1.ObjectMeta{Annotations: map[string]string{v1alpha1.AnnotationImplementedBy: text}}}
		if ref, has := recordedReference(l); has != want || has && ref != foo {
			t.Errorf("%q: %v %t", text, ref, has)
		}
	}
}

func TestUnconfirmedSourceRangesAreNotReady(t *testing.T) {
	l := &clusterv1.LoadBalancer{}
	l.Spec.SourceRanges = []string{"10.0.0.0/8"}
	confirmed := func(ranges ...string) map[string]string {
		return map[string]string{contract.SourceRangesAnnotation: contract.SourceRangesDigest(ranges)}
	}

	for name, tt := range map[string]struct {
		annotations map[string]string
		reason      string
	}{
		"current ranges":           {annotations: confirmed("10.0.0.0/8")},
		"previous ranges":          {annotations: confirmed(), reason: clusterv1.ReasonWaitingForProvider},
		"provider without the SDK": {},
	} {
		o := object(1, nil, nil)
		o.SetAnnotations(tt.annotations)
		s := State{}
		s.awaitSourceRanges(l, foo, o)
		if s.Reason != tt.reason {
			t.Errorf("%s: got reason %q, want %q", name, s.Reason, tt.reason)
		}
	}
}
