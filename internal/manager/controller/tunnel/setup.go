package tunnel

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"reflect"
	"slices"
	"strconv"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/kube/setup"
	"fairlead.dev/fairlead/internal/manager/proxytracker"
	"fairlead.dev/fairlead/internal/model/ipam"
	"fairlead.dev/fairlead/internal/model/tenancy"
	"fairlead.dev/fairlead/internal/model/tunneladdr"
	"github.com/prometheus/client_golang/prometheus"
	coordinationv1 "k8s.io/api/coordination/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/event"
	"sigs.k8s.io/controller-runtime/pkg/predicate"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

// Name identifies the controller in logs, metrics and the manager's Options.Controllers.
const Name = "tunnel"

// byTunnel indexes the Tenants that have or want a tunnel.
const byTunnel = "fairlead.dev/tunnel"

// ParseAliasRange parses the flag --tunnel-alias-range. An empty value selects the default.
func ParseAliasRange(text string) (netip.Prefix, error) {
	p, err := netip.ParsePrefix(cmp.Or(text, tunneladdr.DefaultAliasRange))
	isReserved := func(cidr string) bool { return p.Overlaps(netip.MustParsePrefix(cidr)) }
	if err != nil || !p.Addr().Is4() || p.Bits() >= tunneladdr.BlockBits ||
		slices.ContainsFunc([]string{"0.0.0.0/8", "127.0.0.0/8", "169.254.0.0/16", "224.0.0.0/4"}, isReserved) {
		return netip.Prefix{}, fmt.Errorf("--tunnel-alias-range must be a unicast IPv4 CIDR of size /15 or larger, not %q", text)
	}
	return p.Masked(), nil
}

// Controllers holds the settings of the controllers for Tenants and proxy pools.
type Controllers struct {
	AliasRange netip.Prefix
	Tracker    *proxytracker.Tracker
	// NATOf returns the public addresses of an AddressPool.
	NATOf   func(pool string) ipam.NAT
	Metrics prometheus.Registerer
}

// SetupWithManager adds the controllers and their watches to m.
func (c Controllers) SetupWithManager(m *setup.Manager) error {
	err := m.GetFieldIndexer().IndexField(context.Background(), &v1alpha1.Tenant{}, byTunnel, func(o client.Object) []string {
		return []string{strconv.FormatBool(hasTunnel(o))}
	})
	if err != nil {
		return fmt.Errorf("indexing Tenants: %w", err)
	}
	return errors.Join(c.setupTenants(m), c.setupPools(m))
}

// NewMetric returns the gauge that mirrors TunnelConnected.
func NewMetric() *prometheus.GaugeVec {
	return prometheus.NewGaugeVec(prometheus.GaugeOpts{
		Name: "fairlead_tenant_tunnel_connected",
		Help: "1 if the Tenant's condition TunnelConnected is true, and otherwise 0. Absent if it is suspended or has no tunnel.",
	}, []string{"tenant"})
}

// hasTunnel reports whether a Tenant wants a tunnel, or still has one in its status that must be removed.
func hasTunnel(o client.Object) bool {
	t := o.(*v1alpha1.Tenant)
	return t.Spec.Tunnel || t.Status.Tunnel != nil || connectedCondition(t) != nil
}

// setupTenants adds the controller for the tenants' ends of the tunnels. It writes a Tenant's block of aliases
// and its connectors' public keys to status.tunnel, where the proxies read them. The agent publishes those keys
// in its Lease. The controller also sets the condition TunnelConnected from the proxies' reports.
func (c Controllers) setupTenants(m *setup.Manager) error {
	r := &tenantReconciler{
		Controllers: c,
		client:      m.Client,
		reader:      m.GetAPIReader(),
		events:      setup.Recorder[*v1alpha1.Tenant](m, "Connect"),
		states:      map[string]*tenantState{},
		connected:   NewMetric(),
	}
	c.Metrics.MustRegister(r.connected)
	c.Tracker.Subscribe(r.proxiesChanged)

	all := func(context.Context, client.Object) []reconcile.Request {
		r.enqueueAll()
		return nil
	}
	owner := func(_ context.Context, o client.Object) []reconcile.Request {
		r.enqueueNamespace(o.GetNamespace())
		return nil
	}
	return m.AddController(Name, r, 1,
		m.Kind(&v1alpha1.Tenant{}, nil, predicate.NewPredicateFuncs(hasTunnel)),
		m.Kind(&coordinationv1.Lease{}, owner, setup.Named(v1alpha1.AgentLease)),
		m.Kind(&clusterv1.LoadBalancer{}, owner, setup.ContentChanged),
		m.Kind(&v1alpha1.Route{}, owner, setup.ContentChanged),
		m.Kind(&v1alpha1.LoadBalancerClass{}, all),
		// This delivers the requests in r.queue, and delays the worker until the manager has loaded its state.
		m.Barrier(&r.queue, nil),
	)
}

// setupPools adds the controller for the proxies' ends of the tunnels. It writes the proxies' keys and endpoints
// to each class's status.tunnel, which tells connectors where to connect. It also maintains the entries: the
// LoadBalancers through which connectors reach the proxies of a pool.
func (c Controllers) setupPools(m *setup.Manager) error {
	r := &poolReconciler{Controllers: c, client: m.Client, reader: m.GetAPIReader()}

	// One request covers all pools, because the proxies' addresses are unique in the hub.
	all := func(context.Context, client.Object) []reconcile.Request {
		return []reconcile.Request{setup.Request("", "pools")}
	}
	isEntry := predicate.NewPredicateFuncs(func(o client.Object) bool { return tenancy.IsTunnelEntry(o) })
	peerChanged := predicate.Funcs{UpdateFunc: func(e event.UpdateEvent) bool {
		before, after := e.ObjectOld.(*v1alpha1.Proxy), e.ObjectNew.(*v1alpha1.Proxy)
		return !reflect.DeepEqual(hostOf(before), hostOf(after))
	}}
	return m.AddController(Name+"-pools", r, 1,
		m.Kind(&v1alpha1.Tenant{}, all, setup.ContentChanged),
		m.Kind(&v1alpha1.LoadBalancerClass{}, all),
		m.Kind(&v1alpha1.AddressPool{}, all, predicate.Funcs{UpdateFunc: addressPoolChanged}),
		m.Kind(&v1alpha1.Proxy{}, all, peerChanged),
		m.Kind(&clusterv1.LoadBalancer{}, all, isEntry),
		m.Kind(&v1alpha1.TargetGroup{}, all, isEntry, setup.ContentChanged),
		// This only delays the worker until the manager has loaded its state.
		m.Barrier(&kube.Queue{}, nil),
	)
}

// addressPoolChanged reports whether an update of an AddressPool may change the public addresses at which
// connectors reach the proxies. It also accepts the status update after a change, because NATOf may lag until then.
func addressPoolChanged(e event.UpdateEvent) bool {
	before, after := e.ObjectOld.(*v1alpha1.AddressPool), e.ObjectNew.(*v1alpha1.AddressPool)
	return setup.ContentChanged.Update(e) || before.Status.ObservedGeneration != after.Status.ObservedGeneration
}
