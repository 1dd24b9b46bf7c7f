package providertest

import (
	"context"
	"sync"

	"fairlead.dev/fairlead/sdk/provider"
)

// fault runs before a Provider method. If it returns an error, the call fails with that error.
type fault func(ctx context.Context, method string) error

// faultInjector wraps a Provider to record calls and inject faults, separately for each Ref.Owner.
type faultInjector struct {
	provider.Provider
	mu     sync.Mutex
	owners map[string]*ownerState
}

type ownerState struct {
	calls map[string]int
	fault fault
	// dropResult simulates a lost response: the next successful Ensure returns an error. droppedID is
	// the load balancer ID from that lost response.
	dropResult bool
	droppedID  string
	// partial makes Describe and Ensure report that a host has missed the last Ensure.
	partial bool
	// open makes Describe report one open connection for each draining target.
	open              bool
	lastEnsure        provider.Desired
	firstEnsure       *provider.Desired
	deleteCredentials provider.Credentials
}

func (o *ownerState) markPartial(s *provider.State) {
	if o.partial {
		s.Partial = true
		s.Drift = []string{"A host is unreachable."}
	}
}

func (f *faultInjector) stateFor(name string) *ownerState {
	if f.owners[name] == nil {
		f.owners[name] = &ownerState{calls: map[string]int{}}
	}
	return f.owners[name]
}

// set injects a fault into the Provider calls whose Ref.Owner is name. A nil fault clears it.
func (f *faultInjector) set(name string, inject fault) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.stateFor(name).fault = inject
}

func (f *faultInjector) withOwner(name string, fn func(*ownerState)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	fn(f.stateFor(name))
}

func (f *faultInjector) count(name, method string) int {
	n := 0
	f.withOwner(name, func(o *ownerState) { n = o.calls[method] })
	return n
}

// before counts a call to the provider under test, and runs the fault that a scenario has set for the
// Ref.Owner name, if any. If it returns an error, the call must not reach the provider.
func (f *faultInjector) before(ctx context.Context, name, method string) error {
	var inject fault
	f.withOwner(name, func(o *ownerState) {
		o.calls[method]++
		inject = o.fault
	})
	if inject == nil {
		return nil
	}
	return inject(ctx, method)
}

// Describe calls the provider under test, unless a scenario has injected an error. If the scenario asks for
// it, the result pretends that a host has missed an update, or that draining targets still have a connection.
func (f *faultInjector) Describe(ctx context.Context, ref provider.Ref) (provider.State, error) {
	if err := f.before(ctx, ref.Owner, "Describe"); err != nil {
		return provider.State{}, err
	}
	s, err := f.Provider.Describe(ctx, ref)
	f.withOwner(ref.Owner, func(o *ownerState) {
		o.markPartial(&s)
		for i := range s.Targets {
			if one := int64(1); o.open && s.Targets[i].Health == provider.TargetDraining {
				s.Targets[i].Connections = &one
			}
		}
	})
	return s, err
}

// Ensure records its argument for the scenarios to inspect, and calls the provider under test unless an error
// is injected. With dropResult, it turns one success into an error, to simulate a lost response.
func (f *faultInjector) Ensure(ctx context.Context, w provider.Desired) (provider.State, error) {
	f.withOwner(w.Owner, func(o *ownerState) {
		o.lastEnsure = w
		if o.firstEnsure == nil {
			o.firstEnsure = &w
		}
	})
	if err := f.before(ctx, w.Owner, "Ensure"); err != nil {
		return provider.State{}, err
	}
	s, err := f.Provider.Ensure(ctx, w)
	f.withOwner(w.Owner, func(o *ownerState) {
		o.markPartial(&s)
		if err == nil && o.dropResult {
			o.dropResult, o.droppedID = false, s.ID
			s, err = provider.State{}, context.Canceled
		}
	})
	return s, err
}

func (f *faultInjector) SetTargets(ctx context.Context, ref provider.Ref, targets []provider.Target) error {
	if err := f.before(ctx, ref.Owner, "SetTargets"); err != nil {
		return err
	}
	return f.Provider.SetTargets(ctx, ref, targets)
}

func (f *faultInjector) Delete(ctx context.Context, ref provider.Ref) error {
	f.withOwner(ref.Owner, func(o *ownerState) { o.deleteCredentials = ref.Credentials })
	if err := f.before(ctx, ref.Owner, "Delete"); err != nil {
		return err
	}
	return f.Provider.Delete(ctx, ref)
}
