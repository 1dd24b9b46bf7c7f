package watch

import (
	"time"

	"fairlead.dev/fairlead/internal/proxy/wake"
	"k8s.io/apimachinery/pkg/types"
)

// An object that is missing from a list counts as deleted only if the hub was not restored or
// replaced. Every list, and every watch that opens or ends, therefore requests a verification,
// which reads the hub's UID and this Proxy.
//
// If they match the known identity, the buffered events are released. Otherwise, a new watch
// generation starts and every kind is listed again while the proxy keeps serving. Until the reads
// succeed, events stay buffered and the proxy does not write to the hub.

// SelfProxy identifies the watch of this Proxy in calls to Opened and Lost.
const SelfProxy = NumResources

// verifyState is the part of an Inbox that tracks the hub's identity.
type doubts struct {
	// identity describes the hub that the served configuration came from. While frozen is set,
	// newIdentity describes the restored or replacement hub.
	memory, fresh HubIdentity
	frozen        *HubChange
	era           int
	eraEnds       chan struct{}
	// requested numbers the verification requests. verified is the number of the last completed one.
	asked, answered int
	doubted         chan struct{}
	// fromCheckpoint is true from a cold start with a checkpoint until the first verification.
	fromFile bool
	// opened is the number of the request that each watch made when it opened. connected is true
	// until the watch ends.
	opened   [NumResources + 1]int
	standing [NumResources + 1]bool
	// unlisted marks the kinds whose events are dropped until their next list.
	unlisted [NumResources]bool
	// waiting buffers each kind's events until the hub is verified.
	waiting [NumResources]batch
	// onVerified is called after each verification, preceded by onNewGeneration if the hub changed.
	// Both run with the lock held.
	settled, eraBegins func()
}

func newDoubts() doubts {
	return doubts{eraEnds: make(chan struct{}), doubted: make(chan struct{}, 1), settled: func() {}, eraBegins: func() {}}
}

// batch holds the latest versions of one kind's changed objects. A nil object is a deletion.
type batch struct {
	// isList is true if objects is a full list, so that omitted objects are deleted.
	whole   bool
	objects map[Key]Object
	version string
}

func (b *batch) empty() bool { return b.version == "" && b.objects == nil }

// merge adds a later batch to b.
func (b *batch) merge(next batch) {
	if next.whole || b.empty() {
		*b = next
		return
	}
	if b.objects == nil && len(next.objects) > 0 {
		b.objects = map[Key]Object{}
	}
	for k, o := range next.objects {
		if o == nil && b.whole {
			delete(b.objects, k)
		} else {
			b.objects[k] = o
		}
	}
	if Newer(next.version, b.version) {
		b.version = next.version
	}
}

// Opened must be called when a watch opens, before its first event. r may be SelfProxy. Replace
// implies Opened.
func (in *Inbox) Opened(r Resource) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.open(r)
}

func (in *Inbox) open(r Resource) {
	in.doubt()
	in.opened[r], in.standing[r] = in.asked, true
}

// Lost must be called when a watch ends for any reason.
func (in *Inbox) Lost(r Resource) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.standing[r] = false
	in.doubt()
}

// RequestVerification marks the hub as unverified after an unexpected response.
func (in *Inbox) RequestVerification() {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.doubt()
}

// requestVerificationLocked succeeds immediately if there is no known hub to compare with.
func (in *Inbox) doubt() {
	in.asked++
	if in.present().HubUID == "" {
		in.answered = in.asked
		return
	}
	wake.Signal(in.doubted)
}

// currentIdentity returns the identity of the hub that the proxy is connected to.
func (in *Inbox) present() *HubIdentity {
	if in.frozen != nil {
		return &in.fresh
	}
	return &in.memory
}

// HubUID returns the UID of the hub that the proxy is connected to.
func (in *Inbox) HubUID() string {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.present().HubUID
}

// Verified reports whether no verification is pending, so that the proxy may write to the hub.
func (in *Inbox) Verified() bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.answered == in.asked
}

