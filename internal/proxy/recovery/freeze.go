package recovery

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/proxy/watch"
)

// Phase is the progress of a Store towards the hub's state. Each watch generation starts in
// Listing. The two resync phases occur only after the hub was restored or replaced.
type Phase int

const (
	// Idle means that no update has arrived yet.
	Idle Phase = iota
	// Listing means that at least one kind has not been listed.
	Listing
	// ResyncingAddresses means that the proxy serves addresses that the hub has not allocated.
	// The proxy acknowledges nothing.
	ResyncingAddresses
	// ResyncingNamespaces means that all addresses match, but some namespaces wait for their agent.
	ResyncingNamespaces
	// InSync means that the Store follows the hub.
	InSync
)

// catchUp is the part of a picture that is not shown yet.
//
// At the start it is the whole hub, until each resource was listed and confirmed. When the hub has changed, what is shown
// freezes. Then
//
//   - an Address follows the hub as soon as that grants it to the LoadBalancers that are shown for it, and to no others;
//   - a Tenant's namespace thaws once all its Addresses do, and its agent has written everything again, in an epoch above the
//     one that was adopted before the freeze, or when the ledger grants it nothing any more. One of no Tenant thaws with its
//     Addresses, and one that is new with the ledger;
//   - a Tenant thaws with its namespace, and a class with the last namespace in which a LoadBalancer of it is served: an older copy
//     may suspend or forbid what is allowed since;
//   - the ledger has thawed once it grants all that is served. Before, nothing is proven of anything, and nothing new is served.
type catchUp struct {
	phase Phase
	era   int
	// heard holds the hub's objects until the phase is InSync.
	heard watch.Objects
	// frozen is how the hub has changed; nil: it is the one that is shown.
	frozen *watch.HubChange
	// still are the namespaces that have not thawed, thawed those that have; nil before the hub was listed.
	still, thawed map[string]bool
	disputed
	// state is what is said of it, made anew when it changes.
	state *Frozen
}

// Frozen is what a proxy has to say whose hub has changed. It is immutable.
type Frozen struct {
	watch.HubChange
	Phase Phase
	// Claims is what is served against the hub's ledger, by namespace.
	Claims map[string][]v1alpha1.ServedAddress
	// Namespaces lists, in order, the namespaces that have not resynchronized yet.
	Namespaces []string
}

// InSync reports whether the Store follows the hub.
func (p *Store) InSync() bool { return p.phase == InSync }

// Frozen describes the resync in progress, or returns nil if there is none.
func (p *Store) Frozen() *Frozen { return p.state }

// Generation returns the watch generation of the last update.
func (p *Store) Generation() int { return p.era }

// Epoch returns the last hub epoch that the Store adopted.
func (p *Store) Epoch() int64 { return p.epoch }

// ResyncedEpoch returns the epoch of the last resync, or 0 if there was none.
func (p *Store) ResyncedEpoch() int64 { return p.witnessed }

// Apply follows a delivery, and returns what is shown otherwise now.
func (p *Store) Apply(d watch.Update) []watch.Change {
	var out []watch.Change
	if d.Generation != p.era || p.phase == Idle {
		if p.InSync() {
			out = p.follow(d.Earlier)
		}
		p.catchUp = catchUp{phase: Listing, era: d.Generation, heard: watch.NewObjects(), frozen: d.Frozen}
		for r := range p.held {
			clear(p.held[r]) // What is still missing will be found so.
		}
		p.witnessed = d.ResyncedEpoch
		p.describe(false)
	}
	p.epoch = max(p.epoch, d.Epoch)
	if p.InSync() {
		out = append(out, p.follow(d.Changes)...)
		for _, c := range d.Changes {
			if t, ok := c.Object.(*v1alpha1.Tenant); ok {
				p.epoch = max(p.epoch, t.Status.HubEpoch)
			}
		}
		return out
	}
	for _, c := range d.Changes {
		p.heard.Apply(c)
	}
	if !d.Complete {
		return out
	}
	if p.frozen == nil {
		return append(out, p.caughtUp()...)
	}
	return append(out, p.thaw(d.Changes)...)
}

