//go:build long

package upgrade

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/test/framework/fleet"
	"fairlead.dev/fairlead/test/framework/traffic"
	v1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// portPool describes an AddressPool that allocates individual ports, and a class with the same
// name.
type portPool struct {
	name string
	// stablePort belongs to the Service under continuous traffic, and churnPort to short-lived
	// Services.
	stablePort, churnPort uint16
}

var (
	byPort = portPool{"by-port", webPort, webPort + 1}
	hosts  = portPool{"hosts", 20001, 20002}
	pools  = []portPool{byPort, hosts}
)

const (
	// poolRate and poolHeld are the requests per second and long-lived connections for each pool.
	poolRate = 50
	poolHeld = 50
)

func (s *fixture) createPools(ctx context.Context) error {
	for _, text := range []string{
		fmt.Sprintf(`{"kind": "AddressPool", "metadata": {"name": %q}, "spec": {"granularity": "Port", "ranges": ["%s/32"]}}`, byPort.name, s.sharedAddress()),
		fmt.Sprintf(`{"kind": "AddressPool", "metadata": {"name": %q}, "spec": {"proxyHosts": {"pool": %q, "ports": "%d-%d"}}}`, hosts.name, fleet.ProxyPool, hosts.stablePort, hosts.churnPort),
		classOf(byPort), classOf(hosts),
	} {
		u := &unstructured.Unstructured{}
		if err := u.UnmarshalJSON([]byte(`{"apiVersion": "fairlead.dev/v1alpha1", ` + text[1:])); err != nil {
			return err
		}
		if err := s.Hub.Apply(ctx, u); err != nil {
			return err
		}
	}
	return nil
}

// sharedAddress returns the address that Services in the pool "by-port" share, each on its own
// port.
func (s *fixture) sharedAddress() netip.Addr {
	a := s.Network.PoolRange().Addr().As4()
	a[3] = 210
	return netip.AddrFrom4(a)
}

// withPools creates temporary AddressPools that allocate individual ports. It then calls do while
// it checks the traffic to Services in those pools.
func (s *fixture) withPools(ctx context.Context, do func(context.Context) error) error {
	if err := s.createPools(ctx); err != nil {
		return err
	}
	g := traffic.NewGenerator()
	defer g.Stop()
	for _, p := range pools {
		name := "web-" + p.name
		if err := s.tenant.Apply(ctx, serviceOf(name, p.name, p.stablePort)); err != nil {
			return err
		}
		routes, err := s.waitForPortService(ctx, p, name, p.stablePort)
		if err != nil {
			return err
		}
		g.Add(ctx, traffic.Service{Name: name, Rate: poolRate, Held: poolHeld, Allow: s.tenant.Pods.Allow("web"), Routes: s.measuredRoutes(routes)})
	}
	s.hasPortPools = true
	reports, err := g.Measure(ctx, do)
	s.hasPortPools = false
	s.inconclusive = ""
	for _, r := range reports {
		s.t.Log(r.String())
		s.inconclusive = cmp.Or(s.inconclusive, r.CheckRate())
		if problem := r.CheckFailures(); problem != "" {
			err = errors.Join(err, errors.New(problem))
		}
	}
	if err != nil {
		return err
	}
	g.Stop()
	return s.deletePools(ctx)
}

func classOf(p portPool) string {
	return fmt.Sprintf(`{"kind": "LoadBalancerClass", "metadata": {"name": %q}, "spec": {"proxy": {"pool": %q}, "addressPools": [%q]}}`, p.name, fleet.ProxyPool, p.name)
}

