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
type granted struct {
	name string
	// stablePort belongs to the Service under continuous traffic, and churnPort to short-lived
	// Services.
	stays, comes uint16
}

var (
	byPort = granted{"by-port", webPort, webPort + 1}
	hosts  = granted{"hosts", 20001, 20002}
	pools  = []granted{byPort, hosts}
)

const (
	// poolRate and poolHeld are the requests per second and long-lived connections for each pool.
	poolRate = 50
	poolHeld = 50
)

func (s *site) makePools(ctx context.Context) error {
	for _, text := range []string{
		fmt.Sprintf(`{"kind": "AddressPool", "metadata": {"name": %q}, "spec": {"granularity": "Port", "ranges": ["%s/32"]}}`, byPort.name, s.shared()),
		fmt.Sprintf(`{"kind": "AddressPool", "metadata": {"name": %q}, "spec": {"proxyHosts": {"pool": %q, "ports": "%d-%d"}}}`, hosts.name, fleet.ProxyPool, hosts.stays, hosts.comes),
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

// sharedAddress returns the only address of the by-port pool.
func (s *site) shared() netip.Addr {
	a := s.Network.Served().Addr().As4()
	a[3] = 210
	return netip.AddrFrom4(a)
}

// withPools creates the port pools, checks traffic to one Service in each while do runs, and
// deletes them.
func (s *site) withPools(ctx context.Context, do func(context.Context) error) error {
	if err := s.makePools(ctx); err != nil {
		return err
	}
	g := traffic.NewGenerator()
	defer g.Stop()
	for _, p := range pools {
		name := "web-" + p.name
		if err := s.tenant.Apply(ctx, serviceOf(name, p.name, p.stays)); err != nil {
			return err
		}
		ways, err := s.answers(ctx, p, name, p.stays)
		if err != nil {
			return err
		}
		g.Add(ctx, traffic.Service{Name: name, Rate: poolRate, Held: poolHeld, Allow: s.tenant.Pods.Allow("web"), Ways: ways})
	}
	s.open = true
	reports, err := g.Around(ctx, do)
	s.open = false
	s.busy = ""
	for _, r := range reports {
		s.t.Log(r.String())
		s.busy = cmp.Or(s.busy, r.Busy())
		if why := r.Wrong(); why != "" {
			err = errors.Join(err, errors.New(why))
		}
	}
	if err != nil {
		return err
	}
	g.Stop()
	return s.withoutPools(ctx)
}

func classOf(p granted) string {
	return fmt.Sprintf(`{"kind": "LoadBalancerClass", "metadata": {"name": %q}, "spec": {"proxy": {"pool": %q}, "addressPools": [%q]}}`, p.name, fleet.ProxyPool, p.name)
}

// deletePools deletes the port pools with their Services and classes.
func (s *site) withoutPools(ctx context.Context) error {
	for _, p := range pools {
		if err := s.remove(ctx, "web-"+p.name); err != nil {
			return err
		}
	}
	if err := s.noPorts(ctx, ""); err != nil {
		return err
	}
	for _, p := range pools {
		for _, o := range []client.Object{
			&v1alpha1.LoadBalancerClass{ObjectMeta: metav1.ObjectMeta{Name: p.name}}, &v1alpha1.AddressPool{ObjectMeta: metav1.ObjectMeta{Name: p.name}},
		} {
			if err := s.Hub.API.Delete(ctx, o); err != nil {
				return err
			}
			err := s.poll(ctx, fmt.Sprintf("%T %s to be deleted", o, p.name), func(ctx context.Context) error {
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

// waitForPortRelease waits until no per-port Address has a name that ends in port. An empty string
// matches all ports.
func (s *site) noPorts(ctx context.Context, port string) error {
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

// waitForPortService waits until a Service in a port pool has its addresses and responds through
// each proxy. It returns the routes to the Service.
func (s *site) answers(ctx context.Context, p granted, name string, port uint16) (ways []traffic.Way, err error) {
	want := []string{}
	for _, proxy := range s.Proxies {
		way := proxy.HostWay(port)
		if p == byPort {
			way, want = proxy.Way(s.shared(), port), []string{s.shared().String()}
		} else {
			want = append(want, way.Address.Addr().String())
		}
		ways = append(ways, way)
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
	return ways, s.poll(ctx, name+" to respond through each proxy", func(ctx context.Context) error {
		for _, way := range ways {
			if _, err := way.Ask(ctx, "/"); err != nil {
				return fmt.Errorf("%s: %w", way.Name, err)
			}
		}
		return nil
	})
}

// checkPortLifecycle creates, checks and deletes a second Service in each port pool.
func (s *site) portsWork(ctx context.Context) error {
	for _, p := range pools {
		s.services++
		name := fmt.Sprintf("more-%d", s.services)
		if err := s.tenant.Apply(ctx, serviceOf(name, p.name, p.comes)); err != nil {
			return err
		}
		ways, err := s.answers(ctx, p, name, p.comes)
		if err != nil {
			return err
		}
		if err := s.remove(ctx, name); err != nil {
			return err
		}
		if err := s.noPorts(ctx, fmt.Sprintf(".%d", p.comes)); err != nil {
			return err
		}
		for _, way := range ways {
			if _, err := way.Ask(ctx, "/"); traffic.KindOf(err) != traffic.FailureRefused {
				return fmt.Errorf("%s through %s: got %w, want connection refused", way.Address, way.Name, orAnswered(err))
			}
		}
	}
	return nil
}
