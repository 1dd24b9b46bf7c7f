//go:build e2e || long

package capi_test

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/capi/lifecycle"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	capiv1 "sigs.k8s.io/cluster-api/api/core/v1beta2"
)

var all = flag.Bool("all", false, "run every scenario on every data plane that supports it")

const (
	// requestBatch is the number of requests sent between steps. The first batch must succeed, to
	// rule out problems with the test host.
	quiet = 50
	// maxOutage is how much traffic, measured in sending time, an unplanned API server failure may
	// lose. See withSlack.
	atOnce = 2 * time.Second
	// maxPublishDelay limits the time from programming a LoadBalancer to publishing its endpoint. It
	// is enforced only with -all.
	promptly = time.Second
)

// variant is a combination of data plane and target mode. Each variant gets its own Cluster.
type world struct {
	number int // starts at 1; selects the subnets
	plane  dataPlane
	members
}

// targetMode determines how deleted Machines are removed from the load balancer.
type members int

const (
	// withHooks blocks a Machine's deletion until it is drained.
	held members = iota
	// withoutHooks drains a deleted Machine but does not block its deletion.
	drained
	// manualTargets makes the test write the TargetGroup and remove a Machine only after it is gone.
	written
)

func (w world) String() string {
	if w.members == held {
		return w.plane.name + "/hooks"
	}
	return w.plane.name + "/none"
}

func worlds() []world {
	told := []world{{1, dataPlanes[0], held}, {2, dataPlanes[1], held}, {3, dataPlanes[0], written}, {4, foo, held}, {5, foo, drained}, {6, service, held}, {7, service, written}}
	if *all {
		told = append(told, world{8, dataPlanes[1], written})
	}
	return told
}

// start creates the variant's Cluster with three control plane replicas.
func (w world) start(h *hub) *cluster {
	h.t.Helper()
	namespace := strings.ReplaceAll(w.String(), "/", "-")
	machines := netip.MustParsePrefix(fmt.Sprintf(cmp.Or(w.plane.machines, "127.77.%d.0/24"), w.number))
	var c *cluster
	if w.members == written {
		h.tenant(namespace, machines, w.plane)
		c = h.startCluster(machines, overWrittenMembers(namespace, w.plane), w.members, func(ctx context.Context, all []capiv1.Machine) error {
			return h.writeMembers(ctx, namespace, all)
		})
	} else {
		h.operators(namespace, fmt.Sprintf("127.79.%d.0/24", w.number), w.plane)
		l := overHeldMembers(namespace)
		l.Spec.DrainTimeout.Duration = cmp.Or(w.plane.leaves, l.Spec.DrainTimeout.Duration)
		if w.members == drained {
			l.Spec.MachineHooks = &clusterv1.MachineHooks{Type: clusterv1.HookNone}
		}
		c = h.startCluster(machines, l, w.members, nil)
	}
	c.scale(3)
	return c
}

// scenario is a disruption of a control plane that starts and ends with three replicas.
type story struct {
	name string
	// runsOn names the variant to use by default, or is allVariants. If it is empty, the scenario
	// runs only with -all.
	in   string
	tell func(*cluster, *visitor)
	// only, if not nil, restricts the scenario to the variants that support it.
	only func(world) bool
	// unplanned is true if an API server fails without being drained.
	dies bool
}

const each = "each"

func (s story) of(w world) bool {
	if s.only != nil && !s.only(w) {
		return false
	}
	return *all || s.in == each || s.in == w.String()
}

// checksReadiness reports whether the variant's health checks use HTTPS instead of only TCP.
func asks(w world) bool { return w.plane.serve == nil }

// hasHealthChecks reports whether the variant checks target health at all.
func notices(w world) bool { return w.plane.name != service.name }

func one(name string) func(world) bool { return func(w world) bool { return w.String() == name } }