// Versions are those up to which all that was delivered is shown; none while it is not.
func (p *Store) Versions(v watch.Versions) watch.Versions {
	if p.phase < ResyncingNamespaces {
		return watch.Versions{}
	}
	return v
}

// caughtUp shows all that was heard.
func (p *Store) caughtUp() []watch.Change {
	all := p.differences(func(watch.Resource, watch.Key) bool { return true })
	thawed := p.frozen != nil
	p.catchUp = catchUp{phase: InSync, era: p.era}
	out := p.follow(all)
	if p.epoch = max(p.epoch, highestEpoch(&p.shown)); thawed {
		p.witnessed = p.epoch
	}
	return out
}

// Unfreeze lets a frozen picture follow the hub as soon as that is complete: nothing is served by it.
func (p *Store) Unfreeze() {
	p.frozen, p.state, p.witnessed = nil, nil, 0
}

// differences lead from what is shown to what was heard, where in says so.
func (p *Store) differences(in func(watch.Resource, watch.Key) bool) []watch.Change {
	var out []watch.Change
	for r := range watch.NumResources {
		for k, o := range p.heard[r] {
			// The same generation is not the same content: the hub has another history.
			if p.shown[r][k] != o && in(r, k) {
				out = append(out, watch.Change{Resource: r, Key: k, Object: o})
			}
		}
		for k := range p.shown[r] {
			if p.heard[r][k] == nil && in(r, k) {
				out = append(out, watch.Change{Resource: r, Key: k, Object: nil})
			}
		}
	}
	return out
}

// describe makes state anew if it would say something else. anew: serves is another.
func (p *Store) describe(anew bool) {
	if p.frozen == nil {
		p.state = nil
		return
	}
	next := &Frozen{HubChange: *p.frozen, Phase: p.phase}
	if p.phase == ResyncingNamespaces {
		next.Namespaces = slices.Sorted(maps.Keys(p.still))
	} else {
		next.Claims = p.serves
	}
	if old := p.state; old == nil || anew || old.Phase != next.Phase || !slices.Equal(old.Namespaces, next.Namespaces) {
		p.state = next
	}
}

// BlocksAcknowledgement says that nothing that is released or drained may be spoken of: it would be of another hub's objects. f may be nil.
func (f *Frozen) BlocksAcknowledgement() bool { return f != nil && f.Phase < ResyncingNamespaces }

// Describe says what has happened, and what it waits for. In the namespaces that are missing the hub takes no report.
func (f *Frozen) Describe(missing []string) string {
	says := f.Message + "; what was served is served on, "
	if f.Stale {
		says += "but for addresses that the ledger grants to others, "
	}
	switch f.Phase {
	case Idle, Listing:
		return says + "while the hub's objects are listed anew"
	case ResyncingAddresses:
		all := slices.Sorted(maps.Keys(f.Claims))
		n := 0
		for _, s := range f.Claims {
			n += len(s)
		}
		first := f.Claims[all[0]][0]
		says += fmt.Sprintf("and the hub's ledger lacks %d of its addresses, such as %s for %s/%s, in %d namespaces (%s)", n, first.Address, all[0], first.LoadBalancer, len(all), some(all))
		if len(missing) > 0 {
			return says + fmt.Sprintf(": the manager enters them, also those of the namespaces that the hub hasn't, or deletes (%s): create these again, and their Tenants", some(missing))
		}
		return says + ": the manager enters them"
	}
	return says + fmt.Sprintf("in %d namespaces (%s) whose agents have not written all again: see to these agents, and to it that their Tenants are there", len(f.Namespaces), some(f.Namespaces))
}

// some names the first of many.
func some(names []string) string {
	if more := len(names) - 5; more > 0 {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:5], ", "), more)
	}
	return strings.Join(names, ", ")
}
