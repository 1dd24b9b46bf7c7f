//go:build long

package upgrade

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"testing"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/test/framework/envoytest"
	"fairlead.dev/fairlead/test/framework/fleet"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	"fairlead.dev/fairlead/test/framework/testkit"
	"fairlead.dev/fairlead/test/framework/traffic"
	v1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const (
	namespace = "default"
	webPort   = 8080
	// waitTimeout allows for a leader election, which can take 30 s.
	waitTimeout  = 90 * time.Second
	pollInterval = 50 * time.Millisecond
	// rate and heldConns are the requests per second and the number of long-lived connections.
	rate      = 300
	heldConns = 500
	// minRequests is the number of requests needed for a meaningful result.
	minRequests = 10_000
)

// fixture is a running hub with proxies and one tenant, which has a Service named web and an
// Ingress with a password.
type fixture struct {
	*fleet.Fleet
	t                    *testing.T
	dataplane            string
	tenant               *fleet.Tenant
	web                  netip.Addr
	ingress              *envoytest.Ingress
	commit               string
	oldBinary, newBinary string
	services             int
	// pinned, if set, is a proxy that keeps its version and carries all measured traffic.
	pinned *fleet.Proxy
	// hasPortPools is true while the AddressPools that allocate individual ports exist.
	hasPortPools bool
	// inconclusive, if not empty, describes a measurement that sent too few requests to be trusted.
	inconclusive string
}

func start(t *testing.T, dataplane string) *fixture {
	t.Helper()
	s := &fixture{t: t, dataplane: dataplane}
	s.commit, s.oldBinary, s.newBinary = buildBinaries(t, candidates(t))
	s.startFleet(s.oldBinary, 1)
	s.startEnvoys()
	kubetest.Must(t, s.installOld(t.Context()))
	s.serveExamples()
	return s
}

func (s *fixture) startFleet(binary string, tenants int) {
	s.t.Helper()
	s.Fleet = kubetest.StartFleet(s.t, envoytest.Enable(fleet.Options{
		Binary: binary, Dataplane: s.dataplane, Namespaces: true, HostAddresses: true, Tenants: tenants,
		// As in "Prepare the host". The baseline's listeners have no keepalives, so Envoy replaces their sockets.
		ProxySysctls: map[string]string{"ipv4/tcp_migrate_req": "1"},
		OnCrash:      func(what string) { s.t.Error(what) },
	}))
	s.tenant = s.Tenants[0]
}

// serveExamples creates the web Service and the Ingress.
func (s *fixture) serveExamples() {
	t := s.t
	t.Helper()
	objects, err := s.Network.Example("web.yaml")
	kubetest.Must(t, err)
	kubetest.Must(t, s.tenant.Apply(t.Context(), objects...))
	s.web = s.mustWaitForService(t.Context(), "web")
	s.ingress = envoytest.ServeIngress(t, s.Fleet, s.tenant)
}

// startEnvoys uses the old version's bootstrap configuration, because an upgrade does not restart Envoy.
func (s *fixture) startEnvoys() {
	s.t.Helper()
	root, err := testkit.ModuleRoot()
	kubetest.Must(s.t, err)
	bootstrap, err := run(root, "git", "show", s.commit+":config/proxy-envoy/envoy.json")
	kubetest.Must(s.t, err)
	envoytest.Start(s.t, s.Fleet, envoytest.Options{Bootstrap: bootstrap})
}

func (s *fixture) poll(ctx context.Context, what string, f func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, waitTimeout)
	defer cancel()
	return poll.Until(ctx, pollInterval, what, f)
}

// waitForService waits until a Service has an address that responds through each proxy.
func (s *fixture) waitForService(ctx context.Context, name string) (a netip.Addr, err error) {
	err = s.poll(ctx, "Service "+name+" to get an address", func(ctx context.Context) error {
		a, err = s.tenant.ServiceAddress(ctx, name)
		return err
	})
	if err != nil {
		return a, err
	}
	return a, s.waitForResponses(ctx, name, a, webPort)
}

func (s *fixture) waitForResponses(ctx context.Context, name string, a netip.Addr, port uint16) error {
	return s.poll(ctx, name+" to respond through each proxy", func(ctx context.Context) error {
		for _, p := range s.Proxies {
			route := p.Route(a, port)
			if _, err := route.Request(ctx, "/"); err != nil {
				return fmt.Errorf("%s: %w", p.Name, err)
			}
		}
		return nil
	})
}

func (s *fixture) mustWaitForService(ctx context.Context, name string) netip.Addr {
	s.t.Helper()
	a, err := s.waitForService(ctx, name)
	kubetest.Must(s.t, err)
	return a
}

func (s *fixture) createService(ctx context.Context) (name string, err error) {
	s.services++
	name = fmt.Sprintf("more-%d", s.services)
	return name, s.tenant.Apply(ctx, serviceOf(name, "", webPort))
}

