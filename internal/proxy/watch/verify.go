package watch

import (
	"time"

	"fairlead.dev/fairlead/internal/util/wake"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/sets"
)

// An object that is missing from a list may have been deleted, or lost in a hub restore or
// replacement. To tell these apart, every list and every watch that opens or ends triggers a
// verification: the proxy reads the hub's UID and its own Proxy, and compares them with the last
// known values.
//
// If they match, the buffered events are released. Otherwise, every kind is listed again while the
// proxy keeps serving. Until the reads succeed, the proxy does not write to the hub.

// SelfProxy is the Resource to pass to Opened and Lost for the proxy's watch of its own Proxy
// object.
const SelfProxy = NumResources

// verifyState is the part of an Inbox that detects whether the hub was restored from a backup or
// replaced by another cluster.
type verifyState struct {
	// identity describes the hub that the served configuration came from. During recovery,
	// newIdentity describes the restored or replacement hub.
	identity, newIdentity HubIdentity
	frozen                *HubChange
	generation            int
	generationDone        chan struct{}
	// requested counts the requests to check the hub's identity, and verified counts those that are
	// complete. A check is pending while they differ.
	requested, verified int
	unverified          chan struct{}
	// fromCheckpoint is true if the proxy loaded its configuration from disk and has not yet checked
	// for a hub restore or replacement.
	fromCheckpoint bool
	// opened holds, for each watch, the value of requested just after the watch opened. The watch's
	// events are buffered until verified reaches that value. connected is true until the watch ends.
	opened    [NumResources + 1]int
	connected [NumResources + 1]bool
	// unlisted marks the kinds that have not been listed again since the hub was restored or
	// replaced. Their watch events are dropped.
	unlisted [NumResources]bool
	// waiting buffers each kind's events while a check for a hub restore or replacement is pending.
	waiting [NumResources]batch
	// onVerified is called after each check of the hub's identity. If the hub was restored or
	// replaced, onNewGeneration is called first. Both run with the lock held.
	onVerified, onNewGeneration func()
}

func newVerifyState() verifyState {
	return verifyState{generationDone: make(chan struct{}), unverified: make(chan struct{}, 1), onVerified: func() {}, onNewGeneration: func() {}}
}

// batch holds the latest versions of one kind's changed objects. A nil object is a deletion.
type batch struct {
	// isList is true if objects is a full list, so that omitted objects are deleted.
	isList  bool
	objects map[Key]Object
	version string
	// excluded, if not nil, holds the values of the kind's shardField that its watch excludes from now on.
	excluded sets.Set[string]
}

func (b *batch) empty() bool { return b.version == "" && b.objects == nil }

// merge adds the later watch events in next to b. The Inbox collects events this way while it checks whether
// the hub was restored or replaced. A full list replaces everything before it.
func (b *batch) merge(next batch) {
	if next.isList || b.empty() {
		*b = next
		return
	}
	if b.objects == nil && len(next.objects) > 0 {
		b.objects = map[Key]Object{}
	}
	for k, o := range next.objects {
		if o == nil && b.isList {
			delete(b.objects, k)
		} else {
			b.objects[k] = o
		}
	}
	if next.excluded != nil {
		b.excluded = next.excluded
	}
	if Newer(next.version, b.version) {
		b.version = next.version
	}
}

// Opened records that the watch of r has opened, and triggers a check for a hub restore or
// replacement. Call it before the watch's first event, unless the watch starts by calling Replace.
// r may be SelfProxy.
func (in *Inbox) Opened(r Resource) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.open(r)
}

func (in *Inbox) open(r Resource) {
	in.requestVerificationLocked()
	in.opened[r], in.connected[r] = in.requested, true
}

// Lost records that the watch of r has ended, and triggers a check for a hub restore or
// replacement. It must be called whenever a watch ends.
func (in *Inbox) Lost(r Resource) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.connected[r] = false
	in.requestVerificationLocked()
}

// RequestVerification triggers a check for a hub restore or replacement. Writes pause until it
// completes.
func (in *Inbox) RequestVerification() {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.requestVerificationLocked()
}

// requestVerificationLocked requests a check for a hub restore or replacement. The check passes
// immediately if the proxy has no earlier hub identity to compare with.
func (in *Inbox) requestVerificationLocked() {
	in.requested++
	if in.currentIdentity().HubUID == "" {
		in.verified = in.requested
		return
	}
	wake.Signal(in.unverified)
}

// currentIdentity returns the identity of the hub that the proxy is connected to.
func (in *Inbox) currentIdentity() *HubIdentity {
	if in.frozen != nil {
		return &in.newIdentity
	}
	return &in.identity
}

// HubUID returns the UID of the hub that the proxy is connected to.
func (in *Inbox) HubUID() string {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.currentIdentity().HubUID
}

