package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/source/nodetargets"
	"fairlead.dev/fairlead/internal/util/backoff"
	"fairlead.dev/fairlead/test/bench/report"
	"fairlead.dev/fairlead/test/framework/poll"
	"k8s.io/client-go/discovery"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const (
	// hubOutage is long enough for the manager to lose its leadership, which ends all traffic streams.
	hubOutage = 15 * time.Second
	// One in changedTenantRatio tenants loses a Node during the outage.
	changedTenantRatio = 10
)

// measureHubRestart kills and restarts the hub's API server under traffic. It must be the last
// measurement, because it ends the benchmark's watches and its control stops a proxy.
func (h *tenantSimulator) measureHubRestart(ctx context.Context) error {
	h.events.stop()
	address, err := h.tenant.ServiceAddress(ctx, "web")
	if err != nil {
		return err
	}
	var web []string
	for _, p := range h.Proxies {
		web = append(web, p.Route(address, port).Address.String())
	}

	during, err := countTraffic(ctx, web, func(ctx context.Context) error {
		h.continueAfter(h.measureRecovery(ctx))
		return nil
	})
	if err != nil {
		return err
	}
	control, err := countTraffic(ctx, web, func(ctx context.Context) error {
		err := h.Proxies[1].Stop(ctx)
		backoff.Sleep(ctx, time.Second)
		return err
	})
	if err != nil {
		return err
	}

	h.results.AddFailures("API server restart: failed requests", during.Failed, during.Sent, report.None(), fmt.Sprintf("by cause: %v", during.Failures))
	h.results.AddFailures("control: failed requests when a proxy stops", control.Failed, control.Sent, report.Control(1), "")
	return nil
}

func (h *tenantSimulator) measureRecovery(ctx context.Context) error {
	backoff.Sleep(ctx, time.Second) // Let the client start.
	if err := h.Hub.StopAPIServer(ctx); err != nil {
		return err
	}
	var changed []*simulatedTenant
	for i := 0; i < len(h.tenants); i += changedTenantRatio {
		h.tenants[i].cluster.deleteNode()
		changed = append(changed, h.tenants[i])
	}
	backoff.Sleep(ctx, hubOutage)
	for _, t := range h.tenants {
		if t.link.checkCurrent(time.Time{}) == nil {
			return fmt.Errorf("invalid measurement: the agent of %s counts as current while the hub is down", t.name)
		}
	}

	started := time.Now()
	requestsBefore := h.countRequests()
	before := h.readCPUTimes()
	if err := h.startAPIServer(ctx); err != nil {
		return err
	}
	ready := time.Now()
	h.progress("the API server is ready after %s", ready.Sub(started).Round(time.Second))
	done := h.startProfiles("restart")

	// Check all tenants at once, because a resumed watch counts as in sync until the hub ends it.
	if err := h.awaitTenants(ctx, h.tenants, func(t *simulatedTenant) error { return t.link.checkCurrent(started) }); err != nil {
		return err
	}
	if err := h.awaitEach(ctx, changed, func(t *simulatedTenant) error { return h.checkTargets(ctx, t, hollowNodes-1) }); err != nil {
		return err
	}
	h.results.Add(fmt.Sprintf("API server restart: time until %d agents are current", len(h.tenants)), "s", time.Since(ready).Seconds(), recoverySecondsBounds,
		fmt.Sprintf("watches in sync, Leases renewed and %d Node changes written, in %d API requests; CPU seconds: %s",
			len(changed), h.countRequests()-requestsBefore, h.readCPUTimes().since(before)))

	err := h.awaitTrafficStreams(ctx, h.tenants)
	if err == nil {
		h.results.Note("API server restart: time until they also have traffic metrics", "s", time.Since(ready).Seconds(), "includes the manager's election")
	}
	return errors.Join(err, done())
}

// startAPIServer waits longer than tests do, because the API server must load the whole fleet while
// all agents reconnect.
func (h *tenantSimulator) startAPIServer(ctx context.Context) error {
	err := h.Hub.StartAPIServer(ctx)
	if err == nil {
		return nil
	}
	h.progress("still waiting for the API server: %v", err)

	api, err := discovery.NewDiscoveryClientForConfig(h.Hub.RESTConfig())
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, waitTimeout)
	defer cancel()
	return poll.Until(ctx, 250*time.Millisecond, "the API server to be ready", func(ctx context.Context) error {
		return api.RESTClient().Get().AbsPath("/readyz").Do(ctx).Error()
	})
}

// checkTargets returns an error unless the hub has the given number of a tenant's Nodes.
func (h *tenantSimulator) checkTargets(ctx context.Context, t *simulatedTenant, want int) error {
	group := &v1alpha1.TargetGroup{}
	if err := h.Hub.API.Get(ctx, client.ObjectKey{Namespace: t.name, Name: nodetargets.GroupName(t.clusterID(), 0)}, group); err != nil {
		return err
	}
	if len(group.Spec.Targets) != want {
		return fmt.Errorf("the hub has %d Nodes, want %d", len(group.Spec.Targets), want)
	}
	return nil
}
