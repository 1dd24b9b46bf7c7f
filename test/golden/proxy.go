package golden

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/translate"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
)

const (
	proxyPool = "edge"
	// sharedLoadBalancer serves the Routes that name no LoadBalancer. With it, the hub has a default certificate.
	sharedLoadBalancer = "shared"
)

// Unbound is an argument for Compile that keeps the load balancers' addresses, in 192.0.2.0/24.
func Unbound(address netip.Addr) netip.Addr { return address }

// Compile returns what a proxy passes to an HTTP data plane for the objects in the file Hub, and the
// problems of the Routes that the data plane does not support. bind is as in layer7.Options.
func (c Case) Compile(t *testing.T, support lb.HTTPSupport, bind func(netip.Addr) netip.Addr) (*layer7.Config, []lb.Problem) {
	t.Helper()
	scheme := runtime.NewScheme()
	builder := runtime.NewSchemeBuilder(clusterv1.AddToScheme, v1alpha1.AddToScheme)
	if err := builder.AddToScheme(scheme); err != nil {
		t.Fatal(err)
	}

	objects := c.Objects(t, Hub, scheme)
	certificates := map[lb.CertificateID]*layer7.Certificate{}
	for _, object := range objects {
		switch o := object.(type) {
		case *v1alpha1.RouteCertificate:
			certificates[lb.CertificateID{Tenant: Tenant, Name: o.Name}] = Certificate()
		case *v1alpha1.Route:
			if o.Spec.LoadBalancer == "" {
				certificates[lb.DefaultCertificate()] = Certificate()
			}
		}
	}
	return layer7.Compile(layer7.Options{Bind: bind}, support, Build(t, objects), certificates)
}

// Build returns the model of a proxy whose hub has the objects that an agent has written. It fails the test if the
// proxy finds a problem in them.
func Build(t *testing.T, objects []runtime.Object) *lb.Config {
	t.Helper()
	hub := administratorObjects()
	for _, object := range objects {
		switch o := object.(type) {
		case *clusterv1.LoadBalancer:
			addLoadBalancer(hub, o)
		case *v1alpha1.Route:
			addRoute(hub, o)
		case *v1alpha1.TargetGroup:
			hub.TargetGroups = append(hub.TargetGroups, o)
		}
	}

	config := translate.Build(*hub, translate.Options{ProxyPool: proxyPool})
	if snapshot := config.Tenants[Tenant]; snapshot != nil && len(snapshot.Problems) > 0 {
		t.Fatalf("the proxy does not accept the agent's objects: %+v", snapshot.Problems)
	}
	return config
}

// administratorObjects returns the objects in the hub that the sources for routes do not write.
func administratorObjects() *translate.Objects {
	return &translate.Objects{
		Classes: []*v1alpha1.LoadBalancerClass{{
			ObjectMeta: metav1.ObjectMeta{Name: Class},
			Spec: v1alpha1.LoadBalancerClassSpec{
				Proxy:        &v1alpha1.ClassProxy{Pool: proxyPool},
				AddressPools: []string{"public"},
				Ingress:      &v1alpha1.ClassIngress{SharedLoadBalancer: sharedLoadBalancer},
			},
		}},
		Tenants: []*v1alpha1.Tenant{{
			ObjectMeta: metav1.ObjectMeta{Name: Tenant},
			Spec:       v1alpha1.TenantSpec{TargetCIDRs: []string{"10.0.0.0/8"}, Hostnames: []string{"*.example.com"}},
		}},
		TargetGroups: []*v1alpha1.TargetGroup{{
			ObjectMeta: metav1.ObjectMeta{
				Namespace: Tenant,
				Name:      "nodes-0",
				Labels:    map[string]string{v1alpha1.LabelTargets: v1alpha1.TargetsNodes},
			},
			Spec: v1alpha1.TargetGroupSpec{Targets: []v1alpha1.Target{{Name: "node-1", UID: "node-1", Addresses: []string{"10.0.0.1"}}}},
		}},
	}
}

// addLoadBalancer also allocates the next address to it.
func addLoadBalancer(hub *translate.Objects, l *clusterv1.LoadBalancer) {
	holder := v1alpha1.Holder{Namespace: l.Namespace, Name: l.Name}
	for _, port := range l.Spec.Ports {
		holder.Ports = append(holder.Ports, fmt.Sprintf("%s/%d", port.Protocol, port.Port))
	}
	address := fmt.Sprintf("192.0.2.%d", len(hub.Addresses)+1)
	hub.LoadBalancers = append(hub.LoadBalancers, l)
	hub.Addresses = append(hub.Addresses, &v1alpha1.Address{
		ObjectMeta: metav1.ObjectMeta{Name: address},
		Spec: v1alpha1.AddressSpec{
			Address:   address,
			Pool:      "public",
			ProxyPool: proxyPool,
			Phase:     v1alpha1.AddressAllocated,
			Holders:   []v1alpha1.Holder{holder},
		},
	})
}

func isShared(l *clusterv1.LoadBalancer) bool { return l.Name == sharedLoadBalancer }

// addRoute also adds the shared LoadBalancer for the first Route that needs it.
func addRoute(hub *translate.Objects, r *v1alpha1.Route) {
	hub.Routes = append(hub.Routes, r)
	if r.Spec.LoadBalancer != "" || slices.ContainsFunc(hub.LoadBalancers, isShared) {
		return
	}
	addLoadBalancer(hub, &clusterv1.LoadBalancer{
		ObjectMeta: metav1.ObjectMeta{Namespace: v1alpha1.SystemNamespace, Name: sharedLoadBalancer},
		Spec: clusterv1.LoadBalancerSpec{ClassName: Class, Ports: []clusterv1.Port{
			{Name: "http", Protocol: clusterv1.ProtocolTCP, Port: 80, Mode: clusterv1.ModeHTTP},
			{Name: "https", Protocol: clusterv1.ProtocolTCP, Port: 443, Mode: clusterv1.ModeHTTPS},
		}},
	})
}

// Certificate returns a new value for the pair $(certificate) and $(privateKey).
func Certificate() *layer7.Certificate {
	c := &layer7.Certificate{ChainPEM: []byte(expandKeys("$(certificate)")), KeyPEM: []byte(expandKeys("$(privateKey)"))}
	c.Parsed = must(lb.ParseCertificate(c.ChainPEM, c.KeyPEM))
	return c
}

// Comments returns a comment line for each problem, in a syntax that YAML and nginx share.
func Comments(problems []lb.Problem) []byte {
	var text strings.Builder
	for _, p := range problems {
		fmt.Fprintf(&text, "# %s %s is %s: %s\n", p.Object.Kind, p.Object.Name, p.Reason, p.Message)
	}
	return []byte(text.String())
}
