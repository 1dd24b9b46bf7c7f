package proxytracker

import (
	"slices"
	"sync"

	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/proxystate"
	"k8s.io/apimachinery/pkg/types"
)

// Skipped tracks the objects whose last change counts as applied without an unreachable proxy. Its zero value is
// ready for use, and it is safe for concurrent use.
type Skipped struct {
	mu      sync.Mutex
	objects map[types.NamespacedName]*skippedChange
}

// Version identifies a version of an object, and how its traffic reaches the proxies.
type Version struct {
	Pool string
	Need proxystate.Vector
	// Announce is "" if proxies do not announce the object's addresses.
	Announce lb.AnnounceMode
}

type skippedChange struct {
	Version
	// lacking names the proxies that were unreachable and have not applied the change since. exposed names
	// those among them that may have traffic.
	lacking, exposed []string
}

// update reports whether exposed has changed.
func (c *skippedChange) update(proxies []*proxystate.Proxy) bool {
	var lacking, exposed []string
	for _, p := range proxies {
		wasSkipped := !p.Live || slices.Contains(c.lacking, p.Name)
		// A proxy that has never registered has no configuration.
		if !wasSkipped || p.OutOfService || p.InstanceID == "" || p.Applied.Reaches(c.Need) {
			continue
		}
		lacking = append(lacking, p.Name)
		if p.MayHaveTraffic(c.Announce, proxies) {
			exposed = append(exposed, p.Name)
		}
	}

	changed := !slices.Equal(exposed, c.exposed)
	c.lacking, c.exposed = lacking, exposed
	return changed
}

// Warnings returns a problem if a proxy may serve clients without the given version of an object.
func (s *Skipped) Warnings(t *Tracker, key types.NamespacedName, v Version) []proxystate.Problem {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := s.objects[key]
	if c == nil {
		c = &skippedChange{}
	}
	c.Version = v
	c.update(t.Pool(v.Pool))

	if len(c.lacking) == 0 {
		delete(s.objects, key)
		return nil
	}
	if s.objects == nil {
		s.objects = map[types.NamespacedName]*skippedChange{}
	}
	s.objects[key] = c
	if len(c.exposed) == 0 {
		return nil
	}
	return []proxystate.Problem{proxystate.NotInForce(c.exposed)}
}

// Changed returns the objects for which Warnings has another result after a Change.
func (s *Skipped) Changed(t *Tracker, change Change) (keys []types.NamespacedName) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for key, c := range s.objects {
		if _, isAffected := change.Pools[c.Pool]; isAffected && c.update(t.Pool(c.Pool)) {
			keys = append(keys, key)
		}
		if len(c.lacking) == 0 {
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
