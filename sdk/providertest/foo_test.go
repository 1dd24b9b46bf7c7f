// These tests run the conformance suite against foo-provider on a real API server, with the RBAC
// permissions from its manifests.
package providertest_test

import (
	"net"
	"net/http"
	"net/netip"
	"strings"
	"sync"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/examples/foo-provider/api"
	"fairlead.dev/fairlead/examples/foo-provider/balancer"
	"fairlead.dev/fairlead/examples/foo-provider/config"
	"fairlead.dev/fairlead/examples/foo-provider/foo"
	"fairlead.dev/fairlead/sdk/provider"
	"fairlead.dev/fairlead/sdk/providertest"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/loopback"
	"fairlead.dev/fairlead/test/framework/testkit"
	"github.com/go-logr/logr"
	"k8s.io/client-go/rest"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

func TestFooProvider(t *testing.T) {
	t.Parallel()
	hub, controller := newHub(t)
	cloud := newCloud(t, hub)
	checkNullEndpoint(t, hub)
	newSuite(hub, controller, foo.Options(cloud), localNetwork(t, hub)).Run(t)
	if !t.Failed() {
		checkAuditLog(t, hub)
	}
}

// newHub starts an API server with foo-provider's manifests and returns a client configuration for
// its ServiceAccount.
func newHub(t *testing.T) (*kubetest.Cluster, *rest.Config) {
	t.Helper()
	hub := kubetest.StartCluster(t, testkit.Options{Name: "hub", Audit: true})
	kubetest.Must(t, testkit.Create(t.Context(), hub.RESTConfig(), config.Manifests))
	ctrl.SetLogger(logr.Discard()) // Failures are visible in conditions.
	return hub, hub.ConfigFor(t, "foo-provider-system", "foo-provider")
}

func newCloud(t *testing.T, hub *kubetest.Cluster) *balancer.Cloud {
	t.Helper()
	cloud := balancer.New(balancer.Options{Addresses: netip.PrefixFrom(hub.Address(200), 29)})
	t.Cleanup(cloud.Close)
	return cloud
}

// network holds the addresses that the suite may use.
type network struct {
	// targets accept connections on port.
	targets []string
	port    int32
	// first is the endpoint of the first load balancer. Later ones use the following IP addresses.
	first netip.AddrPort
}

// localNetwork starts three targets on loopback addresses.
func localNetwork(t *testing.T, hub *kubetest.Cluster) network {
	t.Helper()
	targetPort := loopback.Port(9000)
	p := network{port: int32(targetPort), first: netip.AddrPortFrom(hub.Address(101), loopback.Port(7443))}
	for n := byte(240); n < 243; n++ {
		p.targets = append(p.targets, listen(t, hub.Address(n), targetPort))
	}
	return p
}

// newSuite returns a Suite for an in-process or webhook FooLoadBalancer provider.
func newSuite(hub *kubetest.Cluster, controller *rest.Config, o provider.Options, at network) providertest.Suite {
	var mu sync.Mutex
	next := at.first.Addr()
	return providertest.Suite{
		Config: hub.RESTConfig(), ControllerConfig: controller, Options: o, AddToScheme: api.AddToScheme,
		New: func() provider.Object { return &api.FooLoadBalancer{} },
		Endpoint: func() clusterv1.Endpoint {
			mu.Lock()
			defer mu.Unlock()
			e := clusterv1.Endpoint{Host: next.String(), Port: int32(at.first.Port())}
			next = next.Next()
			return e
		},
		Targets: at.targets, TargetPort: at.port, DefaultPort: int32(loopback.Port(6443)),
	}
}

// checkNullEndpoint checks that the CRD accepts a null host and port, as used in the Cluster API
// load balancer proposal.
func checkNullEndpoint(t *testing.T, hub *kubetest.Cluster) {
	t.Helper()
	kubetest.Must(t, api.AddToScheme(hub.API.Scheme()))
	u := kubetest.Parse(t, nullEndpointManifest)
	hub.Create(t, u)
	o := &api.FooLoadBalancer{}
	kubetest.Must(t, hub.API.Get(t.Context(), client.ObjectKeyFromObject(u), o))
	if e := o.Spec.Endpoint; e != nil && *e != (clusterv1.Endpoint{}) {
		t.Errorf("spec.endpoint = %v, want it empty", e)
	}
	hub.Delete(t, u)
}

const nullEndpointManifest = `
apiVersion: infrastructure.cluster.x-k8s.io/v1alpha4
kind: FooLoadBalancer
metadata:
  name: my-cluster-control-plane-foo
  namespace: default
spec:
  endpoint:
    host:
    port:
`

// listen accepts connections on a until the test ends.
func listen(t *testing.T, a netip.Addr, port uint16) string {
	t.Helper()
	l, err := net.Listen("tcp", netip.AddrPortFrom(a, port).String())
	kubetest.Must(t, err)
	t.Cleanup(func() { l.Close() })
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			c.Close()
		}
	}()
	return a.String()
}

// checkAuditLog checks that the provider wrote only FooLoadBalancers and Events, and that no write
// was forbidden.
func checkAuditLog(t *testing.T, hub *kubetest.Cluster) {
	t.Helper()
	all, _, err := hub.Writes(0)
	kubetest.Must(t, err)
	wrote := 0
	for _, w := range all {
		if !strings.HasSuffix(w.User, ":foo-provider") {
			continue
		}
		wrote++
		if w.StatusCode == http.StatusForbidden {
			t.Errorf("foo-provider was forbidden to %s %s %s", w.Verb, w.Resource, w.Name)
		}
		if kind, _, _ := strings.Cut(w.Resource, "/"); kind != "fooloadbalancers" && kind != "events" {
			t.Errorf("foo-provider wrote %s %s, want only FooLoadBalancers and Events", w.Resource, w.Name)
		}
	}
	if wrote == 0 {
		t.Error("the audit log has no writes by foo-provider")
	}
}
