package traffic

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube/kubeclient"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/telemetry"
	"fairlead.dev/fairlead/internal/telemetry/stream"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
)

func TestReadersSeeOnlyTheirObjectsSummedOverProxies(t *testing.T) {
	scheme, err := kubeclient.Scheme()
	if err != nil {
		t.Fatal(err)
	}
	hub := fake.NewClientBuilder().WithScheme(scheme)
	samples := []telemetry.Sample{connections(lb.ObjectRef{Kind: lb.KindLoadBalancer, Namespace: "prod", Name: "deleted"}, "", 1000)}
	add := func(tenant, namespace string, counters telemetry.Counters) {
		annotations := map[string]string{v1alpha1.AnnotationOrigin: "Service/" + namespace + "/web"}
		hub.WithObjects(&clusterv1.LoadBalancer{ObjectMeta: metav1.ObjectMeta{Namespace: tenant, Name: namespace, Annotations: annotations}})
		ref := lb.ObjectRef{Kind: lb.KindLoadBalancer, Namespace: tenant, Name: namespace}
		samples = append(samples, telemetry.Sample{Series: telemetry.Series{Object: ref}, Counters: counters})
	}
	add("prod", "shop", telemetry.Counters{Connections: 10})
	add("prod", "billing", telemetry.Counters{Connections: 1, Rejections: 1})
	add("test", "shop", telemetry.Counters{Connections: 100})
	a := New(hub.Build())

	synctest.Test(t, func(t *testing.T) {
		agent := a.addCounterReader("test")
		for _, proxy := range []string{"edge-1", "edge-2"} {
			a.applyReport(proxy, &stream.Report{Layer: stream.Layer4})
			time.Sleep(time.Second)
			a.applyReport(proxy, &stream.Report{Layer: stream.Layer4, Elapsed: time.Second, Samples: samples})
		}

		for selector, want := range map[telemetry.Selector][]string{
			{}:                                  {"prod/billing 2", "test/shop 200", "prod/shop 20"},
			{Tenant: "prod"}:                    {"prod/billing 2", "prod/shop 20"},
			{Tenant: "prod", Namespace: "shop"}: {"prod/shop 20"},
		} {
			var got []string
			for _, o := range a.snapshot(t.Context(), selector, 0).Objects {
				got = append(got, fmt.Sprint(o.Tenant, "/", o.Namespace, " ", o.ConnectionsPerSecond))
			}
			if !slices.Equal(got, want) {
				t.Errorf("%+v: got %q, want %q", selector, got, want)
			}
		}
		if got := a.snapshot(t.Context(), telemetry.Selector{Tenant: "prod"}, 1); got.Omitted != 1 || got.Total.ConnectionsPerSecond != 22 {
			t.Errorf("with a limit: got %+v", got)
		}
		if got := a.takeIncreases(t.Context(), agent).Objects; len(got) != 1 || got[0].Counters.Connections != 200 {
			t.Errorf("the agent got %+v", got)
		}
	})
}
