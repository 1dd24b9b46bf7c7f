//go:build long

package faults

import (
	"context"
	"fmt"
	"net/http"
	"testing"
	"time"

	"fairlead.dev/fairlead/test/framework/fleet"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
)

// hubOutage stops the hub's API server, kills a node and restarts every Fairlead component. The
// proxies must keep serving their last known configuration. Changes made during the outage must
// take effect when the hub returns.
func hubOutage(t *testing.T, w *fixture) {
	outage := scaled(40*time.Second, 10*time.Minute)
	tenant := w.Tenants[0]
	node := tenant.Nodes()[1].Name
	createService(t, tenant, "early", "")
	early := waitForAddress(t, tenant, "early")
	var stopped, died time.Time
	reports := w.measure(t, w.allProxies(), [2]int{heldConns, heldConns}, func() {
		kubetest.Must(t, w.Hub.StopAPIServer(t.Context()))
		stopped = time.Now()
		createService(t, tenant, "late", "")
		changeToNodePort(t, tenant, "early")
		pause(t, outage/4)

		died = time.Now()
		kubetest.Must(t, tenant.KillNode(t.Context(), node))
		pause(t, hangDetectionTime)

		for _, p := range w.Proxies {
			kubetest.Must(t, p.Restart(t.Context()))
			poll.Eventually(t, waitTimeout, p.Name+" to serve from its checkpoint", func(ctx context.Context) error { return checkReady(ctx, p) })
		}
		kubetest.Must(t, w.Manager.Restart(t.Context()))
		for _, t2 := range w.Tenants {
			kubetest.Must(t, t2.Agent.Restart(t.Context()))
		}
		pause(t, time.Until(stopped.Add(outage)))

		if a, err := tenant.ServiceAddress(t.Context(), "late"); err == nil {
			t.Errorf("a new Service got address %s while the hub should have been down", a)
		}
		if err := checkResponds(t.Context(), tenant, early, w.allProxies()...); err != nil {
			t.Errorf("an address stopped responding before the proxies could see its release: %s", err)
		}
		kubetest.Must(t, w.Hub.StartAPIServer(t.Context()))
		waitForResponses(t, tenant, waitForAddress(t, tenant, "late"), w.allProxies()...)
		waitForRefused(t, early, w.allProxies()...)
	})
	w.checkOutage(t, &reports[0], died, died.Add(hangDetectionTime))
	t.Logf("the hub was down for %s; %d of %d requests failed when %s crashed", outage, reports[0].Failed, reports[0].Sent, node)
	if problem := reports[0].CheckConnections(); w.isConclusive(t, &reports[0]) && problem != "" {
		t.Error(problem)
	}
	w.checkNoFailures(t, &reports[1])
	w.expectNoDisruption(t, w.allProxies(), [2]int{heldConns, heldConns}, func() {
		kubetest.Must(t, tenant.ReviveNode(t.Context(), node))
		w.waitForTargetState(t, tenant, node, "", "")
	})
	deleteService(t, tenant, "late")
	deleteService(t, tenant, "early")
}

func checkReady(ctx context.Context, p *fleet.Proxy) error {
	h := hostOf(p.Process)
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true, DialContext: h.dial}}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+p.Metrics.String()+"/readyz", nil)
	if err != nil {
		return err
	}
	resp, err := client.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("/readyz returned %s", resp.Status)
	}
	return nil
}
