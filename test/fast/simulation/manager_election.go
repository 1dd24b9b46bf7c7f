package simulation

import (
	"bytes"
	"context"
	"fmt"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/manager/leader"
	coordinationv1 "k8s.io/api/coordination/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	coordinationclient "k8s.io/client-go/kubernetes/typed/coordination/v1"
	"k8s.io/client-go/tools/leaderelection/resourcelock"
)

// Leader election uses client-go's lock and default timings. The election loop is simulated because
// client-go's loop runs on its own timers.
const (
	electionLease = "fairlead-manager"
	leaseDuration = 15 * time.Second
	renewDeadline = 10 * time.Second
	retryPeriod   = 2 * time.Second
)

var electionKey = types.NamespacedName{Namespace: v1alpha1.SystemNamespace, Name: electionLease}

// candidate is a manager's leader election state.
type candidate struct {
	// guard blocks writes after a loss of leadership or a hub restore. It also serves as the election
	// lock, unless an injected bug bypasses it.
	guard *leader.WriteFence
	lock  resourcelock.Interface
	// hubIdentified is true once the manager has read the hub's identity. Its caches stay empty until
	// then.
	hubIdentified bool
	// exitErr is the reason why the manager must exit, or nil.
	exitErr error
	// leads is true if the manager believes that it is the leader.
	leads bool
	// paused is the time until which the process is stalled. It then resumes with stale state.
	paused time.Time
	// observed is the election record that was last read or written, and since is when it last
	// changed.
	observed resourcelock.LeaderElectionRecord
	raw      []byte
	since    time.Time
	// renewed is the start time of the last successful renewal.
	renewed time.Time
	tryAt   time.Time
}

func newCandidate(w *World, name string, l *link) candidate {
	identity := fmt.Sprintf("%s-%d", name, w.n(1<<30))
	lock := func() resourcelock.Interface {
		return &resourcelock.LeaseLock{
			LeaseMeta: metav1.ObjectMeta{Namespace: electionKey.Namespace, Name: electionKey.Name},
			Client:    leaseClient{link: l}, LockConfig: resourcelock.ResourceLockConfig{Identity: identity},
		}
	}
	g := leader.New(leader.Options{
		Lock: lock(), ReadLock: lock(), RenewDeadline: renewDeadline, Now: time.Now,
		HubUID: func(context.Context) (string, error) { return l.uid() },
	})
	c := candidate{guard: g, lock: g}
	if w.hasBug(OldCaches) {
		c.lock = lock()
	}
	return c
}

// leaseClient is the Lease client for client-go's lock.
type leaseClient struct {
	coordinationclient.LeaseInterface // Unimplemented methods panic.
	link                              *link
}

func (c leaseClient) Leases(string) coordinationclient.LeaseInterface { return c }

func (c leaseClient) Get(context.Context, string, metav1.GetOptions) (*coordinationv1.Lease, error) {
	return leaseOf(c.link.get(leases, electionKey))
}

func (c leaseClient) Create(_ context.Context, l *coordinationv1.Lease, _ metav1.CreateOptions) (*coordinationv1.Lease, error) {
	return leaseOf(c.link.create(l))
}

func (c leaseClient) Update(_ context.Context, l *coordinationv1.Lease, _ metav1.UpdateOptions) (*coordinationv1.Lease, error) {
	return leaseOf(c.link.update(l))
}

func leaseOf(o any, err error) (*coordinationv1.Lease, error) {
	if err != nil {
		return nil, err
	}
	return o.(*coordinationv1.Lease).DeepCopy(), nil
}

func (m *manager) stalled() bool { return time.Now().Before(m.paused) }

// identifyHub reads the hub's identity if the manager does not know it yet, and reports whether the
// identity is now known. No faults or other actions are simulated during the read.
func (m *manager) identifyHub() bool {
	if !m.hubIdentified {
		faultsOff := m.w.faultsOff
		m.w.faultsOff = true
		m.hubIdentified = m.guard.RecordBaseline(context.Background()) == nil
		m.w.faultsOff = faultsOff
	}
	return m.hubIdentified
}

// mayWrite returns an error if the manager must not write now.
func (m *manager) mayWrite(ctx context.Context) error {
	switch {
	case m.w.hasBug(OldLeaderWrites):
		return nil
	case m.w.hasBug(OldCaches):
		if !m.leads || time.Since(m.renewed) >= renewDeadline {
			return leader.ErrNotLeading
		}
		return nil
	}
	return m.guard.Check(ctx)
}

