package recovery

import (
	"fmt"
	"maps"
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/proxy/watch"
)

// Phase is how far a Store has caught up with the hub. The two Resyncing phases occur only after
// the hub was restored or replaced.
type Phase int

const (
	// Idle means that the Store has not received any update from the hub yet.
	Idle Phase = iota
	// Listing means that the proxy has not finished listing all kinds of objects from the hub.
	Listing
	// ResyncingAddresses means that the proxy waits for the manager to recreate the Address objects
	// for addresses that it still serves.
	ResyncingAddresses
	// ResyncingNamespaces means that all Address objects have been recreated, but some agents have
	// not yet synced their objects to the hub again.
	ResyncingNamespaces
	// InSync means that the Store has caught up and applies the hub's changes as they arrive.
	InSync
)

// resyncState tracks the hub's objects that the proxy does not use yet.
//
// At startup, all objects wait until every kind is listed. After a hub restore or replacement, the
// proxy keeps its old objects and switches to the hub's version of:
//
//   - an Address, once it is allocated to exactly the LoadBalancers that the proxy serves on it;
//   - a namespace, once its Addresses match and its agent, if any, has rewritten its objects, or
//     once it has no addresses left;
//   - a Tenant or class, once all namespaces that use it have switched, because a backup may forbid
//     something that has been allowed since.
//
// Until the hub has allocated every served address, the proxy reports no changes as applied and
// serves no new addresses or namespaces.
type resyncState struct {
	phase      Phase
	generation int
	// observed holds the objects read from the hub, including those that the proxy does not serve
	// yet. It is unused once the phase is InSync.
	observed watch.Objects
	// frozen describes the hub restore or replacement, or is nil if there was none.
	frozen *watch.HubChange
	// pending holds the namespaces that the proxy still serves as they were before the hub restore.
	// resynced holds those that it serves from the hub's current objects. Both maps are nil in the
	// Listing phase.
	pending, resynced map[string]bool
	allocationDiff
	// state is the snapshot that Frozen returns. It is replaced on every change.
	state *Frozen
}

// Frozen describes the progress of a resync after a hub restore or replacement. It is immutable.
type Frozen struct {
	watch.HubChange
	Phase Phase
	// Claims lists, by namespace, the addresses that the proxy serves but that are not allocated in
	// the hub.
	Claims map[string][]v1alpha1.AddressClaim
	// Namespaces is the sorted list of namespaces that the proxy still serves as they were before the
	// hub restore or replacement.
	Namespaces []string
}

// InSync reports whether the Store has caught up and applies the hub's changes as they arrive.
func (p *Store) InSync() bool { return p.phase == InSync }

// Frozen returns the progress of the resync after a hub restore or replacement, or nil if no resync
// is in progress.
func (p *Store) Frozen() *Frozen { return p.state }

// Generation returns the number of hub restores and replacements that this process has handled.
func (p *Store) Generation() int { return p.generation }

// Epoch returns the hub's recovery counter (Tenant status.hubEpoch) as last accepted by the Store.
func (p *Store) Epoch() int64 { return p.epoch }

// ResyncedEpoch returns the value of Tenant status.hubEpoch when this proxy last recovered from a
// hub restore or replacement, or 0.
func (p *Store) ResyncedEpoch() int64 { return p.resyncedEpoch }

// Apply processes watch events and returns the changes that the proxy should now serve. Normally, they pass
// straight through. At startup, Apply holds them back until all kinds are listed. After a hub restore or
// replacement, which starts a new d.Generation, it releases them only as the proxy resyncs, so that lost
// objects are not taken for deleted ones.
func (p *Store) Apply(d watch.Update) []watch.Change {
	var out []watch.Change
	if d.Generation != p.generation || p.phase == Idle {
		if p.InSync() {
			out = p.applyChanges(d.Earlier)
		}
		p.resyncState = resyncState{phase: Listing, generation: d.Generation, observed: watch.NewObjects(), frozen: d.Frozen}
		for r := range p.retained {
			clear(p.retained[r]) // The set of objects that are served but missing from the hub is rebuilt after the relist.
		}
		p.resyncedEpoch = d.ResyncedEpoch
		p.updateState(false)
	}
	p.epoch = max(p.epoch, d.Epoch)
	if p.InSync() {
		out = append(out, p.applyChanges(d.Changes)...)
		for _, c := range d.Changes {
			if t, ok := c.Object.(*v1alpha1.Tenant); ok {
				p.epoch = max(p.epoch, t.Status.HubEpoch)
			}
		}
		return out
	}
	for _, c := range d.Changes {
		p.observed.Apply(c)
	}
	if !d.Complete {
		return out
	}
	if p.frozen == nil {
		return append(out, p.finishResync()...)
	}
	return append(out, p.resync(d.Changes)...)
}

