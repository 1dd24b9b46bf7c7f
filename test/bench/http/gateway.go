package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/test/framework/testkit"
	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

// addGateway returns the URL of a new Gateway named edge.
func (b *bench) addGateway() string {
	must(testkit.InstallGatewayAPI(b.ctx, b.tenant.RESTConfig()))
	must(b.tenant.API.Create(b.ctx, &gwv1.GatewayClass{ObjectMeta: metav1.ObjectMeta{Name: "fairlead"}, Spec: gwv1.GatewayClassSpec{ControllerName: v1alpha1.GatewayController}}))
	must(b.apply(b.tenant.Cluster, `{apiVersion: gateway.networking.k8s.io/v1, kind: Gateway, metadata: {name: edge},
  spec: {gatewayClassName: fairlead, listeners: [{name: http, protocol: HTTP, port: %d}]}}`, httpPort))
	return fmt.Sprintf("http://%s:%d/", b.awaitAttached(0).Status.Addresses[0].Value, httpPort)
}

func (b *bench) awaitAttached(routes int) *gwv1.Gateway {
	g := &gwv1.Gateway{}
	b.until(fmt.Sprint(routes, " attached routes"), func(ctx context.Context) error {
		err := b.tenant.API.Get(ctx, client.ObjectKey{Namespace: v1.NamespaceDefault, Name: "edge"}, g)
		if !meta.IsStatusConditionTrue(g.Status.Conditions, "Programmed") || int(g.Status.Listeners[0].AttachedRoutes) != routes {
			return fmt.Errorf("got status %v and error %v", g.Status, err)
		}
		return nil
	})
	return g
}

func (b *bench) gateway() {
	b.start("gateway")
	b.startBackend(services)
	url := b.addGateway()

	_, offset, err := b.tenant.Writes(0)
	must(err)
	start := time.Now()
	createAll(0, b.attached, func(i int) error { return b.applyHTTPRoute(routeName(i), fmt.Sprint("static-", i%services)) })
	created := time.Since(start)
	b.awaitAttached(b.attached)
	counted := time.Since(start)
	for i := range b.attached {
		b.await(url, hostname(routeName(i)))
	}
	details := fmt.Sprintf("created after %.1f s, counted after %.1f s", created.Seconds(), counted.Seconds())
	b.results.Note(fmt.Sprintf("%d HTTPRoutes: time until all are served", b.attached), "s", time.Since(start).Seconds(), details)
	b.settle()
	writes, _, err := b.tenant.Writes(offset)
	must(err)
	writes = slices.DeleteFunc(writes, func(w testkit.Write) bool { return w.Resource != "gateways/status" })
	b.results.Add(fmt.Sprintf("Gateway status writes for %d HTTPRoutes", b.attached), "", float64(len(writes)), gatewayWritesBounds, "")

	host := hostname("shop")
	b.deploy("blue", 0)
	b.deploy("green", 0)
	b.expose("first", "blue")
	must(b.applyHTTPRoute("shop", "first"))
	b.await(url, host)
	b.addFailures("HTTPRoute changes", false, []string{url}, func() {
		for i, app := range []string{"green", "blue", "green", "blue"} {
			service := fmt.Sprint(app, "-", i) // Each Service needs a new node port.
			b.expose(service, app)
			must(errors.Join(b.applyHTTPRoute("shop", service), b.applyHTTPRoute(service, service)))
			b.awaitApp(url, host, app)
		}
	})
	b.addFailures("control: HTTPRoute to a missing Service", true, []string{url}, func() {
		must(b.applyHTTPRoute("shop", "missing"))
		b.sleep(3 * time.Second)
	})
}

// applyHTTPRoute applies an HTTPRoute that answers at hostname(name).
func (b *bench) applyHTTPRoute(name, service string) error {
	return b.apply(b.tenant.Cluster, `{apiVersion: gateway.networking.k8s.io/v1, kind: HTTPRoute, metadata: {name: %s},
  spec: {parentRefs: [{name: edge}], hostnames: [%s], rules: [{backendRefs: [{name: %s, port: 80}]}]}}`, name, hostname(name), service)
}
