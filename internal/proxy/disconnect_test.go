package proxy

import (
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"testing"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/proxy/health"
	"github.com/prometheus/client_golang/prometheus"
)

// serverState is what the health checks of an API server find.
type serverState int

const (
	serverReady serverState = iota
	serverNotReady
	serverUnreachable
	serverUnchecked
	serverRemoved
	serverDraining
)

// serverEvent changes the state of server 1, 2 or 3 in the given second of a test.
type serverEvent struct {
	second, server int
	state          serverState
}

// serverPort holds the settings of the load balancer in front of the servers.
type serverPort struct {
	isControlPlane bool
	drainTimeout   time.Duration
}

// serverChecker implements the part of Checker that a disconnector calls.
type serverChecker struct {
	Checker
	details map[netip.Addr]*health.Detail
}

func (c serverChecker) Detail(p lb.Probe) (health.Detail, bool) { return *c.details[p.Address], true }

// disconnectionsOf checks three servers once a second for 20 minutes. It returns each change of the
// disconnected ones, such as "+1 at 170" or "-1 at 200".
func disconnectionsOf(port serverPort, events []serverEvent) (changes []string) {
	start := time.Now()
	pool := lb.Pool{ID: "api", Group: "servers", FailOpen: true, DrainTimeout: port.drainTimeout}
	pool.Check = lb.Check{Kind: lb.CheckHTTPS, Port: 6443}
	addressOf := func(server int) netip.Addr { return netip.AddrFrom4([4]byte{10, 0, 0, byte(server)}) }

	group := &lb.Group{ID: pool.Group}
	details := map[netip.Addr]*health.Detail{}
	for server := 1; server <= 3; server++ {
		group.Targets = append(group.Targets, lb.Target{Address: addressOf(server), Weight: 1})
		details[addressOf(server)] = &health.Detail{Status: lb.Healthy, Since: start.Add(-time.Hour)}
	}
	d := newDisconnector(serverChecker{details: details}, slog.New(slog.DiscardHandler), NewMetrics(prometheus.NewRegistry()))

	applied := &lb.Config{}
	for second := range 20 * 60 {
		now := start.Add(time.Duration(second) * time.Second)
		statuses := lb.HealthStatuses{}
		for _, e := range events {
			address := addressOf(e.server)
			switch {
			case e.second != second:
			case e.state == serverRemoved:
				delete(details, address)
				others := slices.DeleteFunc(slices.Clone(group.Targets), func(t lb.Target) bool { return t.Address == address })
				group = &lb.Group{ID: group.ID, Targets: others}
			case e.state == serverDraining:
				group = &lb.Group{ID: group.ID, Targets: slices.Clone(group.Targets)}
				group.Targets[e.server-1].Draining = true
			default:
				setServerState(details[address], e.state, now)
			}
		}
		for address, state := range details {
			state.Checked = now
			statuses[address] = state.Status
		}

		// Each update has a new Snapshot, as after an unrelated change in the tenant.
		next := &lb.Config{Health: lb.Health{pool.Check: statuses}}
		next.Tenants = map[lb.TenantID]*lb.Snapshot{"fleet": {
			Frontends: []*lb.Frontend{{Pool: pool.ID, ControlPlane: port.isControlPlane}},
			Pools:     map[lb.PoolID]*lb.Pool{pool.ID: &pool},
			Groups:    map[lb.GroupID]*lb.Group{group.ID: group},
		}}
		if len(lb.Diff(applied, next).Health) == 0 && !d.poll(applied, now) {
			continue
		}
		next.Disconnected = d.update(next, next.Health, now)
		for _, c := range lb.Diff(applied, next).Disconnected {
			sign := "-"
			if c.Added {
				sign = "+"
			}
			changes = append(changes, fmt.Sprintf("%s%d at %d", sign, c.Target.Address.As4()[3], second))
		}
		applied = next
	}
	return changes
}

func setServerState(d *health.Detail, state serverState, now time.Time) {
	next := health.Detail{Status: lb.Unhealthy, Since: now, Err: errors.New("the check failed")}
	switch state {
	case serverReady:
		next.Status, next.Err = lb.Healthy, nil
	case serverUnchecked:
		next.Status, next.Err = lb.Unchecked, nil
	case serverUnreachable:
		next.UnreachableSince = now
	}
	if next.Status == d.Status {
		next.Since = d.Since
	}
	*d = next
}

