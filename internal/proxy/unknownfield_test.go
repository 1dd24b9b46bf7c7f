package proxy

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube/skewclient"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/proxy/proxytest"
	"fairlead.dev/fairlead/internal/proxy/watch"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// setWithUnknownField sends a copy of o that differs only in a field of a newer version.
func (w *fixture) setWithUnknownField(o watch.Object) {
	w.t.Helper()
	o = o.DeepCopyObject().(watch.Object)
	if err := skewclient.Unmarshal([]byte(`{"spec": {"future": true}}`), o, "a proxy"); err != nil {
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

func TestUnknownSettingClosesDependentLoadBalancers(t *testing.T) {
	web, address := proxytest.LoadBalancer("shop", "web", "192.0.2.1")
	tenant := &v1alpha1.Tenant{ObjectMeta: metav1.ObjectMeta{Name: "shop"}}
	for kind, changed := range map[string]watch.Object{"LoadBalancerClass": proxytest.Class(), "Tenant": tenant} {
		synctest.Test(t, func(t *testing.T) {
			w := newFixture(t, t.TempDir())
			defer func() { w.stop() }()
			w.list(web, address, tenant, proxytest.Class())
			advance(time.Second)

			for _, c := range []struct {
				declaration   string
				wantListeners []string
				wantMessage   string
			}{
				{"", nil, "a proxy refuses the traffic because its version lacks the setting spec.future of the " + kind},
				{`{"spec.future": {"warn": true}}`, []string{"192.0.2.1:80/TCP"}, "a proxy ignores the setting spec.future of the " + kind},
				{`{"spec.future": {}}`, []string{"192.0.2.1:80/TCP"}, ""},
			} {
				next := changed.DeepCopyObject().(watch.Object)
				next.SetAnnotations(map[string]string{v1alpha1.AnnotationIgnorableFields: c.declaration})
				if err := skewclient.Unmarshal([]byte(`{"spec": {"future": true}}`), next, "a proxy"); err != nil {
					t.Fatal(err)
				}
				w.set(next)
				advance(5 * time.Second)

				w.expectListeners(c.wantListeners...)
				report := fmt.Sprint(w.report("shop"))
				if !strings.Contains(report, c.wantMessage) || c.wantMessage == "" && strings.Contains(report, "spec.future") {
					t.Errorf("%s with %q: got the report %s, want the message %q", kind, c.declaration, report, c.wantMessage)
				}
			}
		})
	}
}
