//go:build e2e || long

package soak

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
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
	"fairlead.dev/fairlead/internal/model/proxystate"
	"fairlead.dev/fairlead/internal/util/backoff"
	"fairlead.dev/fairlead/test/framework/traffic"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const (
	// requestRate is the number of requests per second of each requester.
	requestRate  = 2
	readInterval = 500 * time.Millisecond
	// retransmitTime is when a client repeats a SYN or a datagram.
	retransmitTime = time.Second
)

// protocol is what the proxies see. Over TCP, the clients send HTTP too.
type protocol string

const (
	tcp       protocol = "TCP"
	udp       protocol = "UDP"
	plainHTTP protocol = "HTTP"
	// https uses HTTP/2, and the address that both clusters share.
	https protocol = "HTTPS"
)

// access is what a client of a guarded object must get while that is restricted.
type access string

const (
	unguarded access = ""
	allowed   access = "allowed"
	refused   access = "refused"
)

// requester is a client of one Service, Ingress or HTTPRoute.
type requester struct {
	name, owner string
	protocol    protocol
	access      access
	// A temporary object exists only in some rounds.
	isTemporary, isDirect bool
	// keepsAlive makes the client reuse its connections. holds adds long-lived ones.
	keepsAlive, holds bool

	client  *http.Client
	address netip.Addr
	// reported is since when the hub has reported the user's last change as applied, or zero. everReported stays
	// set if the hub withdraws that report, because clients can still expect an answer.
	reported, everReported time.Time

	// streak counts the requests that have had the expected result since the last failure.
	streak int
	// held is the number of long-lived connections that are open.
	held int
}

func (x *requester) String() string {
	text := fmt.Sprintf("%s/%s over %s", x.owner, x.name, x.protocol)
	if x.keepsAlive {
		text += " with keep-alive"
	}
	if x.access != unguarded {
		text += fmt.Sprintf(" (%s client)", x.access)
	}
	return text
}

func (x *requester) isHTTP() bool { return x.protocol == plainHTTP || x.protocol == https }

func (w *world) trafficOf(x *requester) Traffic {
	return Traffic{
		OfCluster:  x.owner == tenant,
		IsHTTP:     x.isHTTP(),
		IsShared:   x.protocol == https,
		IsTunneled: x.owner != hubNamespace && w.topology.Targets == Tunnel,
	}
}

// tally counts the results of all clients.
type tally struct {
	sent, failed, refused int
	// retransmitted counts the requests without an excuse that took at least retransmitTime.
	retransmitted int
	held, lost    int
}

func (w *world) startRequesters() {
	ctx, stop := context.WithCancel(context.Background())
	generator := traffic.NewGenerator()
	var running sync.WaitGroup
	w.stopRequesters = func() {
		stop()
		generator.Stop()
		running.Wait()
	}
	w.t.Cleanup(w.stopRequesters)

	running.Go(func() {
		for backoff.Sleep(ctx, readInterval) {
			w.readReports(ctx)
		}
	})
	for _, x := range w.requesters {
		x.client = w.newClient(x, x.keepsAlive)
		generator.Add(ctx, traffic.Service{
			Name:   x.String(),
			Routes: []traffic.Route{{}},
			Rate:   requestRate,
			Send:   func(ctx context.Context) (traffic.Response, error) { return w.sendRequest(ctx, x) },
		})
		if x.holds {
			for range heldPerRequester {
				running.Go(func() { w.holdConnection(ctx, x) })
			}
		}
	}
}

// dial opens a connection from the host behind the router. An allowed client has its own address.
func (w *world) dial(ctx context.Context, x *requester, network string) (net.Conn, error) {
	w.mu.Lock()
	to := netip.AddrPortFrom(x.address, 80)
	w.mu.Unlock()
	if x.protocol == https {
		to = netip.AddrPortFrom(to.Addr(), 443)
	}

	dialer := net.Dialer{Timeout: traffic.Timeout}
	if x.access == allowed {
		dialer.LocalAddr = net.TCPAddrFromAddrPort(netip.AddrPortFrom(w.allowedClient, 0))
	}
	return w.Remote.Dial(ctx, dialer, network, to.String())
}

func (w *world) newClient(x *requester, keepsAlive bool) *http.Client {
	return &http.Client{Transport: &http.Transport{
		DialContext:         func(ctx context.Context, network, _ string) (net.Conn, error) { return w.dial(ctx, x, network) },
		TLSClientConfig:     &tls.Config{RootCAs: w.trusted},
		TLSHandshakeTimeout: traffic.Timeout,
		ForceAttemptHTTP2:   true,
		DisableKeepAlives:   !keepsAlive,
	}}
}

func (x *requester) url() string {
	if x.protocol == https {
		return fmt.Sprintf("https://%s/%s", hostnameOf(x.name, x.owner), x.name)
	}
	return fmt.Sprintf("http://%s/%s", netip.AddrPortFrom(x.address, 80), x.name)
}

