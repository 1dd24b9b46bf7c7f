package simulation

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"net/netip"
	"strconv"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/translate"
	"fairlead.dev/fairlead/internal/proxy"
	"fairlead.dev/fairlead/internal/proxy/checkpoint"
	"fairlead.dev/fairlead/internal/proxy/recovery"
	"fairlead.dev/fairlead/internal/proxy/report"
	"fairlead.dev/fairlead/internal/proxy/watch"
	"fairlead.dev/fairlead/internal/util/wake"
	"github.com/prometheus/client_golang/prometheus"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

// host is a machine that runs a proxy.
type host struct {
	w    *World
	name string
	// kernel is true if the data plane outlives the proxy process, as nftables does.
	kernel bool
	// on is true while the host has power, and up while the proxy runs. started is true if the proxy
	// has ever run, and fenced if the operator has declared the host gone.
	on, up, started, fenced bool
	plane                   *plane
	disk                    *disk
	// duplicated is true if another proxy has run under the same name.
	duplicated bool
	// busyPorts holds the ports that other programs on the host use.
	busyPorts map[uint16]bool
	// protected holds the frontends that must survive a hub restore or replacement. syncedHub is the
	// number of restores and replacements as of the proxy's last full sync with the hub.
	protected map[conn]bool
	syncedHub int
	// unreachable holds the target addresses that this host cannot reach.
	unreachable map[netip.Addr]bool
	// hadCheckpoint is true if the proxy process found a saved configuration on disk at startup.
	hadCheckpoint bool

	process
}

// process is the state that is lost when a proxy restarts.
type process struct {
	link       *link
	proxy      *proxy.Stepper
	instanceID string
	// verifiedHub is the hub's restore count (World.incarnation) when the proxy started or last
	// checked the hub's identity. previousHub is its previous value.
	verifiedHub, previousHub int
	// reportedHub identifies the last hub known to store this process's latest status, by its restore
	// count (World.incarnation). It is -1 if there is none.
	reportedHub int
	// since is the server's resource version when the process started.
	since int64

	busy [components]bool
	// built holds the generation of each LoadBalancer in the proxy's most recently built
	// configuration.
	built map[types.NamespacedName]generation
	// applied holds, for each kind, how far the proxy had read its watch when the last reconcile
	// ended.
	applied [kinds]int64
	// deferred is a configuration that the proxy has acknowledged but not applied yet. It is set only
	// when the bug AckBeforeApply is injected.
	deferred *lb.Config
	// lastStatus is the response to the last successful status update.
	lastStatus *v1alpha1.Proxy
	// probes lists the requested health checks, and found holds their results.
	probes []lb.Probe
	found  map[lb.Probe]lb.HealthStatus

	planeChanged, healthChanged chan struct{}
}

// component is a part of the proxy that has its own goroutine in production.
type component int

const (
	loopComponent component = iota
	verifierComponent
	reporterComponent
	leaseComponent
	components
)

func newHost(w *World, i int) *host {
	h := &host{w: w, name: fmt.Sprintf("edge-%d", i), kernel: w.n(2) == 0, plane: emptyPlane(), busyPorts: map[uint16]bool{}, protected: map[conn]bool{}, unreachable: map[netip.Addr]bool{}}
	h.disk = newDisk(h)
	return h
}

// start starts a proxy process.
func (h *host) start() {
	h.on, h.up, h.started = true, true, true
	instanceID := h.instanceID
	if !h.w.hasBug(InstanceIDReused) || instanceID == "" {
		instanceID = fmt.Sprintf("%s-%d", h.name, h.w.n(1<<30))
	}
	h.process = process{
		instanceID: instanceID, since: h.w.server.version, verifiedHub: h.w.incarnation, previousHub: h.w.incarnation, reportedHub: -1,
		link:  newLink(h.w, h, append(watchedKinds(), proxies, reports)...),
		found: map[lb.Probe]lb.HealthStatus{}, planeChanged: make(chan struct{}, 1), healthChanged: make(chan struct{}, 1),
	}
	var disk checkpoint.FS = h.disk
	if h.w.hasBug(CheckpointUnreadable) {
		disk = unreadableDisk{disk}
	}
	var err error
	h.proxy, err = proxy.NewStepper(context.Background(), proxy.Options{
		Name: h.name, Pool: proxyPool, StateDir: stateDir, Hub: hubClient{h}, Dataplane: hostDataplane{h}, Checker: hostChecker{h},
		NewBuilder: func() proxy.Builder {
			return recordingBuilder{translate.New(translate.Options{ProxyPool: proxyPool}), h, map[types.NamespacedName]generation{}}
		},
		Logger: slog.New(slog.DiscardHandler), Metrics: proxy.NewMetrics(prometheus.NewRegistry()),
	}, proxy.Environment{
		InstanceID: instanceID, Disk: disk, Go: func(f func()) { f() },
		Jitter: func(d time.Duration, low, high float64) time.Duration {
			return time.Duration((low + (high-low)*h.w.random.Float64()) * float64(d))
		},
	})
	if err != nil {
		panic(err)
	}
	h.hadCheckpoint = h.disk.checkpoint() != nil
	if h.w.change != nil {
		h.exemptUnsaved()
	}
	if h.w.hasBug(IncompleteView) {
		for r := range watch.NumResources {
			h.proxy.Inbox.Replace(r, nil, strconv.FormatInt(h.since, 10))
		}
	}
}

