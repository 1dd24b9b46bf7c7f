package aliases

import (
	"context"
	"maps"
	"net/netip"
	"slices"
	"time"

	"fairlead.dev/fairlead/internal/agent/syncer"
	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/sets"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const (
	// minDrain is how long a port stays open after it was last published. It stands in for the class's drain
	// timeout, which the hub controls.
	minDrain = time.Hour
	// reuseDelay is the minimum time for which a released alias leads nowhere.
	reuseDelay = time.Hour
	// creationTimeout is how long a published set may be missing from the hub.
	creationTimeout = 10 * time.Minute
)

// sweep takes away the tunnel access that sources no longer publish. It closes the ports whose drain has ended,
// and the aliases whose target is gone. A closed alias stays reserved for reuseDelay and while a TargetGroup in
// the hub lists it, so that a proxy that still uses it cannot reach another Pod.
func (t *Table) sweep(ctx context.Context, hub hubState, now time.Time) error {
	for origin, byName := range t.published {
		maps.DeleteFunc(byName, func(name string, p publication) bool {
			return hub.origins[name] != origin && now.Sub(p.at) > creationTimeout
		})
		if len(byName) == 0 {
			delete(t.published, origin)
		}
	}

	published := t.publishedPorts()
	for index, e := range t.entries {
		if !e.Address.IsValid() {
			if now.After(e.ReuseAfter) && !hub.indexes.Has(index) {
				delete(t.entries, index)
				t.touch(index)
			}
			continue
		}

		valid, err := t.isValid(ctx, e.identity())
		if err != nil {
			return err
		}
		ports, inUse := published[e.identity()]
		if e.drain(ports, now) {
			t.touch(index)
		}
		if !valid || (!inUse && len(e.Draining) == 0) {
			delete(t.indexes, e.identity())
			t.reserve(index, e.Owner.Namespace, now)
		}
	}

	if !t.refusedAt.IsZero() && now.Sub(t.refusedAt) >= refusalRetry {
		t.refusedAt = time.Time{}
		t.changed()
	}
	return t.flush(ctx)
}

func (t *Table) reserve(index int, namespace string, now time.Time) {
	t.entries[index] = reserved(namespace, now)
	t.touch(index)
}

// publishedPorts returns the ports that any source currently publishes for each target, as portKeys. sweep drains the
// other ports of the target's alias.
func (t *Table) publishedPorts() map[identity]sets.Set[string] {
	ports := map[identity]sets.Set[string]{}
	for _, byName := range t.published {
		for _, p := range byName {
			var keys []string
			for _, port := range p.ports {
				keys = append(keys, portKey(port))
			}
			for _, id := range p.targets {
				if ports[id] == nil {
					ports[id] = sets.New[string]()
				}
				ports[id].Insert(keys...)
			}
		}
	}
	return ports
}

// isValid reports whether a target is still allowed and, if it is a Pod, still has its address.
func (t *Table) isValid(ctx context.Context, id identity) (bool, error) {
	if id.owner.Pod == "" {
		return t.check(id) == nil, nil
	}
	return podHasAddress(ctx, t.env.Pods, id)
}

func lostAddress(old, next *v1.Pod) bool {
	return len(old.Status.PodIPs) > 0 && (old.UID != next.UID || !slices.Equal(old.Status.PodIPs, next.Status.PodIPs))
}

func podHasAddress(ctx context.Context, pods client.Reader, id identity) (bool, error) {
	pod, err := syncer.Get[*v1.Pod](ctx, pods, syncer.Key{Namespace: id.owner.Namespace, Name: id.owner.Pod})
	return id.matches(pod), err
}

// matches reports whether pod, which may be nil, is the owner and still has the address.
func (id identity) matches(pod *v1.Pod) bool {
	if pod == nil || pod.UID != id.owner.UID || pod.Status.Phase == v1.PodSucceeded || pod.Status.Phase == v1.PodFailed {
		return false
	}
	return slices.ContainsFunc(pod.Status.PodIPs, func(ip v1.PodIP) bool {
		address, err := netip.ParseAddr(ip.IP)
		return err == nil && address == id.address
	})
}

// drain closes the ports of an alias that no source publishes any more. Each such port first gets a deadline, so that
// open connections can finish, and a later call removes it. changed is true if e must be stored again.
func (e *entry) drain(published sets.Set[string], now time.Time) (changed bool) {
	draining := map[string]time.Time{}
	for protocol, numbers := range e.ports() {
		var kept []uint16
		for _, number := range *numbers {
			key := portKey(syncer.TargetPort{Protocol: protocol, Number: int32(number)})
			deadline, started := e.Draining[key]
			switch {
			case published.Has(key):
			case !started:
				draining[key] = now.Add(max(e.DrainTimeout, minDrain))
			case now.Before(deadline):
				draining[key] = deadline
			default:
				continue
			}
			kept = append(kept, number)
		}
		*numbers = kept
	}
	changed = !maps.EqualFunc(e.Draining, draining, time.Time.Equal)
	e.Draining = draining
	return changed
}
