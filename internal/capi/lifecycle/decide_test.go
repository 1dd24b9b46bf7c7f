package lifecycle

import (
	"strings"
	"testing"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/ack"
)

const (
	serving  = v1alpha1.TargetServing
	draining = v1alpha1.TargetDraining
)

var (
	// hooked has the default settings for Machine targets.
	hooked = LoadBalancer{Hooked: true, MaxWait: 10 * time.Minute, Release: true}
	well   = Sight{Live: 2, Healthy: 2}
	gone   = Sight{Gone: true}
	open   = Sight{Against: []ack.Waiting{{Proxy: "edge-1", Why: "has open connections"}}}
)

// activeTarget returns a healthy, active target with the given changes applied.
func a(change ...func(*Member)) Member {
	m := Member{Name: "a", Selected: true, Addressed: true, Hook: true, Placed: serving, Sight: well, Was: Active}
	for _, f := range change {
		f(&m)
	}
	return m
}

func fresh(m *Member)       { m.Hook, m.Placed, m.Sight, m.Was = false, Absent, Sight{}, "" }
func unnamed(m *Member)     { m.Placed, m.Sight = Absent, Sight{} }
func addressless(m *Member) { m.Addressed = false }
func unhooked(m *Member)    { m.Hook = false }
func deleting(m *Member)    { m.Deleting = true }
func dead(m *Member)        { m.Dead = true }
func unselected(m *Member)  { m.Selected = false }
func disabled(m *Member)    { m.Disabled = true }
func updating(m *Member)    { m.Cause = InPlaceUpdate }
func tainted(m *Member)     { m.Cause = ScaleDown }
func draining2(s Sight) func(*Member) {
	return func(m *Member) { m.Placed, m.Sight = draining, s }
}
func seen(s Sight) func(*Member)           { return func(m *Member) { m.Sight = s } }
func was(s State) func(*Member)            { return func(m *Member) { m.Was = s } }
func waited(d time.Duration) func(*Member) { return func(m *Member) { m.Waited = d } }

// other returns a slice with one additional target, built by activeTarget.
func other(change ...func(*Member)) []Member { return []Member{a(change...)} }

