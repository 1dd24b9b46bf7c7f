//go:build e2e || long

package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"fairlead.dev/fairlead/test/framework/poll"
	"fairlead.dev/fairlead/test/framework/traffic"
	"fairlead.dev/fairlead/test/real/cluster"
	"github.com/go-logr/logr"
	ctrllog "sigs.k8s.io/controller-runtime/pkg/log"
)

const (
	addressRange = "10.77.0.200-10.77.0.250"
	excludeLabel = "node.kubernetes.io/exclude-from-external-load-balancers"
	timeout      = 3 * time.Minute
)

// All tests share two clusters. The first has a single node and acts as the hub, a tenant and the
// proxy host. The second is a tenant with two nodes. Tests run one at a time and undo their
// changes.
var (
	network *cluster.Namespaces
	client  cluster.Host
	// created returns the empty clusters, and installed returns them with Fairlead.
	created, installed func() ([2]*cluster.Cluster, error)
)

func TestMain(m *testing.M) {
	ctrllog.SetLogger(logr.Discard()) // Without a logger, controller-runtime prints a stack trace.
	if err := run(m); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(m *testing.M) error {
	if err := os.Chdir("../../.."); err != nil {
		return err
	}
	root, err := os.Getwd()
	if err != nil {
		return err
	}
	p, err := cluster.NewNamespaces(root)
	if err != nil {
		return err
	}
	network, client = p, p.Client()
	created = sync.OnceValues(func() ([2]*cluster.Cluster, error) { return create(network, cluster.Options{}) })
	installed = sync.OnceValues(install)
	m.Run()
	return p.Close()
}

func create(network *cluster.Namespaces, tenant cluster.Options) (c [2]*cluster.Cluster, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Minute)
	defer cancel()
	var wg sync.WaitGroup
	var errs [2]error
	wg.Go(func() { c[0], errs[0] = network.Create(ctx, "hub", 1) })
	wg.Go(func() { c[1], errs[1] = network.CreateWith(ctx, "tenant", 2, tenant) })
	wg.Wait()
	return c, errors.Join(errs[:]...)
}

func install() ([2]*cluster.Cluster, error) {
	c, err := created()
	if err != nil {
		return c, err
	}
	return c, installIn(c)
}

func installIn(c [2]*cluster.Cluster) error {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Minute)
	defer cancel()
	targets := fmt.Sprintf("%s,%s", netip.PrefixFrom(client.IP(), 24).Masked(), c[1].PodCIDR)
	if c[1].PodCIDR6.IsValid() {
		targets += fmt.Sprintf(",%s,%s", cluster.Subnet6, c[1].PodCIDR6)
	}
	_, err := cluster.Run(ctx, client, "", "env", "KUBECONFIG="+c[0].Kubeconfig+":"+c[1].Kubeconfig, "RANGE="+addressRange, "ECHO_IMAGE="+cluster.EchoImage,
		"TARGET_CIDRS="+targets, "bash", "test/real/cluster/testdata/install.sh")
	return err
}

// env is a test's view of one tenant cluster.
type env struct {
	*cluster.Cluster
	t   *testing.T
	hub *cluster.Cluster
}

func setup(t *testing.T) (hub, tenant env) {
	t.Helper()
	return setupWith(t, installed)
}

func setupWith(t *testing.T, clusters func() ([2]*cluster.Cluster, error)) (hub, tenant env) {
	t.Helper()
	c, err := clusters()
	if err != nil {
		t.Fatalf("preparing the clusters: %v", err)
	}
	hub, tenant = env{c[0], t, c[0]}, env{c[1], t, c[0]}
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(hub.kubectl("get pods,services,loadbalancers,proxies -A -o wide || true"))
			t.Log(hub.kubectl("-n fairlead-hosts logs daemonset/fairlead-proxy --tail=40 || true"))
		}
	})
	return hub, tenant
}

// shell runs a script on a host. It also works in cleanup functions.
func shell(h cluster.Host, script string) (string, error) {
	return shellWithin(timeout, h, script)
}

func shellWithin(limit time.Duration, h cluster.Host, script string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	return cluster.Run(ctx, h, "", "bash", "-eo", "pipefail", "-c", script)
}

func (e env) on(h cluster.Host, script string) string {
	e.t.Helper()
	out, err := shell(h, script)
	if err != nil {
		e.t.Fatal(err)
	}
	return out
}

func (e env) kubectl(format string, args ...any) string {
	e.t.Helper()
	return e.on(client, "export KUBECONFIG="+e.Kubeconfig+"; kubectl "+fmt.Sprintf(format, args...))
}

func (e env) fairlead(args string) (string, error) {
	return shell(client, "fairlead "+args+" --kubeconfig "+e.hub.Kubeconfig)
}

func (e env) explain(service string) (string, error) {
	tenant := e.Name
	if e.Cluster == e.hub {
		tenant = "local"
	}
	return e.fairlead("explain service " + service + " --tenant " + tenant + " --tenant-kubeconfig " + e.Kubeconfig)
}

func (e env) restart(namespace, workload string) {
	e.t.Helper()
	e.kubectl("-n %s rollout restart %s", namespace, workload)
	e.kubectl("-n %s rollout status %s --timeout=2m", namespace, workload)
}