// report is what the hub says about a Service, Ingress or HTTPRoute.
type report struct {
	addresses []string
	// isCurrent is true if the hub's object has the user's last change.
	isCurrent, isApplied bool
}

// isApplied reports whether the conditions promise that a generation is in force everywhere.
func isApplied(list []metav1.Condition, generation int64) bool {
	return conditions.IsTrue(list, clusterv1.ConditionProgrammed, generation) && !proxystate.WarnsNotInForce(list)
}

func (x *requester) isFor(o client.Object) bool {
	name := o.GetName()
	if x.owner != hubNamespace {
		name = v1alpha1.OriginOf(o).Key().Name
	}
	return o.GetNamespace() == x.owner && name == x.name && o.GetDeletionTimestamp() == nil
}

func (w *world) findReportLocked(x *requester, loadBalancers []clusterv1.LoadBalancer, routes []v1alpha1.Route) (r report) {
	for _, route := range routes {
		if !x.isHTTP() || !x.isFor(&route) {
			continue
		}
		spec, _ := json.Marshal(route.Spec)
		r.addresses = route.Status.Addresses
		r.isApplied = isApplied(route.Status.Conditions, route.Generation)
		r.isCurrent = strings.Contains(string(spec), `"basicAuth"`) == w.isRestricted
		if x.name == "rotated" {
			// The cluster's ID follows the resource version.
			r.isCurrent = strings.Contains(string(spec), fmt.Sprintf(`"credentialsVersion":"%s@`, w.passwordVersion))
		}
	}

	for _, l := range loadBalancers {
		if x.isHTTP() || !x.isFor(&l) {
			continue
		}
		for _, a := range l.Status.Addresses {
			r.addresses = append(r.addresses, a.Value)
		}
		r.isApplied = isApplied(l.Status.Conditions, l.Generation)
		r.isCurrent = (len(l.Spec.SourceRanges) > 0) == w.isRestricted
	}

	if x.access == unguarded {
		r.isCurrent = !x.isTemporary || x.owner == w.scarceOwner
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
		r := w.findReportLocked(x, loadBalancers.Items, routes.Items)
		i := slices.IndexFunc(r.addresses, func(a string) bool { return strings.Contains(a, ":") == w.topology.IPv6 })
		switch {
		case i < 0 || !r.isApplied || !r.isCurrent:
			x.reported = time.Time{}
		case x.reported.IsZero():
			x.address = netip.MustParseAddr(r.addresses[i])
			x.reported = time.Now()
			if x.everReported.IsZero() {
				x.everReported = x.reported
				w.noteLocked("%s at %s is reported as applied", x, x.address)
			}
		}
	}
}

var (
	errNoAddress    = errors.New("the object has no address")
	errUnauthorized = errors.New("401 Unauthorized")
)

// isRefusal reports whether an error is how a restriction answers. Source ranges drop packets.
func (x *requester) isRefusal(err error) bool {
	if x.isHTTP() {
		return errors.Is(err, errUnauthorized)
	}
	return traffic.KindOf(err) == traffic.FailureTimeout || traffic.KindOf(err) == traffic.FailureRefused
}

// sendRequest sends one request, and checks its result against the rules.
func (w *world) sendRequest(ctx context.Context, x *requester) (traffic.Response, error) {
	w.mu.Lock()
	before, isRestricted := *x, w.isRestricted
	w.mu.Unlock()
	if !before.address.IsValid() || before.isTemporary && before.reported.IsZero() {
		return traffic.Response{}, errNoAddress
	}

	began := time.Now()
	response, err := w.request(ctx, x, before.client, before.url(), isRestricted)

	w.mu.Lock()
	defer w.mu.Unlock()
	if err != nil && !errors.Is(err, errUnauthorized) && x.client == before.client {
		// The failover times apply to new connections, so the client abandons the ones that it has.
		time.AfterFunc(traffic.Timeout, x.client.CloseIdleConnections)
		x.client = w.newClient(x, x.keepsAlive)
	}

	w.tally.sent++
	isStillReported := !before.reported.IsZero() && x.reported == before.reported
	isUnchanged := !before.everReported.IsZero() && x.everReported == before.everReported
	mustBeRefused := isRestricted && x.access == refused
	switch {
	case err == nil && w.isWrongTenant(x, response):
		if !x.isTemporary || isStillReported {
			w.violateLocked(RightTenant, x.String(), fmt.Sprintf("%s of %s answered at %s", response.Pod, response.Cluster, before.address))
		}
	case err == nil && mustBeRefused:
		if isStillReported {
			w.violateLocked(InForce, x.String(), "a request passed its restriction")
		}
	case err == nil:
		w.recordSuccessLocked(x, began)
	case mustBeRefused && x.isRefusal(err):
		if isStillReported {
			w.tally.refused++
		}
	case errors.Is(err, errUnauthorized) && !isStillReported: // The hub warns that a proxy may have the old password.
	case isUnchanged:
		w.recordFailureLocked(x, began, err)
	}
	return response, err
}

