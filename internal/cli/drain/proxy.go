package drain

import (
	"context"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/cli/inspect"
	"fairlead.dev/fairlead/internal/cli/output"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/util/backoff"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const (
	// takeoverTimeout is how long a drain waits for another proxy to become ready. A proxy that has
	// just started or returned to service needs time to join its peers and to report that.
	takeoverTimeout      = 15 * time.Second
	takeoverPollInterval = 500 * time.Millisecond
)

// ProxyReader returns the current Proxies and their Leases, as inspect.Hub.ReadProxies does.
type ProxyReader func(context.Context) (*inspect.Objects, error)

// ProxyResult is the plan or the result of draining a proxy.
type ProxyResult struct {
	Proxy   string `json:"proxy"`
	State   State  `json:"state"`
	Message string `json:"message"`
	// Addresses is the number of addresses that the proxy announces.
	Addresses int32 `json:"addresses"`
	// OpenConnections is nil until the proxy has handed over its addresses.
	OpenConnections *int64 `json:"openConnections,omitempty"`
}

// PlanProxy returns the current progress of draining a proxy. The state is Rejected if no
// other proxy could take over, unless force is true.
func PlanProxy(o *inspect.Objects, name string, force bool) (*ProxyResult, error) {
	i := slices.IndexFunc(o.Proxies, func(p *v1alpha1.Proxy) bool { return p.Name == name })
	if i < 0 {
		return nil, fmt.Errorf("there is no Proxy %s, or no permission to read it; list proxies with kubectl get proxies", name)
	}
	p := o.Proxies[i]
	a := p.Status.Announcement
	if a == nil {
		return nil, fmt.Errorf("proxy %s announces no addresses because it runs with --announce=false or has never started; route traffic away from its host instead", name)
	}
	d := &ProxyResult{Proxy: name, State: Draining, Addresses: a.Addresses, OpenConnections: a.OpenConnections}
	view := inspect.ProxyView(o, p)
	switch {
	case !force && !slices.ContainsFunc(o.Proxies, func(other *v1alpha1.Proxy) bool { return canTakeOver(o, p, other) }):
		d.State, d.Message = Rejected, fmt.Sprintf("no other proxy in pool %s is ready to take over; check them with fairlead status, or use --force", p.Spec.Pool)
	case !view.Live && view.OutOfService:
		d.State, d.Message = Drained, "the proxy is out of service"
	case !view.Live:
		d.Message = diagnostic.UnreachableProxies(name)
	case p.ExternalTraffic() == v1alpha1.ExternalRequired:
		d.Message = "the external load balancers keep this proxy, because no other can replace it"
	case p.ExternalTraffic() == v1alpha1.ExternalLeaving:
		d.Message = "waiting for the external load balancers to stop sending new connections (deregistrationSeconds)"
	case p.ExternalTraffic() != v1alpha1.ExternalNone:
		d.Message = "waiting for the manager to move the external load balancers to the other proxies"
	case a.OpenConnections == nil && a.Addresses == 0:
		d.Message = "counting the open connections"
	case a.OpenConnections == nil:
		d.Message = "handing over " + output.CountAddresses(a.Addresses)
	case a.IncomingTraffic == v1alpha1.TrafficArriving:
		d.Message = "the addresses have moved, but a router or client still sends new connections to this host; " +
			"clear its ARP or neighbor cache, and remove static entries and routes"
	case *a.OpenConnections > 0:
		d.Message = "the addresses have moved; waiting for " + output.Count(int(*a.OpenConnections), "open connection")
	case a.IncomingTraffic != v1alpha1.TrafficStopped:
		d.Message = "checking that no new connections arrive"
	default:
		d.State, d.Message = Drained, "the proxy announces no addresses and has no open connections"
	}
	return d, nil
}

// WaitForTakeover waits until another proxy can take over from the named one, and returns the plan.
// The state is Rejected at once if the pool has no other proxy in service, and otherwise after
// takeoverTimeout or when ctx is done. It is also Rejected if a kernel cannot relay the open connections.
// It calls onWait once if it has to wait.
func WaitForTakeover(ctx context.Context, read ProxyReader, name string, onWait func()) (*ProxyResult, error) {
	onWait = sync.OnceFunc(onWait)

	// The time of requests does not count, because the proxies cannot report during an outage of the hub.
	for waited := time.Duration(0); ; waited += takeoverPollInterval {
		o, err := read(ctx)
		if err != nil {
			return nil, err
		}
		d, err := PlanProxy(o, name, false)
		if err != nil {
			return nil, err
		}
		if d.State != Rejected {
			d.rejectWithoutRelay(o)
			return d, nil
		}
		if !hasPeerInService(o, o.Proxy(name)) || waited >= takeoverTimeout {
			return d, nil
		}

		onWait()
		if !backoff.Sleep(ctx, takeoverPollInterval) {
			return d, nil
		}
	}
}