// Verified reports whether the proxy has finished checking for a hub restore or replacement. The
// proxy must not write to the hub until it has.
func (in *Inbox) Verified() bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.verified == in.requested
}

// Matches reports whether a, which was just read from the hub, is consistent with what the proxy
// last saw there. If not, it triggers a check for a hub restore or replacement. If watched is true,
// it ignores a decrease of the Proxy's status.sequence, because a user may have cleared the status.
func (in *Inbox) Matches(generation int, a HubState, watched bool) bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	if generation != in.generation {
		return false
	}
	m := *in.currentIdentity()
	if watched {
		m.Sequence = 0
	}
	if m.detectChange(a) == nil {
		return true
	}
	in.requestVerificationLocked()
	return false
}

// Unverified is signaled when the proxy must check whether the hub was restored or replaced.
func (in *Inbox) Unverified() <-chan struct{} { return in.unverified }

// Verification holds the expected hub identity during a check for a hub restore or replacement.
type Verification struct {
	requested, generation int
	identity              HubIdentity
	watched               bool
}

// BeginVerification starts a check for a hub restore or replacement. Call it before reading from
// the hub. It returns false if no check is needed.
func (in *Inbox) BeginVerification() (Verification, bool) {
	in.mu.Lock()
	defer in.mu.Unlock()
	watched := in.connected[SelfProxy] && in.opened[SelfProxy] <= in.verified
	return Verification{in.requested, in.generation, *in.currentIdentity(), watched}, in.verified < in.requested
}

// FinishVerification detects a hub restore or replacement by comparing the actual state a with the expected
// state q. If the hub is unchanged, it releases the buffered events that the check covers. Otherwise it
// starts a new generation. It returns false if the check must be repeated.
func (in *Inbox) FinishVerification(q Verification, a HubState) bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	if q.generation != in.generation || q.requested <= in.verified {
		return true
	}
	change := q.identity.detectChange(a)
	if change != nil && q.watched && a.HubUID == q.identity.HubUID && (a.Proxy == nil || a.Proxy.UID != q.identity.ProxyUID) {
		return false // The Proxy object seems to have just been deleted. Wait until its watch reports the deletion or fails.
	}
	for r := Resource(0); r < NumResources && change == nil; r++ {
		if b := in.waiting[r]; b.isList && in.opened[r] <= q.requested {
			known := *in.currentIdentity()
			known.Versions = in.knownVersions()
			change = known.detectRollback(r, b.version)
		}
	}
	if change != nil {
		in.startGeneration(change, a)
	} else {
		in.verified, in.fromCheckpoint = q.requested, false
		for r := range NumResources {
			if b := in.waiting[r]; !b.empty() && in.opened[r] <= in.verified {
				in.waiting[r] = batch{}
				in.applyBatch(r, b)
			}
		}
	}
	in.onVerified()
	return true
}

// knownVersions returns the latest resource versions seen from the current hub. The lock must be
// held.
func (in *Inbox) knownVersions() Versions {
	out := in.currentIdentity().Versions
	for r, v := range in.versions {
		if Newer(v, out[r]) {
			out[r] = v
		}
	}
	return out
}

// startGeneration discards the cached objects after a hub restore or replacement, and makes all
// watches relist. The lock must be held.
func (in *Inbox) startGeneration(change *HubChange, a HubState) {
	if in.frozen == nil {
		// The pending changes came from the hub whose configuration the proxy serves, so they still apply.
		in.earlier = append(in.earlier, in.pending...)
		in.identity.Versions = in.knownVersions()
	} else {
		// The hub has changed again during a recovery.
		in.earlier = nil
		in.identity.skipObservedEpoch()
	}
	in.updateFreeze(change, a)
	in.fromCheckpoint = false

	for r := range in.known {
		in.known[r], in.waiting[r], in.unlisted[r] = map[Key]Object{}, batch{}, true
	}
	in.versions, in.pending, in.since = Versions{}, nil, time.Time{}
	in.resetShard()
	in.connected = [NumResources + 1]bool{}
	in.verified = in.requested

	in.generation++
	close(in.generationDone)
	in.generationDone = make(chan struct{})
	in.onNewGeneration()
	wake.Signal(in.changed)
}