// elect acquires or renews the leader Lease when that is due. It restarts a manager that has missed
// the renew deadline or detected a hub restore or replacement.
func (m *manager) elect() {
	now := time.Now()
	switch {
	case m.stalled():
		return
	case m.exitErr != nil:
		m.w.trace("%s exits: %v", m.name, m.exitErr)
		m.w.restart(m, false)
		return
	case m.leads && now.Sub(m.renewed) >= renewDeadline:
		m.w.trace("%s lost its Lease and exits", m.name)
		m.w.restart(m, false)
		return
	case now.Before(m.tryAt):
		return
	}
	m.tryAt = now.Add(retryPeriod)
	if !m.acquire(now) {
		return
	}
	m.renewed = now
	if !m.leads {
		m.leads = true
		m.w.trace("%s becomes the leader", m.name)
	}
}

// acquire takes or renews the Lease unless another manager holds it, and reports whether it
// succeeded.
func (m *manager) acquire(now time.Time) bool {
	ctx := context.Background()
	at := metav1.NewTime(now)
	next := resourcelock.LeaderElectionRecord{
		HolderIdentity: m.lock.Identity(), LeaseDurationSeconds: int(leaseDuration / time.Second), RenewTime: at, AcquireTime: at,
	}
	mine := func() bool { return m.observed.HolderIdentity == m.lock.Identity() }
	valid := func() bool { return now.Before(m.since.Add(leaseDuration)) }
	if mine() && valid() {
		next.AcquireTime, next.LeaderTransitions = m.observed.AcquireTime, m.observed.LeaderTransitions
		if m.lock.Update(ctx, next) == nil {
			m.observeRecord(next, now)
			return true
		}
	}
	have, raw, err := m.lock.Get(ctx)
	switch {
	case apierrors.IsNotFound(err):
		next.AcquireTime, next.LeaderTransitions = at, 0
		if m.lock.Create(ctx, next) != nil {
			return false
		}
		m.observeRecord(next, now)
		return true
	case err != nil:
		return false
	}
	if !bytes.Equal(m.raw, raw) {
		m.observeRecord(*have, now)
		m.raw = raw
	}
	if have.HolderIdentity != "" && valid() && !mine() {
		return false
	}
	next.AcquireTime, next.LeaderTransitions = at, have.LeaderTransitions+1
	if mine() {
		next.AcquireTime, next.LeaderTransitions = have.AcquireTime, have.LeaderTransitions
	}
	if m.lock.Update(ctx, next) != nil {
		return false
	}
	m.observeRecord(next, now)
	return true
}

func (m *manager) observeRecord(r resourcelock.LeaderElectionRecord, now time.Time) {
	m.observed, m.since = r, now
}

// releaseLease releases the leader Lease, as in a graceful shutdown.
func (m *manager) releaseLease() {
	ctx := context.Background()
	have, _, err := m.lock.Get(ctx)
	if err != nil || !m.leads || have.HolderIdentity != m.lock.Identity() {
		return
	}
	at := metav1.NewTime(time.Now())
	if err := m.lock.Update(ctx, resourcelock.LeaderElectionRecord{
		LeaderTransitions: have.LeaderTransitions, LeaseDurationSeconds: 1, RenewTime: at, AcquireTime: at,
	}); err != nil {
		m.w.trace("%s failed to release its Lease: %v", m.name, err)
	}
}

// cannotDetectRestore reports whether the restored hub looks unchanged to m: m has not read the
// leader Lease yet, or the Lease was not renewed since the backup.
func (m *manager) cannotDetectRestore(hub *server) bool {
	l, _ := hub.objects[leases][electionKey].(*coordinationv1.Lease)
	return l != nil && (m.raw == nil && !m.leads || m.observed.RenewTime.Equal(&metav1.Time{Time: l.Spec.RenewTime.Time}))
}

// stall pauses a manager for up to 30 seconds.
func (w *World) stall(m *manager) {
	m.paused = time.Now().Add(time.Duration(w.n(30)) * time.Second)
	w.trace("%s stalls until %s", m.name, m.paused.Format("05.000"))
}

// maybeStallWrite occasionally stalls a manager between its leadership check and a write. Another
// manager may be the leader by the time the write arrives.
func (w *World) maybeStallWrite(m *manager) {
	if w.interleaving || w.faultsOff || w.n(w.stallOdds()) > 0 {
		return
	}
	w.interleaving = true
	w.stall(m)
	for m.stalled() && w.result.Violation == "" {
		for range 1 + w.n(20) {
			w.act()
			w.checkServed()
		}
		w.sleep(time.Second)
	}
	w.trace("%s resumes", m.name)
	w.interleaving = false
}

// restart replaces a manager with a new process.
func (w *World) restart(m *manager, graceful bool) {
	if graceful {
		m.releaseLease()
	}
	for i := range w.mgrs {
		if w.mgrs[i] == m {
			w.mgrs[i] = newManager(w, m.name)
			w.trace("%s restarts", m.name)
		}
	}
}
