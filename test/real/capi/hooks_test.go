//go:build long

package capi_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os/exec"
	"strconv"
	"strings"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/model/targetstate"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/types"
	capiv1 "sigs.k8s.io/cluster-api/api/core/v1beta2"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const (
	// shortWait is the maxWait (the limit on blocking a Machine's deletion) in the scenarios that let
	// it expire.
	shortWait = 5 * time.Second
	// managerMetrics is the manager's metrics address.
	managerMetrics = "127.0.0.1:9400"
)

// setHooks changes the LoadBalancer's machineHooks and drainTimeout, and waits until every Machine
// has the hook. It returns a function that restores the defaults.
func (c *cluster) setHooks(kind clusterv1.HookType, wait time.Duration, onMaxWait clusterv1.OnMaxWait, drain time.Duration) (restore func()) {
	c.t.Helper()
	patch := func(kind clusterv1.HookType, wait time.Duration, onMaxWait clusterv1.OnMaxWait, drain time.Duration) {
		c.t.Helper()
		text := fmt.Sprintf(`{"spec":{"drainTimeout":%q,"machineHooks":{"type":%q,"maxWait":%q,"onMaxWait":%q}}}`, drain, kind, wait, onMaxWait)
		kubetest.Must(c.t, c.hub.API.Patch(c.t.Context(), c.loadBalancer, client.RawPatch(types.MergePatchType, []byte(text))))
		key := targetstate.HookKey(kind, c.loadBalancer.Name)
		poll.Eventually(c.t, waitTimeout, "hook "+key+" of each Machine", func(context.Context) error {
			for _, m := range c.machines() {
				if _, has := m.Annotations[key]; !has {
					return fmt.Errorf("Machine %s has %v", m.Name, m.Annotations)
				}
			}
			return nil
		})
	}
	patch(kind, wait, onMaxWait, drain)
	return func() {
		patch(clusterv1.HookPreDrain, 4*machineTimeout, clusterv1.OnMaxWaitRelease, defaultDrainTimeout)
	}
}

// waitForBlockedDeletion waits until m has the Fairlead hook and its Deleting condition has the
// given reason.
func (c *cluster) waitForBlockedDeletion(m *capiv1.Machine, reason string) {
	c.t.Helper()
	kubetest.WaitSlow(c.t, c.hub.API, m, waitTimeout, reason, func(m *capiv1.Machine) error {
		at := meta.FindStatusCondition(m.Status.Conditions, capiv1.MachineDeletingCondition)
		if at == nil || at.Reason != reason {
			return fmt.Errorf("got Deleting condition %+v", at)
		}
		if !targetstate.HasHook(m.Annotations, c.loadBalancer.Name) {
			return errors.New("Machine has no deletion hook")
		}
		return nil
	})
}

// deleteWithPreTerminateHook checks that with a PreTerminate hook, Cluster API drains the Node but
// does not delete the Machine's infrastructure until the proxies have drained the Machine's
// connections.
func deleteWithPreTerminateHook(c *cluster, v *trafficClient) {
	restore := c.setHooks(clusterv1.HookPreTerminate, 4*machineTimeout, clusterv1.OnMaxWaitRelease, 5*defaultDrainTimeout)
	m := c.deleteWatchedMachine(v)
	c.waitForBlockedDeletion(m, capiv1.MachineDeletingWaitingForPreTerminateHookReason)
	c.waitForReplacement(m, 3)
	restore()
}

// deleteWithHungProxy pauses the proxy and deletes a Machine with a short maxWait. The returned
// functions resume the proxy and restore the hook settings.
func (c *cluster) deleteWithHungProxy(v *trafficClient, onMaxWait clusterv1.OnMaxWait) (m *capiv1.Machine, resume, restore func()) {
	c.t.Helper()
	restore = c.setHooks(clusterv1.HookPreDrain, shortWait, onMaxWait, defaultDrainTimeout)
	proxy := c.hub.proxies["nftables"]
	kubetest.Must(c.t, proxy.Pause())
	resume = func() {
		kubetest.Must(c.t, proxy.Resume())
	}
	c.t.Cleanup(resume)
	return c.deleteWatchedMachine(v), resume, restore
}

// blockAfterMaxWait checks that with onMaxWait: Block, a deleted Machine keeps serving until the
// hung proxy recovers.
func blockAfterMaxWait(c *cluster, v *trafficClient) {
	m, resume, restore := c.deleteWithHungProxy(v, clusterv1.OnMaxWaitBlock)
	poll.Eventually(c.t, waitTimeout, kubetest.Describe(m)+" to be blocked for longer than maxWait", func(ctx context.Context) error {
		held, err := gauge(ctx, managerMetrics, "fairlead_machine_deletion_longest_blocked_seconds")
		if err == nil && held < 2*shortWait.Seconds() {
			err = fmt.Errorf("blocked for %g s", held)
		}
		return err
	})
	answers := v.responsesFrom(m.Name)
	v.waitForRequests(requestBatch)
	if v.responsesFrom(m.Name) == answers {
		c.t.Errorf("%s served no requests while its deletion was blocked", kubetest.Describe(m))
	}
	c.waitForBlockedDeletion(m, capiv1.MachineDeletingWaitingForPreDrainHookReason)
	resume()
	c.waitForReplacement(m, 3)
	restore()
}

// releaseAfterMaxWait checks that with onMaxWait: Release, a Machine is deleted even though a hung
// proxy never confirms the drain. Requests may fail until the proxy recovers.
func releaseAfterMaxWait(c *cluster, v *trafficClient) {
	m, resume, restore := c.deleteWithHungProxy(v, clusterv1.OnMaxWaitRelease)
	c.waitForDeletion(m)
	resume()
	c.waitForReplicas(3)
	restore()
	c.waitForSteadyState()
	v.ignoreFailuresSoFar()
	v.waitForRequests(requestBatch)
}

// testManagerCleanup stops the manager and checks that `manager cleanup` removes all hooks, so that
// Cluster API can delete the Machines.
func (c *cluster) testManagerCleanup() {
	c.t.Helper()
	c.waitForSteadyState()
	c.hub.stopManager()
	leave := exec.CommandContext(c.t.Context(), c.hub.program, "manager", "cleanup", "--kubeconfig="+c.hub.Kubeconfig())
	out, err := leave.CombinedOutput()
	c.t.Logf("%s\n%s", leave, out)
	kubetest.Must(c.t, err)
	for _, m := range c.machines() {
		if targetstate.HasAnyHook(m.Annotations) {
			c.t.Errorf("%s has %v", kubetest.Describe(&m), m.Annotations)
		}
	}
	c.delete()
}

// gauge scrapes the metrics endpoint at the given address and returns the value of an unlabeled
// metric.
func gauge(ctx context.Context, at, name string) (float64, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+at+"/metrics", nil)
	if err != nil {
		return 0, err
	}
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		return 0, err
	}
	defer res.Body.Close()
	lines := bufio.NewScanner(res.Body)
	for lines.Scan() {
		if value, found := strings.CutPrefix(lines.Text(), name+" "); found {
			return strconv.ParseFloat(value, 64)
		}
	}
	return 0, errors.Join(fmt.Errorf("%s has no %s", at, name), lines.Err())
}
