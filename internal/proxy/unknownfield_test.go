package proxy

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/proxy/proxytest"
	"fairlead.dev/fairlead/internal/proxy/watch"
)

// setWithUnknownField sends a copy of o that differs only in a field of a newer version.
func (w *fixture) setWithUnknownField(o watch.Object) {
	w.t.Helper()
	o = o.DeepCopyObject().(watch.Object)
	if err := watch.Unmarshal([]byte(`{"spec": {"future": true}}`), o); err != nil {
		w.t.Fatal(err)
	}
	w.set(o)
	advance(5 * time.Second)

	if r := w.report(o.GetNamespace()); r == nil || len(r.Rejected) != 1 || r.Rejected[0].Problem.Field != "spec.future" {
		w.t.Errorf("got the report %+v, want a rejection of spec.future", r)
	}
}

func TestLoadBalancerWithUnknownFieldStaysClosedAfterRestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		w := newFixture(t, dir)
		defer func() { w.stop() }()
		web, webAddress := proxytest.LoadBalancer("shop", "web", "192.0.2.1")
		api, apiAddress := proxytest.LoadBalancer("shop", "api", "192.0.2.2")
		w.list(web, webAddress, api, apiAddress, proxytest.Class())
		advance(time.Second)

		w.setWithUnknownField(web)
		w.expectListeners("192.0.2.2:80/TCP")

		w.stop()
		w.hub.disconnect()
		w.restart(dir)
		advance(time.Minute)
		w.expectListeners("192.0.2.2:80/TCP")
	})
}

func TestRouteWithUnknownFieldRefusesItsHosts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var applied atomic.Pointer[lb.Config]
		isRefused := func() bool { return lb.RefusesHost(applied.Load().Tenants["shop"].Routes[0].Hosts[0].Rules) }
		w := newHTTPFixture(t)
		w.configure = func(o *Options) {
			o.HTTP = w.http
			o.Applied = applied.Store
		}
		w.run()

		w.setWithUnknownField(w.route)
		if !isRefused() {
			t.Error("the host is served")
		}

		w.set(w.route)
		advance(5 * time.Second)
		if isRefused() || len(w.reportOf("shop").Rejected) > 0 {
			t.Error("the Route is still rejected without the field")
		}
	})
}
