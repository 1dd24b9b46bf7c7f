package proxytracker

import (
	"slices"
	"sync"

	"fairlead.dev/fairlead/internal/model/proxystate"
	"k8s.io/apimachinery/pkg/types"
)

// Skipped tracks the objects whose latest change was reported as applied although a proxy has not applied
// it. The manager does not wait for an unreachable proxy, but that proxy may still be running and serve the
// earlier version, for example without a new allow list. Skipped provides the warning for the object's
// status.
//
// The zero value is ready for use, and it is safe for concurrent use.
type Skipped struct {
	mu      sync.Mutex
	objects map[types.NamespacedName]*skippedChange
}

// Version identifies a version of an object, together with its class and Tenant.
type Version struct {
	Pool string
	Need proxystate.Vector
	// HasWarning is true if the object's status already warns of a skipped proxy. After a restart, that is
	// how the manager knows that its predecessor skipped one.
	HasWarning bool
}

// skippedChange tracks which proxies were skipped for the latest version of one object.
type skippedChange struct {
	Version
	// lacking names the proxies that were unreachable and have not applied the change since.
	lacking []string
	// isInDoubt is true if another proxy has not applied the change. It may yet turn out to be unreachable.
	isInDoubt bool
}

// isSettled reports whether the object no longer needs to be tracked.
func (c *skippedChange) isSettled() bool { return len(c.lacking) == 0 && !c.isInDoubt }

// wasSkipped reports whether the manager has stopped waiting for p, a proxy that has not applied the change.
func (c *skippedChange) wasSkipped(p *proxystate.Proxy) bool {
	if !p.Live || slices.Contains(c.lacking, p.Name) {
		return true
	}
	// After a restart, the manager counts an old Lease as live at first. Until the proxy renews it, the
	// existing warning is the only sign that the previous manager skipped the proxy.
	return p.Unverified() && c.HasWarning
}

// update recomputes which of the pool's proxies were skipped: the manager reported a change as applied
// without waiting for them, because they were unreachable. It reports whether that list has changed. A proxy
// that becomes reachable again stays in it until it has applied the change.
func (c *skippedChange) update(proxies []*proxystate.Proxy) bool {
	var lacking []string
	c.isInDoubt = false
	for _, p := range proxies {
		// A proxy that has never registered has no configuration.
		if p.OutOfService || p.InstanceID == "" || p.Applied.Reaches(c.Need) {
			continue
		}

		if c.wasSkipped(p) {
			lacking = append(lacking, p.Name)
		} else {
			c.isInDoubt = true
		}
	}

	changed := !slices.Equal(lacking, c.lacking)
	c.lacking = lacking
	return changed
}

// Warnings returns a warning for an object's Degraded condition if a skipped proxy may serve clients without
// version v of the object, for example without a new allow list. A proxy is skipped if Programmed did not
// wait for it because it was unreachable. Warnings tracks the object until no such proxy remains, so that
// Changed can report when the warning changes.
func (s *Skipped) Warnings(t *Tracker, key types.NamespacedName, v Version) []proxystate.Problem {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := s.objects[key]
	if c == nil {
		c = &skippedChange{}
	}
	c.Version = v
	c.update(t.Pool(v.Pool))

	if c.isSettled() {
		delete(s.objects, key)
		return nil
	}
	if s.objects == nil {
		s.objects = map[types.NamespacedName]*skippedChange{}
	}
	s.objects[key] = c
	if len(c.lacking) == 0 {
		return nil
	}
	return []proxystate.Problem{proxystate.NotInForce(c.lacking)}
}

// Changed returns the tracked objects for which a Change alters the warning about unreachable proxies that
// may still serve an earlier version. The caller should update their status.
func (s *Skipped) Changed(t *Tracker, change Change) (keys []types.NamespacedName) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for key, c := range s.objects {
		if _, isAffected := change.Pools[c.Pool]; isAffected && c.update(t.Pool(c.Pool)) {
			keys = append(keys, key)
		}
		if c.isSettled() {
			delete(s.objects, key)
		}
	}
	return keys
}

// Forget drops an object that is no longer served.
func (s *Skipped) Forget(key types.NamespacedName) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.objects, key)
}
