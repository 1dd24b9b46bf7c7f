package builtin

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/model/lb"
	"golang.org/x/time/rate"
)

// Name identifies this data plane in flags, reports and metrics.
const Name = "builtin"

var errClosed = errors.New("the data plane is closed")

// Dataplane proxies traffic in this process according to an lb.Config.
type Dataplane struct {
	opts            Options
	log             *slog.Logger
	metrics         *metrics
	penalties       penalties
	tracker         *drainTracker
	hostAddresses   *hostAddresses
	buffers         sync.Pool
	pipes           *pipes
	limiter         *limiter
	datagramBuffers sync.Pool
	// tunnelFlows counts the flows to the proxies' WireGuard port.
	tunnelFlows atomic.Int64
	// flows counts all UDP flows. tenantFlows maps each lb.TenantID to its *tenantFlows.
	flows       atomic.Int64
	tenantFlows sync.Map
	// maxFlows is Options.MaxFlows, or less if the host has fewer local ports.
	maxFlows int64
	// counters maps the *portCounters of each port that has had a client to its telemetry.Series.
	// configured is true after the first Apply.
	counters   sync.Map
	configured atomic.Bool
	// dialed has a key for each *pool that has had a TCP client.
	dialed sync.Map
	// lastSamples is the length of the last result of ReadCounters, and the capacity of the next.
	lastSamples atomic.Int64
	// exhaustionLog, acceptErrorLog and memoryLog rate-limit logs.
	exhaustionLog, acceptErrorLog, memoryLog rate.Sometimes
	// closing is closed by the first call of Close.
	closing chan struct{}
	// running counts accept loops and connections.
	running sync.WaitGroup
	// idle is set before the first TCP listener opens.
	idle *idleListeners

	// mu guards the fields below. It is never locked to accept or forward a connection.
	mu     sync.Mutex
	closed bool
	health lb.Health
	groups map[groupKey]*group
	// removedGroups holds target groups that are no longer configured but may have open connections.
	removedGroups map[groupKey]struct{}
	targets       map[targetKey]*sharedTarget
	tables        map[lb.TableKey]*table
	byCheck       map[lb.Check]map[*table]struct{}
	pools         map[poolKey]*pool
	frontends     map[lb.FrontendID]*split
	listeners     map[lb.Socket]*listener
	// drainingUDP holds sockets that are no longer configured but still have UDP flows.
	drainingUDP map[lb.Socket]*udpSocket
	// unbound are the listeners that still have to be opened or have their address assigned.
	unbound map[*listener]lb.Problem
}

var _ dataplane.Dataplane = (*Dataplane)(nil)

// New returns a data plane with an empty configuration.
func New(o Options) *Dataplane {
	o = o.withDefaults()
	return &Dataplane{
		exhaustionLog:   rate.Sometimes{Interval: time.Minute},
		acceptErrorLog:  rate.Sometimes{Interval: time.Minute},
		memoryLog:       rate.Sometimes{Interval: time.Minute},
		closing:         make(chan struct{}),
		opts:            o,
		maxFlows:        int64(min(o.MaxFlows, localPortLimit())),
		log:             o.Logger,
		metrics:         newMetrics(o.Registerer),
		penalties:       newPenalties(),
		tracker:         newDrainTracker(),
		hostAddresses:   newHostAddresses(o.Logger, o.Ports),
		buffers:         sync.Pool{New: func() any { return new([bufferSize]byte) }},
		datagramBuffers: sync.Pool{New: func() any { return new([datagramSize]byte) }},
		pipes:           newPipes(),
		limiter:         &limiter{disabled: o.DisableLimits, tenants: map[lb.TenantID]tenantUsage{}},
		groups:          map[groupKey]*group{},
		drainingUDP:     map[lb.Socket]*udpSocket{},
		removedGroups:   map[groupKey]struct{}{},
		targets:         map[targetKey]*sharedTarget{},
		tables:          map[lb.TableKey]*table{},
		byCheck:         map[lb.Check]map[*table]struct{}{},
		pools:           map[poolKey]*pool{},
		frontends:       map[lb.FrontendID]*split{},
		listeners:       map[lb.Socket]*listener{},
		unbound:         map[*listener]lb.Problem{},
	}
}

// Name implements dataplane.Dataplane.
func (*Dataplane) Name() string { return Name }

// Capabilities implements dataplane.Dataplane.
func (*Dataplane) Capabilities() dataplane.Capabilities {
	return dataplane.Capabilities{BindsSockets: true, ReportsFailedConnections: true}
}

// Recover implements dataplane.Dataplane. It reports every frontend as missing, because sockets
// close with their process. IP addresses that the previous process added to the host do remain, so
// Recover records them, and the next Apply removes the unused ones.
func (d *Dataplane) Recover(_ context.Context, checkpoint *lb.Config) (dataplane.Drift, error) {
	var drift dataplane.Drift
	if checkpoint == nil {
		return drift, nil
	}
	for _, l := range checkpoint.Listeners {
		drift.Missing += len(l.Frontends)
	}
	for _, t := range checkpoint.Tenants {
		for _, f := range t.Frontends {
			if f.AssignAddress {
				d.hostAddresses.markRecovered(BindAddress(d.opts.BindAs, f.ID.Address))
			}
		}
	}
	return drift, nil
}

// Changed implements dataplane.Dataplane.
func (d *Dataplane) Changed() <-chan struct{} { return d.tracker.changed }

// Observe implements dataplane.Dataplane. Its cost is proportional to the number of draining
// targets and frontends.
func (d *Dataplane) Observe() dataplane.Observation {
	return d.tracker.observe()
}

// Close closes all listeners and waits for open connections to end. If ctx is done first, Close
// resets the remaining connections and returns the context's cause.
func (d *Dataplane) Close(ctx context.Context) error {
	defer d.releasePorts() // UDP flows need their redirects until they end.
	d.mu.Lock()
	if !d.closed {
		close(d.closing)
	}
	d.closed = true
	open := make([]*frontend, 0, len(d.frontends))
	for _, l := range d.listeners {
		l.close()
		l.front.Store(nil)
	}
	if d.idle != nil {
		d.idle.close()
	}
	for _, s := range d.frontends {
		open = append(open, s.distinct...)
	}
	for _, f := range open {
		f.retire(0)
	}
	d.mu.Unlock()

	ended := make(chan struct{})
	go func() {
		d.running.Wait()
		close(ended)
	}()
	select {
	case <-ended:
		d.pipes.closeIdle()
		return nil
	case <-ctx.Done():
	}
	for _, f := range append(open, d.tracker.retired()...) {
		f.abortAll()
	}
	<-ended
	d.pipes.closeIdle()
	return context.Cause(ctx)
}