// crash kills the proxy process. A power failure also loses unsynced disk writes and any forwarding
// rules in the kernel.
func (h *host) crash(powerFailure bool) {
	h.up = false
	if powerFailure {
		h.on = false
		h.disk.losePower()
	}
	if powerFailure || !h.kernel {
		h.plane = emptyPlane()
		clear(h.protected)
	}
	for c := range h.protected {
		if h.missingFromCheckpoint(c.frontend) {
			delete(h.protected, c)
		}
	}
}

// lag randomly delays one of the API watches of a newly started proxy.
func (h *host) lag() {
	if k := h.link.kinds[h.w.n(len(h.link.kinds))]; h.w.n(2) == 0 {
		h.link.late[k] = time.Now().Add(time.Duration(h.w.n(8)) * time.Second)
	}
}

// step runs one step of a proxy component. It does nothing if the proxy is down, or if the
// component is still waiting for an API request from an earlier step.
func (h *host) step(c component, step func(context.Context) bool) bool {
	if !h.up || h.fenced || h.busy[c] {
		return false
	}
	h.busy[c] = true
	defer func() { h.busy[c] = false }()
	return step(context.Background())
}

// reconcile runs the proxy's reconcile loop once, and records the result for the invariant checks.
func (h *host) reconcile() bool {
	return h.step(loopComponent, func(ctx context.Context) bool {
		if h.deferred != nil {
			h.plane.apply(h.deferred, h.busyPorts)
			h.deferred = nil
			wake.Signal(h.planeChanged)
		}
		before, config := h.proxy.Applied(), h.plane.config
		ran := h.proxy.StepLoop(ctx)
		after := h.proxy.Applied()
		if ran && after.Config != nil {
			h.plane.served, h.applied = h.built, h.link.at
		}
		switch {
		case after.Fence != nil:
			clear(h.protected)
		case after.FromHub:
			h.afterReconcile(&before, &after, config)
		}
		return ran
	})
}

func (h *host) afterReconcile(before, after *report.State, previous *lb.Config) {
	w := h.w
	if previous != h.plane.config {
		w.checkDrops(h, previous, h.plane.config)
	}
	if before.Frozen != nil && after.Frozen == nil {
		w.result.Resynced++
	}
	listed := after.Versions != watch.Versions{} || after.Frozen != nil && after.Frozen.Phase > recovery.Listing
	if in := h.proxy.Inbox; listed && in.Verified() && in.Frozen() == nil && h.link.syncedWith(w.incarnation) {
		h.syncedHub = w.incarnation
	}
	// If a frontend was removed before the hub was restored or replaced, the proxy does not report
	// its remaining connections, so do not check them.
	if w.change != nil && (h.verifiedHub != w.incarnation || before.Generation != after.Generation && !listed) {
		for _, c := range h.plane.closing() {
			h.plane.exempt[c] = true
		}
	}
	h.unprotectRemoved(before, after)
}

// report runs one step of the proxy's hub restore check or, if no check is due, of its status
// reporter. It returns true if either ran.
func (h *host) report() bool {
	return h.step(verifierComponent, h.verify) || h.up && h.step(reporterComponent, h.proxy.Reporter.Step)
}

func (h *host) verify(ctx context.Context) bool {
	before, _ := h.proxy.Inbox.Generation()
	if !h.proxy.Verifier.Step(ctx) {
		return false
	}
	after, _ := h.proxy.Inbox.Generation()
	if after != before || h.proxy.Inbox.Verified() {
		h.markVerified()
	}
	if after != before {
		h.link.relist()
		h.lastStatus = nil
		h.w.trace("%s: the hub has changed: %v", h.name, h.proxy.Inbox.Frozen())
	}
	return true
}

// renew renews the proxy's Lease if that is due.
func (h *host) renew() {
	h.step(leaseComponent, func(ctx context.Context) bool {
		h.proxy.Lease.Step(ctx)
		if h.w.hasBug(LeaseBeforeStatus) {
			if l, err := h.link.get(leases, types.NamespacedName{Namespace: v1alpha1.SystemNamespace, Name: h.name}); err == nil {
				h.w.server.put(deepCopy(l))
			}
		}
		return true
	})
}

// recordingBuilder records the LoadBalancer generations that each Config is built from.
type recordingBuilder struct {
	proxy.Builder
	h           *host
	generations map[types.NamespacedName]generation
}

func (b recordingBuilder) Set(o metav1.Object) {
	if l, ok := o.(*clusterv1.LoadBalancer); ok {
		b.generations[keyOf(l)] = generation{l.UID, l.Generation}
	}
	b.Builder.Set(o)
}

func (b recordingBuilder) Delete(o metav1.Object) {
	if l, ok := o.(*clusterv1.LoadBalancer); ok {
		delete(b.generations, keyOf(l))
	}
	b.Builder.Delete(o)
}

func (b recordingBuilder) Config() *lb.Config {
	b.h.built = maps.Clone(b.generations)
	return b.Builder.Config()
}

// exemptUnsaved excludes connections from the invariant checks if their frontend was never saved to
// disk. If the hub has also lost that frontend, a restarted proxy cannot know about the
// connections.
func (h *host) exemptUnsaved() {
	for c := range h.plane.conns {
		if !h.disk.serves(c.frontend) {
			h.plane.exempt[c] = true
		}
	}
}

// traffic opens or closes a random connection.
func (h *host) traffic() {
	if !h.on {
		return
	}
	if h.plane.traffic(h.w.n) {
		wake.Signal(h.planeChanged)
	}
	if c := h.plane.opened; c != nil {
		h.w.checkOpened(h, *c)
	}
}

func (h *host) markVerified() {
	if h.verifiedHub != h.w.incarnation {
		h.previousHub, h.verifiedHub = h.verifiedHub, h.w.incarnation
	}
}