// Matches reports whether a live read matches the known hub in the given watch generation. A
// mismatch requests verification. If watched is true, a lower status.sequence is accepted, because
// the Proxy was read before and a user may have cleared its status.
func (in *Inbox) Matches(era int, a HubState, watched bool) bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	if era != in.era {
		return false
	}
	m := *in.present()
	if watched {
		m.Seq = 0
	}
	if m.changed(a) == nil {
		return true
	}
	in.doubt()
	return false
}

// Unverified is signaled when the hub needs to be verified.
func (in *Inbox) Unverified() <-chan struct{} { return in.doubted }

// Verification captures the expected hub identity at the start of a verification.
type Verification struct {
	asked, era int
	memory     HubIdentity
	watched    bool
}

// BeginVerification must be called before reading the hub's state. It returns false if no
// verification is pending.
func (in *Inbox) BeginVerification() (Verification, bool) {
	in.mu.Lock()
	defer in.mu.Unlock()
	watched := in.standing[SelfProxy] && in.opened[SelfProxy] <= in.answered
	return Verification{in.asked, in.era, *in.present(), watched}, in.answered < in.asked
}

// FinishVerification compares the hub's state with q. It returns false if the result is
// inconclusive.
func (in *Inbox) FinishVerification(q Verification, a HubState) bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	if q.era != in.era || q.asked <= in.answered {
		return true
	}
	change := q.memory.changed(a)
	if change != nil && q.watched && a.HubUID == q.memory.HubUID && (a.Proxy == nil || a.Proxy.UID != q.memory.ProxyUID) {
		return false // The Proxy was just deleted. Wait for its watch to confirm that or to fail.
	}
	for r := Resource(0); r < NumResources && change == nil; r++ {
		if b := in.waiting[r]; b.whole && in.opened[r] <= q.asked {
			known := *in.present()
			known.Versions = in.through()
			change = known.behind(r, b.version)
		}
	}
	if change != nil {
		in.begin(change, a)
	} else {
		in.answered, in.fromFile = q.asked, false
		for r := range NumResources {
			if b := in.waiting[r]; !b.empty() && in.opened[r] <= in.answered {
				in.waiting[r] = batch{}
				in.takeIn(r, b)
			}
		}
	}
	in.settled()
	return true
}

// knownVersions returns the latest resource versions seen from the current hub. The lock must be
// held.
func (in *Inbox) through() Versions {
	out := in.present().Versions
	for r, v := range in.versions {
		if Newer(v, out[r]) {
			out[r] = v
		}
	}
	return out
}

// startGeneration starts a watch generation after a hub change, which relists every kind. The lock
// must be held.
func (in *Inbox) begin(change *HubChange, a HubState) {
	was := in.frozen
	if was == nil {
		in.earlier = append(in.earlier, in.pending...)
		in.memory.Versions = in.through()
	} else {
		in.earlier = nil
		in.memory.lose()
	}
	sinceServed := in.memory.changed(a)
	switch {
	case was != nil && in.fresh.HubUID != in.memory.HubUID && sinceServed == nil:
		in.frozen = nil // The proxy is connected to its original hub again.
	case was != nil && sinceServed != nil:
		in.frozen = sinceServed
	default:
		in.frozen = change
	}
	if in.frozen != nil {
		in.fresh = HubIdentity{HubUID: a.HubUID}
		in.memory.Restored = in.memory.Restored || a.HubUID == in.memory.HubUID
		in.frozen.Stale = (in.fromFile || was != nil && was.Stale) && a.HubUID == in.memory.HubUID && (a.Proxy == nil || a.Proxy.UID != in.memory.ProxyUID)
	}
	in.fromFile = false
	for r := range in.known {
		in.known[r], in.waiting[r], in.unlisted[r] = map[Key]Object{}, batch{}, true
	}
	in.versions, in.pending, in.since = Versions{}, nil, time.Time{}
	in.standing = [NumResources + 1]bool{}
	in.answered = in.asked
	in.era++
	close(in.eraEnds)
	in.eraEnds = make(chan struct{})
	in.eraBegins()
	wake.Signal(in.changed)
}

