//go:build e2e

package features

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/test/framework/envoytest"
	"fairlead.dev/fairlead/test/framework/fleet"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

func TestProxyDefaultsToNftablesAndEnvoy(t *testing.T) {
	f := kubetest.StartFleet(t, fleet.Options{
		Binary:         kubetest.Build(t, "cmd/fairlead"),
		Dataplane:      "nftables",
		HTTPDataplanes: []string{"builtin"},
		Namespaces:     true,
		Ingress:        true,
		Tenants:        1,
	})
	proxy, tenant := f.Proxies[0], f.Tenants[0]

	// Replace the proxy with one that has no flags for its data planes. Envoy is not running yet.
	kubetest.Must(t, proxy.Stop(t.Context()))
	command := proxy.Process.Command()
	command.Args = slices.DeleteFunc(slices.Clone(command.Args), func(arg string) bool { return strings.Contains(arg, "dataplane=") })
	proxy.Process = kubetest.StartProcess(t, command)

	kubetest.Must(t, f.ApplyExample(t.Context(), tenant.Cluster, "web.yaml"))
	service, err := f.WaitForService(t.Context(), tenant, "web")
	kubetest.Must(t, err)
	route := proxy.Route(netip.MustParseAddr(service.Status.LoadBalancer.Ingress[0].IP), fleet.WebPort)
	poll.Eventually(t, time.Minute, "a response from the Service", func(ctx context.Context) error {
		_, err := tenant.Request(ctx, route, corev1.ProtocolTCP, "web")
		return err
	})

	var registered v1alpha1.Proxy
	kubetest.Must(t, f.Hub.API.Get(t.Context(), client.ObjectKey{Namespace: v1alpha1.ProxyNamespace, Name: proxy.Name}, &registered))
	if got := registered.Status.Dataplane; got != "nftables" {
		t.Fatalf("got the data plane %q, want nftables", got)
	}

	// A LoadBalancer that was served before stays Programmed, but a new one must not become Ready.
	expectFlagInCondition(t, f, "ingress", clusterv1.ConditionDegraded, metav1.ConditionTrue)
	kubetest.Must(t, f.Hub.Apply(t.Context(), kubetest.Parse(t, `{apiVersion: cluster.x-k8s.io/v1beta1, kind: LoadBalancer,
		metadata: {namespace: fairlead-system, name: new}, spec: {className: edge, ports: [{name: http, port: 8081, mode: HTTP}]}}`)))
	expectFlagInCondition(t, f, "new", clusterv1.ConditionReady, metav1.ConditionFalse)
	expectReady(t, proxy)

	envoytest.Start(t, f, envoytest.Options{})
	_, err = f.ServeIngress(t.Context(), tenant)
	kubetest.Must(t, err)
}

// expectFlagInCondition waits until a condition of one of the hub's LoadBalancers says how to do without Envoy.
func expectFlagInCondition(t *testing.T, f *fleet.Fleet, name, conditionType string, want metav1.ConditionStatus) {
	t.Helper()
	poll.Eventually(t, time.Minute, "LoadBalancer "+name+" to name the flag", func(ctx context.Context) error {
		var l clusterv1.LoadBalancer
		if err := f.Hub.API.Get(ctx, client.ObjectKey{Namespace: v1alpha1.SystemNamespace, Name: name}, &l); err != nil {
			return err
		}
		c := meta.FindStatusCondition(l.Status.Conditions, conditionType)
		if c == nil || c.Status != want || !strings.Contains(c.Message, "--http-dataplane=builtin") {
			return fmt.Errorf("the condition %s is %+v", conditionType, c)
		}
		t.Logf("%s: %s is %s: %s", name, c.Type, c.Status, c.Message)
		return nil
	})
}

// expectReady sends the request of a readiness probe from the proxy's host.
func expectReady(t *testing.T, proxy *fleet.Proxy) {
	t.Helper()
	dial := func(ctx context.Context, network, address string) (net.Conn, error) {
		return proxy.Process.Command().Host.Dial(ctx, net.Dialer{}, network, address)
	}
	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+proxy.Metrics.String()+"/readyz", nil)
	kubetest.Must(t, err)

	response, err := (&http.Transport{DialContext: dial, DisableKeepAlives: true}).RoundTrip(request)
	kubetest.Must(t, err)
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		t.Errorf("got %s from /readyz, want status 200", response.Status)
	}
}

func TestUnprivilegedProxyNamesDataplaneFlag(t *testing.T) {
	binary := kubetest.Build(t, "cmd/fairlead")
	kubeconfig := filepath.Join(t.TempDir(), "kubeconfig")
	const unreachable = `{clusters: [{name: hub, cluster: {server: "http://127.0.0.1:1"}}],
  contexts: [{name: hub, context: {cluster: hub}}], current-context: hub}`
	kubetest.Must(t, os.WriteFile(kubeconfig, []byte(unreachable), 0o600))

	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	proxy := exec.CommandContext(ctx, binary, "proxy", "--name=edge-1", "--pool=edge", "--metrics-address=",
		"--kubeconfig="+kubeconfig, "--runtime-dir="+t.TempDir())
	// A process in a new user namespace has no privileges over the host's network.
	proxy.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWUSER}

	output, err := proxy.CombinedOutput()
	if err == nil || !strings.Contains(string(output), "--dataplane=builtin") {
		t.Errorf("got %v and the output %q, want a failure that names --dataplane=builtin", err, output)
	}
}