// rejectWithoutRelay rejects a new drain that would reset open connections. After an address moves, its new owner
// relays the packets of older connections to the drained proxy, which needs kernel support on that proxy and on its
// peers. A proxy that gets traffic only from external load balancers needs no relay.
func (d *ProxyResult) rejectWithoutRelay(o *inspect.Objects) {
	p := o.Proxy(d.Proxy)
	onlyExternal := p.ExternalTraffic() != v1alpha1.ExternalNone && d.Addresses == 0
	if p.Spec.Draining || onlyExternal {
		return
	}

	for _, other := range o.Proxies {
		takesPart := other == p || isPeerInService(o, p, other)
		if takesPart && !other.Status.KernelCanRelay() {
			d.State = Rejected
			d.Message = fmt.Sprintf("the drain would reset open connections, because the kernel of proxy %s cannot relay them; "+
				"see fairlead check for the missing modules, or use --force", other.Name)
			return
		}
	}
}

func hasPeerInService(o *inspect.Objects, p *v1alpha1.Proxy) bool {
	return slices.ContainsFunc(o.Proxies, func(other *v1alpha1.Proxy) bool { return isPeerInService(o, p, other) })
}

// isPeerInService reports whether other is in the pool of p, and is not draining, fenced or decommissioned.
func isPeerInService(o *inspect.Objects, p, other *v1alpha1.Proxy) bool {
	if other == p || other.Spec.Pool != p.Spec.Pool {
		return false
	}
	return !other.Spec.Draining && !inspect.ProxyView(o, other).OutOfService
}

// canTakeOver reports whether other could receive the traffic of p if p were drained. It must be a healthy peer that
// attracts traffic in the same way as p: from external load balancers, by BGP, or on the subnets of p. p must have an
// announcement status.
func canTakeOver(o *inspect.Objects, p, other *v1alpha1.Proxy) bool {
	state, _, _ := inspect.ProxyState(o, inspect.ProxyView(o, other))
	a := other.Status.Announcement
	if !isPeerInService(o, p, other) || state != output.OK || a == nil {
		return false
	}
	receivesExternal := other.ExternalTraffic().IsReady() && (!other.IsNodeExcluded() || p.IsNodeExcluded())
	if p.ExternalTraffic().IsReady() && !receivesExternal {
		return false
	}
	established := func(s v1alpha1.BGPSession) bool { return s.Established }
	if slices.ContainsFunc(p.Status.Announcement.BGPSessions, established) {
		return slices.ContainsFunc(a.BGPSessions, established)
	}
	return !slices.ContainsFunc(p.Status.Announcement.Subnets, func(s v1alpha1.AnnouncementSubnet) bool {
		return len(s.Announcers) > 0 && !slices.Contains(s.Announcers, other.Name)
	})
}

// SetProxyDraining sets or clears spec.draining of a Proxy. The setting then outlasts a cordon of its Node.
func SetProxyDraining(ctx context.Context, h *inspect.Hub, name string, draining bool) error {
	p := &v1alpha1.Proxy{}
	p.Name = name
	patch := fmt.Appendf(nil, `{"metadata":{"annotations":{%q:null}},"spec":{"draining":%t}}`, v1alpha1.AnnotationAutomaticDrain, draining)
	return h.Client.Patch(ctx, p, client.RawPatch(types.MergePatchType, patch))
}

// WriteText prints the plan or result of a drain.
func (d *ProxyResult) WriteText(w io.Writer) error {
	p := output.NewPrinter(w)
	switch d.State {
	case Planned:
		p.Line("Proxy %s announces %s. Dry run: nothing was changed.", d.Proxy, output.CountAddresses(d.Addresses))
	case Rejected:
		p.Line("✗ Rejected: %s.", d.Message)
	case Undone:
		p.Line("✓ Drain canceled. Proxy %s takes its addresses back.", d.Proxy)
	case Drained:
		p.Line("✓ Drained: %s. After the maintenance, run this command with --undo.", d.Message)
	default:
		p.Line("… Not drained yet: %s.", d.Message)
	}
	return p.Err()
}
