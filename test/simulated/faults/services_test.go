//go:build long

package faults

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"testing"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/test/framework/fleet"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	"fairlead.dev/fairlead/test/framework/traffic"
	appsv1 "k8s.io/api/apps/v1"
	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// localPodMoves checks that no request fails while the only Pod of a Service with
// externalTrafficPolicy Local moves to another node.
func localPodMoves(t *testing.T, w *fixture) {
	tenant := w.Tenants[1]
	objects, err := w.Network.Example("local-traffic-policy.yaml")
	kubetest.Must(t, err)
	deployment := objects[0].Object
	kubetest.Must(t, unstructured.SetNestedField(deployment, "node-1", "spec", "template", "spec", "nodeSelector", v1.LabelHostname))
	kubetest.Must(t, tenant.Apply(t.Context(), objects...))
	address := waitForAddress(t, tenant, "local")
	service, err := tenant.Service(t.Context(), "local")
	kubetest.Must(t, err)
	check := fmt.Sprintf("HTTP:%d/healthz", service.Spec.HealthCheckNodePort)
	waitForUnhealthy := func(want ...string) {
		for _, proxy := range w.Proxies {
			poll.Eventually(t, waitTimeout, proxy.Name+" to find the Pod's node", func(ctx context.Context) error {
				report := &v1alpha1.ProxyReport{}
				if err := w.Hub.API.Get(ctx, client.ObjectKey{Namespace: tenant.Name(), Name: proxy.Name}, report); err != nil {
					return err
				}
				var got []string
				for _, m := range report.Targets {
					if m.Check == check && m.State == v1alpha1.ReportedUnhealthy {
						got = append(got, m.Target)
					}
				}
				if slices.Sort(got); !slices.Equal(got, want) {
					return fmt.Errorf("unhealthy nodes: got %v, want %v", got, want)
				}
				return nil
			})
		}
	}
	waitForUnhealthy("node-2", "node-3")
	reports := measureServices(t, []traffic.Service{{
		Name: "local", Routes: w.Routes(address, webPort), Rate: rate, Held: 20, Allow: tenant.Pods.AllowTerminating("local", detectionTime),
	}}, func() {
		mergePatch(t, tenant, &appsv1.Deployment{ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: "local"}},
			`{"spec":{"template":{"spec":{"nodeSelector":{"kubernetes.io/hostname":"node-3"}}}}}`)
		waitForUnhealthy("node-1", "node-2")
	})
	w.checkNoFailures(t, &reports[0])
	if pods := reports[0].Pods; len(pods) != 2 {
		t.Errorf("got responses from %v, want the old and the new Pod", pods)
	}
}

// serviceRemoved checks that an address refuses connections one second after its Service is deleted
// or changes to type ClusterIP.
func serviceRemoved(t *testing.T, w *fixture) {
	tenant := w.Tenants[0]
	for _, remove := range []func(){
		func() { deleteService(t, tenant, "removed") },
		func() { mergePatch(t, tenant, fleet.WebService("removed", ""), `{"spec":{"type":"ClusterIP"}}`) },
	} {
		createService(t, tenant, "removed", "")
		address := waitForAddress(t, tenant, "removed")
		waitForResponses(t, tenant, address, w.allProxies()...)
		remove()
		pause(t, time.Second)
		kubetest.Must(t, checkRefused(t.Context(), address, w.allProxies()...))
	}
}

// hubService checks that a Service with the class in examples/service-class.yaml gets the cluster IP
// of a Service in the hub.
func hubService(t *testing.T, w *fixture) {
	tenant := w.Tenants[0]
	kubetest.Must(t, w.ApplyExample(t.Context(), w.Hub, "service-class.yaml"))
	createService(t, tenant, "via-hub", "hub")
	address := waitForAddress(t, tenant, "via-hub")
	balancer, err := w.LoadBalancerFor(t.Context(), tenant, "via-hub")
	kubetest.Must(t, err)
	service := &v1.Service{}
	kubetest.Must(t, w.Hub.API.Get(t.Context(), client.ObjectKeyFromObject(balancer), service))
	if service.Spec.ClusterIP != address.String() {
		t.Errorf("got address %s, want %s", address, service.Spec.ClusterIP)
	}
}

// dualStackAndSourceIP checks TCP and UDP in both IP families. Pods must see the client's IP only
// if the class preserves it.
func dualStackAndSourceIP(t *testing.T, w *fixture) {
	tenant := w.Tenants[1]
	for _, file := range []string{"tcp-udp.yaml", "dual-stack.yaml", "source-ip.yaml"} {
		kubetest.Must(t, w.ApplyExample(t.Context(), tenant.Cluster, file))
	}
	for name, preserve := range map[string]bool{"dual-stack": false, "source-ip": true} {
		service := w.waitForService(t, tenant, name)
		if len(service.Spec.IPFamilies) != 2 {
			t.Fatalf("Service %s has IP families %v, want two", name, service.Spec.IPFamilies)
		}
		for i, family := range service.Spec.IPFamilies {
			address := netip.MustParseAddr(service.Status.LoadBalancer.Ingress[i].IP)
			if address.Is6() != (family == v1.IPv6Protocol) {
				t.Errorf("Service %s: address %d is %s, want %s", name, i, address, family)
			}
			for _, port := range service.Spec.Ports {
				for _, route := range w.Routes(address, uint16(port.Port)) {
					conn, err := route.Dial(t.Context(), "udp", route.Address.String())
					kubetest.Must(t, err)
					source := netip.MustParseAddrPort(conn.LocalAddr().String()).Addr()
					kubetest.Must(t, conn.Close())
					// Retry, because IPv6 node ports and the node ports of Services with
					// externalTrafficPolicy Local may not be ready yet.
					var response traffic.Response
					poll.Eventually(t, waitTimeout, "a response", func(ctx context.Context) (err error) {
						response, err = tenant.Request(ctx, route, port.Protocol, "echo")
						return err
					})
					if seen := netip.MustParseAddrPort(response.Client).Addr().Unmap(); (seen == source) != preserve {
						t.Errorf("Service %s, %s: the Pod saw client %s as %s", name, port.Protocol, source, seen)
					}
				}
			}
		}
	}
}

// proxyProtocolToggled checks that a proxy that forwards in the kernel serves a Service with the PROXY
// protocol, and that the Service can turn the protocol off.
func proxyProtocolToggled(t *testing.T, w *fixture) {
	tenant, service := w.Tenants[0], fleet.WebService("proxied", "")
	service.Annotations = map[string]string{v1alpha1.AnnotationProxyProtocol: "V2"}
	kubetest.Must(t, tenant.API.Create(t.Context(), service))
	address := waitForAddress(t, tenant, service.Name)
	for _, route := range w.Routes(address, webPort) {
		poll.Eventually(t, waitTimeout, "a connection through "+route.Name, func(ctx context.Context) error {
			conn, err := route.Dial(ctx, "tcp", route.Address.String())
			if err != nil {
				return err
			}
			return conn.Close()
		})
	}

	mergePatch(t, tenant, service, `{"metadata":{"annotations":null}}`)
	waitForResponses(t, tenant, address, w.allProxies()...)
}
