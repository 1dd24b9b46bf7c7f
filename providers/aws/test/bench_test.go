//go:build long

package test

import (
	"fmt"
	"regexp"
	"strconv"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/providers/aws/api"
	"fairlead.dev/fairlead/sdk/provider"
	"fairlead.dev/fairlead/test/bench/report"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/testkit"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// Each entry has a goal and then a limit, which follows the result in its comment.
var (
	idleCallsBounds  = report.AtMost(2, 2)    // 1.81 per second
	idleMemoryBounds = report.AtMost(150, 75) // 64 MB
)

// BenchmarkIdle measures the provider's binary with 200 idle load balancers, half of each kind, that
// have two ports and three targets each.
func BenchmarkIdle(b *testing.B) {
	const count, window = 200, 3 * time.Minute
	c := startCloud(b)
	hub := kubetest.StartHub(b, testkit.Options{Name: "hub"})
	process := c.startProvider(b, hub)
	g := &v1alpha1.TargetGroup{ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: "all", Labels: map[string]string{"app": "all"}}}
	for _, a := range instanceAddresses {
		g.Spec.Targets = append(g.Spec.Targets, v1alpha1.Target{Name: a, UID: a, Addresses: []string{a}})
	}
	hub.Create(b, g)
	var objects []provider.Object
	for i := range count {
		kind := kinds[i%len(kinds)]
		o, _ := c.newObject(kind)
		o.SetNamespace(g.Namespace)
		o.SetName(fmt.Sprint("lb-", i))
		objects = append(objects, o)
		hub.Create(b, &clusterv1.LoadBalancer{ObjectMeta: metav1.ObjectMeta{Namespace: g.Namespace, Name: o.GetName()}, Spec: clusterv1.LoadBalancerSpec{
			InfrastructureRef: &clusterv1.ObjectReference{APIGroup: api.GroupVersion.Group, Kind: kind, Name: o.GetName()},
			Selector:          &metav1.LabelSelector{MatchLabels: g.Labels}, Ports: []clusterv1.Port{{Port: 443}, {Port: 8132}},
		}}, o)
	}
	for _, o := range objects {
		kubetest.WaitSlow(b, hub.API, o, 15*time.Minute, "to have active targets", func(o provider.Object) error {
			if _, s := o.Contract(); len(s.ActiveTargets) != len(instanceAddresses) {
				return fmt.Errorf("got status %+v", s)
			}
			return nil
		})
	}
	callsDuring := func(d time.Duration) (n int) {
		c.set(func() { c.calls = nil })
		time.Sleep(d)
		c.set(func() { n = len(c.calls) })
		return n
	}
	callsDuring(provider.DefaultResync) // No periodic reconcile starts earlier.
	rate := float64(callsDuring(window)) / window.Seconds()
	peak, err := strconv.ParseFloat(regexp.MustCompile(`VmHWM:\s*(\d+)`).FindStringSubmatch(readFile(b, fmt.Sprintf("/proc/%d/status", process.PID())))[1], 64)
	kubetest.Must(b, err)
	peak *= 1024 / 1e6
	b.ReportMetric(rate, "calls/s")
	b.ReportMetric(peak, "peak-MB")

	var results report.Report
	results.Add("AWS calls", "per second", rate, idleCallsBounds, "")
	results.Add("peak memory", "MB", peak, idleMemoryBounds, "")
	results.Check(b)
}
