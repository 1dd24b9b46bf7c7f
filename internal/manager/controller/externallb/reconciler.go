package externallb

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/manager/allocator"
	"fairlead.dev/fairlead/internal/manager/proxytracker"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/ipam"
	"fairlead.dev/fairlead/internal/model/proxystate"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

const (
	// The controller polls events, because reading them is an optional permission.
	waitingInterval = 15 * time.Second
	idleInterval    = 5 * time.Minute
)

// Options configures a Reconciler.
type Options struct {
	Logger *slog.Logger
	// Client reads from the cache, and Reader from the API server.
	Client    client.Client
	Reader    client.Reader
	Allocator *allocator.Allocator
	Tracker   *proxytracker.Tracker
	Events    kube.Recorder[*v1alpha1.AddressPool]
	// PoolChanged requests an update of an AddressPool's status.
	PoolChanged func(pool string)
	Now         func() time.Time
}

// Reconciler reconciles the Services. The name in a request is the ipam.AddressName of an internal address.
type Reconciler struct {
	Options
	queue   *kube.Queue
	clients *clientChecker

	mu         sync.Mutex
	planners   map[netip.Addr]*portPlanner
	orphanedAt map[netip.Addr]time.Time
	summaries  map[netip.Addr]summary
	shortLived hourlyCounter
}

// New returns a Reconciler.
func New(o Options) *Reconciler {
	return &Reconciler{
		Options:    o,
		queue:      &kube.Queue{},
		clients:    &clientChecker{cache: o.Client, api: o.Reader},
		planners:   map[netip.Addr]*portPlanner{},
		orphanedAt: map[netip.Addr]time.Time{},
		summaries:  map[netip.Addr]summary{},
		shortLived: hourlyCounter{},
	}
}

// Reconcile syncs the Service of one internal IP address with its Addresses. It does not delete the Service
// when they are being released, because Release does that once the proxies have stopped serving them.
func (r *Reconciler) Reconcile(ctx context.Context, req reconcile.Request) (reconcile.Result, error) {
	address, err := ipam.ParseAddressName(req.Name)
	if err != nil {
		return reconcile.Result{}, reconcile.TerminalError(err)
	}
	service, err := r.readService(ctx, address)
	if err != nil {
		return reconcile.Result{}, err
	}
	addresses := r.Allocator.AddressesAt(address)
	if len(addresses) == 0 {
		return r.collectOrphan(ctx, address, service)
	}

	pool := &v1alpha1.AddressPool{}
	if err := r.Client.Get(ctx, client.ObjectKey{Name: addresses[0].Object.Spec.Pool}, pool); err != nil {
		return reconcile.Result{RequeueAfter: waitingInterval}, client.IgnoreNotFound(err)
	}
	if pool.Spec.ExternalLoadBalancer == nil {
		return r.collectOrphan(ctx, address, service)
	}
	d := r.demandOf(address, pool, addresses)
	if len(d.allocated) == 0 {
		r.summarize(address, summary{pool: pool.Name, state: stateReleasing})
		return reconcile.Result{}, nil
	}

	after, err := r.syncService(ctx, d, service)
	if err != nil {
		return reconcile.Result{}, err
	}
	return reconcile.Result{RequeueAfter: after}, nil
}

// readService returns nil if there is no Service. It bypasses the cache, which could repeat a finished trial.
func (r *Reconciler) readService(ctx context.Context, address netip.Addr) (*corev1.Service, error) {
	service := &corev1.Service{}
	err := r.Reader.Get(ctx, client.ObjectKey{Namespace: v1alpha1.SystemNamespace, Name: ServiceName(address)}, service)
	switch {
	case apierrors.IsNotFound(err):
		return nil, nil
	case err != nil:
		return nil, fmt.Errorf("reading Service %s: %w", ServiceName(address), err)
	}
	return service, nil
}

