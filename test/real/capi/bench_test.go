//go:build long

package capi_test

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/test/bench/report"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	toolscache "k8s.io/client-go/tools/cache"
	capiv1 "sigs.k8s.io/cluster-api/api/core/v1beta2"
	"sigs.k8s.io/controller-runtime/pkg/cache"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// fleetSize is the number of Clusters that the benchmark creates.
const fleetSize = 100

// Each entry has a goal and then a limit, which follows the results in its comment.
var (
	fleetSecondsBounds  = report.AtMost(60, 65)  // 38 and 52
	managerMemoryBounds = report.AtMost(300, 95) // 81 and 82 MB
)

// BenchmarkClusters creates 100 Clusters, each with a control plane LoadBalancer and no Machines.
// It reports the delay from programming a LoadBalancer to publishing its endpoint, the total time,
// and the manager's memory.
func BenchmarkClusters(b *testing.B) {
	h := newHub(b)
	const namespace = "fleet"
	h.createOperatorNamespace(namespace, "127.79.100.0/24", dataPlanes[0])
	s := h.watch(namespace)
	for b.Loop() {
		start := time.Now()
		for i := range fleetSize {
			h.Ensure(h.t, fleetCluster(namespace, fmt.Sprintf("c-%03d", i))...)
		}
		poll.Eventually(b, 5*time.Minute, "the endpoints of all Clusters", func(context.Context) error { return s.checkCount(fleetSize) })
		delays := s.delays()
		b.ReportMetric(0, "ns/op") // Suppress the default metric.
		b.ReportMetric(delays[len(delays)/2].Seconds(), "s/p50")
		b.ReportMetric(delays[(len(delays)*99-1)/100].Seconds(), "s/p99")
		took, memory := s.last().Sub(start), residentMB(b, h.manager.PID())
		b.ReportMetric(took.Seconds(), "s/all")
		b.ReportMetric(memory, "MB-manager")

		var results report.Report
		results.Add("time until all Clusters have an endpoint", "s", took.Seconds(), fleetSecondsBounds, "")
		results.Add("manager memory", "MB", memory, managerMemoryBounds, "")
		results.Check(b)

		h.provisionClusters(namespace)
	}
}

// fleetCluster returns a Cluster without a control plane, its DevCluster and its LoadBalancer.
func fleetCluster(namespace, name string) []client.Object {
	metadata := metav1.ObjectMeta{Namespace: namespace, Name: name, Annotations: map[string]string{"loadbalancer.cluster.x-k8s.io/name": name}}
	l := hookedLoadBalancer(namespace)
	l.Name, l.Spec.ClusterName = name, name
	dev := infraObject("DevCluster", namespace, name)
	dev.SetAnnotations(map[string]string{"example.com/backend": "in-memory", capiv1.PausedAnnotation: ""}) // Paused until the Cluster has an endpoint.
	dev.Object["spec"] = map[string]any{"backend": map[string]any{"inMemory": map[string]any{}}}
	return []client.Object{l, &capiv1.Cluster{ObjectMeta: metadata, Spec: capiv1.ClusterSpec{
		InfrastructureRef: capiv1.ContractVersionedObjectReference{APIGroup: "infrastructure.cluster.x-k8s.io", Kind: "DevCluster", Name: name},
	}}, dev}
}

// provisionClusters unpauses all DevClusters and waits until each Cluster has ready infrastructure
// and an unchanged endpoint.
func (h *hub) provisionClusters(namespace string) {
	h.t.Helper()
	all := &capiv1.ClusterList{}
	kubetest.Must(h.t, h.API.List(h.t.Context(), all, client.InNamespace(namespace)))
	for _, c := range all.Items {
		patch := client.RawPatch(types.MergePatchType, []byte(`{"metadata":{"annotations":{"`+capiv1.PausedAnnotation+`":null}}}`))
		kubetest.Must(h.t, h.API.Patch(h.t.Context(), infraObject("DevCluster", namespace, c.Name), patch))
	}
	for _, c := range all.Items {
		endpoint := c.Spec.ControlPlaneEndpoint
		kubetest.WaitSlow(h.t, h.API, &c, waitTimeout, "to have ready infrastructure and an unchanged endpoint", func(c *capiv1.Cluster) error {
			if c.Spec.ControlPlaneEndpoint != endpoint {
				return fmt.Errorf("got endpoint %s", c.Spec.ControlPlaneEndpoint)
			}
			return checkTrue(c.Status.Conditions, capiv1.ClusterInfrastructureReadyCondition)
		})
	}
}

