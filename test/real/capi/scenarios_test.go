//go:build long

package capi_test

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"net/netip"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/model/targetstate"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	capiv1 "sigs.k8s.io/cluster-api/api/core/v1beta2"
)

var all = flag.Bool("all", false, "run every scenario on every data plane that supports it")

const (
	// requestBatch is the number of requests sent between steps. The first batch must succeed, to
	// rule out problems with the test host.
	requestBatch = 50
	// maxOutage is how long requests may fail after an API server crashes or hangs.
	maxOutage = 2 * time.Second
	// maxPublishDelay limits the time from programming a LoadBalancer to publishing its endpoint. It
	// is enforced only with -all.
	maxPublishDelay = time.Second
)

// variant is a load balancer setup under test: a data plane, with or without Machine deletion
// hooks. Each variant gets its own Cluster.
type variant struct {
	number int // starts at 1; selects the subnets
	plane  dataPlane
	targetMode
}

// targetMode determines how deleted Machines are removed from the load balancer.
type targetMode int

const (
	// withHooks blocks a Machine's deletion until it is drained.
	withHooks targetMode = iota
	// withoutHooks drains a deleted Machine but does not block its deletion.
	withoutHooks
	// manualTargets makes the test maintain the TargetGroup itself. A Machine stays a target until
	// the Machine object is gone.
	manualTargets
)

func (w variant) String() string {
	if w.targetMode == withHooks {
		return w.plane.name + "/hooks"
	}
	return w.plane.name + "/none"
}

func variants() []variant {
	selected := []variant{{1, dataPlanes[0], withHooks}, {2, dataPlanes[1], withHooks}, {3, dataPlanes[0], manualTargets}, {4, foo, withHooks}, {5, foo, withoutHooks}, {6, service, withHooks}, {7, service, manualTargets}}
	if *all {
		selected = append(selected, variant{8, dataPlanes[1], manualTargets})
	}
	return selected
}

// start creates the variant's Cluster with three control plane replicas.
func (w variant) start(h *hub) *cluster {
	h.t.Helper()
	namespace := strings.ReplaceAll(w.String(), "/", "-")
	machines := netip.MustParsePrefix(fmt.Sprintf(cmp.Or(w.plane.machines, "127.77.%d.0/24"), w.number))
	var c *cluster
	if w.targetMode == manualTargets {
		h.createTenant(namespace, machines, w.plane)
		c = h.startCluster(machines, manualLoadBalancer(namespace, w.plane), w.targetMode, func(ctx context.Context, all []capiv1.Machine) error {
			return h.writeTargets(ctx, namespace, all)
		})
	} else {
		h.createOperatorNamespace(namespace, fmt.Sprintf("127.79.%d.0/24", w.number), w.plane)
		l := hookedLoadBalancer(namespace)
		l.Spec.DrainTimeout.Duration = cmp.Or(w.plane.drainTimeout, l.Spec.DrainTimeout.Duration)
		if w.targetMode == withoutHooks {
			l.Spec.MachineHooks = &clusterv1.MachineHooks{Type: clusterv1.HookNone}
		}
		c = h.startCluster(machines, l, w.targetMode, nil)
	}
	c.dial = w.plane.dial
	c.scale(3)
	return c
}

// scenario disrupts a control plane. The control plane has three replicas before and after.
type scenario struct {
	name string
	// runsOn names the setup that runs the scenario by default, such as "builtin/hooks", or is
	// allVariants. If it is empty, the scenario runs only with the -all flag.
	runsOn string
	run    func(*cluster, *trafficClient)
	// only, if not nil, restricts the scenario to the variants that support it.
	only func(variant) bool
	// unplanned is true if an API server fails without being drained.
	unplanned bool
}

const allVariants = "each"

func (s scenario) appliesTo(w variant) bool {
	if s.only != nil && !s.only(w) {
		return false
	}
	return *all || s.runsOn == allVariants || s.runsOn == w.String()
}

// checksReadiness reports whether the variant's health checks use HTTPS instead of only TCP.
func checksReadiness(w variant) bool { return w.plane.classSpec == nil }

// hasHealthChecks reports whether the variant checks target health at all.
func hasHealthChecks(w variant) bool { return w.plane.name != service.name }

func variantNamed(name string) func(variant) bool {
	return func(w variant) bool { return w.String() == name }
}

