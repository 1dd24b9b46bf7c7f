//go:build e2e || long

package tunnel_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/lan"
	"fairlead.dev/fairlead/test/framework/netns"
	"fairlead.dev/fairlead/test/framework/poll"
	"fairlead.dev/fairlead/test/framework/testkit"
	"fairlead.dev/fairlead/test/framework/traffic"
	"github.com/go-logr/logr"
	"golang.org/x/sync/errgroup"
	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	ctrllog "sigs.k8s.io/controller-runtime/pkg/log"
	"sigs.k8s.io/yaml"
)

const timeout = time.Minute

type fixture struct {
	*lan.Lab
	sites []*lan.Site
	// isBroken is true once the tunnels have not recovered from a subtest.
	isBroken bool
}

// start starts Sites that have the Service web and the Ingress shop. It keeps the logs of a failed test.
// The agents and the proxies get the flags.
func start(t *testing.T, flags []string, names ...string) *fixture {
	ctrllog.SetLogger(logr.Discard()) // controller-runtime prints a stack trace if no logger is set.
	dir, err := os.MkdirTemp("", "tunnel")
	kubetest.Must(t, err)
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("the logs are in %s", dir)
		} else {
			os.RemoveAll(dir)
		}
	})

	options := lan.TunnelOptions()
	options.ProxyFlags = append(options.ProxyFlags, flags...)
	lab, err := lan.Start(t.Context(), dir, options)
	kubetest.Must(t, err)
	t.Cleanup(lab.Close)
	f := &fixture{Lab: lab}
	defer f.dumpIfFailed(t)

	for _, name := range names {
		s, err := f.AddSite(t.Context(), name, flags...)
		kubetest.Must(t, err)
		f.sites = append(f.sites, s)
		kubetest.Must(t, s.Apply(t.Context(), lan.Service("web", lan.HTTPPort, "", "")+lan.Ingress("shop", "/", "")))
	}
	f.waitUntilServed(t)
	return f
}

// run runs a subtest once all tunnels work. A subtest reverts its faults in cleanup functions.
func (f *fixture) run(t *testing.T, name string, test func(*testing.T)) {
	t.Run(name, func(t *testing.T) {
		if f.isBroken {
			t.Fatal("the tunnels have not recovered from an earlier subtest")
		}
		defer f.dumpIfFailed(t)

		f.isBroken = true
		f.waitUntilServed(t)
		f.isBroken = false

		t.Logf("starting at %s", time.Now().Format(time.StampMilli))
		test(t)
	})
}

func (f *fixture) waitUntilServed(t *testing.T) {
	t.Helper()
	for _, s := range f.sites {
		kubetest.Must(t, s.WaitForTunnel(t.Context()))
		waitForResponses(t, service(t, s, "web"))
		waitForResponses(t, f.fromProxies(t, s, lan.HTTPPort)...)
	}
}

// fromProxies returns a route from each proxy's host to a Pod's alias.
func (f *fixture) fromProxies(t *testing.T, s *lan.Site, port uint16) (routes []traffic.Route) {
	t.Helper()
	for _, p := range f.Proxies {
		route, err := s.AliasRoute(t.Context(), p.Host, port)
		kubetest.Must(t, err)
		routes = append(routes, route)
	}
	return routes
}

func service(t *testing.T, s *lan.Site, name string) traffic.Route {
	t.Helper()
	routes, err := s.ServiceRoutes(t.Context(), name)
	kubetest.Must(t, err)
	return routes[0]
}

func ingress(t *testing.T, s *lan.Site, name string) traffic.Route {
	t.Helper()
	route, err := s.IngressRoute(t.Context(), name)
	kubetest.Must(t, err)
	return route
}

func waitForResponses(t *testing.T, routes ...traffic.Route) {
	t.Helper()
	kubetest.Must(t, lan.WaitForResponses(t.Context(), routes))
}

func shell(t *testing.T, host *netns.Namespace, script string) string {
	t.Helper()
	out, err := lan.Shell(host, script)
	kubetest.Must(t, err)
	return out
}

func checkUnreachable(ctx context.Context, routes []traffic.Route) error {
	var all errgroup.Group
	for _, r := range routes {
		all.Go(func() error {
			if response, err := r.Request(ctx, "/"); err == nil {
				return fmt.Errorf("%s reaches %+v", r.Name, response.Identity)
			}
			return nil
		})
	}
	return all.Wait()
}

func expectUnreachable(t *testing.T, routes ...traffic.Route) {
	t.Helper()
	kubetest.Must(t, checkUnreachable(t.Context(), routes))
}

// kill kills a process. It runs again when the test ends, at the latest.
func kill(t *testing.T, p *testkit.Process) {
	t.Helper()
	kubetest.Must(t, p.Kill())
	t.Cleanup(func() {
		if !p.Running() {
			kubetest.Must(t, p.Start())
		}
	})
}