func TestProxyDisconnectsFailedAPIServers(t *testing.T) {
	controlPlane := serverPort{isControlPlane: true, drainTimeout: 70 * time.Second}
	for _, test := range []struct {
		name   string
		port   serverPort
		events []serverEvent
		want   []string
	}{
		{
			name:   "a host vanishes and returns",
			port:   controlPlane,
			events: []serverEvent{{100, 1, serverUnreachable}, {200, 1, serverReady}},
			want:   []string{"+1 at 105", "-1 at 200"},
		},
		{
			name:   "a server loses etcd",
			port:   controlPlane,
			events: []serverEvent{{100, 1, serverNotReady}},
			want:   []string{"+1 at 170"},
		},
		{
			name:   "a server restarts within the drain timeout",
			port:   controlPlane,
			events: []serverEvent{{100, 1, serverNotReady}, {165, 1, serverReady}},
		},
		{
			name:   "a host vanishes while its server shuts down",
			port:   controlPlane,
			events: []serverEvent{{100, 1, serverNotReady}, {120, 1, serverUnreachable}},
			want:   []string{"+1 at 125"},
		},
		{
			name:   "a host vanishes during a drain, and another server fails later",
			port:   controlPlane,
			events: []serverEvent{{100, 1, serverDraining}, {110, 1, serverUnreachable}, {130, 2, serverNotReady}},
			want:   []string{"+1 at 115", "+2 at 200"},
		},
		{
			name:   "a drain does not restart the wait",
			port:   controlPlane,
			events: []serverEvent{{100, 1, serverNotReady}, {140, 1, serverDraining}},
			want:   []string{"+1 at 170"},
		},
		{
			name:   "two servers lose etcd together",
			port:   controlPlane,
			events: []serverEvent{{100, 1, serverNotReady}, {102, 2, serverNotReady}},
			want:   []string{"+1 at 170", "+2 at 172"},
		},
		{
			name:   "all servers lose etcd",
			port:   controlPlane,
			events: []serverEvent{{100, 1, serverNotReady}, {101, 2, serverNotReady}, {160, 3, serverNotReady}},
		},
		{
			name: "the proxy loses its own network",
			port: controlPlane,
			events: []serverEvent{
				{100, 1, serverUnreachable}, {101, 2, serverUnreachable}, {102, 3, serverUnreachable},
				{400, 1, serverReady}, {402, 2, serverReady}, {403, 3, serverReady},
			},
		},
		{
			name: "the other servers have no result",
			port: controlPlane,
			events: []serverEvent{
				{0, 2, serverUnchecked}, {0, 3, serverUnchecked}, {100, 1, serverUnreachable},
			},
		},
		{
			name: "the wait restarts if the only healthy server fails briefly",
			port: controlPlane,
			events: []serverEvent{
				{0, 3, serverUnchecked}, {100, 1, serverNotReady}, {150, 2, serverNotReady}, {155, 2, serverReady},
			},
			want: []string{"+1 at 225"},
		},
		{
			name: "a disconnected server may serve again once all have failed",
			port: controlPlane,
			events: []serverEvent{
				{100, 1, serverNotReady}, {300, 2, serverNotReady}, {300, 3, serverNotReady},
			},
			want: []string{"+1 at 170", "-1 at 300"},
		},
		{
			name:   "the clients of a dead server overload the next",
			port:   controlPlane,
			events: []serverEvent{{100, 1, serverUnreachable}, {120, 2, serverNotReady}},
			want:   []string{"+1 at 105"},
		},
		{
			name:   "the clients of a stopped server overload the next before they are reset",
			port:   controlPlane,
			events: []serverEvent{{100, 1, serverNotReady}, {115, 2, serverNotReady}},
			want:   []string{"+1 at 170"},
		},
		{
			name:   "an overloaded server is relieved after the first has recovered",
			port:   controlPlane,
			events: []serverEvent{{100, 1, serverNotReady}, {180, 1, serverReady}, {190, 2, serverNotReady}},
			want:   []string{"+1 at 170", "-1 at 180", "+2 at 490"},
		},
		{
			name:   "a second server fails much later",
			port:   controlPlane,
			events: []serverEvent{{100, 1, serverUnreachable}, {500, 2, serverNotReady}},
			want:   []string{"+1 at 105", "+2 at 570"},
		},
		{
			name:   "two hosts vanish together",
			port:   controlPlane,
			events: []serverEvent{{100, 1, serverUnreachable}, {102, 2, serverUnreachable}},
			want:   []string{"+1 at 105", "+2 at 107"},
		},
		{
			name:   "the clients of a dead server fill the listen queue of the next",
			port:   controlPlane,
			events: []serverEvent{{100, 1, serverUnreachable}, {120, 2, serverUnreachable}},
			want:   []string{"+1 at 105"},
		},
		{
			name:   "a dead server is removed while its clients overload the next",
			port:   controlPlane,
			events: []serverEvent{{100, 1, serverUnreachable}, {120, 2, serverNotReady}, {130, 1, serverRemoved}},
			want:   []string{"+1 at 105", "-1 at 130", "+2 at 420"},
		},
		{
			name:   "without a drain timeout, only an unreachable server is disconnected",
			port:   serverPort{isControlPlane: true},
			events: []serverEvent{{100, 1, serverNotReady}, {100, 2, serverUnreachable}},
			want:   []string{"+2 at 105"},
		},
		{
			name:   "the targets of a Service keep their connections",
			port:   serverPort{drainTimeout: time.Minute},
			events: []serverEvent{{100, 1, serverNotReady}, {100, 2, serverUnreachable}},
		},
	} {
		t.Run(test.name, func(t *testing.T) {
			if got := disconnectionsOf(test.port, test.events); !slices.Equal(got, test.want) {
				t.Errorf("got %q, want %q", got, test.want)
			}
		})
	}
}

func TestOnlyControlPlanesCheckDrainingTargets(t *testing.T) {
	pool := &lb.Pool{ID: "api", Group: "servers", Check: lb.Check{Kind: lb.CheckHTTPS, Port: 6443}}
	group := &lb.Group{ID: pool.Group, Targets: []lb.Target{{Address: netip.MustParseAddr("10.0.0.1"), Draining: true}}}

	for _, isControlPlane := range []bool{true, false} {
		probes := probesOf(&lb.Snapshot{
			Frontends: []*lb.Frontend{{Pool: pool.ID, ControlPlane: isControlPlane}},
			Pools:     map[lb.PoolID]*lb.Pool{pool.ID: pool},
			Groups:    map[lb.GroupID]*lb.Group{group.ID: group},
		})
		if isChecked := len(probes) > 0; isChecked != isControlPlane {
			t.Errorf("control plane: %t, but the draining target is checked: %t", isControlPlane, isChecked)
		}
	}
}
