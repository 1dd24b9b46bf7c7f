//go:build long

package faults

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/test/framework/fleet"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	"fairlead.dev/fairlead/test/framework/traffic"
	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// detectionTime is how long a proxy may take to mark a crashed node unhealthy. It needs two failed
// health checks, which run every 2 s with jitter.
const detectionTime = 6 * time.Second

func TestEachDataplane(t *testing.T) {
	common := []scenario{
		{name: "NodeScaleDown", run: nodeScaleDown},
		{name: "ProxyDisconnected", run: proxyDisconnected},
		{name: "TenantReplaced", run: tenantReplaced},
		{name: "LocalPodMoves", run: localPodMoves},
		{name: "ServiceRemoved", run: serviceRemoved},
	}
	t.Run("builtin", func(t *testing.T) {
		runScenarios(t, fleet.Options{}, append(common,
			scenario{name: "HubReplaced", run: hubReplacedWithBuiltin},
			scenario{name: "NodeCrash", run: nodeCrashWithRetries},
			scenario{name: "HubService", run: hubService}))
	})
	t.Run("nftables", func(t *testing.T) {
		runScenarios(t, fleet.Options{Dataplane: "nftables", Namespaces: true}, append(common,
			scenario{name: "HubReplaced", run: hubReplacedWithNftables},
			scenario{name: "NodeCrash", run: nodeCrashWithoutRetries},
			scenario{name: "DualStackAndSourceIP", run: dualStackAndSourceIP},
			scenario{name: "ProxyProtocolToggled", run: proxyProtocolToggled}))
	})
}

func mergePatch(t *testing.T, tenant *fleet.Tenant, o client.Object, patch string) {
	t.Helper()
	kubetest.Must(t, tenant.API.Patch(t.Context(), o, client.RawPatch(types.MergePatchType, []byte(patch))))
}

func (w *fixture) waitForService(t *testing.T, tenant *fleet.Tenant, name string) *v1.Service {
	t.Helper()
	service, err := w.WaitForService(t.Context(), tenant, name)
	kubetest.Must(t, err)
	return service
}

// nodeScaleDown checks that the autoscaler's taint drains a node without breaking its connections,
// and that no request fails when the drained node stops.
func nodeScaleDown(t *testing.T, w *fixture) {
	tenant := w.Tenants[0]
	node := &v1.Node{ObjectMeta: metav1.ObjectMeta{Name: tenant.Nodes()[2].Name}}
	w.waitForService(t, tenant, "web")
	open, err := traffic.Hold(t.Context(), w.services(w.allProxies(), [2]int{heldConns, 0})[0])
	kubetest.Must(t, err)
	defer open.Close()
	draining := func(ctx context.Context) error {
		target, err := w.TargetStatus(ctx, tenant, node.Name)
		if err == nil && (target.State != "draining" || target.OpenConnections == 0) {
			return fmt.Errorf("target status: %+v", target)
		}
		return err
	}
	w.expectNoDisruption(t, w.allProxies(), [2]int{0, heldConns}, func() {
		mergePatch(t, tenant, node, `{"spec":{"taints":[{"key":"ToBeDeletedByClusterAutoscaler","effect":"NoSchedule"}]}}`)
		poll.Every(t, pollInterval, waitTimeout, "the drain to start", draining)
		consistently(t, 3*time.Second, "the drain waits for open connections", draining)
		if lost := open.Lost(); len(lost) > 0 {
			t.Errorf("the drain broke connections: %v", lost)
		}
		open.Close()
		w.waitForTargetState(t, tenant, node.Name, "drained", "")
		kubetest.Must(t, tenant.KillNode(t.Context(), node.Name))
	})
	kubetest.Must(t, tenant.ReviveNode(t.Context(), node.Name))
	w.waitForService(t, tenant, "web")
	mergePatch(t, tenant, node, `{"spec":{"taints":null}}`)
	w.waitForTargetState(t, tenant, node.Name, "", "")
}

