//go:build long

package providers_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/examples/foo-provider/balancer"
	"fairlead.dev/fairlead/internal/model/targetstate"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	"fairlead.dev/fairlead/test/framework/testkit"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const (
	examplesDir = "../../../examples/"
	// exampleName is the name of the LoadBalancer in each Cluster API example.
	exampleName = "my-cluster-api"
)

// testExamples applies the example manifests and checks the results.
func testExamples(t *testing.T, h *hub, cloud string) {
	f := &fooFixture{hub: h, t: t, control: cloud}
	f.set(balancer.Settings{ApplyDelay: "0s"})
	h.installCRD(t, kubetest.ClusterAPICRD(t, "kubeadmcontrolplanes"))
	h.installCRD(t, kubetest.Parse(t, readFile(t, "../../../internal/model/capi/endpoint/testdata/infraclusters/infrastructure.cluster.x-k8s.io_awsclusters.yaml")))
	h.startSecondProvider(t, "OtherLoadBalancer")
	for _, n := range []byte{240, 241} {
		defer serveAt(t, netip.AddrPortFrom(h.Address(n), 6443)).Close()
	}
	t.Run("provider", func(t *testing.T) { testProviderExample(t, h, "FooLoadBalancer") })
	t.Run("second provider", func(t *testing.T) { testProviderExample(t, h, "OtherLoadBalancer") })
	t.Run("dns-endpoint", func(t *testing.T) { testDNSEndpointExample(t, h) })
	t.Run("machine-service", func(t *testing.T) { testMachineServiceExample(t, h) })
	t.Run("cluster-endpoint", func(t *testing.T) { testClusterEndpointExample(t, h) })
	h.registerSelfAsTenant(t)
	t.Run("api-server", func(t *testing.T) { testAPIServerExample(t, h) })
	t.Run("control-plane", func(t *testing.T) { testControlPlaneExample(t, h) })
}

// installCRD creates a CRD and waits until it appears in discovery.
func (h *hub) installCRD(t *testing.T, definition *unstructured.Unstructured) {
	t.Helper()
	b, err := definition.MarshalJSON()
	kubetest.Must(t, err)
	kubetest.Must(t, testkit.Create(t.Context(), h.RESTConfig(), fstest.MapFS{"crd.yaml": {Data: b}}))
}

func readFile(t *testing.T, path string) string {
	t.Helper()
	b, err := os.ReadFile(path)
	kubetest.Must(t, err)
	return string(b)
}

// createManifest creates the objects in a manifest with strict field validation. It moves objects
// from the default namespace to the given one.
func (h *hub) createManifest(t *testing.T, namespace, manifest string) []*unstructured.Unstructured {
	t.Helper()
	var objects []*unstructured.Unstructured
	for document := range strings.SplitSeq(manifest, "\n---\n") {
		u := kubetest.Parse(t, document)
		if u.GetNamespace() == metav1.NamespaceDefault {
			u.SetNamespace(namespace)
		}
		kubetest.Must(t, h.API.Create(t.Context(), u, client.FieldValidation(metav1.FieldValidationStrict)))
		objects = append(objects, u)
	}
	return objects
}

func (h *hub) createExample(t *testing.T, namespace, file string) []*unstructured.Unstructured {
	t.Helper()
	return h.createManifest(t, namespace, readFile(t, examplesDir+file))
}

// createAnnotatedCluster creates the Cluster "my-cluster" with an annotation that names the
// example's LoadBalancer.
func (h *hub) createAnnotatedCluster(t *testing.T, namespace string) *unstructured.Unstructured {
	t.Helper()
	cluster := newCluster(namespace)
	cluster.SetName("my-cluster")
	cluster.SetAnnotations(map[string]string{targetstate.NameAnnotation: exampleName})
	h.Ensure(t, kubetest.Namespace(namespace), cluster)
	return cluster
}

func exampleLoadBalancer(namespace string) *clusterv1.LoadBalancer {
	return &clusterv1.LoadBalancer{ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: exampleName}}
}

func findKind(t *testing.T, kind string, all []*unstructured.Unstructured) *unstructured.Unstructured {
	t.Helper()
	at := slices.IndexFunc(all, func(u *unstructured.Unstructured) bool { return u.GetKind() == kind })
	if at < 0 {
		t.Fatalf("no object of kind %s", kind)
	}
	return all[at]
}

