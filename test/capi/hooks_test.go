//go:build e2e || long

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
	"fairlead.dev/fairlead/internal/capi/lifecycle"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/types"
	capiv1 "sigs.k8s.io/cluster-api/api/core/v1beta2"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const (
	// shortWait is the maxWait for scenarios that let it expire.
	shortWait = 5 * time.Second
	// managerMetrics is the manager's metrics address.
	managerMetrics = "127.0.0.1:9400"
)

// setHooks changes the LoadBalancer's machineHooks and drainTimeout, and waits until every Machine
// has the hook. It returns a function that restores the defaults.
func (c *cluster) hooks(kind clusterv1.HookType, wait time.Duration, then clusterv1.OnMaxWait, drain time.Duration) (before func()) {
	c.t.Helper()
	patch := func(kind clusterv1.HookType, wait time.Duration, then clusterv1.OnMaxWait, drain time.Duration) {
		c.t.Helper()
		text := fmt.Sprintf(`{"spec":{"drainTimeout":%q,"machineHooks":{"type":%q,"maxWait":%q,"onMaxWait":%q}}}`, drain, kind, wait, then)
		kubetest.Must(c.t, c.hub.API.Patch(c.t.Context(), c.loadBalancer, client.RawPatch(types.MergePatchType, []byte(text))))
		key := lifecycle.HookKey(kind, c.loadBalancer.Name)
		poll.Eventually(c.t, soon, "hook "+key+" of each Machine", func(context.Context) error {
			for _, m := range c.machines() {
				if _, has := m.Annotations[key]; !has {
					return fmt.Errorf("Machine %s has %v", m.Name, m.Annotations)
				}
			}
			return nil
		})
	}
	patch(kind, wait, then, drain)
	return func() { patch(clusterv1.HookPreDrain, 4*patience, clusterv1.OnMaxWaitRelease, watchesEnd) }
}

// waitForBlockedDeletion waits until m has the Fairlead hook and its Deleting condition has the
// given reason.
func (c *cluster) waits(m *capiv1.Machine, reason string) {
	c.t.Helper()
	kubetest.WaitSlow(c.t, c.hub.API, m, soon, reason, func(m *capiv1.Machine) error {
		at := meta.FindStatusCondition(m.Status.Conditions, capiv1.MachineDeletingCondition)
		if at == nil || at.Reason != reason {
			return fmt.Errorf("got Deleting condition %+v", at)
		}
		if !lifecycle.Hooked(m.Annotations, c.loadBalancer.Name) {
			return errors.New("Machine has no deletion hook")
		}
		return nil
	})
}

// deleteWithPreTerminateHook checks that a PreTerminate hook lets the Node drain but keeps the
// infrastructure until the proxies have drained the Machine.
func heldLater(c *cluster, v *visitor) {
	before := c.hooks(clusterv1.HookPreTerminate, 4*patience, clusterv1.OnMaxWaitRelease, 5*watchesEnd)
	m := c.leaves(v)
	c.waits(m, capiv1.MachineDeletingWaitingForPreTerminateHookReason)
	c.replaced(m, 3)
	before()
}

// deleteWithHungProxy pauses the proxy and deletes a Machine with a short maxWait. The returned
// functions resume the proxy and restore the hook settings.
func (c *cluster) stuck(v *visitor, then clusterv1.OnMaxWait) (m *capiv1.Machine, resume, before func()) {
	c.t.Helper()
	before = c.hooks(clusterv1.HookPreDrain, shortWait, then, watchesEnd)
	proxy := c.hub.proxies["nftables"]
	kubetest.Must(c.t, proxy.Pause())
	resume = func() {
		kubetest.Must(c.t, proxy.Resume())
	}
	c.t.Cleanup(resume)
	return c.leaves(v), resume, before
}

// blockAfterMaxWait checks that with onMaxWait: Block, a deleted Machine keeps serving until the
// hung proxy recovers.
func blocked(c *cluster, v *visitor) {
	m, resume, before := c.stuck(v, clusterv1.OnMaxWaitBlock)
	poll.Eventually(c.t, soon, kubetest.Describe(m)+" to be blocked for longer than maxWait", func(ctx context.Context) error {
		held, err := gauge(ctx, managerMetrics, "fairlead_machine_deletion_longest_blocked_seconds")
		if err == nil && held < 2*shortWait.Seconds() {
			err = fmt.Errorf("blocked for %g s", held)
		}
		return err
	})
	answers := v.of(m.Name)
	v.more(quiet)
	if v.of(m.Name) == answers {
		c.t.Errorf("%s served no requests while its deletion was blocked", kubetest.Describe(m))
	}
	c.waits(m, capiv1.MachineDeletingWaitingForPreDrainHookReason)
	resume()
	c.replaced(m, 3)
	before()
}

// releaseAfterMaxWait checks that with onMaxWait: Release, a Machine is deleted although the proxy
// hangs. Requests may fail until the proxy recovers.
func released(c *cluster, v *visitor) {
	m, resume, before := c.stuck(v, clusterv1.OnMaxWaitRelease)
	c.gone(m)
	resume()
	c.settle(3)
	before()
	c.whole()
	v.excuse()
	v.more(quiet)
}

// testManagerCleanup stops the manager and checks that `manager cleanup` removes all hooks, so that
// Cluster API can delete the Machines.
func (c *cluster) left() {
	c.t.Helper()
	c.whole()
	c.hub.stopManager()
	leave := exec.CommandContext(c.t.Context(), c.hub.program, "manager", "cleanup", "--kubeconfig="+c.hub.Kubeconfig())
	out, err := leave.CombinedOutput()
	c.t.Logf("%s\n%s", leave, out)
	kubetest.Must(c.t, err)
	for _, m := range c.machines() {
		if lifecycle.HookedByAny(m.Annotations) {
			c.t.Errorf("%s has %v", kubetest.Describe(&m), m.Annotations)
		}
	}
	c.delete()
}

// gauge scrapes an address and returns the value of a metric without labels.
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
