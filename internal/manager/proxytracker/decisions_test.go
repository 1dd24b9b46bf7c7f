package proxytracker

import (
	"iter"
	"slices"
	"testing"

	"fairlead.dev/fairlead/internal/model/proxystate"
)

// rollout is a pool on its way to applying a change, and the status that the manager has written.
type rollout struct {
	proxies                  []*proxystate.Proxy
	change                   skippedChange
	isProgrammed, hasWarning bool
}

func newRollout(names string) *rollout {
	r := &rollout{change: skippedChange{Version: Version{Need: proxystate.Vector{proxystate.Routes: 7}}}}
	for _, name := range names {
		r.proxies = append(r.proxies, &proxystate.Proxy{
			Name: string(name), InstanceID: "1", Live: true, Renewed: true, Reported: true, ReportsCurrent: true,
		})
	}
	return r
}

// writeStatus combines the verdicts as the controllers do. A generation that is Programmed stays so.
func (r *rollout) writeStatus() {
	programmed := proxystate.EvaluateProgrammed("shop", "web", r.change.Need, r.proxies)
	r.isProgrammed = r.isProgrammed || programmed.Done()

	r.change.HasWarning = r.hasWarning
	r.change.update(r.proxies)
	r.hasWarning = r.isProgrammed && len(r.change.lacking) > 0
}

type rolloutEvent struct {
	name   string
	happen func(*rollout)
}

func rolloutEvents(names string) []rolloutEvent {
	events := []rolloutEvent{{"the manager restarts", func(r *rollout) {
		r.change = skippedChange{Version: r.change.Version}
		for _, p := range r.proxies {
			p.Live, p.Renewed = true, false
		}
	}}}

	for i, name := range names {
		events = append(events,
			rolloutEvent{string(name) + " loses the hub", func(r *rollout) { r.proxies[i].Live = false }},
			rolloutEvent{string(name) + " renews its Lease", func(r *rollout) { r.proxies[i].Live, r.proxies[i].Renewed = true, true }},
			rolloutEvent{string(name) + " applies the change", func(r *rollout) {
				p := r.proxies[i]
				p.Live, p.Renewed, p.Applied = true, true, r.change.Need
			}},
		)
	}
	return events
}

// TestFailoverDecisions checks, for all short sequences of events, that a change is never reported as applied
// without a warning while a proxy lacks it. The hub cannot know whether clients reach that proxy.
func TestFailoverDecisions(t *testing.T) {
	const length = 5
	for _, names := range []string{"ab", "abc"} {
		var warnings int
		for sequence := range sequences(rolloutEvents(names), length) {
			r := newRollout(names)
			var history []string
			for _, event := range sequence {
				history = append(history, event.name)
				event.happen(r)
				r.writeStatus()

				lacksChange := func(p *proxystate.Proxy) bool { return !p.Applied.Reaches(r.change.Need) }
				if r.isProgrammed && r.hasWarning != slices.ContainsFunc(r.proxies, lacksChange) {
					t.Fatalf("after %q, the change is Programmed, and the warning is %t", history, r.hasWarning)
				}
			}
			if r.hasWarning {
				warnings++
			}
		}
		if warnings == 0 {
			t.Errorf("no sequence with the proxies %s has caused a warning", names)
		}
	}
}

// sequences yields all sequences of a length, in a slice that it reuses.
func sequences(events []rolloutEvent, length int) iter.Seq[[]rolloutEvent] {
	return func(yield func([]rolloutEvent) bool) {
		if length == 0 {
			yield(nil)
			return
		}
		for start := range sequences(events, length-1) {
			for _, event := range events {
				if !yield(append(start, event)) {
					return
				}
			}
		}
	}
}
