package targetstate

import (
	"strings"
	"testing"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/proxystate"
)

const (
	serving  = v1alpha1.TargetServing
	draining = v1alpha1.TargetDraining
)

var (
	// hooked is a LoadBalancer with the default settings for Machine deletion hooks.
	hooked     = LoadBalancer{HooksEnabled: true, MaxWait: 10 * time.Minute, ReleaseOnMaxWait: true}
	allHealthy = TargetObservation{Live: 2, Healthy: 2}
	gone       = TargetObservation{Drained: true}
	open       = TargetObservation{PendingProxies: []proxystate.Waiting{{Proxy: "edge-1", Reason: "has open connections"}}}
)

// activeTarget returns a healthy, active target with the given changes applied.
func activeTarget(change ...func(*Target)) Target {
	m := Target{Name: "a", Selected: true, HasAddress: true, HasHook: true, GroupState: serving, Observation: allHealthy, PreviousState: Active}
	for _, f := range change {
		f(&m)
	}
	return m
}

func fresh(m *Target) {
	m.HasHook, m.GroupState, m.Observation, m.PreviousState = false, Absent, TargetObservation{}, ""
}
func unlisted(m *Target)         { m.GroupState, m.Observation = Absent, TargetObservation{} }
func addressless(m *Target)      { m.HasAddress = false }
func unhooked(m *Target)         { m.HasHook = false }
func deleting(m *Target)         { m.Deleting = true }
func machineUnhealthy(m *Target) { m.MachineUnhealthy = true }
func unselected(m *Target)       { m.Selected = false }
func disabled(m *Target)         { m.Disabled = true }
func updating(m *Target)         { m.Cause = InPlaceUpdate }
func tainted(m *Target)          { m.Cause = ScaleDown }
func drainingWith(s TargetObservation) func(*Target) {
	return func(m *Target) { m.GroupState, m.Observation = draining, s }
}
func seen(s TargetObservation) func(*Target) { return func(m *Target) { m.Observation = s } }
func was(s State) func(*Target)              { return func(m *Target) { m.PreviousState = s } }
func waited(d time.Duration) func(*Target)   { return func(m *Target) { m.Waited = d } }

func other(change ...func(*Target)) []Target { return []Target{activeTarget(change...)} }

