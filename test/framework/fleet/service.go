package fleet

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"time"

	"fairlead.dev/fairlead/test/framework/poll"
	"fairlead.dev/fairlead/test/framework/traffic"
	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// WebPort is the port of the Service in examples/web.yaml.
const WebPort = 8080

// WebService returns a Service for the Pods in examples/web.yaml. An empty class selects the
// Tenant's default.
func WebService(name, class string) *v1.Service {
	s := &v1.Service{
		ObjectMeta: metav1.ObjectMeta{Namespace: v1.NamespaceDefault, Name: name},
		Spec: v1.ServiceSpec{
			Type: v1.ServiceTypeLoadBalancer, Selector: map[string]string{"app": "web"},
			Ports: []v1.ServicePort{{Name: "http", Port: WebPort, TargetPort: intstr.FromInt32(8080)}},
		},
	}
	if class != "" {
		class = "fairlead.dev/" + class
		s.Spec.LoadBalancerClass = &class
	}
	return s
}

// ApplyExample applies a manifest from the examples directory to a cluster.
func (f *Fleet) ApplyExample(ctx context.Context, c *Cluster, file string) error {
	objects, err := f.Network.Example(file)
	if err != nil {
		return err
	}
	return c.Apply(ctx, objects...)
}

// Routes returns one route to the address through each proxy.
func (f *Fleet) Routes(address netip.Addr, port uint16) (routes []traffic.Route) {
	for _, p := range f.Proxies {
		routes = append(routes, p.Route(address, port))
	}
	return routes
}

// Service gets a Service in the default namespace.
func (t *Tenant) Service(ctx context.Context, name string) (*v1.Service, error) {
	s := &v1.Service{}
	return s, t.API.Get(ctx, client.ObjectKey{Namespace: v1.NamespaceDefault, Name: name}, s)
}

// WaitForService waits until a Service has an address per IP family and all its node ports respond.
// The address can be published before kube-proxy has opened the node ports.
func (f *Fleet) WaitForService(ctx context.Context, t *Tenant, name string) (s *v1.Service, err error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	err = poll.Until(ctx, 20*time.Millisecond, "Service "+name+" in "+t.Name(), func(ctx context.Context) (err error) {
		if s, err = t.Service(ctx, name); err != nil {
			return err
		}
		if len(s.Status.LoadBalancer.Ingress) < len(s.Spec.IPFamilies) {
			return fmt.Errorf("the Service does not have an address for each IP family yet; conditions: %v", s.Status.Conditions)
		}
		if s.Spec.ExternalTrafficPolicy == v1.ServiceExternalTrafficPolicyLocal {
			return nil // With externalTrafficPolicy Local, node ports do not respond on nodes without a Pod.
		}
		for _, node := range t.Nodes() {
			for _, port := range s.Spec.Ports {
				if _, err := t.Request(ctx, f.Proxies[0].NodeRoute(node, uint16(port.NodePort)), port.Protocol, s.Spec.Selector["app"]); err != nil {
					return err
				}
			}
		}
		return nil
	})
	return s, err
}

// Request sends one HTTP request or UDP datagram. The response must come from a Pod of this tenant
// with the given app label.
func (t *Tenant) Request(ctx context.Context, route traffic.Route, protocol v1.Protocol, app string) (traffic.Response, error) {
	send, start := route.Request, time.Now()
	if protocol == v1.ProtocolUDP {
		flow, err := route.OpenFlow(ctx)
		if err != nil {
			return traffic.Response{}, err
		}
		defer flow.Close()
		send = flow.Request
	}
	response, err := send(ctx, "/")
	if err != nil {
		return response, fmt.Errorf("%s request to %s through %s: %w", protocol, route.Address, route.Name, err)
	}
	if problem := t.Pods.Allow(app)(response.Identity, start); problem != "" {
		return response, errors.New(problem)
	}
	return response, nil
}
