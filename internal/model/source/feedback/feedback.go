// Package feedback defines the condition, reasons and warnings that the agent reports on the objects
// of a tenant cluster.
package feedback

import (
	"slices"
	"strings"
	"time"

	"fairlead.dev/fairlead/internal/model/diagnostic"
)

// StuckDelay is how long an operation may be pending before it counts as stuck. It exceeds the time
// for which the manager waits for a failed proxy.
const StuckDelay = 45 * time.Second

// maxMessage is the maximum length of an event note in bytes.
const maxMessage = 1024

// Truncate shortens a message to fit in an event note.
func Truncate(message string) string {
	if len(message) > maxMessage {
		return strings.ToValidUTF8(message[:maxMessage-3], "") + "..."
	}
	return message
}

// Problems collects the warnings for one object.
type Problems []diagnostic.Problem

// maxProblemsPerReason bounds the events of an object that repeats a mistake thousands of times.
const maxProblemsPerReason = 32

// Add records a warning for the owner of one object, such as an Ingress, unless it is a duplicate. One note
// replaces the warnings beyond maxProblemsPerReason.
func (p *Problems) Add(reason, format string, args ...any) {
	problem := *diagnostic.Problemf(reason, format, args...)
	similar := 0
	for _, other := range *p {
		if other == problem {
			return
		}
		if other.Reason == reason {
			similar++
		}
	}

	if similar >= maxProblemsPerReason {
		problem.Message = "Further warnings with this reason are omitted; fix the others first"
	}
	if !slices.Contains(*p, problem) {
		*p = append(*p, problem)
	}
}

// UnknownAnnotations returns the warning about annotations with Fairlead's prefix that this version does not read.
func UnknownAnnotations(keys []string) string {
	const maxListed = 5
	return "Unknown annotations are ignored; check the spelling of " + diagnostic.List(keys, maxListed) +
		", or upgrade the agent if they belong to a newer version"
}
