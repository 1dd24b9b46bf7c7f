//go:build long

package announce_test

import (
	"fmt"
	"net/netip"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/test/framework/lan"
	"fairlead.dev/fairlead/test/framework/traffic"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const (
	scarceAddress = "10.1.15.100"

	// scarceClass has only one address.
	scarceClass = `
{kind: AddressPool, metadata: {name: scarce}, spec: {allowedConsumers: {namespaceSelector: {}}, ranges: [` + scarceAddress + `/32]}}
{kind: LoadBalancerClass, metadata: {name: scarce}, spec: {proxy: {pool: edge}, addressPools: [scarce]}}`

	// scarceUser takes the name of a namespace.
	scarceUser = `
{apiVersion: v1, kind: Namespace, metadata: {name: %[1]s}}
{kind: TargetGroup, metadata: {name: web, namespace: %[1]s, labels: {app: web}}, spec: {targets: [{name: web, uid: web, addresses: [10.2.0.50]}]}}
{apiVersion: cluster.x-k8s.io/v1beta1, kind: LoadBalancer, metadata: {name: web, namespace: %[1]s}, ` +
		`spec: {className: scarce, selector: {matchLabels: {app: web}}, ports: [{name: http, port: 80, targetPort: 8080}]}}`
)

// TestDeletedNamespaceKeepsAddressUntilConnectionsClose covers a release that no ProxyReport can
// confirm, because the reports are deleted with their namespace.
func TestDeletedNamespaceKeepsAddressUntilConnectionsClose(t *testing.T) {
	e := startWith(t, lan.Options{Dataplane: "nftables", Proxies: 2})
	route := lan.From(e.Remote, traffic.Route{Name: scarceAddress, Address: netip.MustParseAddrPort(scarceAddress + ":80")})
	routes := []traffic.Route{route}
	e.must(e.Apply(e.ctx, scarceClass+fmt.Sprintf(scarceUser, "first")))
	// Both proxies can answer while they start. A connection that one relays to the other would not
	// survive the deletion.
	e.settledOwner(route)
	e.must(lan.WaitForResponses(e.ctx, routes))

	e.step("with an open connection", func(e env) {
		held, err := traffic.Hold(e.ctx, traffic.Service{Routes: routes, Held: 1})
		e.must(err)
		defer held.Close()

		e.must(e.Apply(e.ctx, fmt.Sprintf(scarceUser, "second")))
		e.deleteNamespace("first")
		time.Sleep(10 * time.Second) // Leave time for an unwanted release.
		if e.hasAddress("second") {
			e.t.Error("the address was reallocated while a connection was open")
		}
		if lost := held.Lost(); len(lost) > 0 {
			e.t.Errorf("the connection was lost: %s", lost[0])
		}

		held.Close()
		e.waitForAddress("second")
		e.must(lan.WaitForResponses(e.ctx, routes))
	})
	e.step("without connections", func(e env) {
		e.must(e.Apply(e.ctx, fmt.Sprintf(scarceUser, "third")))
		e.deleteNamespace("second")
		e.waitForAddress("third")
	})
}

// deleteNamespace waits until the namespace controller has removed a namespace of the hub.
func (e env) deleteNamespace(name string) {
	e.t.Helper()
	namespace := &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: name}}
	e.must(e.API.Delete(e.ctx, namespace))
	e.must(lan.Wait(e.ctx, "the namespace "+name+" is gone", func() error {
		if err := e.API.Get(e.ctx, client.ObjectKeyFromObject(namespace), namespace); !apierrors.IsNotFound(err) {
			return fmt.Errorf("%v %+v", err, namespace.Status)
		}
		return nil
	}))
}

// hasAddress reports whether the LoadBalancer of a scarceUser has an address.
func (e env) hasAddress(namespace string) bool {
	e.t.Helper()
	loadBalancer := &clusterv1.LoadBalancer{}
	e.must(e.API.Get(e.ctx, client.ObjectKey{Namespace: namespace, Name: "web"}, loadBalancer))
	return len(loadBalancer.Status.Addresses) > 0
}

// waitForAddress allows much less time than the drain timeout, which would free the address anyway.
func (e env) waitForAddress(namespace string) {
	e.t.Helper()
	const limit = 15 * time.Second
	began := time.Now()
	for !e.hasAddress(namespace) {
		if time.Since(began) > limit {
			e.t.Fatalf("the LoadBalancer in %s has no address after %s", namespace, limit)
		}
		time.Sleep(100 * time.Millisecond)
	}
	e.t.Logf("the LoadBalancer in %s got the address after %s", namespace, time.Since(began).Round(time.Millisecond))
}
