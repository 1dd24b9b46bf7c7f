//go:build long

package capi_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"fairlead.dev/fairlead/config/rbac"
	"fairlead.dev/fairlead/test/bench/report"
	"fairlead.dev/fairlead/test/bench/stats"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/testkit"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	capiv1 "sigs.k8s.io/cluster-api/api/core/v1beta2"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const (
	endpointRounds = 20
	// settleTime keeps the work that follows one measurement out of the next.
	settleTime = time.Second
)

// endpointBounds has a goal and then a limit, which follows the results in its comment.
var endpointBounds = report.AtMost(3, 5.3) // 3.9 (3.1 to 4.5) and 3.6 (3.4 to 5.2)

// BenchmarkEndpoint compares the time from creating a Cluster to its published endpoint with the time
// from creating a Service in a tenant cluster to its address. Both use the same proxy.
func BenchmarkEndpoint(b *testing.B) {
	const namespace = "endpoints"
	h := newHub(b)
	h.createOperatorNamespace(namespace, "127.79.101.0/24", dataPlanes[0])
	tenant := h.startTenantCluster("tenant", dataPlanes[0])

	var clusters, services []float64
	round := func(number int) {
		name := fmt.Sprint("round-", number)
		steps := []func(){
			func() { clusters = append(clusters, h.timeEndpoint(namespace, name).Seconds()) },
			func() { services = append(services, timeServiceAddress(b, tenant.API, name).Seconds()) },
		}
		for i := range steps {
			time.Sleep(settleTime)
			steps[(number+i)%len(steps)]()
		}
	}

	round(0) // Controllers start their watches on first use.
	clusters, services = nil, nil
	for b.Loop() {
		for done := 0; report.NeedsRound(done, endpointRounds, endpointBounds.EvaluateRatios(clusters, services)); done++ {
			round(len(clusters) + 1)
		}
	}

	b.Logf("Clusters: %.3f s", clusters)
	b.Logf("Services: %.3f s", services)
	ratio := stats.IntervalOf(stats.Ratios(clusters, services))
	b.ReportMetric(0, "ns/op") // Suppress the default metric.
	b.ReportMetric(1000*stats.Median(clusters), "ms/cluster")
	b.ReportMetric(1000*stats.Median(services), "ms/service")
	b.ReportMetric(ratio.Median, "ratio")

	var results report.Report
	results.AddRatio("time to a Cluster's endpoint, relative to a Service's address", ratio, endpointBounds, "")
	results.Check(b)
}

// startTenantCluster starts a cluster with one simulated node and an agent.
func (h *hub) startTenantCluster(name string, p dataPlane) *kubetest.Cluster {
	h.t.Helper()
	tenant := kubetest.StartCluster(h.t, testkit.Options{Name: name}, rbac.InstallTenant)
	kubetest.StartNodes(h.t, tenant.ControlPlane, "node")
	h.createTenant(name, tenant.Subnet(), p)
	h.StartAgent(h.t, name, tenant)
	return tenant
}

// timeEndpoint creates a Cluster that requests the namespace's class, and returns the time until it
// has an endpoint. Its DevCluster stays paused, so it gets no Machines.
func (h *hub) timeEndpoint(namespace, name string) time.Duration {
	h.t.Helper()
	rename := strings.NewReplacer("/name: "+clusterName, "/class: "+namespace, "name: "+clusterName, "name: "+name)
	manifests, err := parse([]byte(rename.Replace(string(clusterYAML))))
	kubetest.Must(h.t, err)

	c := &capiv1.Cluster{}
	for _, manifest := range manifests {
		o := &unstructured.Unstructured{Object: manifest}
		o.SetNamespace(namespace)
		if o.GetKind() == "Cluster" {
			h.convert(o.Object, c)
		} else {
			h.Ensure(h.t, o)
		}
	}

	return timeCreation(h.t, h.API, c, &capiv1.ClusterList{}, func(c *capiv1.Cluster) bool {
		return c.Spec.ControlPlaneEndpoint.IsValid()
	})
}

func timeServiceAddress(t testing.TB, api client.WithWatch, name string) time.Duration {
	t.Helper()
	s := &corev1.Service{
		ObjectMeta: inDefault(name),
		Spec:       corev1.ServiceSpec{Type: corev1.ServiceTypeLoadBalancer, Ports: []corev1.ServicePort{{Port: apiServerPort}}},
	}
	return timeCreation(t, api, s, &corev1.ServiceList{}, func(s *corev1.Service) bool {
		return len(s.Status.LoadBalancer.Ingress) > 0
	})
}

// timeCreation creates o, and returns the time from sending the request until a watch shows that o is done.
func timeCreation[T client.Object](t testing.TB, api client.WithWatch, o T, list client.ObjectList, done func(T) bool) time.Duration {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	changes, err := api.Watch(ctx, list, client.InNamespace(o.GetNamespace()), client.MatchingFields{"metadata.name": o.GetName()})
	kubetest.Must(t, err)
	defer changes.Stop()

	start := time.Now()
	kubetest.Must(t, api.Create(ctx, o))
	for event := range changes.ResultChan() {
		if current, ok := event.Object.(T); ok && done(current) {
			return time.Since(start)
		}
	}
	t.Fatalf("%s got no address", kubetest.Describe(o))
	return 0
}
