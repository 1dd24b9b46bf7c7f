//go:build long

package faults

import (
	"testing"
	"time"

	"fairlead.dev/fairlead/test/framework/envoytest"
	"fairlead.dev/fairlead/test/framework/fleet"
	"fairlead.dev/fairlead/test/framework/kubetest"
)

// TestIngressFaults restarts processes and restores the hub while Envoy serves an Ingress with a password.
func TestIngressFaults(t *testing.T) {
	newIngressFixture(t).run(t, []scenario{
		{name: "ProxiesRestarted", run: withIngress(proxiesRestarted)},
		{name: "EnvoyRestarted", run: envoyRestarted},
		{name: "RandomCrashes", run: withIngress(randomCrashes), expectsCrashes: true},
		{name: "HubRestored", run: withIngress(hubRestored)},
		{name: "HubReplaced", run: withIngress(hubReplacedWithNftables)},
	})
}

// newIngressFixture puts the Ingress in the second tenant, because scenarios break the nodes of the first.
func newIngressFixture(t *testing.T) *fixture {
	t.Helper()
	w := startFixture(t, envoytest.Enable(fleet.Options{Dataplane: "nftables", Namespaces: true}))
	w.envoys = envoytest.Start(t, w.Fleet, envoytest.Options{})
	w.serveWeb(t)
	w.ingress = envoytest.ServeIngress(t, w.Fleet, w.Tenants[1])
	return w
}

// withIngress extends a scenario: no request to the Ingress may fail, and a new one must work afterwards.
func withIngress(run func(*testing.T, *fixture)) func(*testing.T, *fixture) {
	return func(t *testing.T, w *fixture) {
		w.ingress.ExpectNoDisruption(t, func() {
			run(t, w)
			kubetest.Must(t, w.ingress.CheckNewIngress(t.Context()))
		})
	}
}

// proxiesRestarted stops one proxy and kills the other, for long enough that many requests must wait.
func proxiesRestarted(t *testing.T, w *fixture) {
	stopped, killed := w.Proxies[0], w.Proxies[1]
	kubetest.Must(t, stopped.Stop(t.Context()))
	killed.DisableRestart()
	kubetest.Must(t, killed.Process.Kill())

	pause(t, 5*time.Second)
	kubetest.Must(t, stopped.Start())
	kubetest.Must(t, killed.Start())
}

// envoyRestarted checks that a new Envoy never serves the Ingress without its password. It also proves
// that the measurement notices failures.
func envoyRestarted(t *testing.T, w *fixture) {
	report := w.ingress.Measure(t, func() {
		kubetest.Must(t, w.envoys[0].Kill())
		pause(t, 2*time.Second)
		kubetest.Must(t, w.envoys[0].Start())
		kubetest.Must(t, w.ingress.CheckNewIngress(t.Context()))
	})
	if report.Failed == 0 {
		t.Error("no request failed while Envoy was down")
	}
	w.ingress.ExpectNoDisruption(t, func() {})
}
