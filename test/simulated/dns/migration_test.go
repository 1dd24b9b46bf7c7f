//go:build long

package dns_test

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/test/framework/fleet"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/client-go/rest"
)

// apiClient sends requests to api.example.com, each on a new connection.
type apiClient struct {
	sent, failed atomic.Int64
	lastError    atomic.Value
	stop         func()
}

// startClient starts a client that looks the name up again when its TTL has passed or, unless it
// honors TTLs, never.
func startClient(t *testing.T, config *rest.Config, server string, honorsTTL bool, interval time.Duration) *apiClient {
	tlsConfig, err := rest.TLSConfigFor(config)
	kubetest.Must(t, err)
	var address string
	var expires time.Time
	web := http.Client{Timeout: 10 * time.Second, Transport: &http.Transport{TLSClientConfig: tlsConfig, DisableKeepAlives: true, DialContext: func(ctx context.Context, network, _ string) (net.Conn, error) {
		if address == "" || honorsTTL && time.Now().After(expires) {
			found, ttl, err := lookup(server, "api.example.com")
			if len(found) == 0 {
				return nil, fmt.Errorf("no address: %v", err)
			}
			address, expires = found[0], time.Now().Add(time.Duration(ttl)*time.Second)
		}
		return new(net.Dialer).DialContext(ctx, network, address+":6443")
	}}}
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	c := &apiClient{stop: func() { cancel(); wg.Wait() }}
	wg.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(interval) {
			resp, err := web.Get(config.Host + "/version") // The host selects the certificate, not the address.
			if c.sent.Add(1); err == nil {
				if resp.Body.Close(); resp.StatusCode == http.StatusOK {
					continue
				}
				err = fmt.Errorf("status %s", resp.Status)
			}
			c.failed.Add(1)
			c.lastError.Store(err.Error())
		}
	})
	t.Cleanup(c.stop)
	return c
}

// TestProviderMigration covers story 5 of the load balancer provider proposal. The Machines relay to
// a real API server.
func TestProviderMigration(t *testing.T) {
	t.Parallel()
	const ttl = 2 * time.Second
	port := freePort(t, 23000)
	server := "127.0.0.1:" + port
	startBIND(t, t.TempDir(), port, "")
	h := startHub(t, "--dns-resolver="+server)
	run(t, kubetest.Build(t, "cmd/fairlead"), "proxy", "--dataplane=builtin", "--http-dataplane=builtin",
		"--announce=false", "--name=edge-1", "--pool=edge", "--allow-targets=127.0.0.0/8", "--metrics-address=", "--kubeconfig="+h.ProxyKubeconfig(t, "edge-1"))
	for n, name := range map[byte]string{240: "a", 241: "b"} {
		listener, err := net.Listen("tcp", netip.AddrPortFrom(h.Address(n), 6443).String())
		kubetest.Must(t, err)
		t.Cleanup(fleet.NewRelay(listener, h.APIServerAddress()).Close)
		addMachine(t, h.API, name, h.Address(n).String())
	}
	old, next := loadBalancer("my-cluster-api"), loadBalancer("my-cluster-api-2")
	waitForTargets := func(l *clusterv1.LoadBalancer) {
		kubetest.Wait(t, h.API, l, "to have two active targets", func(l *clusterv1.LoadBalancer) error {
			if l.Status.TargetSummary != "2/2" || len(l.Status.Addresses) == 0 {
				return fmt.Errorf("status %+v", l.Status)
			}
			return nil
		})
	}
	manifests := example(t, "dns/migration.yaml", "ns.example.com:53", server, "ttl: 30", fmt.Sprint("ttl: ", ttl.Seconds()))
	zone, replacement, _ := strings.Cut(manifests, "\n---\n")

	// The Cluster gets its endpoint only once the name resolves.
	setSecret(t, h.API, "tsig", "d3Jvbmc=")
	apply(t, h.API, zone)
	apply(t, h.API, example(t, "cluster-api/dns-endpoint.yaml", "  clusterName: my-cluster", "  clusterName: my-cluster\n  waitForDNS: true"))
	waitForTargets(old)
	waitFor(t, h.API, old, "DNSResolvable=False/NotResolvable", "check the key's name, algorithm and value")
	workload := kubetest.Parse(t, cluster)
	if h.Get(t, workload); workload.Object["spec"].(map[string]any)["controlPlaneEndpoint"] != nil {
		t.Errorf("the Cluster has an endpoint that does not resolve: %v", workload.Object["spec"])
	}
	setSecret(t, h.API, "tsig", tsigKey)
	waitFor(t, h.API, old, "EndpointPublished=True/Published", "")

	client, control := startClient(t, h.RESTConfig(), server, true, time.Millisecond), startClient(t, h.RESTConfig(), server, false, 100*time.Millisecond)
	h.Create(t, kubetest.ProxyClass("edge", "edge", "edge"), &v1alpha1.AddressPool{ObjectMeta: metav1.ObjectMeta{Name: "edge"}, Spec: v1alpha1.AddressPoolSpec{
		Ranges: []string{h.Address(100).String() + "/32"}, AllowedConsumers: &v1alpha1.AllowedConsumers{NamespaceSelector: &metav1.LabelSelector{}},
	}})
	apply(t, h.API, replacement)
	waitForTargets(next)
	waitFor(t, h.API, next, "DNSResolvable=False/ResolvesElsewhere", "published for LoadBalancer my-cluster-api")
	poll.True(t, kubetest.Timeout, "1,000 requests", func() bool { return client.sent.Load() >= 1000 })

	kubetest.Update(t, h.API, next, func(l *clusterv1.LoadBalancer) {
		l.Annotations = map[string]string{v1alpha1.AnnotationDNSPriority: "1"}
	})
	waitFor(t, h.API, next, "DNSResolvable=True/AsExpected", "")
	time.Sleep(ttl + time.Second)
	kubetest.Update(t, h.API, workload, func(c *unstructured.Unstructured) {
		c.SetAnnotations(map[string]string{"loadbalancer.cluster.x-k8s.io/name": next.Name})
	})
	waitFor(t, h.API, next, "EndpointPublished=True/Published", "")
	h.Delete(t, old)
	h.WaitDeleted(t, old)
	poll.True(t, kubetest.Timeout, "the client that ignores TTLs to fail", func() bool { return control.failed.Load() > 0 })
	after := client.sent.Load() + 1000
	poll.True(t, kubetest.Timeout, "1,000 more requests", func() bool { return client.sent.Load() >= after })
	client.stop()
	control.stop()
	t.Logf("%d of %d requests failed; in the control, %d of %d", client.failed.Load(), client.sent.Load(), control.failed.Load(), control.sent.Load())
	if client.failed.Load() > 0 {
		t.Errorf("the last error was: %v", client.lastError.Load())
	}

	// clusterctl move must leave the record for the other hub.
	kubetest.Update(t, h.API, next, func(l *clusterv1.LoadBalancer) { l.Annotations[clusterv1.MoveAnnotation], l.Finalizers = "", nil })
	h.Delete(t, next)
	h.WaitDeleted(t, record("api.example.com"))
	waitForAnswer(t, server, "api.example.com", h.Address(100).String())
}
