//go:build e2e || long

package soak

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube/conditions"
	"fairlead.dev/fairlead/test/framework/lan"
	"fairlead.dev/fairlead/test/framework/traffic"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// requestInterval is the time between the requests of a requester, and between reads of the hub.
const requestInterval = 500 * time.Millisecond

type requesterKind string

const (
	tcpService requesterKind = "Service"
	udpService requesterKind = "UDP of Service"
	ingress    requesterKind = "Ingress"
)

// requester is a client of one Service or Ingress.
type requester struct {
	name, owner string
	kind        requesterKind
	// A guarded object is restricted in some rounds, and a temporary one exists only in some.
	isGuarded, isTemporary bool
	logsIn, isDirect       bool

	// wantRestricted is what the user has last asked for.
	wantRestricted bool
	address        netip.Addr
	// reported is since when the hub has reported the user's last change as applied, or zero. everReported stays
	// set if the hub withdraws that report, because clients can still expect an answer.
	reported, everReported time.Time

	sent, failed, refused int
	// streak counts the requests that have succeeded since the last failure.
	streak int
}

func (x *requester) String() string { return fmt.Sprintf("%s %s/%s", x.kind, x.owner, x.name) }

// period is a time span. until is zero while it lasts.
type period struct{ from, until time.Time }

func (p *period) overlaps(from, until time.Time) bool {
	return !until.Before(p.from) && (p.until.IsZero() || !from.After(p.until))
}

func (w *world) startRequesters() {
	ctx, stop := context.WithCancel(context.Background())
	var running sync.WaitGroup
	w.t.Cleanup(func() {
		stop()
		running.Wait()
	})
	every := func(f func()) {
		running.Go(func() {
			for ticks := time.Tick(requestInterval); ctx.Err() == nil; <-ticks {
				f()
			}
		})
	}

	w.excuse(0) // The start ends like a round.
	every(func() { w.readReports(ctx) })
	for _, x := range w.requesters {
		every(func() { running.Go(func() { w.sendRequest(ctx, x) }) })
	}
}

// excuse lets requests fail from now on, for d or, if that is 0, until the next call to endExcuses.
func (w *world) excuse(d time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	p := &period{from: time.Now()}
	if d > 0 {
		p.until = p.from.Add(d)
	}
	w.excused = append(w.excused, p)
}

func (w *world) endExcuses() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, p := range w.excused {
		if p.until.IsZero() {
			p.until = time.Now()
		}
	}
}

// report is what the hub says about a Service or Ingress.
type report struct {
	addresses               []string
	isRestricted, isApplied bool
}

// isApplied reports whether the conditions promise that a generation is in force everywhere.
func isApplied(list []metav1.Condition, generation int64) bool {
	degraded := conditions.Current(list, clusterv1.ConditionDegraded, generation)
	hasWarning := degraded != nil && degraded.Status == metav1.ConditionTrue &&
		(degraded.Reason == v1alpha1.ReasonLeaseExpired || clusterv1.IsTrafficFailure(degraded.Reason))
	return conditions.IsTrue(list, clusterv1.ConditionProgrammed, generation) && !hasWarning
}

func (x *requester) isFor(o client.Object) bool {
	name := o.GetName()
	if x.owner == tenant {
		name = v1alpha1.OriginOf(o).Key().Name
	}
	return o.GetNamespace() == x.owner && name == x.name && o.GetDeletionTimestamp() == nil
}

func (x *requester) findReport(loadBalancers []clusterv1.LoadBalancer, routes []v1alpha1.Route) (r report) {
	for _, route := range routes {
		if x.kind == ingress && x.isFor(&route) {
			spec, _ := json.Marshal(route.Spec)
			r.addresses, r.isRestricted = route.Status.Addresses, strings.Contains(string(spec), `"basicAuth"`)
			r.isApplied = isApplied(route.Status.Conditions, route.Generation)
		}
	}
	for _, l := range loadBalancers {
		if x.kind != ingress && x.isFor(&l) {
			for _, a := range l.Status.Addresses {
				r.addresses = append(r.addresses, a.Value)
			}
			r.isRestricted, r.isApplied = len(l.Spec.SourceRanges) > 0, isApplied(l.Status.Conditions, l.Generation)
		}
	}
	return r
}