func (w *world) isWrongTenant(x *requester, response traffic.Response) bool {
	if x.owner == hubNamespace {
		return response.Cluster == tenant || response.Cluster == neighbor
	}
	return response.Cluster != x.owner
}

func (w *world) recordSuccessLocked(x *requester, began time.Time) {
	x.streak++
	if x.streak == 1 && w.tally.failed > 0 {
		w.noteLocked("%s answers", x)
	}

	t := w.trafficOf(x)
	// The proxies do not divide CPU time, and a new password delays the requests that need it.
	isNoisy := slices.ContainsFunc(w.faults, func(f Fault) bool { return f.Party.Kind == Noisy })
	mayBeSlow := isNoisy || x.access != unguarded || w.mayFailLocked(t, began) || MayDelay(w.topology, w.faults, t)
	if time.Since(began) >= retransmitTime && !mayBeSlow {
		w.tally.retransmitted++
		w.noteLocked("%s has taken %s", x, time.Since(began).Round(time.Millisecond))
	}
}

func (w *world) recordFailureLocked(x *requester, began time.Time, err error) {
	details := fmt.Sprintf("a request of %s failed: %v", began.Format("15:04:05.0"), err)
	if x.streak > 0 {
		w.noteLocked("%s: %s", x, details)
	}
	w.tally.failed++
	// Proxies that lose each other can take an address from each other at any time, which breaks running requests.
	isSplit := slices.ContainsFunc(w.faults, func(f Fault) bool { return f.separates(Proxy, Proxy) })
	hadConnection := x.streak > 0 && (x.keepsAlive || isSplit)
	x.streak = 0

	t := w.trafficOf(x)
	hasLostConnection := hadConnection && MayBreak(w.faults, t)
	isDelayed := MayDelay(w.topology, w.faults, t) && traffic.KindOf(err) == traffic.FailureTimeout
	if !w.mayFailLocked(t, began) && !isDelayed && !hasLostConnection && !x.isTemporary {
		w.violateLocked(Available, x.String(), details)
	}
}

// mayFailLocked reports whether the round's faults excuse a request that ends now. A repair adds an excuse only
// if the failover did not have to work.
func (w *world) mayFailLocked(t Traffic, began time.Time) bool {
	if w.isStarting {
		return true
	}
	if !MayFail(w.faults, t) {
		return false
	}
	if Holds(Available, w.topology, w.faults, t) {
		return began.Before(w.injected.Add(w.failoverTime()))
	}
	return w.repaired.IsZero() || began.Before(w.repaired.Add(w.failoverTime()))
}

func (w *world) failoverTime() (longest time.Duration) {
	for _, f := range w.faults {
		longest = max(longest, FailoverTime(w.topology, f))
	}
	if len(w.faults) > 1 { // The repairs happen at once, and processes may start without the hub.
		return max(longest, 15*time.Second)
	}
	return longest
}

func (w *world) request(ctx context.Context, x *requester, c *http.Client, url string, isRestricted bool) (traffic.Response, error) {
	ctx, cancel := context.WithTimeout(ctx, traffic.Timeout)
	defer cancel()
	if x.protocol == udp {
		return requestUDP(ctx, w.routeOf(x))
	}

	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return traffic.Response{}, err
	}
	switch {
	case x.name == "rotated" && x.access == allowed && isRestricted:
		request.SetBasicAuth(user, newPassword)
	case x.name == "rotated", x.access == allowed:
		request.SetBasicAuth(user, password)
	}

	return readResponse(c.Do(request))
}

func readResponse(answer *http.Response, err error) (response traffic.Response, _ error) {
	if err != nil {
		return response, errors.Unwrap(err)
	}
	defer answer.Body.Close()

	// The connection is reused only if the body has been read.
	body, err := io.ReadAll(answer.Body)
	switch {
	case err != nil:
		return response, err
	case answer.StatusCode == http.StatusUnauthorized:
		return response, errUnauthorized
	case answer.StatusCode != http.StatusOK:
		return response, fmt.Errorf("%s: %.200s", answer.Status, body)
	}
	err = json.Unmarshal(body, &response)
	return response, err
}

func (w *world) routeOf(x *requester) traffic.Route {
	w.mu.Lock()
	defer w.mu.Unlock()
	return traffic.Route{
		Name:    x.address.String(),
		Address: netip.AddrPortFrom(x.address, 80),
		Dial:    func(ctx context.Context, network, _ string) (net.Conn, error) { return w.dial(ctx, x, network) },
	}
}

// requestUDP repeats its datagram once, as TCP does with a SYN.
func requestUDP(ctx context.Context, route traffic.Route) (response traffic.Response, err error) {
	flow, err := route.OpenFlow(ctx)
	if err != nil {
		return response, err
	}
	defer flow.Close()

	for range 2 {
		attempt, cancel := context.WithTimeout(ctx, retransmitTime)
		response, err = flow.Request(attempt, "hello")
		cancel()
		if traffic.KindOf(err) != traffic.FailureTimeout {
			break
		}
	}
	return response, err
}