// nodeCrashWithRetries checks that no request fails when a node's ports close. The proxies must
// stop connecting to the node within 2 s, and resume when it recovers.
func nodeCrashWithRetries(t *testing.T, w *fixture) {
	tenant := w.Tenants[0]
	node := tenant.Nodes()[1].Name
	attempts := func() (counts [2]float64) {
		for i, proxy := range w.Proxies {
			n, err := proxy.ConnectAttempts(t.Context(), tenant.Name(), node)
			kubetest.Must(t, err)
			counts[i] = n
		}
		return counts
	}
	w.expectNoDisruption(t, w.allProxies(), [2]int{heldConns, heldConns}, func() {
		w.waitForTraffic(t, tenant, node)
		kubetest.Must(t, tenant.KillNode(t.Context(), node))
		pause(t, 2*time.Second)
		before := attempts()
		pause(t, 5*time.Second)
		if now := attempts(); now != before {
			t.Errorf("connection attempts to the stopped node rose from %v to %v", before, now)
		}
		kubetest.Must(t, tenant.ReviveNode(t.Context(), node))
		poll.Eventually(t, waitTimeout, "both proxies to use the node again", func(context.Context) error {
			if now := attempts(); now[0] <= before[0] || now[1] <= before[1] {
				return fmt.Errorf("connection attempts went from %v to %v", before, now)
			}
			return nil
		})
	})
}

// nodeCrashWithoutRetries checks that requests fail only until health checks detect the crash.
func nodeCrashWithoutRetries(t *testing.T, w *fixture) {
	tenant := w.Tenants[0]
	node := tenant.Nodes()[1].Name
	var from, to time.Time
	reports := w.measure(t, w.allProxies(), [2]int{heldConns, heldConns}, func() {
		from = time.Now()
		kubetest.Must(t, tenant.KillNode(t.Context(), node))
		to = time.Now().Add(detectionTime)
		pause(t, detectionTime+traffic.After)
		kubetest.Must(t, tenant.ReviveNode(t.Context(), node))
		w.waitForTargetState(t, tenant, node, "", "")
	})
	w.checkOutage(t, &reports[0], from, to)
	if lost := reports[0].CheckConnections(); lost != "" {
		t.Error(lost)
	}
	w.checkNoFailures(t, &reports[1])
}

// proxyDisconnected checks that a proxy keeps forwarding while it cannot reach the hub. Drains and
// address releases must wait until it reconnects.
func proxyDisconnected(t *testing.T, w *fixture) {
	proxy, h, node := w.Proxies[1], w.contendForAddress(t), w.Tenants[0].Nodes()[1].Name
	w.expectNoDisruption(t, w.allProxies(), [2]int{0, heldConns}, func() {
		proxy.Partition()
		w.checkWhileUnreachable(t, h, node, proxy.Name, w.Proxies[0])
		kubetest.Must(t, checkResponds(t.Context(), h.holder, h.address, proxy))
		proxy.Reconnect()
		w.waitForTargetState(t, h.holder, node, "drained", "")
		w.waitForReallocation(t, h, w.allProxies()...)
		waitForResponses(t, h.waiter, waitForAddress(t, h.waiter, "meanwhile"), proxy)
	})
	w.cleanUpContention(t, h, node)
}

// hubReplacedWithNftables expects no disruption at any time while the hub is replaced.
func hubReplacedWithNftables(t *testing.T, w *fixture) {
	hubReplaced(t, w, func(wipe, reinstall, resync func()) {
		w.expectNoDisruption(t, w.allProxies(), [2]int{heldConns, heldConns}, func() {
			wipe()
			reinstall()
			resync()
		})
	})
}

// hubReplacedWithBuiltin allows disruption only while the proxies restart with new credentials.
func hubReplacedWithBuiltin(t *testing.T, w *fixture) {
	hubReplaced(t, w, func(wipe, reinstall, resync func()) {
		w.expectNoDisruption(t, w.allProxies(), [2]int{heldConns, heldConns}, wipe)
		reinstall()
		for i, tenant := range w.Tenants {
			waitForResponses(t, tenant, w.web[i], w.allProxies()...)
		}
		w.expectNoDisruption(t, w.allProxies(), [2]int{heldConns, heldConns}, resync)
	})
}

