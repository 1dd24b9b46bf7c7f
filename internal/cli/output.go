package cli

import (
	"time"

	rules "fairlead.dev/fairlead/internal/lifecycle"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// The types in this file define the -o json and -o yaml output. Scripts depend on them, so do not
// rename or remove fields or change their meaning.

// State is the outcome of a stage or check.
type State string

const (
	// OK means that no action is needed.
	OK State = "ok"
	// Warning means that traffic is served, but something needs attention.
	Warning State = "warning"
	// Waiting means that an operation is still in progress.
	Waiting State = "waiting"
	// Broken means that a failure needs to be fixed.
	Broken State = "broken"
	// Skipped means that the stage or check was not evaluated.
	Skipped State = "skipped"
)

// Stage is one step of an Explanation, such as address allocation.
type Stage struct {
	Name   string `json:"name"`
	State  State  `json:"state"`
	Reason string `json:"reason,omitempty"`
	// Message describes the state or the cause of a failure.
	Message string `json:"message,omitempty"`
	// Evidence holds supporting details, such as the result on each proxy.
	Evidence []Evidence `json:"evidence,omitempty"`
	// Since is the time of the last state change, if known.
	Since *metav1.Time `json:"since,omitempty"`
	// Fix is the suggested remedy. It is set only on the first broken or waiting stage.
	Fix string `json:"fix,omitempty"`
}

// Evidence is one finding that supports a stage's state.
type Evidence struct {
	State State        `json:"state"`
	Text  string       `json:"text"`
	Since *metav1.Time `json:"since,omitempty"`
}

// Explanation is the output of the explain commands.
type Explanation struct {
	// Kind is Service, Ingress, Hostname, LoadBalancer, Route, Node, Address or Proxy.
	Kind    string `json:"kind"`
	Subject string `json:"subject"`
	// Served is true if none of the Stages has the state Broken or Waiting.
	Served bool    `json:"served"`
	Stages []Stage `json:"stages"`
	// Connections holds the results of the TCP connections that `fairlead explain service` opens to
	// test the Service.
	Connections []Connection `json:"connections,omitempty"`
	// Events holds the latest events of the Service, Ingress and LoadBalancer, oldest first.
	Events []EventLine `json:"events,omitempty"`
	// EventsForbidden lists the objects whose events the user cannot read, as "Kind namespace/name".
	EventsForbidden []string `json:"eventsForbidden,omitempty"`
	// Now is the hub's time when the objects were read.
	Now time.Time `json:"now"`
}

// Connection is the result of one TCP test connection.
type Connection struct {
	// Host is the name of the machine that ran the command.
	Host string `json:"host"`
	// Source is the local IP address. It is empty if there is no route.
	Source string `json:"source,omitempty"`
	// Address is the destination, as host:port.
	Address string `json:"address"`
	// Error is empty if the connection succeeded.
	Error string `json:"error,omitempty"`
}

// EventLine summarizes a Kubernetes event.
type EventLine struct {
	// Kind and Name (namespace/name) identify the object that the event is about.
	Kind string `json:"kind"`
	Name string `json:"name"`
	// State is ok or warning.
	State   State  `json:"state"`
	Reason  string `json:"reason"`
	Message string `json:"message"`
	// Count is the number of occurrences.
	Count    int32       `json:"count"`
	LastSeen metav1.Time `json:"lastSeen"`
}

// Overview is the output of the status command.
type Overview struct {
	// Healthy is true if no problem is Broken or Waiting.
	Healthy bool `json:"healthy"`
	// Problems is sorted with the most severe first.
	Problems []Problem    `json:"problems"`
	Tenants  []TenantLine `json:"tenants"`
	Totals   Totals       `json:"loadBalancers"`
	// Routes counts a programmed Route as ready.
	Routes Totals `json:"routes"`
	// Lines lists the LoadBalancers for -o wide.
	Lines []LoadBalancerLine `json:"-"`
	// RouteLines lists the Routes for the dashboard.
	RouteLines []RouteLine `json:"-"`
	Pools      []PoolLine  `json:"pools"`
	Proxies    []ProxyLine `json:"proxies"`
	// Forbidden lists the resources that the user cannot list.
	Forbidden []string `json:"forbidden,omitempty"`
}

// Problem describes an object that needs attention.
type Problem struct {
	State   State        `json:"state"`
	Object  string       `json:"object"`
	Reason  string       `json:"reason,omitempty"`
	Message string       `json:"message"`
	Since   *metav1.Time `json:"since,omitempty"`
}

// Totals counts LoadBalancers or Routes by state.
type Totals struct {
	Total    int `json:"total"`
	Ready    int `json:"ready"`
	Degraded int `json:"degraded"` // included in Ready
	Waiting  int `json:"waiting"`
	NotReady int `json:"notReady"`
	Deleting int `json:"deleting"`
}

// TenantLine summarizes a Tenant.
type TenantLine struct {
	Name          string `json:"name"`
	Namespace     string `json:"namespace"`
	Ready         string `json:"ready"`
	Agent         string `json:"agent"`
	LoadBalancers int    `json:"loadBalancers"`
	Addresses     int    `json:"addresses"`
	Targets       string `json:"targets"`
}

// LoadBalancerLine summarizes a LoadBalancer for -o wide.
type LoadBalancerLine struct {
	Namespace, Name, Origin string
	State                   State
	Address, Class, Reason  string
}

// RouteLine summarizes a Route.
type RouteLine struct {
	LoadBalancerLine
	Hostnames []string
}

// PoolLine summarizes an AddressPool.
type PoolLine struct {
	Name      string `json:"name"`
	Free      int64  `json:"free"`
	Allocated int64  `json:"allocated"`
	Releasing int64  `json:"releasing"`
}

// ProxyLine summarizes a Proxy.
type ProxyLine struct {
	Name                   string `json:"name"`
	Pool                   string `json:"pool"`
	State                  State  `json:"state"`
	Text                   string `json:"text"`
	Dataplane              string `json:"dataplane"`
	Frontends              int32  `json:"frontends"`
	AppliedResourceVersion string `json:"appliedResourceVersion"`
}

// Report is the output of the check command.
type Report struct {
	// OK is true if no check is Broken or Waiting.
	OK     bool    `json:"ok"`
	Checks []Check `json:"checks"`
	// Now is the hub's time when the objects were read.
	Now time.Time `json:"now"`
}

// Check is one result in a Report.
type Check struct {
	// Area is hub, crds, roles, versions, manager, proxies, agents, nodes, tenant, management or
	// connectivity.
	Area string `json:"area"`
	// Object names the checked object, such as "Proxy edge-1".
	Object  string `json:"object"`
	State   State  `json:"state"`
	Message string `json:"message"`
	// Fix is the suggested remedy. It is empty if the check passed.
	Fix   string       `json:"fix,omitempty"`
	Since *metav1.Time `json:"since,omitempty"`
}

// Cleanup is the output of `fairlead manager cleanup`, which removes Fairlead's annotations and
// labels from Machines and Nodes.
type Cleanup struct {
	State CleanupState `json:"state"`
	// Machines lists the Machines and Nodes that had Fairlead metadata. Nodes have no namespace.
	Machines []CleanupLine `json:"machines"`
	// Message summarizes the result.
	Message string `json:"message,omitempty"`
	Fix     string `json:"fix,omitempty"`
}

// CleanupState is the outcome of a cleanup, overall or for one object.
type CleanupState string

const (
	// CleanupPlanned is the result of a dry run.
	CleanupPlanned CleanupState = "Planned"
	// CleanupRejected means that nothing was changed because a manager or agent is running.
	CleanupRejected CleanupState = "Rejected"
	// CleanupIncomplete means that some of Fairlead's annotations or labels remain.
	CleanupIncomplete CleanupState = "Incomplete"
	// CleanupDone means that all of Fairlead's annotations and labels were removed.
	CleanupDone CleanupState = "Done"
)

// CleanupLine is the cleanup result for one Machine or Node.
type CleanupLine struct {
	Namespace string `json:"namespace"`
	Name      string `json:"name"`
	// Deleting is true if the object has a deletion timestamp.
	Deleting bool         `json:"deleting"`
	State    CleanupState `json:"state"`
	// RemovedKeys lists the annotation and label keys to remove. Label keys have the prefix "label ".
	RemovedKeys []string `json:"removedKeys"`
	Message     string   `json:"message,omitempty"`
}

// Drain is the output of the drain commands.
type Drain struct {
	Subject string     `json:"subject"`
	State   DrainState `json:"state"`
	// Groups lists the targets' TargetGroups as namespace/name.
	Groups []string `json:"groups"`
	// Targets lists the targets being drained.
	Targets []DrainTarget `json:"targets"`
	// LoadBalancers lists the LoadBalancers that use the targets.
	LoadBalancers []DrainLine `json:"loadBalancers"`
	// Message explains why the drain was rejected or has not finished.
	Message string `json:"message,omitempty"`
	Fix     string `json:"fix,omitempty"`
	// tracked identifies the targets that were selected when the drain was planned.
	tracked []trackedTarget
	// sourceKind is Machine or Node if the manager generates the targets from those objects.
	// pausedMachines has a message for each Machine that is paused and so cannot be drained.
	sourceKind     rules.Kind
	pausedMachines []string
}

// DrainState is the progress of a drain.
type DrainState string

const (
	// DrainPlanned is the result of a dry run.
	DrainPlanned DrainState = "Planned"
	// DrainRejected means that a safety check failed and nothing was changed.
	DrainRejected DrainState = "Rejected"
	// DrainDraining means that at least one proxy has not finished draining.
	DrainDraining DrainState = "Draining"
	// DrainDrained means that no proxy has open connections to the targets.
	DrainDrained DrainState = "Drained"
	// DrainUnknown means that a target was removed from the hub and may still have open connections.
	DrainUnknown DrainState = "Unknown"
	// DrainUndone means that the drain was canceled with --undo.
	DrainUndone DrainState = "Undone"
)

// DrainTarget is the drain status of one target.
type DrainTarget struct {
	Name    string `json:"name"`
	Address string `json:"address,omitempty"`
	// State is active, waiting, adding, unhealthy, draining or drained.
	State           string `json:"state"`
	OpenConnections int64  `json:"openConnections"`
	// Message comes from the TargetGroup's status. It may name the proxies that are still draining.
	Message string       `json:"message,omitempty"`
	Since   *metav1.Time `json:"since,omitempty"`
}

// DrainLine describes the effect of a drain on one LoadBalancer.
type DrainLine struct {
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