func (e env) eventually(what string, check func() error) {
	e.t.Helper()
	poll.Every(e.t, 500*time.Millisecond, timeout, what, func(context.Context) error { return check() })
}

// expose creates a Service for the Deployment "web" on TCP and UDP port 20001, and waits until it
// responds. spec holds additional fields for the Service's spec.
func (e env) expose(name, spec string) traffic.Route {
	e.t.Helper()
	return e.exposeApp("web", name, "", spec)
}

// exposeApp is like expose for the Pods with the given label "app". annotations holds the entries of a YAML flow mapping.
func (e env) exposeApp(app, name, annotations, spec string) traffic.Route {
	e.t.Helper()
	e.kubectl(`apply -f - <<END
apiVersion: v1
kind: Service
metadata: {name: %s, annotations: {%s}}
spec:
  type: LoadBalancer
  selector: {app: %s}
  ports: [{name: tcp, port: 20001, targetPort: http}, {name: udp, protocol: UDP, port: 20001, targetPort: 8080}]
  %s
END`, name, annotations, app, spec)
	e.t.Cleanup(func() {
		if e.t.Failed() {
			e.t.Log(e.explain(name))
		}
		e.kubectl("delete service %s --timeout=1m", name)
	})
	e.kubectl("wait service/%s --for=condition=fairlead.dev/Programmed --timeout=2m", name)
	ip := e.kubectl("get service %s -o jsonpath='{.status.loadBalancer.ingress[0].ip}'", name)
	route := traffic.Route{Name: name, Address: netip.AddrPortFrom(netip.MustParseAddr(ip), 20001), Dial: client.Dial}
	e.waitForResponses(route)
	return route
}

// waitForResponses waits until requests succeed.
func (e env) waitForResponses(route traffic.Route) {
	e.t.Helper()
	e.eventually(route.Name+" answers", func() error { return e.request(route) })
}

// request sends 30 requests each over TCP and UDP, on new connections, and returns the first error.
func (e env) request(route traffic.Route) error {
	for i := range 30 {
		if _, err := route.Request(e.t.Context(), "/"); err != nil {
			return fmt.Errorf("TCP request %d to %s: %w", i, route.Name, err)
		}
		flow, err := route.OpenFlow(e.t.Context())
		if err == nil {
			_, err = flow.Request(e.t.Context(), "ping")
			flow.Close()
		}
		if err != nil {
			return fmt.Errorf("UDP request %d to %s: %w", i, route.Name, err)
		}
	}
	return nil
}

// measure sends 100 requests per second and holds connections open while action runs. It continues
// until it has sent at least minRequests.
func (e env) measure(route traffic.Route, held, minRequests int, action func()) traffic.Report {
	e.t.Helper()
	g := traffic.NewGenerator()
	defer g.Stop()
	g.Add(e.t.Context(), traffic.Service{Name: route.Name, Routes: []traffic.Route{route}, Rate: 100, Held: held})
	reports, err := g.Measure(e.t.Context(), func(context.Context) error {
		before := g.Counts()[0].Sent
		action()
		e.eventually("enough requests are sent", func() error {
			if sent := g.Counts()[0].Sent - before; sent < int64(minRequests) {
				return fmt.Errorf("sent %d of %d", sent, minRequests)
			}
			return nil
		})
		return nil
	})
	if err != nil {
		e.t.Fatal(err)
	}
	e.t.Log(reports[0].String())
	return reports[0]
}

func contains(source, text, want string) error {
	if !strings.Contains(text, want) {
		return fmt.Errorf("%s does not contain %q:\n%s", source, want, text)
	}
	return nil
}

// waitForAddress returns the first address in the status of an Ingress, a Service or a Gateway,
// such as "ingress/shop".
func (e env) waitForAddress(object string) string {
	e.t.Helper()
	field := "{.status.loadBalancer.ingress[0].ip}"
	if strings.HasPrefix(object, "gateway/") {
		field = "{.status.addresses[0].value}"
	}
	e.kubectl("wait %s --for=jsonpath='%s' --timeout=2m", object, field)
	return e.kubectl("get %s -o jsonpath='%s'", object, field)
}

// patchTenant merges spec into a Tenant, and undo when the test ends.
func (e env) patchTenant(name, spec, undo string) {
	const patch = `patch tenant %s --type merge -p '{"spec": %s}'`
	e.kubectl(patch, name, spec)
	e.t.Cleanup(func() { e.kubectl(patch, name, undo) })
}

// deleteWhenUnused runs kubectl delete once the hub's deletion protection allows it.
func (e env) deleteWhenUnused(arguments string) {
	e.t.Helper()
	e.eventually("the deletion is allowed", func() error {
		_, err := shell(client, "export KUBECONFIG="+e.Kubeconfig+"; kubectl delete --ignore-not-found "+arguments)
		return err
	})
}

// addressOf waits until a Service has an address, and returns it.
func (e env) addressOf(service string) string {
	e.t.Helper()
	const path = "jsonpath='{.status.loadBalancer.ingress[0].ip}'"
	return e.kubectl("wait service/%s --for=%s --timeout=2m -o %[2]s", service, path)
}
