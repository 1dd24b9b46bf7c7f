package proxytracker

import (
	"slices"
	"testing"

	"fairlead.dev/fairlead/internal/model/proxystate"
)

func TestSkippedProxyIsExposedUntilItAppliesTheChange(t *testing.T) {
	p := &proxystate.Proxy{Name: "edge-1", InstanceID: "a", Live: true, Renewed: true, Applied: proxystate.Vector{proxystate.Routes: 5}}
	change := &skippedChange{Version: Version{Need: proxystate.Vector{proxystate.Routes: 7}}}

	for _, step := range []struct {
		name    string
		do      func()
		exposed bool
	}{
		{"the change waits for a live proxy", func() {}, false},
		{"its Lease expires", func() { p.Live = false }, true},
		{"it is fenced", func() { p.OutOfService = true }, false},
		{"the fence is lifted", func() { p.OutOfService = false }, true},
		{"it returns without the change", func() { p.Live = true }, true},
		{"it applies the change", func() { p.Applied[proxystate.Routes] = 7 }, false},
		{"its Lease expires after the change", func() { p.Live = false }, false},
	} {
		step.do()
		change.update([]*proxystate.Proxy{p})
		if got := slices.Contains(change.lacking, p.Name); got != step.exposed {
			t.Errorf("%s: got exposed = %t, want %t", step.name, got, step.exposed)
		}
	}
}

// A new manager counts an old Lease as live until it has watched it for its whole duration.
func TestSkippedProxySurvivesManagerRestart(t *testing.T) {
	for _, hasWarning := range []bool{false, true} {
		p := &proxystate.Proxy{Name: "edge-1", InstanceID: "a", Live: true, Applied: proxystate.Vector{proxystate.Routes: 5}}
		change := &skippedChange{Version: Version{Need: proxystate.Vector{proxystate.Routes: 7}, HasWarning: hasWarning}}
		change.update([]*proxystate.Proxy{p})
		if isExposed := len(change.lacking) > 0; isExposed != hasWarning || change.isSettled() {
			t.Errorf("with HasWarning = %t: got %+v, want the warning unchanged and the object tracked", hasWarning, change)
		}
	}
}
