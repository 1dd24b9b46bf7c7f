package drain

import (
	"fairlead.dev/fairlead/internal/model/targetstate"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// The types in this file define the -o json and -o yaml output. Scripts depend on them, so do not
// rename or remove fields or change their meaning.

// Result is the output of the drain commands.
type Result struct {
	Subject string `json:"subject"`
	State   State  `json:"state"`
	// Groups lists the targets' TargetGroups as namespace/name.
	Groups []string `json:"groups"`
	// Targets lists the targets being drained.
	Targets []TargetLine `json:"targets"`
	// LoadBalancers lists the LoadBalancers that use the targets.
	LoadBalancers []LoadBalancerLine `json:"loadBalancers"`
	// Message explains why the drain was rejected or has not finished.
	Message string `json:"message,omitempty"`
	Fix     string `json:"fix,omitempty"`
	// tracked identifies the targets that were selected when the drain was planned.
	tracked []trackedTarget
	// sourceKind is Machine or Node if the manager generates the targets from those objects.
	// pausedMachines has a message for each Machine that is paused and so cannot be drained.
	sourceKind     targetstate.Kind
	pausedMachines []string
}

// State is the progress of a drain.
type State string

const (
	// Planned is the result of a dry run.
	Planned State = "Planned"
	// Rejected means that a safety check failed and nothing was changed.
	Rejected State = "Rejected"
	// Draining means that at least one proxy has not finished draining.
	Draining State = "Draining"
	// Drained means that no proxy has open connections to the targets.
	Drained State = "Drained"
	// Unknown means that a target was removed from the hub and may still have open connections.
	Unknown State = "Unknown"
	// Undone means that the drain was canceled with --undo.
	Undone State = "Undone"
)

// TargetLine is the drain status of one target.
type TargetLine struct {
	Name    string `json:"name"`
	Address string `json:"address,omitempty"`
	// State is active, waiting, adding, unhealthy, draining or drained.
	State           string `json:"state"`
	OpenConnections int64  `json:"openConnections"`
	// Message comes from the TargetGroup's status. It may name the proxies that are still draining.
	Message string       `json:"message,omitempty"`
	Since   *metav1.Time `json:"since,omitempty"`
}

// LoadBalancerLine describes the effect of a drain on one LoadBalancer.
type LoadBalancerLine struct {
	Namespace string `json:"namespace"`
	Name      string `json:"name"`
	// Origin is the namespace/name of the LoadBalancer's Service, if it has one.
	Origin string `json:"origin,omitempty"`
	// Route is set if Name is a Route, and describes it.
	Route string `json:"route,omitempty"`
	// Before and After count the targets that receive new connections before and after the drain.
	Before int `json:"before"`
	After  int `json:"after"`
	// ShiftedPercent is the share of new connections that move to other targets.
	ShiftedPercent int `json:"shiftedPercent"`
	// DrainTimeout is how long connections may stay open. It is "0s" if unlimited and empty if
	// unknown.
	DrainTimeout string `json:"drainTimeout,omitempty"`
	// unknownReason is set if target health is unknown, which makes After unreliable.
	unknownReason string
}