func (s *fixture) deletePools(ctx context.Context) error {
	for _, p := range pools {
		if err := s.deleteService(ctx, "web-"+p.name); err != nil {
			return err
		}
	}
	if err := s.waitForPortRelease(ctx, ""); err != nil {
		return err
	}
	for _, p := range pools {
		for _, o := range []client.Object{
			&v1alpha1.LoadBalancerClass{ObjectMeta: metav1.ObjectMeta{Name: p.name}}, &v1alpha1.AddressPool{ObjectMeta: metav1.ObjectMeta{Name: p.name}},
		} {
			err := s.poll(ctx, fmt.Sprintf("%T %s to be unused", o, p.name), func(ctx context.Context) error { return s.Hub.API.Delete(ctx, o) })
			if err != nil {
				return err
			}
			err = s.poll(ctx, fmt.Sprintf("%T %s to be deleted", o, p.name), func(ctx context.Context) error {
				err := s.Hub.API.Get(ctx, client.ObjectKeyFromObject(o), o)
				if apierrors.IsNotFound(err) {
					return nil
				}
				return errors.Join(err, errors.New("the object still exists"))
			})
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// waitForPortRelease waits until the Address objects that allocate the given TCP port are deleted.
// An empty port matches all ports.
func (s *fixture) waitForPortRelease(ctx context.Context, port string) error {
	return s.poll(ctx, "per-port Addresses to be deleted", func(ctx context.Context) error {
		list := &v1alpha1.AddressList{}
		if err := s.Hub.API.List(ctx, list); err != nil {
			return err
		}
		for _, a := range list.Items {
			if strings.Contains(a.Name, ".tcp.") && strings.HasSuffix(a.Name, port) {
				return fmt.Errorf("%s is %s", a.Name, a.Spec.Phase)
			}
		}
		return nil
	})
}

// waitForPortService waits until a Service in pool p responds through each proxy, and returns the
// routes to it.
func (s *fixture) waitForPortService(ctx context.Context, p portPool, name string, port uint16) (routes []traffic.Route, err error) {
	want := []string{}
	for _, proxy := range s.Proxies {
		route := proxy.HostRoute(port)
		if p == byPort {
			route, want = proxy.Route(s.sharedAddress(), port), []string{s.sharedAddress().String()}
		} else {
			want = append(want, route.Address.Addr().String())
		}
		routes = append(routes, route)
	}
	err = s.poll(ctx, "the addresses of "+name, func(ctx context.Context) error {
		o := &v1.Service{}
		if err := s.tenant.API.Get(ctx, client.ObjectKey{Namespace: namespace, Name: name}, o); err != nil {
			return err
		}
		got := []string{}
		for _, i := range o.Status.LoadBalancer.Ingress {
			got = append(got, i.IP)
		}
		if slices.Sort(got); !slices.Equal(got, want) {
			return fmt.Errorf("got addresses %v, want %v", got, want)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return routes, s.poll(ctx, name+" to respond through each proxy", func(ctx context.Context) error {
		for _, route := range routes {
			if _, err := route.Request(ctx, "/"); err != nil {
				return fmt.Errorf("%s: %w", route.Name, err)
			}
		}
		return nil
	})
}

// checkPortLifecycle creates, checks and deletes a Service in each AddressPool that allocates
// individual ports.
func (s *fixture) checkPortLifecycle(ctx context.Context) error {
	for _, p := range pools {
		s.services++
		name := fmt.Sprintf("more-%d", s.services)
		if err := s.tenant.Apply(ctx, serviceOf(name, p.name, p.churnPort)); err != nil {
			return err
		}
		routes, err := s.waitForPortService(ctx, p, name, p.churnPort)
		if err != nil {
			return err
		}
		if err := s.deleteService(ctx, name); err != nil {
			return err
		}
		if err := s.waitForPortRelease(ctx, fmt.Sprintf(".%d", p.churnPort)); err != nil {
			return err
		}
		for _, route := range routes {
			if _, err := route.Request(ctx, "/"); traffic.KindOf(err) != traffic.FailureRefused {
				return fmt.Errorf("%s through %s: got %w, want connection refused", route.Address, route.Name, orAnswered(err))
			}
		}
	}
	return nil
}
