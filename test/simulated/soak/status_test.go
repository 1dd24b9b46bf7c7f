//go:build e2e || long

package soak

import (
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"
)

// overview is the output of `fairlead status`. failure is its error message if it has no output.
type overview struct {
	Healthy  bool
	Problems []problem
	failure  string
}

type problem struct {
	Object, Reason, Message string
	Affected                []string
}

func (o overview) String() string { return fmt.Sprint(o.failure, o.Problems) }

func (w *world) status() (o overview) {
	out, err := w.fairlead(statusTimeout, "status", "-o", "json") // It fails if there is a problem.
	if json.Unmarshal(out, &o) == nil {
		return o
	}
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		o.failure = string(exit.Stderr)
	}
	return o
}

// namesOf returns the words by which status can name a fault. Planned events need no report, and neither does
// a loss that only delays packets.
func (w *world) namesOf(f Fault) (names []string) {
	switch f.Action {
	case Drain, Upgrade, Lose:
		return nil
	case Flood:
		return []string{noisyService}
	case Stall:
		return []string{noisyIngress}
	}

	for _, p := range []Party{f.Party, f.Other} {
		switch {
		case p.Number > 0 && p.Kind == Connector:
			names = append(names, fmt.Sprint("fairlead-connector-", p.Number-1))
		case p.Number > 0:
			names = append(names, fmt.Sprint("edge-", p.Number))
		case p.Kind == Manager:
			names = append(names, "manager")
		case p.Kind == Agent || p.Kind == TenantAPI:
			names = append(names, "Tenant "+tenant)
		case f.stops(Hub):
			names = append(names, w.Hub.APIServerAddress().String())
		}
	}
	return names
}

func mentions(o fmt.Stringer, names []string) bool {
	return slices.ContainsFunc(names, func(name string) bool { return strings.Contains(o.String(), name) })
}

func (p problem) String() string {
	return fmt.Sprintf("%s: %s: %s %v", p.Object, p.Reason, p.Message, p.Affected)
}

// falseAccusation returns a problem of a proxy that does not mention the party with the fault, or "".
func (o overview) falseAccusation(names []string) string {
	for _, p := range o.Problems {
		if strings.HasPrefix(p.Object, "Proxy ") && !mentions(p, names) {
			return p.String()
		}
	}
	return ""
}
