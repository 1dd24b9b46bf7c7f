package channel

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"fairlead.dev/fairlead/sdk/provider"
)

// memberTimeout is shorter than provider.DefaultTimeout, so that a host that hangs does not fail the whole call.
const memberTimeout = 15 * time.Second

// group runs one load balancer on several hosts. A change succeeds if one host applies it. The other
// hosts appear in State.Drift, which sets the Degraded condition and makes the controller retry.
// They also set State.Partial, so the load balancer is not ready while one lacks new source ranges.
type group struct {
	members []member
	backlog *backlog
	// hostAddresses maps the URL of each host to the last State.HostAddresses that it reported, for any
	// load balancer. A host's addresses therefore stay refused while it is unreachable.
	hostAddresses *sync.Map
}

type member struct {
	provider.Provider
	url string
}

// backlog holds, by host URL, the errors of a load balancer's last Ensure and SetTargets. A host's
// state does not reveal outdated settings or weights. Losing the backlog is harmless, because a
// restarted controller repeats both calls. It needs no lock, because calls for one object are serial.
type backlog struct {
	settings, targets map[string]error
}

// reply is the result of a call to one host.
type reply struct {
	url   string
	state provider.State
	err   error
}

func (r reply) succeeded() bool { return r.err == nil }

func (r reply) notFound() bool { return errors.Is(r.err, provider.ErrNotFound) }

func (r reply) serves() bool { return r.err == nil && r.state.Pending == "" }

// callAll calls the hosts concurrently, and returns their replies in the order of g.members.
func (g group) callAll(ctx context.Context, call func(context.Context, member) (provider.State, error)) []reply {
	ctx, cancel := context.WithTimeout(ctx, memberTimeout)
	defer cancel()

	replies := make([]reply, len(g.members))
	var running sync.WaitGroup
	for i, m := range g.members {
		running.Go(func() {
			state, err := call(ctx, m)
			replies[i] = reply{url: m.url, state: state, err: err}
			if len(state.HostAddresses) > 0 {
				g.hostAddresses.Store(m.url, state.HostAddresses)
			}
		})
	}
	running.Wait()
	return replies
}

// commonError returns nil if any host succeeded, and ErrNotFound only if all hosts returned it.
func commonError(replies []reply) error {
	if slices.ContainsFunc(replies, reply.succeeded) {
		return nil
	}
	for _, r := range replies {
		if !r.notFound() {
			return fmt.Errorf("host %s: %w", r.url, r.err)
		}
	}
	return provider.ErrNotFound
}

func errorsByURL(replies []reply) map[string]error {
	out := map[string]error{}
	for _, r := range replies {
		out[r.url] = r.err
	}
	return out
}

// Describe returns the merged state of the load balancer if at least one HAProxy host reports it. Before the load
// balancer has an ID, one host's ErrNotFound is enough, so that an unreachable host does not block its creation.
func (g group) Describe(ctx context.Context, ref provider.Ref) (provider.State, error) {
	replies := g.callAll(ctx, func(ctx context.Context, m member) (provider.State, error) {
		return m.Describe(ctx, ref)
	})

	err := commonError(replies)
	switch {
	case err == nil:
		return g.merge(replies), nil
	case ref.ID == "" && slices.ContainsFunc(replies, reply.notFound):
		// All hosts derive the same ID from the owner, so an unreachable one cannot hide a duplicate.
		return provider.State{}, provider.ErrNotFound
	}
	return provider.State{}, err
}

// Ensure creates or updates the load balancer on all HAProxy hosts, and succeeds if one of them applies the change.
// It records the errors of the others, so that they are reported as drift and the controller retries.
func (g group) Ensure(ctx context.Context, desired provider.Desired) (provider.State, error) {
	if _, err := netip.ParseAddr(cmp.Or(desired.Address, desired.Endpoint.Host)); err != nil {
		return provider.State{}, provider.Terminal("a load balancer with spec.additionalURLs needs the same address on all hosts; " +
			"add addressPools to its class, or set an IP address in the LoadBalancer's spec.endpoint")
	}

	desired.Replicate = true
	replies := g.callAll(ctx, func(ctx context.Context, m member) (provider.State, error) {
		return m.Ensure(ctx, desired)
	})
	g.backlog.settings = errorsByURL(replies)
	if err := commonError(replies); err != nil {
		return provider.State{}, err
	}

	// A host that rejects a change may keep serving, so its targets and connections still count.
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	for i, r := range replies {
		var unreachable *url.Error
		if r.err != nil && !errors.As(r.err, &unreachable) {
			replies[i].state, replies[i].err = g.members[i].Describe(ctx, desired.Ref)
		}
	}
	return g.merge(replies), nil
}

// SetTargets omits the targets that are hosts of the group, and then returns a terminal error.
func (g group) SetTargets(ctx context.Context, ref provider.Ref, targets []provider.Target) error {
	admitted, refusal := g.admit(targets)
	replies := g.callAll(ctx, func(ctx context.Context, m member) (provider.State, error) {
		return provider.State{}, m.SetTargets(ctx, ref, admitted)
	})
	g.backlog.targets = errorsByURL(replies)
	return cmp.Or(commonError(replies), refusal)
}