func TestDecide(t *testing.T) {
	block := LoadBalancer{HooksEnabled: true, MaxWait: 10 * time.Minute}
	brief := LoadBalancer{HooksEnabled: true, MaxWait: 2 * time.Second}
	hookless := LoadBalancer{MaxWait: 10 * time.Minute}
	with := func(f func(*LoadBalancer)) LoadBalancer {
		l := hooked
		f(&l)
		return l
	}
	for name, c := range map[string]struct {
		l      LoadBalancer
		m      Target
		others []Target
		state  State
		reason string
		want   v1alpha1.TargetState
		hook   bool
	}{
		// Targets that are neither being deleted nor disabled.
		"waiting: no address yet":                  {hooked, activeTarget(fresh, addressless), nil, Waiting, ReasonNoAddress, Absent, false},
		"adding: hook is added first":              {hooked, activeTarget(fresh), nil, Adding, ReasonWaitingForHook, Absent, true},
		"adding: listed once the hook exists":      {hooked, activeTarget(unlisted, was(Adding)), nil, Adding, ReasonHealthCheckPending, serving, true},
		"adding: listed immediately without hooks": {hookless, activeTarget(fresh), nil, Adding, ReasonHealthCheckPending, serving, false},
		"adding: not checked yet":                  {hooked, activeTarget(was(Adding), seen(TargetObservation{Live: 2})), nil, Adding, ReasonHealthCheckPending, serving, true},
		"adding: fails its check, never passed":    {hooked, activeTarget(was(Adding), seen(TargetObservation{Live: 2, Unhealthy: 2})), nil, Adding, ReasonHealthCheckFailed, serving, true},
		"adding: no live proxies":                  {hooked, activeTarget(was(Adding), seen(TargetObservation{})), nil, Adding, ReasonNoProxies, serving, true},
		"active":                                   {hooked, activeTarget(was(Adding)), nil, Active, "", serving, true},
		"active: unhealthy on one proxy only":      {hooked, activeTarget(seen(TargetObservation{Live: 3, Healthy: 2, Unhealthy: 1})), nil, Active, ReasonPartiallyHealthy, serving, true},
		"active: proxies restart":                  {hooked, activeTarget(seen(TargetObservation{Live: 2})), nil, Active, ReasonHealthCheckPending, serving, true},
		"active: no live proxies":                  {hooked, activeTarget(seen(TargetObservation{})), nil, Active, ReasonNoProxies, serving, true},
		"active: its address is lost":              {hooked, activeTarget(addressless), nil, Active, "", serving, true},
		"active: hook was removed externally":      {hooked, activeTarget(unhooked), nil, Active, "", serving, true},
		"unhealthy":                                {hooked, activeTarget(seen(TargetObservation{Live: 2, Unhealthy: 1})), nil, Unhealthy, ReasonHealthCheckFailed, serving, true},
		"unhealthy: no live proxies":               {hooked, activeTarget(was(Unhealthy), seen(TargetObservation{})), nil, Unhealthy, ReasonNoProxies, serving, true},
		"active again":                             {hooked, activeTarget(was(Unhealthy)), nil, Active, "", serving, true},
		"adding: entry was removed externally":     {hooked, activeTarget(unlisted), nil, Adding, ReasonHealthCheckPending, serving, true},

		// Targets with the disabled annotation.
		"disabling":                            {hooked, activeTarget(disabled), other(), Disabling, ReasonDraining, draining, true},
		"disabling: last active target":        {hooked, activeTarget(disabled), nil, Disabling, ReasonDraining, draining, true},
		"disabling: connections are open":      {hooked, activeTarget(disabled, was(Disabling), drainingWith(open)), other(), Disabling, ReasonDraining, draining, true},
		"disabled":                             {hooked, activeTarget(disabled, was(Disabling), drainingWith(gone)), other(), Disabled, "", draining, true},
		"disabled: never served":               {hooked, activeTarget(disabled, fresh), other(), Disabled, "", Absent, false},
		"disabled: never served, hooked":       {hooked, activeTarget(disabled, unlisted, was(Adding)), other(), Disabling, ReasonDraining, draining, true},
		"enabled again":                        {hooked, activeTarget(was(Disabled), drainingWith(gone)), other(), Adding, ReasonHealthCheckPending, serving, true},
		"enabled again, and the hook was lost": {hooked, activeTarget(was(Disabled), drainingWith(gone), unhooked), other(), Adding, ReasonWaitingForHook, draining, true},

		// Targets that are being removed.
		"removing":                                          {hooked, activeTarget(deleting), other(), Removing, ReasonDraining, draining, true},
		"removing: connections are open":                    {hooked, activeTarget(deleting, was(Removing), drainingWith(open)), other(), Removing, ReasonDraining, draining, true},
		"removing: hooks disabled":                          {hookless, activeTarget(deleting, unhooked), other(), Removing, ReasonDraining, draining, false},
		"removing: entry was removed externally":            {hooked, activeTarget(deleting, was(Removing), unlisted), other(), Removing, ReasonDraining, draining, true},
		"removing: disabled, too":                           {hooked, activeTarget(deleting, disabled, was(Disabling), drainingWith(open)), other(), Removing, ReasonDraining, draining, true},
		"removing: last target, no replacement":             {hooked, activeTarget(deleting), nil, Removing, ReasonDraining, draining, true},
		"removing: last target, replacement pending":        {hooked, activeTarget(deleting), other(was(Adding), seen(TargetObservation{})), Removing, ReasonLastActiveTarget, serving, true},
		"removing: replacement timed out":                   {hooked, activeTarget(deleting, waited(5*time.Minute)), other(was(Adding), seen(TargetObservation{})), Removing, ReasonDraining, draining, true},
		"removing: all targets are being deleted":           {hooked, activeTarget(deleting), other(deleting), Removing, ReasonDraining, draining, true},
		"removing: unhealthy, replacement pending":          {hooked, activeTarget(deleting, was(Unhealthy), seen(TargetObservation{Live: 1, Unhealthy: 1})), other(fresh), Removing, ReasonDraining, draining, true},
		"removing: not selected any more":                   {hooked, activeTarget(unselected), other(), Removing, ReasonDraining, draining, true},
		"removed":                                           {hooked, activeTarget(deleting, was(Removing), drainingWith(gone)), other(), Removed, "", draining, false},
		"removed: listed until the Machine is gone":         {hooked, activeTarget(deleting, was(Removed), drainingWith(gone), unhooked), other(), Removed, "", draining, false},
		"removed: never served":                             {hooked, activeTarget(deleting, fresh), other(), Removed, "", Absent, false},
		"no hook, new and unlisted":                         {hookless, activeTarget(deleting, fresh), other(), Removing, ReasonDraining, draining, false},
		"no hook, waiting and unlisted":                     {hookless, activeTarget(deleting, fresh, was(Waiting)), other(), Removing, ReasonDraining, draining, false},
		"no hook, disabled and unlisted":                    {hookless, activeTarget(disabled, fresh), other(), Disabling, ReasonDraining, draining, false},
		"no hook, never had an address":                     {hookless, activeTarget(deleting, fresh, addressless, was(Waiting)), other(), Removed, "", Absent, false},
		"no hook, removed and unlisted":                     {hookless, activeTarget(deleting, fresh, was(Removed)), other(), Removed, "", Absent, false},
		"removed: deselected, hook is removed first":        {hooked, activeTarget(unselected, was(Removing), drainingWith(gone)), other(), Removed, "", draining, false},
		"removed: deselected, entry is removed next":        {hooked, activeTarget(unselected, unhooked, was(Removed), drainingWith(gone)), other(), Removed, "", Absent, false},
		"removed: deselected, cleanup is complete":          {hooked, activeTarget(unselected, unhooked, was(Removed), unlisted), other(), Removed, "", Absent, false},
		"selected again":                                    {hooked, activeTarget(was(Removed), drainingWith(gone), unhooked), other(), Adding, ReasonWaitingForHook, draining, true},
		"a Machine that is deleting already gets no hook":   {hooked, activeTarget(deleting, unhooked), other(), Removing, ReasonDraining, draining, false},
		"a new Machine that is deleting gets no traffic":    {hooked, activeTarget(deleting, fresh), nil, Removed, "", Absent, false},
		"deleted while waiting for an address":              {hooked, activeTarget(deleting, fresh, addressless, was(Waiting)), nil, Removed, "", Absent, false},
		"deleted with a hook but unlisted":                  {hooked, activeTarget(deleting, unlisted, was("")), other(), Removing, ReasonDraining, draining, true},
		"deleted with a hook, unlisted and without address": {hooked, activeTarget(deleting, unlisted, addressless, was(Waiting)), other(), Removing, ReasonDraining, draining, true},

		// These cases test when a Machine's deletion may proceed before its drain completes.
		"release hook: the LoadBalancer is deleted":                     {with(func(l *LoadBalancer) { l.Deleting = true }), activeTarget(), other(), Removing, ReasonDraining, draining, false},
		"release hook: Cluster or control plane is deleted":             {with(func(l *LoadBalancer) { l.ClusterDeleting = true }), activeTarget(deleting), other(fresh), Removing, ReasonDraining, draining, false},
		"release hook: hooks are switched off":                          {hookless, activeTarget(deleting, was(Removing), drainingWith(open)), other(), Removing, ReasonDraining, draining, false},
		"release hook: failed Machine, and fails its check":             {hooked, activeTarget(deleting, machineUnhealthy, was(Unhealthy), seen(TargetObservation{Live: 2, Unhealthy: 1})), other(), Removing, ReasonDraining, draining, false},
		"release hook: failed Machine, and all are unhealthy":           {block, activeTarget(deleting, machineUnhealthy, was(Unhealthy), seen(TargetObservation{Live: 2, Unhealthy: 2})), other(was(Unhealthy), seen(TargetObservation{Live: 2, Unhealthy: 2})), Removing, ReasonDraining, draining, false},
		"release hook: failed Machine, never passed its check":          {hooked, activeTarget(deleting, machineUnhealthy, was(Adding), seen(TargetObservation{Live: 2, Unhealthy: 2})), other(), Removing, ReasonDraining, draining, false},
		"release hook: failed Machine, health report timed out":         {hooked, activeTarget(deleting, machineUnhealthy, was(Removing), seen(TargetObservation{}), waited(30*time.Second)), other(), Removing, ReasonDraining, draining, false},
		"release hook: failed Machine, no report after half of maxWait": {brief, activeTarget(deleting, machineUnhealthy, was(Removing), seen(TargetObservation{Live: 1}), waited(time.Second)), other(), Removing, ReasonDraining, draining, false},
		"release hook: failed Machine, maxWait, Release":                {hooked, activeTarget(deleting, machineUnhealthy, was(Removing), drainingWith(open), waited(10*time.Minute)), other(), Removing, ReasonMaxWaitExceeded, draining, false},
		"keep hook: failed Machine, no health report yet":               {hooked, activeTarget(deleting, machineUnhealthy, seen(TargetObservation{})), other(), Removing, ReasonHealthCheckPending, serving, true},
		"keep hook: failed Machine, proxies restart":                    {hooked, activeTarget(deleting, machineUnhealthy, was(Removing), seen(TargetObservation{Live: 2}), waited(29*time.Second)), other(), Removing, ReasonHealthCheckPending, serving, true},
		"keep hook: failed Machine, passes health checks":               {hooked, activeTarget(deleting, machineUnhealthy), other(), Removing, ReasonDraining, draining, true},
		"keep hook: failed Machine, healthy on one proxy":               {hooked, activeTarget(deleting, machineUnhealthy, seen(TargetObservation{Live: 2, Healthy: 1, Unhealthy: 1})), other(), Removing, ReasonDraining, draining, true},
		"keep hook: failed Machine, last active target":                 {hooked, activeTarget(deleting, machineUnhealthy), other(was(Adding), seen(TargetObservation{})), Removing, ReasonLastActiveTarget, serving, true},
		"keep hook: failed Machine, draining":                           {hooked, activeTarget(deleting, machineUnhealthy, was(Removing), drainingWith(open)), other(), Removing, ReasonDraining, draining, true},
		"keep hook: failed Machine, maxWait, Block":                     {block, activeTarget(deleting, machineUnhealthy, was(Removing), drainingWith(open), waited(time.Hour)), other(), Removing, ReasonDraining, draining, true},
		"keep hook: failed Machine, entry was removed externally":       {hooked, activeTarget(deleting, machineUnhealthy, was(Removing), unlisted), other(), Removing, ReasonDraining, draining, true},
		"keep hook: failed Machine, and frozen":                         {with(func(l *LoadBalancer) { l.FrozenReason = "paused" }), activeTarget(deleting, machineUnhealthy, was(Unhealthy), seen(TargetObservation{Live: 2, Unhealthy: 2})), other(), Unhealthy, ReasonFrozen, serving, true},
		"failed Machine drains at once without hooks":                   {hookless, activeTarget(deleting, machineUnhealthy, unhooked, seen(TargetObservation{})), other(), Removing, ReasonDraining, draining, false},
		"failed Machine drains at once if Cluster is deleted":           {with(func(l *LoadBalancer) { l.ClusterDeleting = true }), activeTarget(deleting, machineUnhealthy, seen(TargetObservation{})), other(), Removing, ReasonDraining, draining, false},
		"failed Machine, disabled, and drained":                         {hooked, activeTarget(deleting, machineUnhealthy, disabled, was(Disabled), drainingWith(gone)), other(), Removed, "", draining, false},
		"keep hook: failed Machine, but not deleted":                    {hooked, activeTarget(machineUnhealthy), other(), Active, "", serving, true},
		"release hook: maxWait, Release":                                {hooked, activeTarget(deleting, was(Removing), drainingWith(open), waited(10*time.Minute)), other(), Removing, ReasonMaxWaitExceeded, draining, false},
		"keep hook: maxWait, Release, and it serves":                    {hooked, activeTarget(deleting, was(Removing), waited(time.Hour)), other(), Removing, ReasonDraining, draining, true},
		"keep hook: maxWait, it serves, and isn't selected":             {block, activeTarget(unselected, waited(time.Hour)), other(), Removing, ReasonDraining, draining, true},
		"release hook: maxWait, Release, and nothing is listed":         {hooked, activeTarget(deleting, was(Removing), unlisted, waited(time.Hour)), other(), Removing, ReasonMaxWaitExceeded, draining, false},
		"keep hook: maxWait, Block":                                     {block, activeTarget(deleting, was(Removing), drainingWith(open), waited(time.Hour)), other(), Removing, ReasonDraining, draining, true},
		"release hook: maxWait, Block, and not selected any more":       {block, activeTarget(unselected, was(Removing), drainingWith(open), waited(10*time.Minute)), other(), Removing, ReasonMaxWaitExceeded, draining, false},
		"the Cluster is deleted before its Machines are":                {with(func(l *LoadBalancer) { l.ClusterDeleting = true }), activeTarget(), other(), Active, "", serving, false},
		"nothing is added to a Cluster that is deleted":                 {with(func(l *LoadBalancer) { l.ClusterDeleting = true }), activeTarget(fresh), other(), Adding, ReasonWaitingForHook, Absent, false},

		// Drains caused by in-place updates and scale-downs.
		"updating":                                 {hooked, activeTarget(updating), other(), Updating, ReasonDraining, draining, true},
		"updating: drained":                        {hooked, activeTarget(updating, was(Updating), drainingWith(gone)), other(), Updating, ReasonUpdating, draining, true},
		"updating: the last active one stays":      {hooked, activeTarget(updating), nil, Active, ReasonLastActiveTarget, serving, true},
		"updating: the other is updating, too":     {hooked, activeTarget(updating), other(updating), Active, ReasonLastActiveTarget, serving, true},
		"updating: the other is disabled":          {hooked, activeTarget(updating), other(disabled), Active, ReasonLastActiveTarget, serving, true},
		"updating: the other became unhealthy":     {hooked, activeTarget(updating, was(Updating), drainingWith(gone)), other(was(Unhealthy), seen(TargetObservation{Live: 1, Unhealthy: 1})), Adding, ReasonHealthCheckPending, serving, true},
		"updated":                                  {hooked, activeTarget(was(Updating), drainingWith(gone)), other(), Adding, ReasonHealthCheckPending, serving, true},
		"scaled down":                              {hookless, activeTarget(tainted, unhooked), other(), Removing, ReasonDraining, draining, false},
		"scaled down: drained":                     {hookless, activeTarget(tainted, unhooked, was(Removing), drainingWith(gone)), other(), Removed, ReasonScalingDown, draining, false},
		"scaled down: the last active one stays":   {hookless, activeTarget(tainted, unhooked), nil, Active, ReasonLastActiveTarget, serving, false},
		"scaled down: then its Machine is deleted": {hooked, activeTarget(tainted, deleting, was(Removing), drainingWith(open)), nil, Removing, ReasonDraining, draining, true},

		// Targets do not change while the Cluster is paused.
		"frozen: a deletion": {with(func(l *LoadBalancer) { l.FrozenReason = "paused" }), activeTarget(deleting, was(Removing), drainingWith(gone)), nil, Removing, ReasonFrozen, draining, true},
		"frozen: a new one":  {with(func(l *LoadBalancer) { l.FrozenReason = "paused" }), activeTarget(fresh), nil, "", ReasonFrozen, Absent, false},
	} {
		t.Run(name, func(t *testing.T) {
			d := Decide(c.l, append([]Target{c.m}, c.others...))[0]
			if d.State != c.state || d.Reason != c.reason || d.DesiredGroupState != c.want || d.Hook != c.hook {
				t.Errorf("got %s/%s, group state %q, hook %v; want %s/%s, %q, %v", d.State, d.Reason, d.DesiredGroupState, d.Hook, c.state, c.reason, c.want, c.hook)
			}
			if (d.Reason == "") != (d.Message == "") {
				t.Errorf("got reason %q and message %q, want both or neither", d.Reason, d.Message)
			}
		})
	}
}

func TestMessageNamesPendingProxies(t *testing.T) {
	d := Decide(hooked, []Target{activeTarget(deleting, was(Removing), drainingWith(open), waited(time.Hour)), activeTarget()})[0]
	for _, want := range []string{"maxWait (10m0s)", "edge-1 has open connections"} {
		if !strings.Contains(d.Message, want) {
			t.Errorf("message %q does not contain %q", d.Message, want)
		}
	}
}

// maxWait limits how long a Machine's deletion is blocked. Time during which the Cluster is paused
// does not count. Time during which the Machine still receives traffic counts for at most half of
// maxWait.
func TestEffectiveWait(t *testing.T) {
	for _, c := range []struct {
		passed         time.Duration
		still, serving bool
		want           time.Duration
	}{
		{time.Hour, true, false, 0}, {time.Hour, true, true, 0}, {time.Hour, false, true, 5 * time.Minute}, {time.Minute, false, true, time.Minute}, {time.Hour, false, false, time.Hour},
	} {
		if got := EffectiveWait(hooked, c.passed, c.still, c.serving); got != c.want {
			t.Errorf("%+v: %s", c, got)
		}
	}
}