// endpointTimes records, by name, when LoadBalancers and Clusters first became usable.
type endpointTimes struct {
	mu        sync.Mutex
	served    map[string]time.Time // when each LoadBalancer was programmed
	published map[string]time.Time // when each Cluster got its endpoint
}

// watch records endpointTimes for a namespace until the test ends.
func (h *hub) watch(namespace string) *endpointTimes {
	h.t.Helper()
	s := &endpointTimes{served: map[string]time.Time{}, published: map[string]time.Time{}}
	objects, err := cache.New(h.RESTConfig(), cache.Options{Scheme: h.API.Scheme(), DefaultNamespaces: map[string]cache.Config{namespace: {}}})
	kubetest.Must(h.t, err)
	ctx, cancel := context.WithCancel(h.t.Context())
	ended := make(chan error, 1)
	go func() { ended <- objects.Start(ctx) }()
	h.t.Cleanup(func() {
		cancel()
		if err := <-ended; err != nil {
			h.t.Error(err)
		}
	})
	for _, o := range []client.Object{&clusterv1.LoadBalancer{}, &capiv1.Cluster{}} {
		informer, err := objects.GetInformer(ctx, o)
		if err == nil {
			_, err = informer.AddEventHandler(toolscache.ResourceEventHandlerFuncs{AddFunc: s.record, UpdateFunc: func(_, o any) { s.record(o) }})
		}
		kubetest.Must(h.t, err)
	}
	return s
}

func (s *endpointTimes) record(o any) {
	s.mu.Lock()
	defer s.mu.Unlock()
	first := func(of map[string]time.Time, name string) {
		if _, has := of[name]; !has {
			of[name] = time.Now()
		}
	}
	switch o := o.(type) {
	case *clusterv1.LoadBalancer:
		if meta.IsStatusConditionTrue(o.Status.Conditions, clusterv1.ConditionProgrammed) && len(o.Status.Addresses) > 0 {
			first(s.served, o.Name)
		}
	case *capiv1.Cluster:
		if o.Spec.ControlPlaneEndpoint.IsValid() {
			first(s.published, o.Name)
		}
	}
}

// checkCount returns an error unless n Clusters have an endpoint and n LoadBalancers are
// programmed.
func (s *endpointTimes) checkCount(n int) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.published) < n || len(s.served) < n {
		return fmt.Errorf("%d Clusters have an endpoint and %d LoadBalancers are programmed", len(s.published), len(s.served))
	}
	return nil
}

// delays returns, in ascending order, the time from programming each LoadBalancer to publishing its
// endpoint. A negative delay counts as zero.
func (s *endpointTimes) delays() []time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	var all []time.Duration
	for name, at := range s.published {
		all = append(all, max(0, at.Sub(s.served[name])))
	}
	slices.Sort(all)
	return all
}

func (s *endpointTimes) last() (last time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, at := range s.published {
		if at.After(last) {
			last = at
		}
	}
	return last
}

// residentMB returns the resident set size of a process in megabytes.
func residentMB(t testing.TB, pid int) float64 {
	t.Helper()
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	kubetest.Must(t, err)
	for line := range bytes.Lines(status) {
		if rest, found := bytes.CutPrefix(line, []byte("VmRSS:")); found {
			kB, err := strconv.ParseFloat(string(bytes.Fields(rest)[0]), 64)
			kubetest.Must(t, err)
			return kB / 1000
		}
	}
	t.Fatalf("/proc/%d/status has no VmRSS", pid)
	return 0
}