// Versions returns the resource versions that the proxy reports as applied, which is normally v.
// The result is empty until the proxy has listed every kind and, after a hub restore, until the
// manager has recreated all Address objects.
func (p *Store) Versions(v watch.Versions) watch.Versions {
	if p.phase < ResyncingNamespaces {
		return watch.Versions{}
	}
	return v
}

// finishResync replaces all of the proxy's copies of objects with the hub's versions, and returns
// the changes.
func (p *Store) finishResync() []watch.Change {
	all := p.differences(func(watch.Resource, watch.Key) bool { return true })
	resynced := p.frozen != nil
	p.resyncState = resyncState{phase: InSync, generation: p.generation}
	out := p.applyChanges(all)
	p.epoch = max(p.epoch, highestEpoch(&p.effective))
	if resynced {
		p.resyncedEpoch = p.epoch
	}
	return out
}

// Unfreeze lets the hub's objects replace the configuration that the proxy has kept from before a
// hub restore. It is for proxies that are out of service (spec.fenced), where the change cannot
// disrupt traffic.
func (p *Store) Unfreeze() {
	p.frozen, p.state, p.resyncedEpoch = nil, nil, 0
}

// differences returns the changes needed to make the served objects match those in the hub. It
// considers only objects that filter accepts.
func (p *Store) differences(filter func(watch.Resource, watch.Key) bool) []watch.Change {
	var out []watch.Change
	for r := range watch.NumResources {
		for k, o := range p.observed[r] {
			// Compare pointers, because a restored hub can reuse a generation for different content.
			if p.effective[r][k] != o && filter(r, k) {
				out = append(out, watch.Change{Resource: r, Key: k, Object: o})
			}
		}
		for k := range p.effective[r] {
			if p.observed[r][k] == nil && filter(r, k) {
				out = append(out, watch.Change{Resource: r, Key: k, Object: nil})
			}
		}
	}
	return out
}

// updateState updates the result of Frozen. It keeps the previous pointer if nothing has changed, because the
// proxy's loop compares pointers to decide whether to report.
func (p *Store) updateState(claimsChanged bool) {
	if p.frozen == nil {
		p.state = nil
		return
	}
	next := &Frozen{HubChange: *p.frozen, Phase: p.phase}
	if p.phase == ResyncingNamespaces {
		next.Namespaces = slices.Sorted(maps.Keys(p.pending))
	} else {
		next.Claims = p.claims
	}
	if old := p.state; old == nil || claimsChanged || old.Phase != next.Phase || !slices.Equal(old.Namespaces, next.Namespaces) {
		p.state = next
	}
}

// BlocksAcknowledgement reports whether the proxy must not confirm address releases or drains,
// because it still serves objects from before a hub restore or replacement. f may be nil.
func (f *Frozen) BlocksAcknowledgement() bool { return f != nil && f.Phase < ResyncingNamespaces }

// Describe returns the message of the HubChanged condition. missing lists the namespaces that do
// not exist in the hub or are terminating.
func (f *Frozen) Describe(missing []string) string {
	const maxNames = 3
	message := f.Message + "; serving the last known configuration "
	if f.Stale {
		message += "(except reallocated addresses) "
	}
	switch f.Phase {
	case Idle, Listing:
		return message + "while listing the hub's objects again"
	case ResyncingAddresses:
		all := slices.Sorted(maps.Keys(f.Claims))
		if len(missing) > 0 {
			return message + fmt.Sprintf("in namespaces (%s); recreate those missing or terminating (%s) and their Tenants",
				diagnostic.List(all, maxNames), diagnostic.List(missing, maxNames))
		}
		return message + fmt.Sprintf("in namespaces (%s) until the manager recreates their Addresses, such as %s",
			diagnostic.List(all, maxNames), f.Claims[all[0]][0].Address)
	}
	return message + fmt.Sprintf("in namespaces (%s) until their agents sync; check that each has a Tenant and a running agent",
		diagnostic.List(f.Namespaces, maxNames))
}
