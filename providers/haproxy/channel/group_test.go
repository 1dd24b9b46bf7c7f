package channel

import (
	"context"
	"errors"
	"io"
	"net/url"
	"reflect"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"fairlead.dev/fairlead/sdk/provider"
)

// fakeHost reports fixed targets. err fails all calls, and rejection only Ensure.
type fakeHost struct {
	targets        []provider.TargetState
	err, rejection error
	hangs          bool
	addresses      []string
	ensured        provider.Desired
	set            []provider.Target
}

func (f *fakeHost) Describe(ctx context.Context, _ provider.Ref) (provider.State, error) {
	if f.hangs {
		<-ctx.Done()
		return provider.State{}, ctx.Err()
	}
	return provider.State{ID: "id", Targets: f.targets, HostAddresses: f.addresses}, f.err
}

func (f *fakeHost) Ensure(ctx context.Context, desired provider.Desired) (provider.State, error) {
	if f.rejection != nil {
		return provider.State{}, f.rejection
	}
	f.ensured = desired
	return f.Describe(ctx, desired.Ref)
}

func (f *fakeHost) SetTargets(_ context.Context, _ provider.Ref, targets []provider.Target) error {
	f.set = targets
	return f.err
}

func (f *fakeHost) Delete(context.Context, provider.Ref) error { return f.err }

func hostWith(t provider.TargetState) *fakeHost { return &fakeHost{targets: []provider.TargetState{t}} }

func deadHost() *fakeHost { return &fakeHost{err: &url.Error{Op: "Post", Err: io.EOF}} }

func groupOf(a, b *fakeHost) group {
	return group{members: []member{{a, "https://a"}, {b, "https://b"}}, backlog: &backlog{}, hostAddresses: &sync.Map{}}
}

func draining(connections int64) provider.TargetState {
	return provider.TargetState{Health: provider.TargetDraining, Connections: &connections}
}

func describe(t *testing.T, g group) provider.State {
	t.Helper()
	state, err := g.Describe(t.Context(), provider.Ref{ID: "id"})
	if err != nil {
		t.Fatal(err)
	}
	return state
}

func ensure(t *testing.T, g group) provider.State {
	t.Helper()
	state, err := g.Ensure(t.Context(), provider.Desired{Ref: provider.Ref{ID: "id", Owner: "uid"}, Address: "192.0.2.1"})
	if err != nil {
		t.Fatal(err)
	}
	return state
}

func checkDrift(t *testing.T, state provider.State, want string) {
	t.Helper()
	if len(state.Drift) != 1 || !strings.Contains(state.Drift[0], want) {
		t.Errorf("Drift = %q, want one entry with %q", state.Drift, want)
	}
}

func TestGroupMergesTargets(t *testing.T) {
	active := provider.TargetState{Health: provider.TargetActive}
	unhealthy := provider.TargetState{Health: provider.TargetUnhealthy}
	partial := provider.TargetState{Health: provider.TargetAdding, Partial: true}
	for name, c := range map[string]struct {
		a, b *fakeHost
		want provider.TargetState
	}{
		"active on both":            {hostWith(active), hostWith(active), active},
		"unhealthy on one":          {hostWith(active), hostWith(unhealthy), unhealthy},
		"missing on one":            {hostWith(active), &fakeHost{}, partial},
		"draining on one":           {hostWith(draining(0)), hostWith(active), partial},
		"draining on both":          {hostWith(draining(1)), hostWith(draining(2)), draining(3)},
		"active beside a dead host": {deadHost(), hostWith(active), active},
		"busy beside a dead host":   {deadHost(), hostWith(draining(2)), draining(2)},
		"idle beside a dead host":   {deadHost(), hostWith(draining(0)), provider.TargetState{Health: provider.TargetDraining}},
		"idle beside an empty host": {&fakeHost{err: provider.ErrNotFound}, hostWith(draining(0)), draining(0)},
	} {
		got := describe(t, groupOf(c.a, c.b)).Targets
		if !reflect.DeepEqual(got, []provider.TargetState{c.want}) {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}

func TestGroupRepeatsChangesThatAHostMissed(t *testing.T) {
	a, b := hostWith(provider.TargetState{Health: provider.TargetActive}), deadHost()
	b.targets = a.targets
	g := groupOf(a, b)
	setTargets := func() {
		if err := g.SetTargets(t.Context(), provider.Ref{}, []provider.Target{{Weight: 2}}); err != nil {
			t.Fatal(err)
		}
	}
	checkDrift(t, ensure(t, g), "https://b: the HAProxy host is unreachable")
	setTargets()

	b.err = nil
	checkDrift(t, describe(t, g), "https://b")
	if !ensure(t, g).Targets[0].Partial {
		t.Error("a target with an outdated weight is not partial")
	}
	if b.ensured.ID != "id" || b.ensured.Owner != "uid" || !b.ensured.Replicate {
		t.Errorf("the host got %+v, want to replicate the ID", b.ensured)
	}

	setTargets()
	if state := describe(t, g); len(state.Drift) > 0 || state.Targets[0].Partial {
		t.Errorf("got %+v after the host caught up", state)
	}
}

func TestGroupCountsConnectionsOfHostThatRejectsChange(t *testing.T) {
	b := hostWith(draining(2))
	b.rejection = provider.Terminal("port in use")
	g := groupOf(hostWith(draining(1)), b)
	if got := ensure(t, g).Targets[0]; !reflect.DeepEqual(got, draining(3)) {
		t.Errorf("got %+v, want 3 connections", got)
	}
	checkDrift(t, describe(t, g), "https://b: port in use")
}

func TestGroupGivesUpOnHostThatHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		checkDrift(t, ensure(t, groupOf(&fakeHost{hangs: true}, &fakeHost{})), "https://a")
		if took := time.Since(start); took >= provider.DefaultTimeout {
			t.Errorf("Ensure() took %s", took)
		}
	})
}