// RestoreIdentity loads the hub identity from a checkpoint. It must be called before any event.
// hotRestart is true if the previous process is still serving that checkpoint.
func (in *Inbox) RestoreIdentity(m HubIdentity, heir bool) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.memory, in.fromFile = m, !heir
	in.memory.Frozen, in.memory.Stale = "", false // in.frozen holds these values instead.
	if m.Frozen != "" {
		in.frozen = &HubChange{m.Frozen, "the hub was restored or replaced before this process started", m.Stale}
		in.memory.lose() // The hub may have changed again while the proxy was stopped.
		return
	}
	in.doubt() // The hub may have changed while the proxy was stopped.
}

// Identity returns the identity to save in the checkpoint: that of the hub whose configuration is
// served.
func (in *Inbox) Identity() HubIdentity {
	in.mu.Lock()
	defer in.mu.Unlock()
	m := in.memory
	m.Versions = Versions{}
	if in.frozen != nil {
		m.Frozen, m.Stale = in.frozen.Reason, in.frozen.Stale
	}
	return m
}

// Frozen returns the hub change that the proxy is recovering from, or nil.
func (in *Inbox) Frozen() *HubChange {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.frozen
}

// Generation returns the watch generation, which counts hub changes, and a channel that is closed
// when it ends. Watchers must then relist.
func (in *Inbox) Generation() (n int, ends <-chan struct{}) {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.era, in.eraEnds
}

// ifGeneration runs f under the lock if the watch generation is still current.
func (in *Inbox) during(era int, f func()) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if era == in.era {
		f()
	}
}

// RecordWrite records a successful Proxy status update. It returns false if the watch generation
// has ended or hubUID is unexpected.
func (in *Inbox) RecordWrite(era int, hubUID string, proxyUID types.UID, seq int64) bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	if era != in.era {
		return false
	}
	m := in.present()
	if m.HubUID != "" && m.HubUID != hubUID {
		in.doubt()
		return false
	}
	if m.HubUID != hubUID || m.ProxyUID != proxyUID {
		m.Seq = 0
	}
	m.HubUID, m.ProxyUID, m.Seq = hubUID, proxyUID, max(m.Seq, seq)
	return true
}

// RecordRead records the status.sequence from a read of the Proxy. This covers writes whose
// response was lost.
func (in *Inbox) RecordRead(era int, proxyUID types.UID, seq int64) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if m := in.present(); era == in.era && m.ProxyUID == proxyUID {
		m.Seq = max(m.Seq, seq)
	}
}

// SelfDeleted records a delete event for this Proxy, so that its absence is not mistaken for a hub
// restore.
func (in *Inbox) SelfDeleted() {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.ownDeleted()
}

func (in *Inbox) ownDeleted() {
	if in.standing[SelfProxy] && in.opened[SelfProxy] <= in.answered {
		m := in.present()
		m.ProxyUID, m.Seq = "", 0
	}
}

// Adopt records that the proxy is in sync with the current hub. It does nothing if the watch
// generation has ended.
func (in *Inbox) Adopt(era int, epoch, thawed int64) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if era != in.era {
		return
	}
	if in.frozen != nil {
		in.memory, in.fresh, in.frozen = in.fresh, HubIdentity{}, nil
		in.settled()
	}
	in.memory.Epoch, in.memory.ResyncedEpoch = epoch, thawed
}

// deliver applies a batch, or buffers it until the hub is verified. The lock must be held.
func (in *Inbox) deliver(r Resource, b batch) {
	switch {
	case in.unlisted[r]: // Drop events from the previous generation's watch.
	case in.opened[r] > in.answered:
		in.waiting[r].merge(b)
	default:
		in.takeIn(r, b)
	}
}
