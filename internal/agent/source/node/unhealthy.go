package node

import (
	"fmt"
	"strings"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
)

// unhealthy is the state in TargetGroup.status of a target that fails its health check.
const unhealthy = "unhealthy"

// AllUnhealthy returns a message if no target in groups passes its health check, and "" otherwise.
// since is the time, on the hub's clock, when the last target started failing.
func AllUnhealthy(groups []*v1alpha1.TargetGroup) (why string, since time.Time) {
	var failing []string
	for _, g := range groups {
		if len(g.Spec.Targets) > len(g.Status.Targets) {
			return "", time.Time{} // The status omits healthy targets, so at least one target is healthy.
		}
		for _, t := range g.Status.Targets {
			if t.State != unhealthy {
				continue
			}
			failing = append(failing, strings.TrimSuffix(strings.TrimSpace(t.Name+": "+t.Message), ":"))
			if t.Since != nil && t.Since.After(since) {
				since = t.Since.Time
			}
		}
	}
	switch {
	case len(failing) == 0:
		return "", time.Time{}
	case len(failing) > 2:
		failing = append(failing[:2], fmt.Sprintf("and %d more", len(failing)-2))
	}
	return "no Node passes its health check (" + strings.Join(failing, "; ") + ")", since
}
