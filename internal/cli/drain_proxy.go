package cli

import (
	"context"
	"fmt"
	"io"
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// ProxyDrain is the plan or the result of draining a proxy.
type ProxyDrain struct {
	Proxy   string     `json:"proxy"`
	State   DrainState `json:"state"`
	Message string     `json:"message"`
	// Addresses is the number of addresses that the proxy announces.
	Addresses int32 `json:"addresses"`
	// OpenConnections is nil until the proxy has handed over its addresses.
	OpenConnections *int64 `json:"openConnections,omitempty"`
}

// PlanProxyDrain returns the current progress of draining a proxy. The state is DrainRejected if no
// other proxy could take over, unless force is true.
func PlanProxyDrain(o *Objects, name string, force bool) (*ProxyDrain, error) {
	i := slices.IndexFunc(o.Proxies, func(p *v1alpha1.Proxy) bool { return p.Name == name })
	if i < 0 {
		return nil, fmt.Errorf("there is no Proxy %s, or no permission to read it; list proxies with kubectl get proxies", name)
	}
	p := o.Proxies[i]
	a := p.Status.Announcement
	if a == nil {
		return nil, fmt.Errorf("proxy %s announces no addresses because it runs with --announce=false or has never started; route traffic away from its host instead", name)
	}
	d := &ProxyDrain{Proxy: name, State: DrainDraining, Addresses: a.Addresses, OpenConnections: a.OpenConnections}
	switch {
	case !force && !slices.ContainsFunc(o.Proxies, func(other *v1alpha1.Proxy) bool { return canTakeOver(o, p, other) }):
		d.State, d.Message = DrainRejected, fmt.Sprintf("no other proxy in pool %s is ready to take over; check them with fairlead status, or use --force", p.Spec.Pool)
	case !proxyView(o, p).Live:
		d.Message = "the proxy is unreachable, so its progress is unknown"
	case a.OpenConnections == nil && a.Addresses == 0:
		d.Message = "counting the open connections"
	case a.OpenConnections == nil:
		d.Message = "handing over " + countAddresses(a.Addresses)
	case *a.OpenConnections > 0:
		d.Message = "the addresses have moved; waiting for " + count(int(*a.OpenConnections), "open connection")
	default:
		d.State, d.Message = DrainDrained, "the proxy announces no addresses and has no open connections"
	}
	return d, nil
}

func canTakeOver(o *Objects, p, other *v1alpha1.Proxy) bool {
	state, _, _ := proxyState(o, proxyView(o, other))
	a := other.Status.Announcement
	if other == p || other.Spec.Pool != p.Spec.Pool || other.Spec.Draining || state != OK || a == nil {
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

func countAddresses(n int32) string {
	if n == 1 {
		return "1 address"
	}
	return fmt.Sprintf("%d addresses", n)
}

// DrainProxy sets or clears spec.draining of a Proxy.
func (h *Hub) DrainProxy(ctx context.Context, name string, draining bool) error {
	p := &v1alpha1.Proxy{}
	p.Name = name
	return h.client.Patch(ctx, p, client.RawPatch(types.MergePatchType, fmt.Appendf(nil, `{"spec":{"draining":%t}}`, draining)))
}

// WriteText prints the plan or result of a drain.
func (d *ProxyDrain) WriteText(w io.Writer) error {
	p := &printer{w: w}
	switch d.State {
	case DrainPlanned:
		p.line("Proxy %s announces %s. Dry run: nothing was changed.", d.Proxy, countAddresses(d.Addresses))
	case DrainRejected:
		p.line("✗ Rejected: %s.", d.Message)
	case DrainUndone:
		p.line("✓ Drain canceled. Proxy %s takes its addresses back.", d.Proxy)
	case DrainDrained:
		p.line("✓ Drained: %s. After the maintenance, run this command with --undo.", d.Message)
	default:
		p.line("… Not drained yet: %s.", d.Message)
	}
	return p.err
}
