package allocator

import (
	"context"

	"fairlead.dev/fairlead/internal/ipam"
)

// server says who serves an address. Only its backend knows when the address is safe to release.
type server int

const (
	servedByProxies server = iota
	servedByProvider
)

func (w waiter) server() server {
	if w.External {
		return servedByProvider
	}
	return servedByProxies
}

func serverOf(e ipam.Entry) server {
	if e.IsExternal() {
		return servedByProvider
	}
	return servedByProxies
}

// ReleaseProxied is like Release, but keeps the address and the queued request of a provider.
func (k *Allocator) ReleaseProxied(ctx context.Context, ref ipam.Ref) error {
	return k.releaseFor(ctx, ref, servedByProxies)
}

// ReleaseExternal is like Release, but affects only the address and the queued request of a
// provider. The caller must know that the provider no longer serves the address.
func (k *Allocator) ReleaseExternal(ctx context.Context, ref ipam.Ref) error {
	return k.releaseFor(ctx, ref, servedByProvider)
}

func (k *Allocator) releaseFor(ctx context.Context, ref ipam.Ref, by server) error {
	k.mu.Lock()
	for _, queue := range []map[ipam.Ref]waiter{k.waiters, k.partial} {
		if w, queued := queue[ref]; queued && w.server() == by {
			delete(queue, ref)
			delete(k.denied, ref)
		}
	}

	names := map[string]struct{}{}
	for _, name := range k.unwrittenFor(ref) {
		if e, _ := k.allocations.Get(name); serverOf(e) == by {
			names[name] = struct{}{}
		}
	}
	for _, e := range k.allocations.HeldBy(ref) {
		if serverOf(e) == by {
			names[e.Name] = struct{}{}
		}
	}
	k.unlockAndNotify()

	for name := range names {
		if err := k.RemoveHolder(ctx, name, ref); err != nil {
			return err
		}
	}
	return nil
}