// updateFreeze starts, continues or ends the recovery from a hub restore or replacement. The lock must be
// held.
func (in *Inbox) updateFreeze(change *HubChange, a HubState) {
	previous := in.frozen
	if previous != nil {
		// During a recovery, change is relative to the hub that the proxy saw last. What matters is the
		// difference from in.identity, the hub that the served configuration came from.
		if sinceServed := in.identity.detectChange(a); sinceServed != nil {
			change = sinceServed
		} else if in.newIdentity.HubUID != in.identity.HubUID {
			in.frozen = nil // The proxy is connected to its original hub again.
			return
		}
	}

	isSameHub := a.HubUID == in.identity.HubUID
	proxyWasDeleted := a.Proxy == nil || a.Proxy.UID != in.identity.ProxyUID
	servesCheckpoint := in.fromCheckpoint || previous != nil && previous.Stale

	in.frozen = change
	in.frozen.Stale = servesCheckpoint && isSameHub && proxyWasDeleted
	in.newIdentity = HubIdentity{HubUID: a.HubUID}
	if isSameHub {
		in.identity.Restored = true
	}
}

// RestoreIdentity sets the expected hub identity to m, which was saved on disk. Call it before the
// first watch event.
func (in *Inbox) RestoreIdentity(m HubIdentity) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.identity, in.fromCheckpoint = m, true
	in.identity.Frozen, in.identity.Stale = "", false
	if m.Frozen != "" {
		in.frozen = &HubChange{m.Frozen, "the hub was restored or replaced before this process started", m.Stale}
		in.identity.skipObservedEpoch() // The hub may have been restored again while the proxy was stopped.
		return
	}
	in.requestVerificationLocked() // The hub may have been restored or replaced while the proxy was stopped.
}

// Identity returns the identity of the hub that the served configuration came from, for saving in
// the checkpoint.
func (in *Inbox) Identity() HubIdentity {
	in.mu.Lock()
	defer in.mu.Unlock()
	m := in.identity
	m.Versions = Versions{}
	if in.frozen != nil {
		m.Frozen, m.Stale = in.frozen.Reason, in.frozen.Stale
	}
	return m
}

// Frozen returns the hub restore or replacement that the proxy is recovering from, or nil.
func (in *Inbox) Frozen() *HubChange {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.frozen
}

// Generation returns the number of hub restores and replacements so far, and a channel that is
// closed at the next one. Watchers must then relist.
func (in *Inbox) Generation() (n int, ends <-chan struct{}) {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.generation, in.generationDone
}

// ifGeneration runs f with the lock held if generation is still current. The generation increases
// each time the hub is restored from a backup or replaced.
func (in *Inbox) ifGeneration(generation int, f func()) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if generation == in.generation {
		f()
	}
}

// RecordWrite remembers a successful Proxy status update, so that a restore to an older status can
// be detected. It returns false if the hub was restored or replaced meanwhile.
func (in *Inbox) RecordWrite(generation int, hubUID string, proxyUID types.UID, seq int64) bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	if generation != in.generation {
		return false
	}
	m := in.currentIdentity()
	if m.HubUID != "" && m.HubUID != hubUID {
		in.requestVerificationLocked()
		return false
	}
	if m.HubUID != hubUID || m.ProxyUID != proxyUID {
		m.Sequence = 0
	}
	m.HubUID, m.ProxyUID, m.Sequence = hubUID, proxyUID, max(m.Sequence, seq)
	return true
}

// RecordRead remembers the status.sequence of a Proxy that was read from the hub, so that a lower
// value later reveals a hub restore. RecordWrite alone would miss a status update whose response
// was lost.
func (in *Inbox) RecordRead(generation int, proxyUID types.UID, seq int64) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if m := in.currentIdentity(); generation == in.generation && m.ProxyUID == proxyUID {
		m.Sequence = max(m.Sequence, seq)
	}
}

// SelfDeleted records a delete event for this Proxy, so that its absence is not mistaken for a hub
// restore.
func (in *Inbox) SelfDeleted() {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.selfDeletedLocked()
}

func (in *Inbox) selfDeletedLocked() {
	if in.connected[SelfProxy] && in.opened[SelfProxy] <= in.verified {
		m := in.currentIdentity()
		m.ProxyUID, m.Sequence = "", 0
	}
}

// Adopt records that the proxy now serves the connected hub's configuration, which ends any
// recovery from a hub restore or replacement. It does nothing if generation is no longer the value
// that Generation returns.
func (in *Inbox) Adopt(generation int, epoch, resyncedEpoch int64) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if generation != in.generation {
		return
	}
	if in.frozen != nil {
		in.identity, in.newIdentity, in.frozen = in.newIdentity, HubIdentity{}, nil
		in.scopeOutdated = true
		in.updateScope()
		in.onVerified()
	}
	in.identity.Epoch, in.identity.ResyncedEpoch = epoch, resyncedEpoch
}

// deliver applies a batch, or buffers it while a check for a hub restore or replacement is pending.
// The lock must be held.
func (in *Inbox) deliver(r Resource, b batch) {
	switch {
	case in.unlisted[r]: // The event is from a watch that predates the hub restore or replacement.
	case in.opened[r] > in.verified:
		in.waiting[r].merge(b)
	default:
		in.applyBatch(r, b)
	}
}