// scenarios affect only one control plane, so variants run them in parallel. The first scenario
// must lose requests without hooks.
var stories = []story{
	{name: "rolling upgrade", in: each, tell: rolledOut},
	{name: "scaled from 3 to 1 to 3", in: "builtin/hooks", tell: func(c *cluster, _ *visitor) { c.scale(1); c.scale(3) }},
	{name: "Machine deleted", tell: func(c *cluster, v *visitor) { c.replaced(c.leaves(v), 3) }},
	{name: "Machine deleted with a PreTerminate hook", tell: heldLater, only: one("builtin/hooks")},
	{name: "healthy Machine remediated", in: "builtin/hooks", tell: remediatedWell},
	{name: "API server crashes and is remediated", in: "nftables/hooks", tell: remediated, only: notices, dies: true},
	{name: "API server hangs and restarts", in: "nftables/hooks", tell: restarted, only: asks, dies: true},
}

// hubScenarios disrupt shared components, so they run sequentially.
var hubStories = []story{
	{name: "manager killed during Machine deletion", in: "builtin/hooks", tell: managerKilled},
	{name: "hub API server restarted during Machine deletion", in: "nftables/hooks", tell: hubRestarted},
	{name: "hung proxy blocks Machine deletion", tell: blocked, only: one("nftables/hooks")},
	{name: "Machine deleted after maxWait despite a hung proxy", tell: released, only: one("nftables/hooks")},
}

// TestScenarios checks that with deletion hooks, planned control plane changes lose no requests.
func TestScenarios(t *testing.T) {
	h := newHub(t)
	startFooCloud(t)
	h.startFooProvider()
	h.startKubeProxy()
	told := worlds()
	clusters := make([]*cluster, len(told))
	table := newTable()
	tell := func(t *testing.T, w world, c *cluster, s story) {
		if s.of(w) {
			t.Run(s.name, func(t *testing.T) { table.add(w, s, c.in(t).told(s)) })
		}
	}
	t.Run("parallel", func(t *testing.T) {
		t.Run("an external control plane", func(t *testing.T) {
			t.Parallel()
			externalControlPlane(h.in(t))
		})
		t.Run("managed control planes", func(t *testing.T) {
			t.Parallel()
			managedControlPlanes(h.in(t))
		})
		t.Run("Node targets", func(t *testing.T) {
			t.Parallel()
			nodes(h.in(t))
		})
		for i, w := range told {
			t.Run(w.String(), func(t *testing.T) {
				t.Parallel()
				clusters[i] = w.start(h.in(t))
				table.endpoint(w, clusters[i])
				for _, s := range stories {
					tell(t, w, clusters[i], s)
				}
			})
		}
	})
	if t.Failed() {
		t.FailNow() // The remaining subtests need all clusters.
	}
	for i, w := range told {
		t.Run(w.String(), func(t *testing.T) {
			for _, s := range hubStories {
				tell(t, w, clusters[i], s)
			}
		})
	}
	t.Run("deleted", func(t *testing.T) {
		for i, w := range told[2:] {
			t.Run(w.String(), func(t *testing.T) {
				t.Parallel()
				c := clusters[i+2].in(t)
				if w.members != written {
					c.delete()
					c.has(0)
				}
				c.deleteLoadBalancer()
			})
		}
	})
	t.Run("manager cleanup", func(t *testing.T) { clusters[1].in(t).left() })
	t.Logf("results:\n%s", table)
}

// withSlack triples a time limit to allow for a busy host, except in benchmark runs (-all).
func bound(figure time.Duration) time.Duration {
	if *all {
		return figure
	}
	return 3 * figure
}

// runScenario runs s under client traffic and checks how many requests were lost.
func (c *cluster) told(s story) lost {
	c.t.Helper()
	c.whole()
	v := c.visited()
	v.more(quiet)
	if v.failed() > 0 {
		c.t.Fatalf("requests failed before the scenario started: %s", v)
	}
	s.tell(c, v)
	c.whole()
	before := map[string]int{}
	for _, m := range c.machines() {
		before[m.Name] = v.of(m.Name)
	}
	poll.Eventually(c.t, soon, "each Machine to answer", func(context.Context) error {
		for name, answers := range before {
			if v.of(name) == answers {
				return fmt.Errorf("no new responses from %s", name)
			}
		}
		return nil
	})
	v.leave()
	l := v.lost()
	c.t.Logf("%s: %s", c.namespace, v)
	switch {
	case c.members == held && v.unexcused() > 0:
		c.t.Errorf("%d requests were lost", v.unexcused())
	case c.members == held && s.dies && l.worth() > bound(atOnce):
		c.t.Errorf("lost %s of traffic, which exceeds the limit", l.worth())
	case c.members != held && s.name == stories[0].name && l.failed == 0:
		c.t.Error("no requests were lost without hooks, so the scenario cannot show that hooks prevent loss")
	}
	return l
}

