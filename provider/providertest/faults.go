package providertest

import (
	"context"
	"sync"

	"fairlead.dev/fairlead/provider"
)

// fault runs before a Provider method. If it returns an error, the call fails with that error.
type fault func(ctx context.Context, method string) error

// faultInjector wraps a Provider to record calls and inject faults, separately for each Ref.Owner.
type faulty struct {
	provider.Provider
	mu     sync.Mutex
	owners map[string]*owner
}

type owner struct {
	calls map[string]int
	fault fault
	// dropResult turns the next successful Ensure into an error. droppedID records the ID that it
	// returned.
	lose bool
	lost string
	// open makes Describe report one open connection for each draining target.
	open bool
	// lastEnsure is the argument of the latest Ensure call.
	wanted provider.Wanted
	// firstEnsure is the argument of the first Ensure call.
	first *provider.Wanted
	// deleteCredentials holds the credentials of the latest Delete call.
	last provider.Credentials
}

func (f *faulty) of(name string) *owner {
	if f.owners[name] == nil {
		f.owners[name] = &owner{calls: map[string]int{}}
	}
	return f.owners[name]
}

// set installs a fault for the named owner. A nil fault clears it.
func (f *faulty) set(name string, how fault) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.of(name).fault = how
}

// withOwner calls fn with the state of the named owner while holding the lock.
func (f *faulty) read(name string, look func(*owner)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	look(f.of(name))
}

func (f *faulty) count(name, method string) int {
	n := 0
	f.read(name, func(o *owner) { n = o.calls[method] })
	return n
}

func (f *faulty) before(ctx context.Context, name, method string) error {
	var how fault
	f.read(name, func(o *owner) {
		o.calls[method]++
		how = o.fault
	})
	if how == nil {
		return nil
	}
	return how(ctx, method)
}

func (f *faulty) Describe(ctx context.Context, ref provider.Ref) (provider.State, error) {
	if err := f.before(ctx, ref.Owner, "Describe"); err != nil {
		return provider.State{}, err
	}
	s, err := f.Provider.Describe(ctx, ref)
	f.read(ref.Owner, func(o *owner) {
		for i := range s.Members {
			if one := int64(1); o.open && s.Members[i].Health == provider.MemberDraining {
				s.Members[i].Connections = &one
			}
		}
	})
	return s, err
}

func (f *faulty) Ensure(ctx context.Context, w provider.Wanted) (provider.State, error) {
	f.read(w.Owner, func(o *owner) {
		o.wanted = w
		if o.first == nil {
			o.first = &w
		}
	})
	if err := f.before(ctx, w.Owner, "Ensure"); err != nil {
		return provider.State{}, err
	}
	s, err := f.Provider.Ensure(ctx, w)
	f.read(w.Owner, func(o *owner) {
		if err == nil && o.lose {
			o.lose, o.lost = false, s.ID
			s, err = provider.State{}, context.Canceled
		}
	})
	return s, err
}

func (f *faulty) SetTargets(ctx context.Context, ref provider.Ref, members []provider.Member) error {
	if err := f.before(ctx, ref.Owner, "SetTargets"); err != nil {
		return err
	}
	return f.Provider.SetTargets(ctx, ref, members)
}

func (f *faulty) Delete(ctx context.Context, ref provider.Ref) error {
	f.read(ref.Owner, func(o *owner) { o.last = ref.Credentials })
	if err := f.before(ctx, ref.Owner, "Delete"); err != nil {
		return err
	}
	return f.Provider.Delete(ctx, ref)
}
