//go:build long

package limits_test

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/config/rbac"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/testkit"
	flowcontrolv1 "k8s.io/api/flowcontrol/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/utils/ptr"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const (
	// changes is the number of updates per latency measurement.
	changes = 7
	// minSpeedup is the factor by which per-tenant queues must be faster than one shared queue.
	minSpeedup = 2
	// maxGrowthMiB limits a process's memory growth during a flood of writes.
	maxGrowthMiB = 192
)

// fairnessFixture is a hub with a manager, a proxy, a noisy tenant and a quiet tenant.
type fairnessFixture struct {
	*hub
	manager, proxy  *testkit.Process
	noisyKubeconfig string // Kubeconfig of the noisy tenant's agent.
	quiet           client.Client
	web             *clusterv1.LoadBalancer // Belongs to the quiet tenant.
}

func TestNoisyTenantIsolation(t *testing.T) {
	// These concurrency limits suit a machine with two CPUs.
	h := startHub(t, testkit.Options{Name: "hub", PriorityAndFairness: true, Quota: true,
		APIServerFlags:  []string{"--max-requests-inflight=60", "--max-mutating-requests-inflight=30"},
		ControllerFlags: []string{"--gc-discovery-period=1s"}})
	h.waitForQuotaController()
	h.createDefaults(tenant("loud", &v1alpha1.TenantQuota{LoadBalancers: ptr.To[int32](20), Targets: ptr.To[int32](20)}), tenant("quiet", nil))
	s := &fairnessFixture{hub: h, manager: h.startManager(h.managerKubeconfig()), proxy: kubetest.StartProcess(t, h.proxyCommand("edge-1", h.ProxyKubeconfig(h.t, "edge-1"), t.TempDir()))}
	s.noisyKubeconfig = h.KubeconfigFor(h.t, "loud", v1alpha1.AgentServiceAccount)
	s.quiet = kubetest.Client(h.t, h.ConfigFor(h.t, "quiet", v1alpha1.AgentServiceAccount))
	target := startTarget(t)
	s.web = loadBalancer("quiet", "web", target)
	h.Create(h.t, kubetest.NodeTargets("quiet", target.Addr()), kubetest.NodeTargets("loud", target.Addr()), s.web)
	h.waitForServing(s.web)

	s.checkObjectQuota()
	s.checkSizeLimits()
	s.measure() // Warm up.
	_, baseline := s.measure()
	s.checkDuringFlood("many writes", baseline, 200, 150, s.smallWrite)
	s.checkSharedQueueIsSlower()
	h.Install(t, rbac.InstallHub)
	s.checkDuringFlood("huge objects", baseline, 500, 30, s.hugeWrite) // Each write takes the API server almost a second.
}

// checkDuringFlood checks that a flood of writes slows the quiet tenant's updates by at most the
// factor maxSlowdown, and that memory use stays bounded.
func (s *fairnessFixture) checkDuringFlood(name string, baseline time.Duration, maxSlowdown time.Duration, clients int, patch func(n int) (client.Object, string)) {
	s.t.Helper()
	before := [2]int64{memoryMiB(s.t, s.manager), memoryMiB(s.t, s.proxy)}
	stop := s.flood(clients, patch)
	write, effect := s.measure()
	n := stop()
	after := [2]int64{memoryMiB(s.t, s.manager), memoryMiB(s.t, s.proxy)}
	s.t.Logf("%s (%d writes): quiet tenant's write took %s, applied after %s (baseline %s); manager and proxy use %v MiB (baseline %v)", name, n, write, effect, baseline, after, before)
	if effect > maxSlowdown*baseline {
		s.t.Errorf("%s: the quiet tenant's update took %s; the baseline is %s", name, effect, baseline)
	}
	for i, who := range []string{"manager", "proxy"} {
		if after[i]-before[i] > maxGrowthMiB {
			s.t.Errorf("%s: the %s grew from %d to %d MiB", name, who, before[i], after[i])
		}
	}
}