// Each of these scenarios disrupts only one Cluster, so they can run on several Clusters in
// parallel. The first scenario must lose requests if deletion hooks are off, to show that the hooks
// matter.
var scenarios = []scenario{
	{name: "rolling upgrade", runsOn: allVariants, run: upgradeControlPlane},
	{name: "scaled from 3 to 1 to 3", runsOn: "builtin/hooks", run: func(c *cluster, _ *trafficClient) { c.scale(1); c.scale(3) }},
	{name: "Machine deleted", run: func(c *cluster, v *trafficClient) { c.waitForReplacement(c.deleteWatchedMachine(v), 3) }},
	{name: "Machine deleted with a PreTerminate hook", run: deleteWithPreTerminateHook, only: variantNamed("builtin/hooks")},
	{name: "healthy Machine remediated", runsOn: "builtin/hooks", run: remediateHealthyMachine},
	{name: "API server crashes and is remediated", runsOn: "nftables/hooks", run: remediateCrashedMachine, only: hasHealthChecks, unplanned: true},
	{name: "API server hangs and restarts", runsOn: "nftables/hooks", run: restartHungAPIServer, only: checksReadiness, unplanned: true},
}

// hubScenarios disrupt shared components, so they run sequentially.
var hubScenarios = []scenario{
	{name: "manager killed during Machine deletion", runsOn: "builtin/hooks", run: killManager},
	{name: "hub API server restarted during Machine deletion", runsOn: "nftables/hooks", run: restartHub},
	{name: "hung proxy blocks Machine deletion", run: blockAfterMaxWait, only: variantNamed("nftables/hooks")},
	{name: "Machine deleted after maxWait despite a hung proxy", run: releaseAfterMaxWait, only: variantNamed("nftables/hooks")},
}

// TestScenarios checks that with deletion hooks, planned control plane changes lose no requests.
func TestScenarios(t *testing.T) {
	h := newHub(t)
	startFooCloud(t)
	h.startFooProvider()
	h.startKubeProxy()
	selected := variants()
	clusters := make([]*cluster, len(selected))
	table := newTable()
	run := func(t *testing.T, w variant, c *cluster, s scenario) {
		if s.appliesTo(w) {
			t.Run(s.name, func(t *testing.T) { table.add(w, s, c.forTest(t).runScenario(s)) })
		}
	}
	t.Run("parallel", func(t *testing.T) {
		t.Run("an external control plane", func(t *testing.T) {
			t.Parallel()
			testExternalControlPlane(h.forTest(t))
		})
		t.Run("managed control planes", func(t *testing.T) {
			t.Parallel()
			testManagedControlPlanes(h.forTest(t))
		})
		t.Run("Node targets", func(t *testing.T) {
			t.Parallel()
			testNodeTargets(h.forTest(t))
		})
		for i, w := range selected {
			t.Run(w.String(), func(t *testing.T) {
				t.Parallel()
				clusters[i] = w.start(h.forTest(t))
				table.addPublishDelay(w, clusters[i])
				for _, s := range scenarios {
					run(t, w, clusters[i], s)
				}
			})
		}
	})
	if t.Failed() {
		t.FailNow() // The remaining subtests need all clusters.
	}
	for i, w := range selected {
		t.Run(w.String(), func(t *testing.T) {
			for _, s := range hubScenarios {
				run(t, w, clusters[i], s)
			}
		})
	}
	t.Run("deleted", func(t *testing.T) {
		for i, w := range selected[2:] {
			t.Run(w.String(), func(t *testing.T) {
				t.Parallel()
				c := clusters[i+2].forTest(t)
				if w.targetMode != manualTargets {
					c.delete()
					c.waitForTargets(0)
				}
				c.deleteLoadBalancer()
			})
		}
	})
	t.Run("manager cleanup", func(t *testing.T) { clusters[1].forTest(t).testManagerCleanup() })
	t.Logf("results:\n%s", table)
}

// withSlack triples a time limit to allow for a busy host, except in benchmark runs (-all).
func withSlack(limit time.Duration) time.Duration {
	if *all {
		return limit
	}
	return 3 * limit
}

// runScenario runs s under client traffic and checks how many requests were lost.
func (c *cluster) runScenario(s scenario) trafficStats {
	c.t.Helper()
	c.waitForSteadyState()
	v := c.startTraffic()
	v.waitForRequests(requestBatch)
	if v.failed() > 0 {
		c.t.Fatalf("requests failed before the scenario started: %s", v)
	}
	s.run(c, v)
	c.waitForSteadyState()
	before := map[string]int{}
	for _, m := range c.machines() {
		before[m.Name] = v.responsesFrom(m.Name)
	}
	poll.Eventually(c.t, waitTimeout, "each Machine to answer", func(context.Context) error {
		for name, answers := range before {
			if v.responsesFrom(name) == answers {
				return fmt.Errorf("no new responses from %s", name)
			}
		}
		return nil
	})
	v.stop()
	l := v.stats()
	c.t.Logf("%s: %s", c.namespace, v)
	switch {
	case c.targetMode == withHooks && v.unexpectedFailures() > 0:
		// The counters show whether the nftables proxy or a target refused the connections.
		counters, err := exec.CommandContext(c.t.Context(), "nft", "list", "counters").CombinedOutput()
		c.t.Logf("nft list counters returned %v:\n%s", err, counters)
		c.t.Errorf("%d requests were lost: %q", v.unexpectedFailures(), v) // Summaries show only the first line.
	case c.targetMode == withHooks && s.unplanned && l.lostTime() > withSlack(maxOutage):
		c.t.Errorf("lost %s of traffic, which exceeds the limit", l.lostTime())
	case c.targetMode != withHooks && s.name == scenarios[0].name && l.failed == 0:
		c.t.Error("no requests were lost without hooks, so the scenario cannot show that hooks prevent loss")
	}
	return l
}

