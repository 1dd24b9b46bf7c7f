package main

import (
	"slices"
	"testing"

	"fairlead.dev/fairlead/internal/model/lb"
)

// The benchmark's results are valid only if each change affects exactly one target or frontend.
func TestChangesAffectOneObject(t *testing.T) {
	s := configSpec{Frontends: 1000, Targets: targetAddresses(50), Service: targetAddresses(1)[0], TargetPort: identityPort}
	p := s.config()
	if !slices.IsSortedFunc(p.Listeners, func(a, b *lb.Listener) int { return a.Socket.Compare(b.Socket) }) {
		t.Error("listeners are not sorted")
	}
	if !slices.IsSortedFunc(p.Tenants[tenant].Frontends, func(a, b *lb.Frontend) int { return a.ID.Compare(b.ID) }) {
		t.Error("frontends are not sorted")
	}
	out := lb.Diff(p, withDraining(p, s.Targets[7], true))
	if len(out.Groups) != 1 || len(out.Groups[0].Targets) != 1 || len(out.Frontends)+len(out.Pools)+len(out.Listeners) != 0 {
		t.Errorf("diff after draining a target = %+v, want only one changed target", out)
	}
	added := lb.Diff(p, s.withFrontend(p, s.extra(), identityPort))
	if len(added.Frontends) != 1 || len(added.Pools) != 1 || len(added.Listeners) != 1 || len(added.Groups) != 0 {
		t.Errorf("diff after adding a frontend = %+v, want only one frontend, pool and listener", added)
	}
}