// checkSharedQueueIsSlower proves that per-tenant API Priority and Fairness queues matter: with one
// shared queue, a flood of writes must delay other tenants. Just deleting Fairlead's FlowSchemas
// would not show this, because the default also queues each ServiceAccount separately.
func (s *fairnessFixture) checkSharedQueueIsSlower() {
	s.t.Helper()
	stop := s.flood(150, s.smallWrite)
	fair, _ := s.measure()
	s.shareOneQueue()
	shared, _ := s.measure()
	n := stop()
	s.t.Logf("during %d writes, the quiet tenant's write took %s with per-tenant queues and %s with a shared queue", n, fair, shared)
	if shared < minSpeedup*fair {
		s.t.Errorf("a write took %s with a shared queue and %s with per-tenant queues, want a larger difference", shared, fair)
	}
}

// measure updates the quiet tenant's LoadBalancer repeatedly. It returns the median times until the
// write returns and until the proxy serves the change.
func (s *fairnessFixture) measure() (write, effect time.Duration) {
	s.t.Helper()
	var writes, effects []time.Duration
	for range changes {
		began := time.Now()
		patch := fmt.Sprintf(`{"spec":{"ports":[{"name":"http","port":%d,"protocol":"TCP","targetPort":%d}]}}`, 20000+s.web.Generation, s.web.Spec.Ports[0].TargetPort)
		kubetest.Must(s.t, s.quiet.Patch(s.t.Context(), s.web, client.RawPatch(types.MergePatchType, []byte(patch))))
		writes = append(writes, time.Since(began))
		s.waitForServing(s.web)
		effects = append(effects, time.Since(began))
	}
	slices.Sort(writes)
	slices.Sort(effects)
	return writes[changes/2], effects[changes/2]
}

// flood makes the noisy tenant write as fast as possible until stop is called. stop returns the
// number of successful writes.
func (s *fairnessFixture) flood(clients int, patch func(n int) (client.Object, string)) (stop func() int64) {
	s.t.Helper()
	ctx, cancel := context.WithCancel(s.t.Context())
	var all sync.WaitGroup
	var accepted atomic.Int64
	for i := range clients {
		c := kubetest.Client(s.t, kubetest.Config(s.t, s.noisyKubeconfig)) // Each client has its own connection.
		all.Go(func() {
			for n := i; ctx.Err() == nil; n += clients {
				o, text := patch(n)
				if c.Patch(ctx, o, client.RawPatch(types.MergePatchType, []byte(text))) == nil {
					accepted.Add(1)
				}
			}
		})
	}
	return func() int64 {
		cancel()
		all.Wait()
		if accepted.Load() == 0 {
			s.t.Error("no write of the noisy tenant succeeded")
		}
		return accepted.Load()
	}
}

// smallWrite returns a patch that changes a LoadBalancer's port.
func (s *fairnessFixture) smallWrite(n int) (client.Object, string) {
	l := &clusterv1.LoadBalancer{}
	l.Namespace, l.Name = "loud", "noise-"+strconv.Itoa(n%20)
	return l, fmt.Sprintf(`{"spec":{"ports":[{"port":%d,"protocol":"TCP","targetPort":80}]}}`, 10000+n%1000)
}

// shareOneQueue configures API Priority and Fairness to put all tenants in one queue.
func (s *fairnessFixture) shareOneQueue() {
	s.t.Helper()
	level, schema := &flowcontrolv1.PriorityLevelConfiguration{}, &flowcontrolv1.FlowSchema{}
	level.Name, schema.Name = "fairlead-tenants", "fairlead-tenants"
	before := map[client.Object]client.Patch{}
	for _, o := range []client.Object{level, schema} {
		s.Get(s.t, o)
		before[o] = client.MergeFrom(o.DeepCopyObject().(client.Object))
	}
	queuing := level.Spec.Limited.LimitResponse.Queuing
	queuing.Queues, queuing.HandSize, queuing.QueueLengthLimit = 1, 1, 1000
	schema.Spec.DistinguisherMethod = nil
	for _, o := range []client.Object{level, schema} {
		kubetest.Must(s.t, s.API.Patch(s.t.Context(), o, before[o]))
	}
}
