//go:build e2e || long

package survival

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
func hubAway(t *testing.T, w *world) {
	away := scaled(40*time.Second, 10*time.Minute)
	tenant := w.Tenants[0]
	node := tenant.Nodes()[1].Name
	makeService(t, tenant, "early", "")
	early := awaitAddress(t, tenant, "early")
	var stopped, died time.Time
	reports := w.measure(t, w.all(), [2]int{held, held}, func() {
		kubetest.Must(t, w.Hub.StopAPIServer(t.Context()))
		stopped = time.Now()
		makeService(t, tenant, "late", "")
		giveUp(t, tenant, "early")
		pause(t, away/4)

		died = time.Now()
		kubetest.Must(t, tenant.KillNode(t.Context(), node))
		pause(t, noticed)

		for _, p := range w.Proxies {
			kubetest.Must(t, p.Restart(t.Context()))
			poll.Eventually(t, soon, p.Name+" to serve from its checkpoint", func(ctx context.Context) error { return ready(ctx, p) })
		}
		kubetest.Must(t, w.Manager.Restart(t.Context()))
		for _, t2 := range w.Tenants {
			kubetest.Must(t, t2.Agent.Restart(t.Context()))
		}
		pause(t, time.Until(stopped.Add(away)))

		if a, err := tenant.ServiceAddress(t.Context(), "late"); err == nil {
			t.Errorf("a new Service got address %s while the hub should have been down", a)
		}
		if err := answers(t.Context(), tenant, early, w.all()...); err != nil {
			t.Errorf("an address stopped responding before the proxies could see its release: %s", err)
		}
		kubetest.Must(t, w.Hub.StartAPIServer(t.Context()))
		awaitAnswers(t, tenant, awaitAddress(t, tenant, "late"), w.all()...)
		awaitRefusal(t, early, w.all()...)
	})
	w.onlyBetween(t, &reports[0], died, died.Add(noticed))
	t.Logf("the hub was down for %s; %d of %d requests failed when %s crashed", away, reports[0].Failed, reports[0].Sent, node)
	if why := reports[0].AllHeld(); w.proves(t, &reports[0]) && why != "" {
		t.Error(why)
	}
	w.nothingFailed(t, &reports[1])
	w.window(t, w.all(), [2]int{held, held}, func() {
		kubetest.Must(t, tenant.ReviveNode(t.Context(), node))
		w.awaitState(t, tenant, node, "", "")
	})
	deleteService(t, tenant, "late")
	deleteService(t, tenant, "early")
}

// checkReady returns an error unless the proxy's readiness probe succeeds.
func ready(ctx context.Context, p *fleet.Proxy) error {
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