// admit filters out targets whose address belongs to one of the group's HAProxy hosts, because such a target could
// expose that host's daemons or form a loop. A host cannot check this alone, because it knows only its own
// addresses. refusal is the error for the first such target, or nil.
func (g group) admit(targets []provider.Target) (admitted []provider.Target, refusal error) {
	hosts := map[string]string{}
	for _, m := range g.members {
		stored, _ := g.hostAddresses.Load(m.url)
		addresses, _ := stored.([]string)
		for _, address := range addresses {
			hosts[address] = m.url
		}
	}

	for _, t := range targets {
		address, _ := netip.ParseAddr(t.Address) // The hosts refuse what is not an IP address.
		host, isHost := hosts[address.Unmap().String()]
		if !isHost {
			admitted = append(admitted, t)
		} else if refusal == nil {
			refusal = provider.Terminal("the target %s is on the HAProxy host %s, and gets no traffic; "+
				"remove it, or add it to --allow-targets of fairlead-haproxy host there", t.Address, host)
		}
	}
	return admitted, refusal
}

// Delete waits for every host, because one that is unreachable may still listen on the address.
func (g group) Delete(ctx context.Context, ref provider.Ref) error {
	return commonError(g.callAll(ctx, func(ctx context.Context, m member) (provider.State, error) {
		return provider.State{}, m.Delete(ctx, ref)
	}))
}

// merge combines the replies of the HAProxy hosts into the one state that the controller expects. At least one must
// have succeeded. Hosts that failed, now or in the last change, are listed in Drift so that the controller retries.
// Partial is set if a host did not apply the last settings.
func (g group) merge(replies []reply) provider.State {
	partial := slices.ContainsFunc(replies, func(r reply) bool { return g.backlog.settings[r.url] != nil })
	first := slices.IndexFunc(replies, reply.serves)
	if first < 0 {
		out := replies[slices.IndexFunc(replies, reply.succeeded)].state
		out.Partial = partial
		return out
	}

	out := replies[first].state
	out.Partial = partial
	out.Targets = g.mergeTargets(replies)
	out.Drift = nil
	for _, r := range replies {
		err := cmp.Or(g.backlog.settings[r.url], r.err)
		if err == nil && len(out.Targets) > 0 { // Without targets, none can be outdated.
			err = g.backlog.targets[r.url]
		}
		if err != nil {
			out.Drift = append(out.Drift, fmt.Sprintf("Host %s: %v.", r.url, explain(err)))
		}
		for _, drift := range r.state.Drift {
			out.Drift = append(out.Drift, fmt.Sprintf("Host %s: %s", r.url, drift))
		}
	}
	if len(out.Drift) > 1 { // Conditions show only the first entry.
		out.Drift = []string{strings.Join(out.Drift, " ")}
	}
	return out
}

// mergeTargets returns one state for each target from the replies of the HAProxy hosts that serve the load
// balancer. It marks all targets as Partial if one of those hosts failed the last SetTargets, because its weights
// may be outdated.
func (g group) mergeTargets(replies []reply) []provider.TargetState {
	byAddress := map[string][]provider.TargetState{}
	var serving int
	var outdated, uncounted bool
	for _, r := range replies {
		if !r.serves() {
			uncounted = uncounted || !r.notFound()
			continue
		}
		serving++
		outdated = outdated || g.backlog.targets[r.url] != nil
		for _, t := range r.state.Targets {
			byAddress[t.Address] = append(byAddress[t.Address], t)
		}
	}

	var out []provider.TargetState
	for _, address := range slices.Sorted(maps.Keys(byAddress)) {
		t := mergeTarget(byAddress[address], serving)
		t.Partial = t.Partial || outdated
		if uncounted && t.Connections != nil && *t.Connections == 0 {
			t.Connections = nil // An unreachable host may have connections, so the drain lasts until its timeout.
		}
		out = append(out, t)
	}
	return out
}

// mergeTarget combines the states of a target that should be on the given number of hosts. Any host
// may hold the address, so the target is active, or draining, only if the hosts agree.
func mergeTarget(states []provider.TargetState, hosts int) provider.TargetState {
	out := provider.TargetState{Address: states[0].Address, Partial: len(states) < hosts}
	count := map[provider.TargetHealth]int{}
	var connections int64
	for _, t := range states {
		count[t.Health]++
		out.Partial = out.Partial || t.Partial
		if t.Connections != nil {
			connections += *t.Connections
		}
	}

	switch {
	case count[provider.TargetDraining] == len(states):
		out.Health = provider.TargetDraining
		out.Connections = &connections
	case count[provider.TargetDraining] > 0:
		out.Health = provider.TargetAdding
		out.Partial = true
	case count[provider.TargetActive] == hosts:
		out.Health = provider.TargetActive
	case count[provider.TargetUnhealthy] > 0:
		out.Health = provider.TargetUnhealthy
	default:
		out.Health = provider.TargetAdding
	}
	return out
}