// waitForSteadyState waits until the control plane has three replicas and they are the only
// targets.
func (c *cluster) waitForSteadyState() {
	c.t.Helper()
	c.waitForReplicas(3)
	if c.targetMode != manualTargets {
		c.waitForTargets(3)
	}
}

func upgradeControlPlane(c *cluster, _ *trafficClient) {
	old := c.machines()
	c.rollOut(upgradeVersion, 3)
	for _, m := range c.machines() {
		if slices.ContainsFunc(old, func(o capiv1.Machine) bool { return o.UID == m.UID }) {
			c.t.Errorf("Machine %s has not been replaced", m.Name)
		}
	}
}

// deleteWatchedMachine deletes the Machine whose API server serves the client's watch. With
// deletion hooks, it returns as soon as the Machine starts draining; the open watch connection
// keeps the drain from finishing.
func (c *cluster) deleteWatchedMachine(v *trafficClient) *capiv1.Machine {
	c.t.Helper()
	m := c.machine(v.watchedMachine())
	c.hub.Delete(c.t, m)
	if c.targetMode == withHooks {
		poll.Every(c.t, 50*time.Millisecond, waitTimeout, kubetest.Describe(m)+" to be drained", func(ctx context.Context) error { return c.checkDraining(ctx, m.Name) })
	}
	return m
}

func killManager(c *cluster, v *trafficClient) {
	m := c.deleteWatchedMachine(v)
	kubetest.Must(c.t, c.hub.manager.Kill())
	c.waitForReplacement(m, 3)
}

func restartHub(c *cluster, v *trafficClient) {
	m := c.deleteWatchedMachine(v)
	kubetest.Must(c.t, c.hub.StopAPIServer(c.t.Context()))
	v.waitForRequests(3 * requestBatch / 2)
	kubetest.Must(c.t, c.hub.StartAPIServer(c.t.Context()))
	c.waitForReplacement(m, 3)
}

// waitForFailover waits until the load balancer detects a failed Machine. Requests may fail until
// then, and so may the next requestBatch requests.
func (c *cluster) waitForFailover(v *trafficClient, machine string) {
	c.t.Helper()
	if c.targetMode != manualTargets {
		kubetest.WaitSlow(c.t, c.hub.API, c.loadBalancer, waitTimeout, machine+" to be unhealthy", func(l *clusterv1.LoadBalancer) error {
			for _, t := range l.Status.Targets {
				if t.Name == machine && t.State == string(targetstate.Unhealthy) {
					return nil
				}
			}
			return fmt.Errorf("got targets %+v", l.Status.Targets)
		})
	}
	v.waitForRequests(requestBatch)
	v.ignoreFailuresSoFar()
	v.waitForRequests(2 * requestBatch)
}

func remediateCrashedMachine(c *cluster, v *trafficClient) {
	check := c.healthCheck()
	c.hub.Ensure(c.hub.t, check)
	m := c.machine(v.watchedMachine())
	c.apiServer(m.Name).crash()
	c.waitForFailover(v, m.Name)
	c.patch(m, `{"metadata":{"annotations":{"`+capiv1.RemediateMachineAnnotation+`":""}}}`)
	c.waitForReplacement(m, 3)
	c.hub.Delete(c.t, check)
}

// remediateHealthyMachine requests remediation of a Machine with a healthy API server. With hooks,
// the Machine must drain like any other deleted Machine.
func remediateHealthyMachine(c *cluster, v *trafficClient) {
	check := c.healthCheck()
	c.hub.Ensure(c.hub.t, check)
	m := c.machine(v.watchedMachine())
	c.patch(m, `{"metadata":{"annotations":{"`+capiv1.RemediateMachineAnnotation+`":""}}}`)
	if c.targetMode == withHooks {
		poll.Every(c.t, 50*time.Millisecond, waitTimeout, kubetest.Describe(m)+" to be drained", func(ctx context.Context) error { return c.checkDraining(ctx, m.Name) })
		if has := c.machine(m.Name); !targetstate.HasHook(has.Annotations, c.loadBalancer.Name) {
			c.t.Errorf("Machine %s has no deletion hook: %v, %v", m.Name, has.Annotations, conditionMessages(has.Status.Conditions))
		}
	}
	c.waitForReplacement(m, 3)
	c.hub.Delete(c.t, check)
}

func restartHungAPIServer(c *cluster, v *trafficClient) {
	m := v.watchedMachine()
	c.apiServer(m).hang()
	c.waitForFailover(v, m)
	c.cloud.restartAPIServer(m)
}