// syncService makes the Service of an external load balancer forward the ports that d needs, and copies the
// Service's public addresses and node ports to the Addresses. It returns when to look again.
func (r *Reconciler) syncService(ctx context.Context, d *demand, service *corev1.Service) (time.Duration, error) {
	planner := r.plannerOf(d)
	blocked, err := r.checkOwner(ctx, d, service)
	if err != nil {
		return 0, err
	}
	if service == nil {
		blocked = r.checkCreation(d)
	}
	if blocked.Reason != "" {
		return waitingInterval, r.publish(ctx, d, &evidence{}, blocked)
	}
	err = r.chooseProxyProtocol(ctx, d, service)
	if apierrors.IsNotFound(err) {
		// After a hub restore, proxies wait for the ports' state, and the LoadBalancer may never return.
		return settleTime, r.publish(ctx, d, &evidence{}, waitingFor("has not been created yet"))
	}
	if err != nil {
		return 0, err
	}
	hasNodeAddress, err := r.clients.hasNodeAddress(ctx, service)
	if err != nil {
		return 0, err
	}
	d.reservePorts(service, hasNodeAddress)

	e, err := r.readEvidence(ctx, service)
	if err == nil {
		err = r.writeService(ctx, d, planner, e)
	}
	if isRejection(err) {
		blocked = rejectedByAPI(err)
		err = nil
	}
	// Publish even after a failed write, because the Service's node ports may be gone.
	if err := errors.Join(err, r.publish(ctx, d, e, blocked)); err != nil {
		return 0, err
	}

	record := d.currentRecord(e.service)
	switch {
	case record.Trial != nil, blocked.Reason != "":
		return min(max(r.Now().Sub(planner.trialStart)/10, time.Second), waitingInterval), nil
	case len(planner.refused)+len(planner.withheld) > 0, !d.held.HasAll(record.Accepted...),
		len(publicAddresses(e.service)) == 0, e.failureAfter(0) != "":
		return waitingInterval, nil
	case d.proxyProtocol != nil:
		return clientRecheckInterval, nil
	}
	return idleInterval, nil
}

func (r *Reconciler) plannerOf(d *demand) *portPlanner {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.orphanedAt, d.address)
	if r.planners[d.address] == nil {
		r.planners[d.address] = newPortPlanner(d, r.Now())
	}
	return r.planners[d.address]
}

// readEvidence reads the events of a Service, which may be nil. If that fails, it returns the error together
// with evidence that has only the Service, so that the caller can still publish its status.
func (r *Reconciler) readEvidence(ctx context.Context, service *corev1.Service) (*evidence, error) {
	if service == nil {
		return &evidence{}, nil
	}
	events := &corev1.EventList{}
	ofService := client.MatchingFields{"involvedObject.uid": string(service.UID)}
	if err := r.Reader.List(ctx, events, client.InNamespace(service.Namespace), ofService); err != nil {
		return &evidence{service: service}, fmt.Errorf("listing events: %w", err)
	}
	return newEvidence(service, events.Items), nil
}

// writeService plans the ports of an external load balancer's Service, creates or updates it, and stores the
// result in e.service. If the API server rejects a write that adds ports (starts a trial), it marks those
// ports as refused and repeats the write without them.
func (r *Reconciler) writeService(ctx context.Context, d *demand, planner *portPlanner, e *evidence) error {
	have := e.service
	if have != nil && have.DeletionTimestamp != nil {
		return nil
	}
	record := d.currentRecord(have)
	before := *planner
	next := planner.plan(d, record, e, r.Now())

	err := r.applyRecord(ctx, d, next, e)
	if err == nil || next.Trial == nil || next.Trial == record.Trial {
		return err
	}
	if apierrors.IsConflict(err) {
		*planner = before // The trial has not started.
	}
	if !isRejection(err) {
		return err
	}

	// The new ports may exceed a quota or the node port range, which must not hold up other changes.
	planner.refuse(next.Trial.Ports, rejectedByAPI(err), r.Now())
	r.queue.AddAfter("", ipam.AddressName(d.address), settleTime)
	next.Trial = nil
	return r.applyRecord(ctx, d, next, e)
}