// waitForSteadyState waits until the control plane has three replicas and they are the only
// targets.
func (c *cluster) whole() {
	c.t.Helper()
	c.settle(3)
	if c.members != written {
		c.has(3)
	}
}

func rolledOut(c *cluster, _ *visitor) {
	old := c.machines()
	c.rollOut(next, 3)
	for _, m := range c.machines() {
		if slices.ContainsFunc(old, func(o capiv1.Machine) bool { return o.UID == m.UID }) {
			c.t.Errorf("Machine %s has not been replaced", m.Name)
		}
	}
}

// deleteWatchedMachine deletes a Machine that serves an open watch. With hooks, it returns once the
// Machine is draining, while the watch still delays the deletion.
func (c *cluster) leaves(v *visitor) *capiv1.Machine {
	c.t.Helper()
	m := c.machine(v.watchedMember())
	c.hub.Delete(c.t, m)
	if c.members == held {
		poll.Eventually(c.t, soon, kubetest.Describe(m)+" to be drained", func(ctx context.Context) error { return c.drained(ctx, m.Name) })
	}
	return m
}

func managerKilled(c *cluster, v *visitor) {
	m := c.leaves(v)
	kubetest.Must(c.t, c.hub.manager.Kill())
	c.replaced(m, 3)
}

func hubRestarted(c *cluster, v *visitor) {
	m := c.leaves(v)
	kubetest.Must(c.t, c.hub.StopAPIServer(c.t.Context()))
	v.more(3 * quiet / 2)
	kubetest.Must(c.t, c.hub.StartAPIServer(c.t.Context()))
	c.replaced(m, 3)
}

// waitForFailover waits until the load balancer detects a failed Machine. Failures are ignored up
// to one batch of requests after that.
func (c *cluster) noticed(v *visitor, machine string) {
	c.t.Helper()
	if c.members != written {
		kubetest.WaitSlow(c.t, c.hub.API, c.loadBalancer, soon, machine+" to be unhealthy", func(l *clusterv1.LoadBalancer) error {
			for _, t := range l.Status.Targets {
				if t.Name == machine && t.State == string(lifecycle.Unhealthy) {
					return nil
				}
			}
			return fmt.Errorf("got targets %+v", l.Status.Targets)
		})
	}
	v.more(quiet)
	v.excuse()
	v.more(2 * quiet)
}

func remediated(c *cluster, v *visitor) {
	check := c.healthCheck()
	c.hub.Ensure(c.hub.t, check)
	m := c.machine(v.watchedMember())
	c.front(m.Name).crash()
	c.noticed(v, m.Name)
	c.patch(m, `{"metadata":{"annotations":{"`+capiv1.RemediateMachineAnnotation+`":""}}}`)
	c.replaced(m, 3)
	c.hub.Delete(c.t, check)
}

// remediateHealthyMachine requests remediation of a Machine with a healthy API server. With hooks,
// the Machine must drain like any other deleted Machine.
func remediatedWell(c *cluster, v *visitor) {
	check := c.healthCheck()
	c.hub.Ensure(c.hub.t, check)
	m := c.machine(v.watchedMember())
	c.patch(m, `{"metadata":{"annotations":{"`+capiv1.RemediateMachineAnnotation+`":""}}}`)
	if c.members == held {
		poll.Eventually(c.t, soon, kubetest.Describe(m)+" to be drained", func(ctx context.Context) error { return c.drained(ctx, m.Name) })
		if has := c.machine(m.Name); !lifecycle.Hooked(has.Annotations, c.loadBalancer.Name) {
			c.t.Errorf("Machine %s has no deletion hook: %v, %v", m.Name, has.Annotations, whatIsWrong(has.Status.Conditions))
		}
	}
	c.replaced(m, 3)
	c.hub.Delete(c.t, check)
}

func restarted(c *cluster, v *visitor) {
	m := v.watchedMember()
	c.front(m).hang()
	c.noticed(v, m)
	c.cloud.start(m)
}
