// Package targetstate implements the state machine for LoadBalancer targets that are Machines or
// Nodes.
//
//	Machine, Node ─▶ Selector, Addresses ─┬─▶ Target ─▶ Decide ─┬─▶ Place ─▶ TargetGroups
//	proxy reports ─▶ Observe ─────────────┘                     └─▶ Annotate ─▶ Machine, Node
//
// It performs no I/O and reads no clock. A state describes what the proxies report, not what was
// requested.
//
//	State      Meaning                                    TargetGroup entry
//	waiting    no address yet                             none
//	adding     not reported healthy yet                   Serving
//	active     a live proxy reports it healthy            Serving
//	unhealthy  was active, now fails its health check     Serving
//	disabling  disabled by annotation, may have traffic   Draining
//	disabled   disabled by annotation and drained         Draining, or none if it never served
//	updating   the Machine is being updated in place      Draining
//	removing   being removed, may have traffic            Draining, or Serving until replaced
//	removed    drained and safe to delete                 Draining while selected, then none
//
// State names follow the Cluster API load balancer proposal where it defines them. If several cases
// apply, the order of precedence is: paused, removal, disabled, no address, in-place update or
// scale-down.
//
// # The last active target
//
// A user action (disabling, deleting or deselecting) drains even the last active target. An
// automatic one (an in-place update or the autoscaler's taint) drains a target only while another
// one remains active. If the last active target is deleted while a replacement is starting, it
// keeps serving for up to half of maxWait. The other half is reserved for draining.
//
// # Deletion hooks
//
// A Machine gets a pre-drain or pre-terminate hook before it is added to a TargetGroup, so a
// Machine with neither a hook nor an entry has never received traffic. If hooks are disabled, a
// Machine with an address is listed as Draining until the proxies confirm that it has no traffic. A
// Machine that is already being deleted gets no hook and does not start serving.
//
// The hook is normally removed when the target is removed. Cluster API waits for hooks
// indefinitely, so the hook is also removed when:
//
//   - the LoadBalancer, the Cluster or its control plane is being deleted;
//   - hooks are disabled;
//   - a deleted Machine has failed its MachineHealthCheck and no proxy reports it healthy;
//   - maxWait has elapsed, and either the policy is Release or the Machine is no longer selected.
package targetstate