// readReports keeps the last reports while the hub is down.
func (w *world) readReports(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, apiTimeout)
	defer cancel()
	var loadBalancers clusterv1.LoadBalancerList
	var routes v1alpha1.RouteList
	if errors.Join(w.API.List(ctx, &loadBalancers), w.API.List(ctx, &routes)) != nil {
		return
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	for _, x := range w.requesters {
		r := x.findReport(loadBalancers.Items, routes.Items)
		i := slices.IndexFunc(r.addresses, func(a string) bool { return strings.Contains(a, ":") == w.topology.IPv6 })
		isWanted := !x.isGuarded || r.isRestricted == x.wantRestricted
		if x.isTemporary {
			isWanted = x.owner == w.scarceOwner
		}

		switch {
		case i < 0 || !r.isApplied || !isWanted:
			x.reported = time.Time{}
		case x.reported.IsZero():
			x.address, x.reported = netip.MustParseAddr(r.addresses[i]), time.Now()
			if x.everReported.IsZero() {
				x.everReported = x.reported
				w.noteLocked("%s at %s is reported as applied (restricted: %t)", x, x.address, r.isRestricted)
			}
		}
	}
}

func (w *world) sendRequest(ctx context.Context, x *requester) {
	w.mu.Lock()
	before := *x
	w.mu.Unlock()
	if !before.address.IsValid() || before.isTemporary && before.reported.IsZero() {
		return
	}

	began := time.Now()
	response, err := w.request(ctx, &before)
	if ctx.Err() != nil {
		return
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	x.sent++
	isStillReported := !before.reported.IsZero() && x.reported == before.reported
	isUnchanged := !before.everReported.IsZero() && x.everReported == before.everReported
	switch {
	case err == nil && (response.Cluster == tenant) != (x.owner == tenant):
		if !x.isTemporary || isStillReported {
			w.violateLocked(RightTenant, x.String(), fmt.Sprintf("%s answered at %s", response.Pod, before.address))
		}
	case x.wantRestricted && isStillReported && err == nil:
		if Holds(InForce, w.topology, w.faults) {
			w.violateLocked(InForce, x.String(), "a request passed its restriction")
		}
	case x.wantRestricted && isStillReported:
		x.refused++
	case err == nil:
		if x.streak++; x.streak == 1 && x.failed > 0 {
			w.noteLocked("%s answers again", x)
		}
	case isUnchanged && !x.wantRestricted:
		w.recordFailureLocked(x, began, err)
	}
}

func (w *world) recordFailureLocked(x *requester, began time.Time, err error) {
	if x.streak > 0 {
		w.noteLocked("%s fails, for a request of %s: %v", x, began.Format("15:04:05.0"), err)
	}
	x.failed++
	x.streak = 0

	isExcused := slices.ContainsFunc(w.excused, func(p *period) bool { return p.overlaps(began, time.Now()) })
	if !isExcused && !x.isTemporary {
		w.violateLocked(Available, x.String(), fmt.Sprintf("a request of %s failed: %v", began.Format("15:04:05.0"), err))
	}
}

// request opens a new connection or flow from the client behind the router.
func (w *world) request(ctx context.Context, x *requester) (traffic.Response, error) {
	ctx, cancel := context.WithTimeout(ctx, traffic.Timeout)
	defer cancel()
	route := lan.From(w.Remote, traffic.Route{Address: netip.AddrPortFrom(x.address, 80)})
	if x.kind == udpService {
		return requestUDP(ctx, route)
	}

	request, err := http.NewRequestWithContext(ctx, http.MethodGet, fmt.Sprintf("http://%s/%s", route.Address, x.name), nil)
	if err != nil {
		return traffic.Response{}, err
	}
	if x.logsIn {
		request.SetBasicAuth(user, password)
	}
	answer, err := lan.HTTPClient(w.Remote).Do(request)
	if err != nil {
		return traffic.Response{}, errors.Unwrap(err)
	}
	defer answer.Body.Close()
	if answer.StatusCode != http.StatusOK {
		return traffic.Response{}, errors.New(answer.Status)
	}

	var response traffic.Response
	err = json.NewDecoder(answer.Body).Decode(&response)
	return response, err
}

// requestUDP repeats its datagram once after a second, as TCP does with a SYN.
func requestUDP(ctx context.Context, route traffic.Route) (response traffic.Response, err error) {
	flow, err := route.OpenFlow(ctx)
	if err != nil {
		return response, err
	}
	defer flow.Close()

	for range 2 {
		attempt, cancel := context.WithTimeout(ctx, traffic.Timeout/2)
		response, err = flow.Request(attempt, "hello")
		cancel()
		if timeout, ok := errors.AsType[net.Error](err); !ok || !timeout.Timeout() {
			break
		}
	}
	return response, err
}
