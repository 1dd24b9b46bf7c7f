// Package foo implements provider.Provider for the Foo cloud.
package foo

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/examples/foo-provider/api"
	"fairlead.dev/fairlead/examples/foo-provider/balancer"
	"fairlead.dev/fairlead/sdk/provider"
)

// Settle is how long the Foo cloud may send new connections to a target after reporting it as
// draining.
const Settle = time.Second

// Options returns the options for the FooLoadBalancer controller.
func Options(cloud *balancer.Cloud) provider.Options {
	return provider.Options{Kind: &api.FooLoadBalancer{}, Provider: &Provider{cloud}, Settle: Settle}
}

// Provider manages load balancers in the Foo cloud.
type Provider struct{ Cloud *balancer.Cloud }

// Describe reads a load balancer.
func (p *Provider) Describe(_ context.Context, ref provider.Ref) (provider.State, error) {
	info, err := p.Cloud.Get(ref.ID, ref.Owner)
	return stateOf(info), translate(err)
}

// Ensure creates or updates a load balancer.
func (p *Provider) Ensure(_ context.Context, w provider.Desired) (provider.State, error) {
	spec := balancer.Spec{}
	if o, ok := w.Object.(*api.FooLoadBalancer); ok {
		spec.MaxConnections = o.Spec.MaxConnections
	}
	// If the host is a DNS name, the cloud allocates the address.
	if a, err := netip.ParseAddr(w.Endpoint.Host); err == nil {
		spec.Address = a
	}
	for _, x := range w.Ports {
		spec.Ports = append(spec.Ports, balancer.Port{Port: uint16(x.Port), Target: uint16(x.TargetPort)})
	}
	info, err := p.Cloud.Ensure(w.ID, w.Owner, spec)
	return stateOf(info), translate(err)
}

// SetTargets replaces the targets of a load balancer.
func (p *Provider) SetTargets(_ context.Context, ref provider.Ref, targets []provider.Target) error {
	var all []balancer.Target
	for _, m := range targets {
		all = append(all, balancer.Target{Address: m.Address, Draining: m.Draining})
	}
	return translate(p.Cloud.SetTargets(ref.ID, all))
}

// Delete deletes a load balancer. It returns provider.ErrNotFound if the load balancer is already
// gone.
func (p *Provider) Delete(_ context.Context, ref provider.Ref) error {
	return translate(p.Cloud.Delete(ref.ID, ref.Owner))
}

// translate converts cloud errors to the errors of package provider.
func translate(err error) error {
	if errors.Is(err, balancer.ErrNotFound) {
		return fmt.Errorf("foo: %w", provider.ErrNotFound)
	}
	if errors.Is(err, balancer.ErrRejected) {
		return provider.Terminal("foo: %w", err)
	}
	return err
}

func stateOf(i balancer.Info) provider.State {
	s := provider.State{ID: i.ID}
	if len(i.Spec.Ports) > 0 {
		first := slices.MinFunc(i.Spec.Ports, func(a, b balancer.Port) int { return int(a.Port) - int(b.Port) })
		s.Endpoint = clusterv1.Endpoint{Host: i.Spec.Address.String(), Port: int32(first.Port)}
	}
	for _, m := range i.Targets {
		phase := provider.TargetAdding
		switch {
		case !m.Applied:
		case m.Draining:
			phase = provider.TargetDraining
		case m.Healthy:
			phase = provider.TargetActive
		default:
			phase = provider.TargetUnhealthy
		}
		s.Targets = append(s.Targets, provider.TargetState{Address: m.Address, Health: phase, Connections: &m.Connections})
	}
	return s
}