func TestGroupCreatesButDoesNotReleaseWithoutAHost(t *testing.T) {
	empty := &fakeHost{err: provider.ErrNotFound}
	dead := deadHost()
	g := groupOf(empty, dead)
	existing := provider.Ref{ID: "id"}

	if _, err := g.Describe(t.Context(), provider.Ref{Owner: "uid"}); !errors.Is(err, provider.ErrNotFound) {
		t.Errorf("Describe() of a new load balancer = %v, want ErrNotFound", err)
	}
	if _, err := g.Describe(t.Context(), existing); !errors.Is(err, dead.err) {
		t.Errorf("Describe() of an existing load balancer = %v, want the dead host's error", err)
	}
	if err := g.Delete(t.Context(), existing); !errors.Is(err, dead.err) {
		t.Errorf("Delete() = %v, want the dead host's error", err)
	}
	if err := groupOf(empty, empty).Delete(t.Context(), existing); !errors.Is(err, provider.ErrNotFound) {
		t.Errorf("Delete() with all hosts = %v, want ErrNotFound", err)
	}
}

func TestGroupRequiresAnAddress(t *testing.T) {
	if _, err := groupOf(&fakeHost{}, &fakeHost{}).Ensure(t.Context(), provider.Desired{}); !provider.IsTerminal(err) {
		t.Errorf("Ensure() = %v, want a terminal error", err)
	}
}

func TestGroupIsPartialUntilAllHostsHaveTheSettings(t *testing.T) {
	for name, b := range map[string]*fakeHost{"unreachable": deadHost(), "rejecting": {rejection: provider.Terminal("no")}} {
		g := groupOf(&fakeHost{}, b)
		if !ensure(t, g).Partial {
			t.Errorf("%s host: Ensure() is not partial", name)
		}

		*b = fakeHost{}
		if !describe(t, g).Partial {
			t.Errorf("%s host: Describe() is not partial before the host got the settings", name)
		}
		if ensure(t, g).Partial {
			t.Errorf("%s host: Ensure() is partial after the host recovered", name)
		}
	}
}

func TestGroupRefusesItsHostsAsTargets(t *testing.T) {
	a, b := &fakeHost{addresses: []string{"10.0.0.1"}}, &fakeHost{addresses: []string{"10.0.0.2"}}
	g := groupOf(a, b)
	describe(t, g)
	*b = *deadHost()
	describe(t, g)

	targets := []provider.Target{{Address: "10.0.0.2"}, {Address: "::ffff:10.0.0.2"}, {Address: "10.0.0.1"}, {Address: "10.0.0.3"}}
	err := g.SetTargets(t.Context(), provider.Ref{}, targets)
	if !provider.IsTerminal(err) || !strings.Contains(err.Error(), "10.0.0.2 is on the HAProxy host https://b") {
		t.Errorf("SetTargets() = %v, want a terminal error that names the host", err)
	}
	if !reflect.DeepEqual(a.set, targets[3:]) {
		t.Errorf("the host got %+v, want only 10.0.0.3", a.set)
	}
}