// remove deletes the objects in order and then the Machines, waiting for each. It removes the
// Machines' finalizers because Cluster API is not running.
func (h *hub) remove(t *testing.T, machines []*unstructured.Unstructured, all ...client.Object) {
	t.Helper()
	for _, o := range all {
		kubetest.Must(t, client.IgnoreNotFound(h.API.Delete(t.Context(), o)))
		h.WaitDeleted(t, o)
	}
	for _, m := range machines {
		kubetest.Update(t, h.API, m, func(m *unstructured.Unstructured) { m.SetFinalizers(nil) })
		kubetest.Must(t, client.IgnoreNotFound(h.API.Delete(t.Context(), m)))
		h.WaitDeleted(t, m)
	}
}

// endpointOf returns the host and port in spec.<field>.
func endpointOf(u *unstructured.Unstructured, field string) (clusterv1.Endpoint, error) {
	host, _, err := unstructured.NestedString(u.Object, "spec", field, "host")
	port, _, err2 := unstructured.NestedInt64(u.Object, "spec", field, "port")
	if err := errors.Join(err, err2); err != nil {
		return clusterv1.Endpoint{}, err
	}
	return clusterv1.Endpoint{Host: host, Port: int32(port)}, nil
}

func (h *hub) waitForEndpoint(t *testing.T, u *unstructured.Unstructured, field string, want clusterv1.Endpoint) {
	t.Helper()
	kubetest.Wait(t, h.API, u, fmt.Sprintf("to have %s %s:%d", field, want.Host, want.Port), func(u *unstructured.Unstructured) error {
		got, err := endpointOf(u, field)
		if got != want {
			err = errors.Join(err, fmt.Errorf("got %+v", got))
		}
		return err
	})
}

// waitForActive waits until exactly these Machines are active, according to both the LoadBalancer's
// status and their annotations.
func (h *hub) waitForActive(t *testing.T, l *clusterv1.LoadBalancer, machines ...*unstructured.Unstructured) {
	t.Helper()
	var names []string
	for _, m := range machines {
		names = append(names, m.GetName())
		kubetest.Wait(t, h.API, m, "to be labeled and active", func(m *unstructured.Unstructured) error {
			if m.GetLabels()[targetstate.NameAnnotation] != l.Name && l.Spec.InfrastructureRef != nil ||
				m.GetAnnotations()[targetstate.NameAnnotation] != l.Name || m.GetAnnotations()[targetstate.StatusAnnotation] != "active" {
				return fmt.Errorf("got labels %v, annotations %v", m.GetLabels(), m.GetAnnotations())
			}
			return nil
		})
	}
	kubetest.Wait(t, h.API, l, fmt.Sprint(names, " to be active"), func(l *clusterv1.LoadBalancer) error {
		if !slices.Equal(l.Status.ActiveTargets, names) || l.Status.TargetKind != "Machine.cluster.x-k8s.io" || l.Status.TargetSelector == "" {
			return fmt.Errorf("got status %+v", l.Status)
		}
		return nil
	})
}

// testProviderExample checks that the provider's endpoint is copied to the Cluster and the
// InfraCluster, and that clients reach the control plane Machines through it.
func testProviderExample(t *testing.T, h *hub, kind string) {
	namespace := strings.ToLower(kind)
	h.Create(t, kubetest.Namespace(namespace))
	all := h.createManifest(t, namespace, readFile(t, "testdata/cluster.yaml"))
	manifest := strings.ReplaceAll(readFile(t, examplesDir+"cluster-api/provider.yaml"), "FooLoadBalancer", kind)
	cluster, object := findKind(t, "Cluster", all), findKind(t, kind, h.createManifest(t, namespace, manifest))
	machines := []*unstructured.Unstructured{h.newMachine(t, namespace, "my-cluster", "a", 240), h.newMachine(t, namespace, "my-cluster", "b", 241)}
	l := exampleLoadBalancer(namespace)
	waitForConditions(t, h, l, "Ready=True/Ready", "LBExists=True/AsExpected", "LBMatchesConfig=True/AsExpected", "EndpointPublished=True/Published")
	h.waitForActive(t, l, machines...)
	if l.Spec.Role != clusterv1.RoleControlPlane {
		t.Errorf("spec.role = %q, want the control plane role", l.Spec.Role)
	}
	kubetest.Wait(t, h.API, object, "to report the same active targets as the LoadBalancer", func(u *unstructured.Unstructured) error {
		targets, _, err := unstructured.NestedStringSlice(u.Object, "status", "activeTargets")
		if slices.Sort(targets); !slices.Equal(targets, []string{"a", "b"}) {
			err = errors.Join(err, fmt.Errorf("got status %v", u.Object["status"]))
		}
		return err
	})
	at, err := endpointOf(object, "endpoint")
	if err != nil || at.Host == "" {
		t.Fatalf("%s has the endpoint %+v, %v", kind, at, err)
	}
	h.waitForEndpoint(t, cluster, "controlPlaneEndpoint", at)
	h.waitForEndpoint(t, findKind(t, "AWSCluster", all), "controlPlaneEndpoint", at)
	h.waitForReachable(t, at, 240, 241)
	testMachineLifecycle(t, h, l, machines)
	h.remove(t, machines, l, object, cluster)
}

