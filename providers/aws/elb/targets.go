package elb

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"fairlead.dev/fairlead/sdk/provider"
)

// pool is a set of registered targets: a target group, or a whole Classic Load Balancer.
type pool struct {
	// instances is true if target IDs are EC2 instance IDs instead of IP addresses.
	instances bool
	targets   []registration
	register  func(ctx context.Context, id string) error
}

// registration is a target in a pool.
type registration struct {
	id         string
	health     provider.TargetHealth
	deregister func(context.Context) error
	// description is AWS's explanation of health. It may be empty.
	description string
}

// readTargets returns the registered targets of each pool (a target group or a Classic Load Balancer), and the IP
// addresses of those that are EC2 instances, by instance ID. It fails if the provider cannot use the listeners of
// an adopted load balancer, so that its existing targets are neither removed nor reported as gone.
func (r *request) readTargets(ctx context.Context) ([]pool, map[string]string, error) {
	if r.adopted && r.Desired != nil {
		if _, err := r.service.listenerChanges(); err != nil {
			return nil, nil, err
		}
	}
	pools, err := r.service.pools(ctx)
	if err != nil {
		return nil, nil, err
	}
	ids := map[string]bool{}
	for _, p := range pools {
		for _, t := range p.targets {
			if p.instances {
				ids[t.id] = true
			}
		}
	}
	addresses, err := r.instances(ctx, "instance-id", slices.Sorted(maps.Keys(ids)))
	return pools, addresses, err
}

// address returns the target's IP address. A terminated instance has none, and is reported by ID so
// that the controller removes it.
func (t registration) address(instances map[string]string) string {
	return cmp.Or(instances[t.id], t.id)
}

// targetStates returns one state for each target address, although AWS tracks a target separately in the target
// group (pool) of each port. A target is active only if it is healthy in all pools, and draining only if it
// receives new connections in none. instances maps EC2 instance IDs to addresses.
func targetStates(pools []pool, instances map[string]string) []provider.TargetState {
	serving := map[string][]provider.TargetHealth{}
	causes := map[string]string{}
	for _, p := range pools {
		for _, t := range p.targets {
			all := serving[t.address(instances)]
			if t.health != provider.TargetDraining {
				all = append(all, t.health)
			}
			serving[t.address(instances)] = all

			if t.health == provider.TargetUnhealthy {
				// AWS lists the pools in no fixed order. Taking the maximum keeps the status stable.
				causes[t.address(instances)] = max(causes[t.address(instances)], t.description)
			}
		}
	}
	var out []provider.TargetState
	for _, address := range slices.Sorted(maps.Keys(serving)) {
		s := provider.TargetState{Address: address, Health: provider.TargetActive}
		switch all := serving[address]; {
		case len(all) == 0:
			s.Health = provider.TargetDraining
		case len(all) < len(pools):
			s.Health, s.Partial = provider.TargetAdding, true
		case slices.Contains(all, provider.TargetUnhealthy):
			s.Health, s.Message = provider.TargetUnhealthy, causes[address]
		case slices.Contains(all, provider.TargetAdding):
			s.Health = provider.TargetAdding
		}
		out = append(out, s)
	}
	return out
}

// SetTargets implements provider.Provider. It deregisters draining targets, which AWS then drains.
// It changes each target in a separate call, so that an invalid one does not block the others, and
// returns the first error. Weights are ignored.
func (p *Provider) SetTargets(ctx context.Context, ref provider.Ref, targets []provider.Target) (err error) {
	defer explain(&err)
	r, err := p.newRequest(ctx, ref)
	if err != nil {
		return err
	}
	if err := r.find(ctx); err != nil {
		return err
	}
	pools, instances, err := r.readTargets(ctx)
	if err != nil {
		return err
	}
	want := map[string]bool{}
	for _, t := range targets {
		if !t.Draining {
			want[t.Address] = true
		}
	}
	missing := make([]map[string]bool, len(pools))
	for i, pool := range pools {
		missing[i] = maps.Clone(want)
		for _, t := range pool.targets {
			switch address := t.address(instances); {
			case t.health == provider.TargetDraining:
			case want[address]:
				delete(missing[i], address)
			default:
				err = cmp.Or(err, t.deregister(ctx))
			}
		}
	}
	for i, pool := range pools {
		err = cmp.Or(err, r.register(ctx, pool, slices.Sorted(maps.Keys(missing[i]))))
	}
	return err
}

// register adds the targets with the given IP addresses to p. If p takes EC2 instances, it looks up their IDs
// first. It continues after a target fails, and returns the first error.
func (r *request) register(ctx context.Context, p pool, addresses []string) (err error) {
	ids := map[string]string{}
	if p.instances {
		found, err := r.instances(ctx, "private-ip-address", addresses)
		if err != nil {
			return err
		}
		for id, address := range found {
			ids[address] = id
		}
	}
	for _, address := range addresses {
		if p.instances && ids[address] == "" {
			err = cmp.Or(err, fmt.Errorf("target %s is not the primary private address of an EC2 instance in %s; use an AWSNetworkLoadBalancer with spec.targetType ip", address, r.lb.vpc))
			continue
		}
		err = cmp.Or(err, p.register(ctx, cmp.Or(ids[address], address)))
	}
	return err
}