// inject causes a fault until the test ends.
func inject(t *testing.T, host *netns.Namespace, fault lan.Fault) {
	t.Helper()
	shell(t, host, fault.Cause)
	t.Cleanup(func() { shell(t, host, fault.Repair) })
}

// expectNoFailures opens connections on the routes during event.
func expectNoFailures(t *testing.T, routes []traffic.Route, event func(context.Context) error) {
	t.Helper()
	waitForResponses(t, routes...)
	g := traffic.NewGenerator()
	defer g.Stop()
	for _, r := range routes {
		g.Add(t.Context(), traffic.Service{Name: r.Name, Routes: []traffic.Route{r}, Rate: 20})
	}

	reports, err := g.Measure(t.Context(), event)
	kubetest.Must(t, err)
	for _, report := range reports {
		if problem := report.CheckFailures(); problem != "" {
			t.Errorf("%s\nsent and failed in each second since %s: %v", problem, report.Start.Format(time.StampMilli), report.Seconds)
		}
	}
}

// proxyPeers returns the proxies as connectors see them.
func (f *fixture) proxyPeers(ctx context.Context) ([]v1alpha1.TunnelPeer, error) {
	class := &v1alpha1.LoadBalancerClass{}
	if err := f.API.Get(ctx, client.ObjectKey{Name: "layer2"}, class); err != nil {
		return nil, err
	}
	if class.Status.Tunnel == nil {
		return nil, errors.New("the class has no status.tunnel")
	}
	return class.Status.Tunnel.Proxies, nil
}

func (f *fixture) waitForBlockedUDPCondition(t *testing.T, s *lan.Site) {
	t.Helper()
	peers, err := f.proxyPeers(t.Context())
	kubetest.Must(t, err)
	poll.Eventually(t, timeout, "a condition that names the blocked address and port", func(ctx context.Context) error {
		tenant, err := s.Tenant(ctx)
		if err != nil {
			return err
		}
		c := meta.FindStatusCondition(tenant.Status.Conditions, v1alpha1.ConditionTunnelConnected)
		isNamed := func(p v1alpha1.TunnelPeer) bool { return p.Endpoint != "" && strings.Contains(c.Message, p.Endpoint) }
		if c == nil || c.Status != "False" || !strings.Contains(c.Message, "UDP") || !slices.ContainsFunc(peers, isNamed) {
			return fmt.Errorf("got %+v, want it to be false and to name UDP and an endpoint of %+v", c, peers)
		}
		return nil
	})
}

// dumpIfFailed saves the state of all clusters and hosts. Defer it, so that it runs before faults are reverted.
func (f *fixture) dumpIfFailed(t *testing.T) {
	if !t.Failed() {
		return
	}
	dir := filepath.Join(f.Dir, t.Name())
	t.Logf("failed at %s; objects, rules, connections and metrics are in %s", time.Now().Format(time.StampMilli), dir)
	kubetest.Must(t, os.MkdirAll(dir, 0o700))
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	save := func(name, text string) { kubetest.Must(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600)) }

	var hosts []*netns.Namespace
	for _, p := range f.Proxies {
		hosts = append(hosts, p.Host)
	}
	for _, s := range f.sites {
		hosts = append(hosts, s.NAT, s.Connectors[0].Host, s.Connectors[1].Host)
		save(s.Name+".yaml", describeObjects(ctx, s.API,
			&corev1.ServiceList{}, &discoveryv1.EndpointSliceList{}, &corev1.ConfigMapList{}, &corev1.EventList{}))
	}
	for _, host := range hosts {
		const script = "set +e -x; ip -s address; ip rule; ip route show table all; nft list ruleset; ss -tuan; nstat -as; conntrack -L"
		state, _ := lan.Shell(host, script)
		metrics, _ := lan.Scrape(ctx, host, "/metrics")
		save(host.Name()+".txt", state+metrics)
	}
	save("hub.yaml", describeObjects(ctx, f.API,
		&v1alpha1.TenantList{}, &v1alpha1.LoadBalancerClassList{}, &v1alpha1.ProxyList{}, &v1alpha1.ProxyReportList{},
		&clusterv1.LoadBalancerList{}, &v1alpha1.RouteList{}, &v1alpha1.TargetGroupList{}, &coordinationv1.LeaseList{}))

	tails, _ := lan.Shell(f.Router, fmt.Sprintf("tail -n 6 %q/*.log | cut -c -400", f.Dir))
	t.Log(tails)
}

func describeObjects(ctx context.Context, api client.Client, lists ...client.ObjectList) string {
	var out strings.Builder
	for _, list := range lists {
		listErr := api.List(ctx, list)
		err := meta.EachListItem(list, func(o runtime.Object) error {
			o.(client.Object).SetManagedFields(nil)
			text, err := yaml.Marshal(o)
			fmt.Fprintf(&out, "--- # %T\n%s", o, text)
			return err
		})
		if err := errors.Join(listErr, err); err != nil {
			fmt.Fprintf(&out, "--- # %T: %v\n", list, err)
		}
	}
	return out.String()
}