// testDNSEndpointExample checks that the LoadBalancer's endpoint is copied to the provider's
// object and the Cluster.
func testDNSEndpointExample(t *testing.T, h *hub) {
	const name = "dns-endpoint"
	cluster := h.createAnnotatedCluster(t, name)
	object := findKind(t, "FooLoadBalancer", h.createExample(t, name, "cluster-api/dns-endpoint.yaml"))
	machine := h.newMachine(t, name, "my-cluster", "a", 240)
	l := exampleLoadBalancer(name)
	waitForConditions(t, h, l, "Ready=True/Ready", "EndpointPublished=True/Published", "LBExists=True/AsExpected")
	h.waitForActive(t, l, machine)
	want := clusterv1.Endpoint{Host: "api.example.com", Port: 6443}
	h.waitForEndpoint(t, object, "endpoint", want)
	h.waitForEndpoint(t, cluster, "controlPlaneEndpoint", want)
	h.remove(t, []*unstructured.Unstructured{machine}, l, object, cluster)
}

// testMachineServiceExample checks that the manager creates a Service for the Machines, and that
// the Service's address becomes the Cluster's endpoint.
func testMachineServiceExample(t *testing.T, h *hub) {
	const name = "machine-service"
	cluster := h.createAnnotatedCluster(t, name)
	h.createExample(t, name, "cluster-api/machine-service.yaml")
	machine := h.newMachine(t, name, "my-cluster", "a", 240)
	kubetest.Wait(t, h.API, machine, "to get a non-loopback address", func(m *unstructured.Unstructured) error {
		m.Object["status"] = map[string]any{"addresses": []any{map[string]any{"type": "InternalIP", "address": "10.0.0.1"}}}
		return h.API.Status().Update(t.Context(), m)
	})
	s := &corev1.Service{ObjectMeta: metav1.ObjectMeta{Namespace: name, Name: exampleName}}
	kubetest.Wait(t, h.API, s, "to match the LoadBalancer", func(s *corev1.Service) error {
		if p := s.Spec.Ports; s.Spec.Type != corev1.ServiceTypeLoadBalancer || len(s.Spec.Selector) > 0 || len(p) != 1 || p[0].Port != 443 || p[0].TargetPort.IntValue() != 6443 || p[0].Protocol != corev1.ProtocolTCP {
			return fmt.Errorf("got spec %+v", s.Spec)
		}
		if o := metav1.GetControllerOf(s); o == nil || o.Kind != "LoadBalancer" || o.Name != s.Name {
			return fmt.Errorf("got owners %+v", s.OwnerReferences)
		}
		return nil
	})
	kubetest.Wait(t, h.API, s, "to have an address", func(s *corev1.Service) error {
		s.Status.LoadBalancer.Ingress = []corev1.LoadBalancerIngress{{IP: "192.0.2.77"}}
		return h.API.Status().Update(t.Context(), s)
	})
	l := exampleLoadBalancer(name)
	waitForConditions(t, h, l, "Ready=True/Ready", "EndpointPublished=True/Published")
	h.waitForActive(t, l, machine)
	h.waitForEndpoint(t, cluster, "controlPlaneEndpoint", clusterv1.Endpoint{Host: "192.0.2.77", Port: 443})
	endpoints := &discoveryv1.EndpointSliceList{}
	kubetest.Must(t, h.API.List(t.Context(), endpoints, client.InNamespace(name), client.MatchingLabels{discoveryv1.LabelServiceName: s.Name}))
	if len(endpoints.Items) != 1 || len(endpoints.Items[0].Endpoints) != 1 || endpoints.Items[0].Endpoints[0].Addresses[0] != "10.0.0.1" || *endpoints.Items[0].Ports[0].Port != 6443 {
		t.Errorf("got EndpointSlices %+v, want only 10.0.0.1:6443", endpoints.Items)
	}
	h.remove(t, []*unstructured.Unstructured{machine}, l, cluster)
}

