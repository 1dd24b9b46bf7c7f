package hybrid

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/dataplane/host/hostports"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/telemetry"
	"fairlead.dev/fairlead/internal/util/wake"
)

// Part is what both data planes have in common.
type Part interface {
	dataplane.Dataplane
	dataplane.Limiter
	dataplane.ConnectionCounter
	telemetry.CounterReader
	// RestrictDraining closes the draining connections of the given frontends that their source ranges
	// exclude, even if this data plane no longer serves those frontends.
	RestrictDraining(map[lb.FrontendID]*lb.Frontend)
}

// Kernel is the data plane for the frontends that do not need user space.
type Kernel interface {
	Part
	dataplane.PathMonitor
	dataplane.TargetMonitor
	dataplane.HandshakeCounter
	dataplane.FlowSharer
	dataplane.Repairer
	Purge() error
	// KeepAddresses replaces the addresses that stay on the host even if no frontend of this data plane
	// uses them. The next Apply adds the missing ones. It is safe for concurrent use.
	KeepAddresses(map[netip.Addr]bool)
}

// Dataplane implements dataplane.Dataplane. It has the name and the capabilities of its Kernel.
type Dataplane struct {
	Kernel
	userSpace Part
	ports     *hostports.Table

	applied atomic.Pointer[split]
	changed chan struct{}
	// stopWatching returns once watch has ended.
	stopWatching func()

	// mu serializes the updates of kept, the addresses that were last passed to Kernel.KeepAddresses.
	mu   sync.Mutex
	kept map[netip.Addr]bool
	// lingering holds the kept addresses that only draining connections use.
	lingering map[netip.Addr]bool
}

var _ dataplane.Dataplane = (*Dataplane)(nil)

// New combines two data planes. ports is the table that userSpace uses, and may be nil. The Apply method
// of userSpace must fail only if it is closed or its context is done.
func New(kernel Kernel, userSpace Part, ports *hostports.Table) *Dataplane {
	d := &Dataplane{
		Kernel:    kernel,
		userSpace: userSpace,
		ports:     ports,
		changed:   make(chan struct{}, 1),
		kept:      map[netip.Addr]bool{},
	}
	d.applied.Store(emptySplit())

	ctx, cancel := context.WithCancel(context.Background())
	var watching sync.WaitGroup
	watching.Go(func() { d.watch(ctx) })
	d.stopWatching = func() {
		cancel()
		watching.Wait()
	}
	return d
}

// watch merges the signals of both data planes, and releases addresses whose connections have drained.
func (d *Dataplane) watch(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-d.Kernel.Changed():
		case <-d.userSpace.Changed():
			d.mu.Lock()
			d.releaseDrainedAddresses()
			d.mu.Unlock()
		}
		wake.Signal(d.changed)
	}
}

// Check implements dataplane.Dataplane.
func (d *Dataplane) Check(s *lb.Snapshot) []lb.Problem {
	parts := splitTenant(s)
	problems := d.Kernel.Check(parts.kernel)
	if parts.userSpace != nil {
		problems = append(problems, d.userSpace.Check(parts.userSpace)...)
	}
	return problems
}

// Recover implements dataplane.Dataplane.
func (d *Dataplane) Recover(ctx context.Context, checkpoint *lb.Config) (dataplane.Drift, error) {
	if checkpoint == nil {
		return d.Kernel.Recover(ctx, nil)
	}
	changes := lb.Diff(nil, checkpoint)
	parts := emptySplit().update(checkpoint, &changes)

	inKernel, kernelErr := d.Kernel.Recover(ctx, parts.kernel)
	inUserSpace, userSpaceErr := d.userSpace.Recover(ctx, parts.userSpace)
	drift := dataplane.Drift{
		Missing:    inKernel.Missing + inUserSpace.Missing,
		Unexpected: inKernel.Unexpected + inUserSpace.Unexpected,
	}
	return drift, errors.Join(kernelErr, userSpaceErr)
}

// Apply implements dataplane.Dataplane. It updates the kernel first, because that adds the addresses
// that user space binds, and because only that step can fail.
func (d *Dataplane) Apply(ctx context.Context, next *lb.Config, changes lb.Changes) (dataplane.Outcome, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	previous := d.applied.Load()
	parts := previous.update(next, &changes)

	kernelChanges := changes
	if previous.kernel != previous.whole || parts.kernel != parts.whole {
		kernelChanges = lb.Diff(previous.kernel, parts.kernel)
	}
	userSpaceChanges := lb.Diff(previous.userSpace, parts.userSpace)

	if len(changes.Frontends) > 0 {
		d.keepAddresses(parts)
		defer d.findLingeringAddresses()
	}
	inKernel, err := d.Kernel.Apply(ctx, parts.kernel, kernelChanges)
	if err != nil {
		return dataplane.Outcome{}, err
	}
	inUserSpace, err := d.userSpace.Apply(context.WithoutCancel(ctx), parts.userSpace, userSpaceChanges)
	if err != nil {
		return dataplane.Outcome{}, err
	}
	d.applied.Store(parts)
	d.restrictDraining(changes.Frontends)

	outcome := inKernel
	if outcome.Result == dataplane.None {
		outcome = inUserSpace
	}
	outcome.Reason = cmp.Or(changes.String(), outcome.Reason)
	outcome.Rejected = slices.Concat(inKernel.Rejected, inUserSpace.Rejected)
	slices.SortStableFunc(outcome.Rejected, lb.Problem.Compare)
	return outcome, nil
}