// applyRecord creates or updates the Service to match record, and stores the result in e.service. It writes
// nothing if the record has no ports, because a Service needs at least one.
func (r *Reconciler) applyRecord(ctx context.Context, d *demand, record serviceRecord, e *evidence) error {
	next := desiredService(e.service, d, record)
	switch {
	case len(next.Spec.Ports) == 0:
		return nil
	case e.service == nil:
		if err := r.Client.Create(ctx, next, client.FieldOwner(kube.FieldManager)); err != nil {
			return fmt.Errorf("creating the Service: %w", err)
		}
		r.Events.Event(d.pool, corev1.EventTypeNormal, "ServiceCreated", "Created Service "+next.Name+" for an external load balancer.")
	case !equality.Semantic.DeepEqual(e.service, next):
		if err := r.Client.Update(ctx, next, client.FieldOwner(kube.FieldManager)); err != nil {
			return fmt.Errorf("updating the Service: %w", err)
		}
	}
	e.service = next
	return nil
}

// isRejection reports whether repeating a write will not help. The API server reports a lack of node ports as an
// internal error. Only its message tells that from a temporary one, such as the timeout of a webhook.
func isRejection(err error) bool {
	lacksNodePorts := apierrors.IsInternalError(err) && strings.Contains(err.Error(), "range is full")
	return apierrors.IsInvalid(err) || apierrors.IsForbidden(err) || apierrors.IsBadRequest(err) || lacksNodePorts
}

func rejectedByAPI(err error) diagnostic.Problem {
	message := fmt.Sprintf("The hub rejected the external load balancer: %v.", err)
	if apierrors.IsForbidden(err) {
		message += " Check quotas and config/rbac/external-load-balancer."
	}
	return diagnostic.Problem{Reason: clusterv1.ReasonServiceRejected, Message: message}
}

// requireEndpoint marks the working ports as failed if the load balancer can use no proxy. Otherwise a port
// that the external load balancer has accepted would look healthy, although its traffic reaches no proxy.
func (r *Reconciler) requireEndpoint(d *demand, states map[ipam.Port]v1alpha1.ExternalPort) {
	cause := proxystate.WhyNoEndpoint(r.Tracker.Pool(d.allocated[0].Spec.ProxyPool), d.address.Is6())
	if cause == "" {
		return
	}
	for port, state := range states {
		if state.Reason == "" {
			state.Reason = clusterv1.ReasonNoProxies
			state.Message = cause
			states[port] = state
		}
	}
}

// publish copies the Service's state to the Addresses. blocked says why the Service cannot be changed, or is
// zero. From there, proxies learn the node ports at which the external load balancer's traffic arrives, and
// LoadBalancers get their public addresses.
func (r *Reconciler) publish(ctx context.Context, d *demand, e *evidence, blocked diagnostic.Problem) error {
	common := v1alpha1.AddressExternal{ServiceName: ServiceName(d.address)}
	if err := r.clients.describe(ctx, d.pool.Spec.ExternalLoadBalancer, e.service, &common); err != nil {
		return err
	}
	states := r.plannerOf(d).portStates(d, e, blocked)
	r.requireEndpoint(d, states)
	r.summarize(d.address, summaryOf(d, e, states, blocked))

	public := publicAddresses(e.service)
	before := d.allocated[0].Spec.Public
	var errs []error
	for _, a := range d.allocated {
		external := common
		ports := ipam.SortPorts(slices.Collect(maps.Keys(heldPorts(a))))
		for _, port := range ports[:min(len(ports), v1alpha1.MaxExternalPorts)] {
			external.Ports = append(external.Ports, states[port])
		}
		errs = append(errs, r.Allocator.SetPublic(ctx, a, public, &external))
	}
	if len(before) > 0 && !slices.Equal(before, public) {
		r.Events.Event(d.pool, corev1.EventTypeWarning, "ExternalAddressChanged", fmt.Sprintf(
			"The addresses of Service %s have changed. The first one was %s.", common.ServiceName, cmp.Or(before[0].IP, before[0].Hostname)))
	}
	return errors.Join(errs...)
}