// serviceOf returns a Service that selects the web Pods. An empty class means the default class.
func serviceOf(name, class string, port uint16) *unstructured.Unstructured {
	spec := map[string]any{
		"type":     "LoadBalancer",
		"selector": map[string]any{"app": "web"},
		"ports":    []any{map[string]any{"name": "http", "port": int64(port), "targetPort": int64(8080)}},
	}
	if class != "" {
		spec["loadBalancerClass"] = "fairlead.dev/" + class
	}
	return &unstructured.Unstructured{Object: map[string]any{
		"apiVersion": "v1", "kind": "Service", "metadata": map[string]any{"name": name, "namespace": namespace}, "spec": spec,
	}}
}

func (s *fixture) deleteService(ctx context.Context, name string) error {
	return s.tenant.API.Delete(ctx, &v1.Service{ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: name}})
}

// waitForRelease waits until the Address is deleted, which requires confirmation from every proxy.
func (s *fixture) waitForRelease(ctx context.Context, a netip.Addr) error {
	return s.poll(ctx, a.String()+" to be free", func(ctx context.Context) error {
		address := &v1alpha1.Address{}
		err := s.Hub.API.Get(ctx, client.ObjectKey{Name: a.String()}, address)
		switch {
		case apierrors.IsNotFound(err):
			return nil
		case err == nil:
			return fmt.Errorf("the Address still exists in phase %s", address.Spec.Phase)
		}
		return err
	})
}

// checkServiceLifecycle creates, checks and deletes a Service, which exercises the agent, the
// manager and the proxies together.
func (s *fixture) checkServiceLifecycle(ctx context.Context) error {
	name, err := s.createService(ctx)
	if err != nil {
		return err
	}
	a, err := s.waitForService(ctx, name)
	if err != nil {
		return err
	}
	if err := s.deleteService(ctx, name); err != nil {
		return err
	}
	if err := s.waitForRelease(ctx, a); err != nil {
		return err
	}
	for _, p := range s.Proxies {
		if err := s.checkRefused(ctx, p, a); err != nil {
			return err
		}
	}
	if s.hasPortPools {
		return s.checkPortLifecycle(ctx)
	}
	return nil
}

// checkRefused returns an error unless the proxy refuses connections to the address.
func (s *fixture) checkRefused(ctx context.Context, p *fleet.Proxy, a netip.Addr) error {
	route := p.Route(a, webPort)
	if _, err := route.Request(ctx, "/"); traffic.KindOf(err) != traffic.FailureRefused {
		return fmt.Errorf("%s through %s: got %w, want connection refused", a, p.Name, orAnswered(err))
	}
	return nil
}

// checkRefusedFor checks that the proxy refuses connections to the web Service for the duration d.
func (s *fixture) checkRefusedFor(ctx context.Context, p *fleet.Proxy, d time.Duration) error {
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	for began := time.Now(); time.Since(began) < d; {
		if err := s.checkRefused(ctx, p, s.web); err != nil {
			return err
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}

var errAnswered = errors.New("a response")

func orAnswered(err error) error {
	if err == nil {
		return errAnswered
	}
	return err
}

func (s *fixture) getProxy(ctx context.Context, p *fleet.Proxy) (*v1alpha1.Proxy, error) {
	o := &v1alpha1.Proxy{}
	return o, s.Hub.API.Get(ctx, client.ObjectKey{Name: p.Name}, o)
}

// waitForNewInstance waits until the restarted proxy reports Serving. instanceID identifies the
// previous process.
func (s *fixture) waitForNewInstance(ctx context.Context, p *fleet.Proxy, instanceID string) error {
	return s.poll(ctx, "the next process of "+p.Name+" to serve", func(ctx context.Context) error {
		o, err := s.getProxy(ctx, p)
		if err == nil && (o.Status.InstanceID == instanceID || o.Status.Phase != v1alpha1.ProxyServing) {
			err = fmt.Errorf("got instance ID %q and phase %q", o.Status.InstanceID, o.Status.Phase)
		}
		return err
	})
}

// measuredRoutes returns the routes on which no traffic may be lost.
func (s *fixture) measuredRoutes(routes []traffic.Route) []traffic.Route {
	if s.pinned == nil {
		return routes
	}
	return slices.DeleteFunc(routes, func(r traffic.Route) bool { return r.Name != s.pinned.Name })
}

// measure sends traffic to the web Service while event runs.
func (s *fixture) measure(event func(context.Context) error) traffic.Report {
	s.t.Helper()
	service := traffic.Service{Name: "web", Rate: rate, Held: heldConns, Allow: s.tenant.Pods.Allow("web")}
	for _, p := range s.Proxies {
		service.Routes = append(service.Routes, p.Route(s.web, webPort))
	}
	service.Routes = s.measuredRoutes(service.Routes)
	g := traffic.NewGenerator()
	defer g.Stop()
	g.Add(s.t.Context(), service)
	reports, err := g.Measure(s.t.Context(), event)
	if len(reports) == 1 {
		s.t.Log(reports[0].String())
		for _, lost := range reports[0].Lost[:min(3, len(reports[0].Lost))] {
			s.t.Log(lost)
		}
	}
	kubetest.Must(s.t, err)
	return reports[0]
}