// hubReplaced replaces the hub with an empty cluster. Every Service must keep its address. measure
// runs the three steps in order and checks the traffic.
func hubReplaced(t *testing.T, w *fixture, measure func(wipe, reinstall, resync func())) {
	tenant := w.Tenants[0]
	createService(t, tenant, "recent", "")
	w.waitForService(t, tenant, "recent")
	recent, epoch := waitForAddress(t, tenant, "recent"), w.epoch(t)
	responds := func(ctx context.Context) error { return checkResponds(ctx, tenant, recent, w.allProxies()...) }

	wipe := func() {
		kubetest.Must(t, w.Hub.Wipe(t.Context()))
		consistently(t, 3*time.Second, "the Service responds", responds)
	}
	reinstall := func() { kubetest.Must(t, w.Reinstall(t.Context())) }
	resync := func() {
		w.waitForResync(t, epoch, v1alpha1.ReasonHubReplaced, responds)
		w.waitForAllocation(t, recent, tenant)
		for i, tenant := range w.Tenants {
			w.waitForAllocation(t, w.web[i], tenant)
		}
		w.checkNewService(t)
	}
	measure(wipe, reinstall, resync)

	deleteService(t, tenant, "recent")
	w.waitForAddressCount(t, tenant, 1)
}

// tenantReplaced checks that a Service restored into a new cluster keeps its LoadBalancer and
// address, and that the other tenant is unaffected.
func tenantReplaced(t *testing.T, w *fixture) {
	tenant := w.Tenants[0]
	before, err := w.LoadBalancerFor(t.Context(), tenant, "web")
	kubetest.Must(t, err)
	previousNodes, err := w.NodesGroup(t.Context(), tenant)
	kubetest.Must(t, err)

	// The new cluster's nodes have the same addresses, where the old node ports could lead to other Services.
	nodesAreRemoved := func(ctx context.Context) error {
		g := &v1alpha1.TargetGroup{}
		err := w.Hub.API.Get(ctx, client.ObjectKeyFromObject(previousNodes), g)
		if err == nil && len(g.Spec.Targets) > 0 {
			return fmt.Errorf("TargetGroup %s has %d targets", g.Name, len(g.Spec.Targets))
		}
		return err
	}
	isKept := func(ctx context.Context) error {
		l, err := w.LoadBalancerFor(ctx, tenant, "web")
		if err == nil && (l.DeletionTimestamp != nil || l.Annotations[v1alpha1.AnnotationRetainUntil] != "") {
			return errors.New("it is being deleted, or has a deadline")
		}
		return err
	}

	var from, to time.Time
	reports := w.measure(t, w.allProxies(), [2]int{0, heldConns}, func() {
		from = time.Now()
		kubetest.Must(t, w.ReplaceTenant(t.Context(), tenant, func() {
			poll.Eventually(t, waitTimeout, "the agent to remove the previous cluster's nodes", nodesAreRemoved)
			consistently(t, time.Second, "the agent keeps the LoadBalancer", isKept)
		}))
		w.waitForService(t, tenant, "web")
		poll.Every(t, pollInterval, waitTimeout, "20 consecutive responses", func(ctx context.Context) (err error) {
			for i := 0; i < 20 && err == nil; i++ {
				err = checkResponds(ctx, tenant, w.web[0], w.allProxies()...)
			}
			return err
		})
		to = time.Now()
	})
	w.checkOutage(t, &reports[0], from, to)
	w.checkNoFailures(t, &reports[1])
	w.waitForAllocation(t, w.web[0], tenant)
	after, err := w.LoadBalancerFor(t.Context(), tenant, "web")
	kubetest.Must(t, err)
	if after.UID != before.UID {
		t.Error("the LoadBalancer was recreated")
	}
}