// restrictDraining enforces changed source ranges on a port's older connections. A port moves between the
// kernel and user space when, for example, the PROXY protocol is turned on. Its connections then drain in the
// previous data plane, which no longer gets the port's configuration.
func (d *Dataplane) restrictDraining(changes []lb.FrontendChange) {
	restricted := map[lb.FrontendID]*lb.Frontend{}
	for _, c := range changes {
		wasRestricted := c.Old != nil && len(c.Old.Sources) > 0
		if c.New != nil && (wasRestricted || len(c.New.Sources) > 0) {
			restricted[c.ID] = c.New
		}
	}

	if len(restricted) > 0 {
		d.Kernel.RestrictDraining(restricted)
		d.userSpace.RestrictDraining(restricted)
	}
}

// keepAddresses adds the addresses of next to those that the kernel keeps. The caller must hold d.mu.
func (d *Dataplane) keepAddresses(next *split) {
	before := len(d.kept)
	maps.Copy(d.kept, next.addresses())
	if len(d.kept) > before {
		d.Kernel.KeepAddresses(maps.Clone(d.kept))
	}
}

// findLingeringAddresses finds the host addresses that user space frontends no longer need after an Apply. They stay
// on the host until their connections have drained. The caller must hold d.mu.
func (d *Dataplane) findLingeringAddresses() {
	needed := d.applied.Load().addresses()
	d.lingering = map[netip.Addr]bool{}
	for a := range d.kept {
		if !needed[a] {
			d.lingering[a] = true
		}
	}
	d.releaseDrainedAddresses()
}

// releaseDrainedAddresses lets the kernel data plane remove the addresses of former user space frontends from the
// host, once their last connections have ended. The caller must hold d.mu.
func (d *Dataplane) releaseDrainedAddresses() {
	if len(d.lingering) == 0 {
		return
	}
	drained := maps.Clone(d.lingering)
	for id := range d.userSpace.Observe().Closing {
		delete(drained, id.Address)
	}
	if len(drained) == 0 {
		return
	}

	for a := range drained {
		delete(d.lingering, a)
		delete(d.kept, a)
	}
	d.Kernel.KeepAddresses(maps.Clone(d.kept))
}

// Changed implements dataplane.Dataplane.
func (d *Dataplane) Changed() <-chan struct{} { return d.changed }

// Observe implements dataplane.Dataplane. A frontend that has moved to the other data plane does not
// count as removed.
func (d *Dataplane) Observe() dataplane.Observation {
	sum := d.Kernel.Observe().Add(d.userSpace.Observe())
	if len(sum.Closing) == 0 {
		return sum
	}

	applied := d.applied.Load()
	sum.Closing = maps.Clone(sum.Closing)
	maps.DeleteFunc(sum.Closing, func(id lb.FrontendID, _ int64) bool { return applied.hasFrontend(id) })
	return sum
}

// Dials implements dataplane.DialCounter. The kernel opens no connections.
func (d *Dataplane) Dials() (map[dataplane.PoolRef]dataplane.Outcomes, error) {
	counter, ok := d.userSpace.(dataplane.DialCounter)
	if !ok {
		return nil, nil
	}
	return counter.Dials()
}

// Usage implements dataplane.Limiter. Each data plane enforces the limits by itself.
func (d *Dataplane) Usage() map[lb.TenantID]dataplane.Usage {
	return dataplane.Limiters{d.Kernel, d.userSpace}.Usage()
}

// Shortages implements dataplane.ShortageReporter.
func (d *Dataplane) Shortages() map[lb.ObjectRef]bool {
	all := map[lb.ObjectRef]bool{}
	for _, part := range []Part{d.Kernel, d.userSpace} {
		if reporter, ok := part.(dataplane.ShortageReporter); ok {
			maps.Copy(all, reporter.Shortages())
		}
	}
	return all
}

// CountConnections implements dataplane.ConnectionCounter.
func (d *Dataplane) CountConnections() (int64, error) {
	inKernel, kernelErr := d.Kernel.CountConnections()
	inUserSpace, userSpaceErr := d.userSpace.CountConnections()
	return inKernel + inUserSpace, errors.Join(kernelErr, userSpaceErr)
}

// ReadCounters implements telemetry.CounterReader.
func (d *Dataplane) ReadCounters(ctx context.Context) ([]telemetry.Sample, error) {
	inKernel, kernelErr := d.Kernel.ReadCounters(ctx)
	inUserSpace, userSpaceErr := d.userSpace.ReadCounters(ctx)
	if err := errors.Join(kernelErr, userSpaceErr); err != nil {
		return nil, err
	}
	return append(inKernel, inUserSpace...), nil
}
