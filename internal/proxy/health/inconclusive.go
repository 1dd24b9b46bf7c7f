package health

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
)

// inconclusiveError is the result of a lenient check whose target is running, but does not say
// whether it is ready. For example, an API server may refuse anonymous requests.
type inconclusiveError struct{ error }

func (e inconclusiveError) Unwrap() error { return e.error }

func isInconclusive(err error) bool {
	_, ok := errors.AsType[inconclusiveError](err)
	return ok
}

// judgeInconclusive returns nil if a target with an inconclusive answer should get traffic, and
// otherwise the reason why not. The caller must hold c.mu.
//
// An API server that does not allow anonymous requests always answers 401. One that allows them
// answers 403 until it has loaded its RBAC rules, and refuses authorized users too. In a hardened
// cluster, 403 can be permanent. So the other targets, and the readiness that Cluster API reports,
// decide what the answer means.
func (c *Checker) judgeInconclusive(s *state, answer error, now time.Time) error {
	group := c.fallbacks[s.owner].For(s.Probe)
	if group == nil {
		group = &lb.Fallback{}
	}
	isReady := func(target *state) bool { return !slices.Contains(group.NotReady, target.Address) }
	passes := func(target *state) bool { return target.history.last.healthErr == nil }
	status := statusOf(answer)

	canPass := now.Before(s.history.answered.Add(healthPortMemory)) || c.hasHealthyPeerIn(group, s, passes)
	switch {
	case canPass && status != http.StatusUnauthorized:
		return answer
	case isReady(s):
		return nil
	case status == http.StatusForbidden, c.hasHealthyPeerIn(group, s, isReady):
		return fmt.Errorf("%w, and Cluster API does not report the Machine as ready", answer)
	}
	return nil // A first Machine becomes ready only after it has received traffic.
}

// hasHealthyPeerIn reports whether another API server of the group is healthy, passed its last check and
// matches. judgeInconclusive compares with those servers to interpret an answer such as status 403.
func (c *Checker) hasHealthyPeerIn(group *lb.Fallback, s *state, matches func(*state) bool) bool {
	isHealthyPeer := func(p lb.Probe) bool {
		peer := c.probes[p]
		return peer != nil && peer != s && peer.Status == lb.Healthy && peer.Err == nil && matches(peer)
	}
	for _, address := range group.Nodes {
		if isHealthyPeer(lb.Probe{Check: s.Check, Address: address}) {
			return true
		}
	}
	return slices.ContainsFunc(group.OtherPeers, isHealthyPeer)
}
