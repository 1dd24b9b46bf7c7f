package host

import (
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/sdk/provider"
)

func (r row) isDown() bool { return strings.HasPrefix(r.status, "DOWN") }

func (r row) inMaintenance() bool { return strings.HasPrefix(r.status, "MAINT") }

// matches reports whether a server is enabled and has the target's weight.
func (r row) matches(t target) bool {
	drainedByHand := t.Weight > 0 && strings.HasPrefix(r.status, "DRAIN")
	return r.weight == t.Weight && !r.inMaintenance() && !drainedByHand
}

// health converts the status of an HAProxy server to a target's health. A server that is in maintenance, has not
// been checked yet, or has passed only some of the required checks counts as being added, not as unhealthy.
func (r row) health() provider.TargetHealth {
	switch {
	case r.inMaintenance():
		return provider.TargetAdding
	case !r.isDown():
		return provider.TargetActive
	case r.checkStatus == "INI" || r.status != "DOWN": // "DOWN 1/2" has passed one of two checks.
		return provider.TargetAdding
	}
	return provider.TargetUnhealthy
}

// targetAddress returns the IP address of a server, which may have been added by hand.
func (r row) targetAddress() string {
	if _, err := netip.ParseAddr(r.server); err == nil {
		return r.server
	}
	host, _, _ := net.SplitHostPort(r.address)
	return host
}

func serversByPath(rows []row) map[string]row {
	out := map[string]row{}
	for _, r := range rows {
		if !r.isFrontend() {
			out[r.path()] = r
		}
	}
	return out
}

// isLoaded reports whether a worker, of which rows lists the sections of b, runs b's settings.
func (b *balancer) isLoaded(rows []row) bool {
	return slices.ContainsFunc(rows, func(r row) bool { return r.section == b.frontend(b.Settings.Ports[0]) })
}

// strayServers returns the servers among rows that are not targets.
func strayServers(targets []target, rows []row) []row {
	wanted := map[string]bool{}
	for _, t := range targets {
		wanted[t.Address] = true
	}
	return slices.DeleteFunc(slices.Clone(rows), func(r row) bool { return r.isFrontend() || wanted[r.server] })
}

// serverCommands returns the commands that add b's missing servers to a worker and correct the
// others. They also complete an earlier attempt that was interrupted.
func (b *balancer) serverCommands(rows []row) []string {
	running := serversByPath(rows)
	var out []string
	for _, p := range b.Settings.Ports {
		for _, t := range b.Targets {
			path := b.backend(p) + "/" + t.Address
			r, exists := running[path]
			switch {
			case !exists:
				idle := target{Address: t.Address}
				out = append(out, "add server "+path+" "+b.Settings.serverArguments(idle, p))
				out = append(out, b.enableCommands(path)...)
			case r.matches(t):
				continue
			case r.inMaintenance():
				out = append(out, "set server "+path+" weight 0")
				out = append(out, b.enableCommands(path)...)
			default:
				out = append(out, "set server "+path+" state ready")
			}
			out = append(out, fmt.Sprintf("set server %s weight %d", path, t.Weight))
		}
	}
	return out
}

// enableCommands take a server with weight 0 out of maintenance. HAProxy considers it healthy at
// that point, so they mark it as down until it has passed its checks.
func (b *balancer) enableCommands(path string) []string {
	ready := "set server " + path + " state ready"
	if b.Settings.Check.Type == clusterv1.HealthCheckNone {
		return []string{ready}
	}
	return []string{"enable health " + path, ready, "set server " + path + " health down"}
}

// restoreHealth returns the commands that mark the servers as down that were down before a reload.
// A new worker considers every server healthy until it fails a check.
func restoreHealth(before, after []row) []string {
	previous := serversByPath(before)
	var out []string
	for _, r := range after {
		if previous[r.path()].isDown() && strings.HasPrefix(r.status, "UP") { // Unchecked servers have the status "no check".
			out = append(out, "set server "+r.path()+" health down")
		}
	}
	return out
}

// state builds the status that the controller sees for b from HAProxy's statistics. current holds the rows of the
// current worker process, and old those of the workers from before a reload. Only draining targets get a connection
// count, so old may be empty if there are none. Servers that are not targets of b are reported too.
func (b *balancer) state(current, old []row) provider.State {
	out := provider.State{
		ID:       b.ID,
		Endpoint: clusterv1.Endpoint{Host: b.Settings.Address.String(), Port: b.EndpointPort},
	}
	if !b.isLoaded(current) {
		out.Pending = "HAProxy has not loaded the load balancer's configuration."
		if b.Narrowed {
			out.Pending = "HAProxy has not loaded the new source ranges, so the load balancer serves no clients."
		}
		out.Drift = []string{out.Pending}
	}

	connections := map[string]int64{}
	for _, r := range slices.Concat(current, old) {
		connections[r.server] += r.connections
	}

	running := serversByPath(current)
	states := map[string]provider.TargetState{}
	for _, t := range b.Targets {
		state := b.targetState(t, running)
		if state.Health == provider.TargetDraining {
			state.Connections = new(connections[t.Address])
		}
		states[t.Address] = state
	}
	for _, r := range strayServers(b.Targets, current) {
		if address := r.targetAddress(); address != "" {
			states[address] = provider.TargetState{Address: address, Health: r.health(), Partial: true}
		}
	}

	for _, address := range slices.Sorted(maps.Keys(states)) {
		out.Targets = append(out.Targets, states[address])
	}
	return out
}

// targetState returns the health of a target, which has one HAProxy server for each port. It is active only if it
// is healthy on every port. It is Partial if a server is missing, disabled or has another weight. running holds the
// servers by "backend/server".
func (b *balancer) targetState(t target, running map[string]row) provider.TargetState {
	state := provider.TargetState{Address: t.Address, Health: provider.TargetActive}
	for _, p := range b.Settings.Ports {
		r, exists := running[b.backend(p)+"/"+t.Address]
		if !exists || !r.matches(t) {
			state.Partial = true
		}

		health := provider.TargetAdding
		if exists {
			health = r.health()
		}
		if health != provider.TargetActive && state.Health != provider.TargetUnhealthy {
			state.Health = health
		}
	}

	if t.Draining && !state.Partial {
		state.Health = provider.TargetDraining
	}
	return state
}
