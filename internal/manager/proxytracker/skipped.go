package proxytracker

import (
	"slices"
	"sync"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/proxystate"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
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
	// HasWarning is true if the object's status has the warning, which an earlier manager may have written.
	HasWarning bool
}

type skippedChange struct {
	Version
	// lacking names the proxies that were unreachable and have not applied the change since. exposed names
	// those among them that may have traffic.
	lacking, exposed []string
	// isUndecided is true if a proxy lacks the change, and a new manager does not know yet whether it is reachable.
	isUndecided bool
}

func (c *skippedChange) isSettled() bool { return len(c.lacking) == 0 && !c.isUndecided }

// update reports whether exposed has changed.
func (c *skippedChange) update(proxies []*proxystate.Proxy) bool {
	var lacking, exposed []string
	c.isUndecided = false
	for _, p := range proxies {
		// A proxy that has never registered has no configuration.
		if p.OutOfService || p.InstanceID == "" || p.Applied.Reaches(c.Need) {
			continue
		}
		if wasSkipped := !p.Live || slices.Contains(c.lacking, p.Name) || p.Unverified() && c.HasWarning; !wasSkipped {
			c.isUndecided = c.isUndecided || p.Unverified()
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

	if c.isSettled() {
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

// HasWarning reports whether conditions have the warning of Skipped.
func HasWarning(conditions []metav1.Condition) bool {
	degraded := meta.FindStatusCondition(conditions, clusterv1.ConditionDegraded)
	return degraded != nil && degraded.Reason == v1alpha1.ReasonLeaseExpired
}
