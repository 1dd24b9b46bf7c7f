package syncer

import (
	"context"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/source/targettype"
	v1 "k8s.io/api/core/v1"
)

// TargetPort is a port on which targets listen. An empty protocol means TCP.
type TargetPort struct {
	Protocol v1.Protocol
	Number   int32
}

// TargetSet holds the targets that one selector in the hub stands for.
type TargetSet struct {
	// Origin is the origin annotation of the set's TargetGroups, and Name their LabelPods.
	Origin, Name string
	// Exclusive is true if the set replaces all others of its origin.
	Exclusive bool
	// Namespace is the namespace of the tenant cluster that publishes the targets.
	Namespace string
	Targets   []v1alpha1.Target
	// FromHub is true if Targets was read back from the hub. Such targets never get aliases.
	FromHub bool
	// Ports and DrainTimeout decide what a tunnel lets in, so they must not come from the hub.
	Ports        []TargetPort
	DrainTimeout time.Duration
}

// Aliases decides what the hub can reach through a tunnel.
type Aliases interface {
	// Publish opens the tunnel for a set, and returns its targets with aliases. The problem names those left out.
	Publish(context.Context, TargetSet) ([]v1alpha1.Target, *diagnostic.Problem, error)
	// Withdraw starts the drain of a set, or of all sets of the origin if name is empty.
	Withdraw(origin, name string)
}

// Tunneled reports whether targets must be aliases.
func (e *Env) Tunneled() bool {
	return e.Aliases != nil && e.Defaults.TargetType() == targettype.Tunnel
}

// withdraw tells the tunnel to drain one set of targets, or all sets of the origin if set is empty. Callers
// do not wait until the hub has deleted the TargetGroups, because the hub could then keep a port of the
// tenant cluster reachable by delaying the deletion.
func (e *Env) withdraw(origin, set string) {
	if e.Aliases != nil {
		e.Aliases.Withdraw(origin, set)
	}
}