// testClusterEndpointExample checks that a ClusterEndpoint is copied to its Cluster.
func testClusterEndpointExample(t *testing.T, h *hub) {
	const name = "cluster-endpoint"
	cluster := newCluster(name)
	cluster.SetName("my-cluster")
	h.Create(t, kubetest.Namespace(name), cluster)
	h.createExample(t, name, "cluster-api/cluster-endpoint.yaml")
	h.waitForEndpoint(t, cluster, "controlPlaneEndpoint", clusterv1.Endpoint{Host: "api.example.com", Port: 6443})
	endpoint := &clusterv1.ClusterEndpoint{ObjectMeta: metav1.ObjectMeta{Namespace: name, Name: "my-cluster"}}
	kubetest.Wait(t, h.API, endpoint, "to report Surfaced", func(e *clusterv1.ClusterEndpoint) error {
		return kubetest.CheckCondition(e.Status.Conditions, clusterv1.ConditionSurfaced, metav1.ConditionTrue, clusterv1.ReasonSurfaced)
	})
}

// waitForReachable waits until connections to the endpoint have reached exactly the given hosts.
func (h *hub) waitForReachable(t *testing.T, at clusterv1.Endpoint, hosts ...byte) {
	t.Helper()
	want, seen := map[string]bool{}, map[string]bool{}
	for _, n := range hosts {
		want[h.Address(n).String()] = true
	}
	poll.Every(t, 50*time.Millisecond, waitTimeout, "connections to reach all Machines", func(context.Context) error {
		c, responder, err := dial(at)
		if err != nil {
			return err
		}
		seen[responder] = true
		if err := c.Close(); err != nil {
			return err
		}
		if !maps.Equal(seen, want) {
			return fmt.Errorf("reached %v", seen)
		}
		return nil
	})
}

// testMachineLifecycle disables a Machine with an annotation and enables it again. It also checks
// that a deleted Machine leaves the targets and loses its deletion hook.
func testMachineLifecycle(t *testing.T, h *hub, l *clusterv1.LoadBalancer, machines []*unstructured.Unstructured) {
	a, b := machines[0], machines[1]
	waitForState := func(m *unstructured.Unstructured, state string) {
		t.Helper()
		kubetest.Wait(t, h.API, m, state, func(m *unstructured.Unstructured) error {
			if m.GetAnnotations()[targetstate.StatusAnnotation] != state {
				return fmt.Errorf("got %v", m.GetAnnotations())
			}
			return nil
		})
	}
	annotate := func(f func(map[string]string)) {
		t.Helper()
		kubetest.Update(t, h.API, a, func(m *unstructured.Unstructured) {
			all := m.GetAnnotations()
			f(all)
			m.SetAnnotations(all)
		})
	}
	annotate(func(all map[string]string) { all[clusterv1.DisabledAnnotation] = "" })
	waitForState(a, "disabled")
	h.waitForActive(t, l, b)
	annotate(func(all map[string]string) { delete(all, clusterv1.DisabledAnnotation) })
	h.waitForActive(t, l, a, b)
	if !targetstate.HasHook(b.GetAnnotations(), l.Name) {
		t.Errorf("Machine has no deletion hook; annotations: %v", b.GetAnnotations())
	}
	h.Delete(t, b)
	waitForState(b, "removed")
	kubetest.Wait(t, h.API, b, "to have no deletion hook", func(m *unstructured.Unstructured) error {
		if targetstate.HasHook(m.GetAnnotations(), l.Name) {
			return fmt.Errorf("got %v", m.GetAnnotations())
		}
		return nil
	})
}