func TestDecide(t *testing.T) {
	block := LoadBalancer{Hooked: true, MaxWait: 10 * time.Minute}
	brief := LoadBalancer{Hooked: true, MaxWait: 2 * time.Second}
	hookless := LoadBalancer{MaxWait: 10 * time.Minute}
	with := func(f func(*LoadBalancer)) LoadBalancer {
		l := hooked
		f(&l)
		return l
	}
	for name, c := range map[string]struct {
		l      LoadBalancer
		m      Member
		others []Member
		state  State
		reason string
		want   v1alpha1.TargetState
		hook   bool
	}{
		// Targets that are neither being deleted nor disabled.
		"waiting: no address yet":                  {hooked, a(fresh, addressless), nil, Waiting, ReasonNoAddress, Absent, false},
		"adding: hook is added first":              {hooked, a(fresh), nil, Adding, ReasonWaitingForHook, Absent, true},
		"adding: listed once the hook exists":      {hooked, a(unnamed, was(Adding)), nil, Adding, ReasonHealthCheckPending, serving, true},
		"adding: listed immediately without hooks": {hookless, a(fresh), nil, Adding, ReasonHealthCheckPending, serving, false},
		"adding: not checked yet":                  {hooked, a(was(Adding), seen(Sight{Live: 2})), nil, Adding, ReasonHealthCheckPending, serving, true},
		"adding: fails its check, never passed":    {hooked, a(was(Adding), seen(Sight{Live: 2, Unhealthy: 2})), nil, Adding, ReasonHealthCheckFailed, serving, true},
		"adding: no live proxies":                  {hooked, a(was(Adding), seen(Sight{})), nil, Adding, ReasonNoProxies, serving, true},
		"active":                                   {hooked, a(was(Adding)), nil, Active, "", serving, true},
		"active: unhealthy on one proxy only":      {hooked, a(seen(Sight{Live: 3, Healthy: 2, Unhealthy: 1})), nil, Active, ReasonPartiallyHealthy, serving, true},
		"active: proxies restart":                  {hooked, a(seen(Sight{Live: 2})), nil, Active, ReasonHealthCheckPending, serving, true},
		"active: no live proxies":                  {hooked, a(seen(Sight{})), nil, Active, ReasonNoProxies, serving, true},
		"active: its address is lost":              {hooked, a(addressless), nil, Active, "", serving, true},
		"active: hook was removed externally":      {hooked, a(unhooked), nil, Active, "", serving, true},
		"unhealthy":                                {hooked, a(seen(Sight{Live: 2, Unhealthy: 1})), nil, Unhealthy, ReasonHealthCheckFailed, serving, true},
		"unhealthy: no live proxies":               {hooked, a(was(Unhealthy), seen(Sight{})), nil, Unhealthy, ReasonNoProxies, serving, true},
		"active again":                             {hooked, a(was(Unhealthy)), nil, Active, "", serving, true},
		"adding: entry was removed externally":     {hooked, a(unnamed), nil, Adding, ReasonHealthCheckPending, serving, true},

		// Targets with the disabled annotation.
		"disabling":                            {hooked, a(disabled), other(), Disabling, ReasonDraining, draining, true},
		"disabling: last active target":        {hooked, a(disabled), nil, Disabling, ReasonDraining, draining, true},
		"disabling: connections are open":      {hooked, a(disabled, was(Disabling), draining2(open)), other(), Disabling, ReasonDraining, draining, true},
		"disabled":                             {hooked, a(disabled, was(Disabling), draining2(gone)), other(), Disabled, "", draining, true},
		"disabled: never served":               {hooked, a(disabled, fresh), other(), Disabled, "", Absent, false},
		"disabled: never served, hooked":       {hooked, a(disabled, unnamed, was(Adding)), other(), Disabling, ReasonDraining, draining, true},
		"enabled again":                        {hooked, a(was(Disabled), draining2(gone)), other(), Adding, ReasonHealthCheckPending, serving, true},
		"enabled again, and the hook was lost": {hooked, a(was(Disabled), draining2(gone), unhooked), other(), Adding, ReasonWaitingForHook, draining, true},

		// Targets that are being removed.
		"removing":                                          {hooked, a(deleting), other(), Removing, ReasonDraining, draining, true},
		"removing: connections are open":                    {hooked, a(deleting, was(Removing), draining2(open)), other(), Removing, ReasonDraining, draining, true},
		"removing: hooks disabled":                          {hookless, a(deleting, unhooked), other(), Removing, ReasonDraining, draining, false},
		"removing: entry was removed externally":            {hooked, a(deleting, was(Removing), unnamed), other(), Removing, ReasonDraining, draining, true},
		"removing: disabled, too":                           {hooked, a(deleting, disabled, was(Disabling), draining2(open)), other(), Removing, ReasonDraining, draining, true},
		"removing: last target, no replacement":             {hooked, a(deleting), nil, Removing, ReasonDraining, draining, true},
		"removing: last target, replacement pending":        {hooked, a(deleting), other(was(Adding), seen(Sight{})), Removing, ReasonLastActiveTarget, serving, true},
		"removing: replacement timed out":                   {hooked, a(deleting, waited(5*time.Minute)), other(was(Adding), seen(Sight{})), Removing, ReasonDraining, draining, true},
		"removing: all targets are being deleted":           {hooked, a(deleting), other(deleting), Removing, ReasonDraining, draining, true},
		"removing: unhealthy, replacement pending":          {hooked, a(deleting, was(Unhealthy), seen(Sight{Live: 1, Unhealthy: 1})), other(fresh), Removing, ReasonDraining, draining, true},
		"removing: not selected any more":                   {hooked, a(unselected), other(), Removing, ReasonDraining, draining, true},
		"removed":                                           {hooked, a(deleting, was(Removing), draining2(gone)), other(), Removed, "", draining, false},
		"removed: listed until the Machine is gone":         {hooked, a(deleting, was(Removed), draining2(gone), unhooked), other(), Removed, "", draining, false},
		"removed: never served":                             {hooked, a(deleting, fresh), other(), Removed, "", Absent, false},
		"no hook, new and unlisted":                         {hookless, a(deleting, fresh), other(), Removing, ReasonDraining, draining, false},
		"no hook, waiting and unlisted":                     {hookless, a(deleting, fresh, was(Waiting)), other(), Removing, ReasonDraining, draining, false},
		"no hook, disabled and unlisted":                    {hookless, a(disabled, fresh), other(), Disabling, ReasonDraining, draining, false},
		"no hook, never had an address":                     {hookless, a(deleting, fresh, addressless, was(Waiting)), other(), Removed, "", Absent, false},
		"no hook, removed and unlisted":                     {hookless, a(deleting, fresh, was(Removed)), other(), Removed, "", Absent, false},
		"removed: deselected, hook is removed first":        {hooked, a(unselected, was(Removing), draining2(gone)), other(), Removed, "", draining, false},
		"removed: deselected, entry is removed next":        {hooked, a(unselected, unhooked, was(Removed), draining2(gone)), other(), Removed, "", Absent, false},
		"removed: deselected, cleanup is complete":          {hooked, a(unselected, unhooked, was(Removed), unnamed), other(), Removed, "", Absent, false},
		"selected again":                                    {hooked, a(was(Removed), draining2(gone), unhooked), other(), Adding, ReasonWaitingForHook, draining, true},
		"a Machine that is deleting already gets no hook":   {hooked, a(deleting, unhooked), other(), Removing, ReasonDraining, draining, false},
		"a new Machine that is deleting gets no traffic":    {hooked, a(deleting, fresh), nil, Removed, "", Absent, false},
		"deleted while waiting for an address":              {hooked, a(deleting, fresh, addressless, was(Waiting)), nil, Removed, "", Absent, false},
		"deleted with a hook but unlisted":                  {hooked, a(deleting, unnamed, was("")), other(), Removing, ReasonDraining, draining, true},
		"deleted with a hook, unlisted and without address": {hooked, a(deleting, unnamed, addressless, was(Waiting)), other(), Removing, ReasonDraining, draining, true},

		// Conditions that release the hook before the drain completes.
		"release hook: the LoadBalancer is deleted":                     {with(func(l *LoadBalancer) { l.Leaving = true }), a(), other(), Removing, ReasonDraining, draining, false},
		"release hook: Cluster or control plane is deleted":             {with(func(l *LoadBalancer) { l.ClusterLeaving = true }), a(deleting), other(fresh), Removing, ReasonDraining, draining, false},
		"release hook: hooks are switched off":                          {hookless, a(deleting, was(Removing), draining2(open)), other(), Removing, ReasonDraining, draining, false},
		"release hook: failed Machine, and fails its check":             {hooked, a(deleting, dead, was(Unhealthy), seen(Sight{Live: 2, Unhealthy: 1})), other(), Removing, ReasonDraining, draining, false},
		"release hook: failed Machine, and all are unhealthy":           {block, a(deleting, dead, was(Unhealthy), seen(Sight{Live: 2, Unhealthy: 2})), other(was(Unhealthy), seen(Sight{Live: 2, Unhealthy: 2})), Removing, ReasonDraining, draining, false},
		"release hook: failed Machine, never passed its check":          {hooked, a(deleting, dead, was(Adding), seen(Sight{Live: 2, Unhealthy: 2})), other(), Removing, ReasonDraining, draining, false},
		"release hook: failed Machine, health report timed out":         {hooked, a(deleting, dead, was(Removing), seen(Sight{}), waited(30*time.Second)), other(), Removing, ReasonDraining, draining, false},
		"release hook: failed Machine, no report after half of maxWait": {brief, a(deleting, dead, was(Removing), seen(Sight{Live: 1}), waited(time.Second)), other(), Removing, ReasonDraining, draining, false},
		"release hook: failed Machine, maxWait, Release":                {hooked, a(deleting, dead, was(Removing), draining2(open), waited(10*time.Minute)), other(), Removing, ReasonMaxWaitExceeded, draining, false},
		"keep hook: failed Machine, no health report yet":               {hooked, a(deleting, dead, seen(Sight{})), other(), Removing, ReasonHealthCheckPending, serving, true},
		"keep hook: failed Machine, proxies restart":                    {hooked, a(deleting, dead, was(Removing), seen(Sight{Live: 2}), waited(29*time.Second)), other(), Removing, ReasonHealthCheckPending, serving, true},
		"keep hook: failed Machine, passes health checks":               {hooked, a(deleting, dead), other(), Removing, ReasonDraining, draining, true},
		"keep hook: failed Machine, healthy on one proxy":               {hooked, a(deleting, dead, seen(Sight{Live: 2, Healthy: 1, Unhealthy: 1})), other(), Removing, ReasonDraining, draining, true},
		"keep hook: failed Machine, last active target":                 {hooked, a(deleting, dead), other(was(Adding), seen(Sight{})), Removing, ReasonLastActiveTarget, serving, true},
		"keep hook: failed Machine, draining":                           {hooked, a(deleting, dead, was(Removing), draining2(open)), other(), Removing, ReasonDraining, draining, true},
		"keep hook: failed Machine, maxWait, Block":                     {block, a(deleting, dead, was(Removing), draining2(open), waited(time.Hour)), other(), Removing, ReasonDraining, draining, true},
		"keep hook: failed Machine, entry was removed externally":       {hooked, a(deleting, dead, was(Removing), unnamed), other(), Removing, ReasonDraining, draining, true},
		"keep hook: failed Machine, and frozen":                         {with(func(l *LoadBalancer) { l.Frozen = "paused" }), a(deleting, dead, was(Unhealthy), seen(Sight{Live: 2, Unhealthy: 2})), other(), Unhealthy, ReasonFrozen, serving, true},
		"failed Machine drains at once without hooks":                   {hookless, a(deleting, dead, unhooked, seen(Sight{})), other(), Removing, ReasonDraining, draining, false},
		"failed Machine drains at once if Cluster is deleted":           {with(func(l *LoadBalancer) { l.ClusterLeaving = true }), a(deleting, dead, seen(Sight{})), other(), Removing, ReasonDraining, draining, false},
		"failed Machine, disabled, and drained":                         {hooked, a(deleting, dead, disabled, was(Disabled), draining2(gone)), other(), Removed, "", draining, false},
		"keep hook: failed Machine, but not deleted":                    {hooked, a(dead), other(), Active, "", serving, true},
		"release hook: maxWait, Release":                                {hooked, a(deleting, was(Removing), draining2(open), waited(10*time.Minute)), other(), Removing, ReasonMaxWaitExceeded, draining, false},
		"keep hook: maxWait, Release, and it serves":                    {hooked, a(deleting, was(Removing), waited(time.Hour)), other(), Removing, ReasonDraining, draining, true},
		"keep hook: maxWait, it serves, and isn't selected":             {block, a(unselected, waited(time.Hour)), other(), Removing, ReasonDraining, draining, true},
		"release hook: maxWait, Release, and nothing is listed":         {hooked, a(deleting, was(Removing), unnamed, waited(time.Hour)), other(), Removing, ReasonMaxWaitExceeded, draining, false},
		"keep hook: maxWait, Block":                                     {block, a(deleting, was(Removing), draining2(open), waited(time.Hour)), other(), Removing, ReasonDraining, draining, true},
		"release hook: maxWait, Block, and not selected any more":       {block, a(unselected, was(Removing), draining2(open), waited(10*time.Minute)), other(), Removing, ReasonMaxWaitExceeded, draining, false},
		"the Cluster is deleted before its Machines are":                {with(func(l *LoadBalancer) { l.ClusterLeaving = true }), a(), other(), Active, "", serving, false},
		"nothing is added to a Cluster that is deleted":                 {with(func(l *LoadBalancer) { l.ClusterLeaving = true }), a(fresh), other(), Adding, ReasonWaitingForHook, Absent, false},

		// Drains caused by in-place updates and scale-downs.
		"updating":                                 {hooked, a(updating), other(), Updating, ReasonDraining, draining, true},
		"updating: drained":                        {hooked, a(updating, was(Updating), draining2(gone)), other(), Updating, ReasonUpdating, draining, true},
		"updating: the last active one stays":      {hooked, a(updating), nil, Active, ReasonLastActiveTarget, serving, true},
		"updating: the other is updating, too":     {hooked, a(updating), other(updating), Active, ReasonLastActiveTarget, serving, true},
		"updating: the other is disabled":          {hooked, a(updating), other(disabled), Active, ReasonLastActiveTarget, serving, true},
		"updating: the other became unhealthy":     {hooked, a(updating, was(Updating), draining2(gone)), other(was(Unhealthy), seen(Sight{Live: 1, Unhealthy: 1})), Adding, ReasonHealthCheckPending, serving, true},
		"updated":                                  {hooked, a(was(Updating), draining2(gone)), other(), Adding, ReasonHealthCheckPending, serving, true},
		"scaled down":                              {hookless, a(tainted, unhooked), other(), Removing, ReasonDraining, draining, false},
		"scaled down: drained":                     {hookless, a(tainted, unhooked, was(Removing), draining2(gone)), other(), Removed, ReasonScalingDown, draining, false},
		"scaled down: the last active one stays":   {hookless, a(tainted, unhooked), nil, Active, ReasonLastActiveTarget, serving, false},
		"scaled down: then its Machine is deleted": {hooked, a(tainted, deleting, was(Removing), draining2(open)), nil, Removing, ReasonDraining, draining, true},

		// A frozen LoadBalancer does not change its targets.
		"frozen: a deletion": {with(func(l *LoadBalancer) { l.Frozen = "paused" }), a(deleting, was(Removing), draining2(gone)), nil, Removing, ReasonFrozen, draining, true},
		"frozen: a new one":  {with(func(l *LoadBalancer) { l.Frozen = "paused" }), a(fresh), nil, "", ReasonFrozen, Absent, false},
	} {
		t.Run(name, func(t *testing.T) {
			d := Decide(c.l, append([]Member{c.m}, c.others...))[0]
			if d.State != c.state || d.Reason != c.reason || d.Want != c.want || d.Hook != c.hook {
				t.Errorf("got %s/%s, group state %q, hook %v; want %s/%s, %q, %v", d.State, d.Reason, d.Want, d.Hook, c.state, c.reason, c.want, c.hook)
			}
			if (d.Reason == "") != (d.Message == "") {
				t.Errorf("got reason %q and message %q, want both or neither", d.Reason, d.Message)
			}
		})
	}
}

func TestWhoIsWaitedForIsNamed(t *testing.T) {
	d := Decide(hooked, []Member{a(deleting, was(Removing), draining2(open), waited(time.Hour)), a()})[0]
	for _, want := range []string{"maxWait (10m0s)", "edge-1 has open connections"} {
		if !strings.Contains(d.Message, want) {
			t.Errorf("message %q does not contain %q", d.Message, want)
		}
	}
}

// No time counts toward maxWait while a target is paused, and at most half of maxWait while it is
// serving.
func TestWait(t *testing.T) {
	for _, c := range []struct {
		passed         time.Duration
		still, serving bool
		want           time.Duration
	}{
		{time.Hour, true, false, 0}, {time.Hour, true, true, 0}, {time.Hour, false, true, 5 * time.Minute}, {time.Minute, false, true, time.Minute}, {time.Hour, false, false, time.Hour},
	} {
		if got := Wait(hooked, c.passed, c.still, c.serving); got != c.want {
			t.Errorf("%+v: %s", c, got)
		}
	}
}
