package provider

import (
	"context"
	"errors"
	"fmt"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/sdk/contract"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// Object is a provider's custom resource. Its spec embeds contract.Spec, and its status embeds
// contract.Status.
type Object interface {
	client.Object
	// Contract returns pointers to the embedded spec and status. It must not return copies.
	Contract() (*contract.Spec, *contract.Status)
}

// Provider manages one type of external load balancer. Its methods are called concurrently for
// different objects and serially for the same object, with a context that expires after
// Options.Timeout. They must be idempotent and must not rely on in-memory state from earlier calls.
//
// Errors are retried with exponential backoff unless they come from [Terminal].
type Provider interface {
	// Describe returns the state of a load balancer without changing it. If ref.ID is empty, it looks
	// up the load balancer by ref.Owner. It must return ErrNotFound only if the load balancer is
	// known not to exist, never because the lookup failed.
	Describe(ctx context.Context, ref Ref) (State, error)
	// Ensure creates or updates a load balancer, except for its targets, and returns its state. It
	// may set State.Pending instead of waiting for provisioning.
	//
	// Ensure creates a load balancer only if ID is empty and none is tagged with Owner. It must set
	// that tag in the create request, not afterwards, so that the load balancer can still be found
	// after a crash.
	Ensure(ctx context.Context, desired Desired) (State, error)
	// SetTargets replaces the targets of a load balancer. It need not wait for the change to take
	// effect.
	SetTargets(ctx context.Context, ref Ref, targets []Target) error
	// Delete starts or continues the deletion. It is called until it returns ErrNotFound.
	Delete(ctx context.Context, ref Ref) error
}

// Ref identifies an external load balancer.
type Ref struct {
	// ID is the identifier assigned by the provider. It is empty if not yet known.
	ID string `json:"id,omitempty"`
	// Owner is the UID of the provider's custom resource. Use it to find the load balancer only if ID
	// is empty, because "clusterctl move" changes UIDs.
	Owner string `json:"owner"`
	// Object is a copy of the provider object, for access to provider-specific fields.
	Object Object `json:"-"`
	// Credentials holds the credentials for the call. The zero value selects the provider's defaults.
	Credentials Credentials `json:"-"`
	// InfraCluster is the spec.infrastructureRef of the object's Cluster, or nil if there is none. The
	// referenced object is in the namespace of Object, and may not exist.
	InfraCluster *clusterv1.ObjectReference `json:"-"`
	// Desired lets Describe compute State.Drift without storing the argument of the last Ensure. It is
	// nil in calls to Delete, and may be nil in calls from outside the controller.
	Desired *Desired `json:"-"`
}

// Desired is the desired state of a load balancer. Fields for optional features are set only if the
// provider declares support for them in Options.Supports.
type Desired struct {
	Ref
	// Name is the namespace/name of the provider's custom resource, for display.
	Name string `json:"name"`
	// Endpoint is the host and port that clients use. If the host is an IP address, the load balancer
	// must listen on it. If it is empty or a DNS name, the provider chooses the address, and the user
	// manages the DNS record. The port is one of Ports.
	Endpoint clusterv1.Endpoint `json:"endpoint,omitzero"`
	// Address is an IP address from an AddressPool. If it is set, the load balancer must listen on it,
	// also if Endpoint is empty or a DNS name. It may be reused once Delete returns ErrNotFound.
	Address string           `json:"address,omitempty"`
	Ports   []clusterv1.Port `json:"ports"`
	// HealthCheck comes from the LoadBalancer or its class. For control plane Machines it defaults to
	// HTTPS on /readyz without certificate verification. Nil means a connection check on the target
	// port.
	HealthCheck    *clusterv1.HealthCheck `json:"healthCheck,omitempty"`
	SourceRanges   []string               `json:"sourceRanges,omitempty"`
	ClientAffinity bool                   `json:"clientAffinity,omitempty"`
	ProxyProtocol  string                 `json:"proxyProtocol,omitempty"`
	// Replicate lets Ensure create a missing load balancer with the given ID. The controller never sets
	// it. It is for a Provider that runs one load balancer on several hosts, by calling one for each.
	Replicate bool `json:"replicate,omitempty"`
}

// Target is a host that receives traffic on each port's targetPort.
type Target struct {
	// Name is for display only.
	Name string `json:"name"`
	// Address is an IP address, or a DNS name if Supports.Names is true. It is unique within a load
	// balancer.
	Address string `json:"address"`
	Zone    string `json:"zone,omitempty"`
	Weight  int32  `json:"weight"`
	// Draining stops new connections to the target. Open connections continue.
	Draining bool `json:"draining,omitempty"`
}

// State is the observed state of a load balancer.
type State struct {
	// ID is the permanent identifier of the load balancer. It must not be empty.
	ID string `json:"id"`
	// Endpoint is the host and port that the load balancer listens on. It is empty if not yet known.
	Endpoint clusterv1.Endpoint `json:"endpoint,omitzero"`
	// Pending explains why the load balancer cannot accept traffic yet. It is empty once the load
	// balancer is ready.
	Pending string        `json:"pending,omitempty"`
	Targets []TargetState `json:"targets,omitempty"`
	// Drift describes settings, other than targets, that were changed outside Fairlead since the last
	// Ensure, one sentence each.
	Drift []string `json:"drift,omitempty"`
	// Partial is true if the last Ensure succeeded on only some of the load balancer's hosts. New source
	// ranges then do not count as applied. Also set Drift, so that the controller calls Ensure again.
	Partial bool `json:"partial,omitempty"`
	// HostAddresses lists the host's own IP addresses that it refuses as targets. The controller ignores
	// it. A Provider that calls several hosts uses it to keep them from targeting each other.
	HostAddresses []string `json:"hostAddresses,omitempty"`
	// Calls is the number of API calls that Describe makes for this load balancer; see Budget.
	Calls int `json:"-"`
}

// TargetState is the observed state of a target of the external load balancer. The target may have
// been added outside Fairlead.
type TargetState struct {
	Address string       `json:"address"`
	Health  TargetHealth `json:"health"`
	// Message optionally explains why the target is unhealthy. It appears in status.targets.
	Message string `json:"message,omitempty"`
	// Connections is the number of open connections, or nil if the provider cannot count them.
	Connections *int64 `json:"connections,omitempty"`
	// Partial is true if the target is registered for only some of the ports. The controller then
	// calls SetTargets again.
	Partial bool `json:"partial,omitempty"`
}

// TargetHealth indicates whether a target receives new connections.
type TargetHealth string

// Values of TargetHealth.
const (
	TargetAdding    TargetHealth = "Adding"    // The target is being added to the load balancer.
	TargetActive    TargetHealth = "Active"    // The target receives new connections.
	TargetUnhealthy TargetHealth = "Unhealthy" // The target fails its health check and gets no new connections.
	TargetDraining  TargetHealth = "Draining"  // The target gets no new connections, after a delay of at most Options.Settle.
)

// ErrNotFound indicates that a load balancer is known not to exist.
var ErrNotFound = errors.New("load balancer not found")

type terminalError struct{ error }

func (r terminalError) Unwrap() error { return r.error }

// Terminal formats an error that retrying will not fix, such as an invalid field, an exceeded quota
// or a missing permission. The controller retries only when an object changes and at each
// Options.Resync. The message should state the cause and the fix.
func Terminal(format string, args ...any) error { return terminalError{fmt.Errorf(format, args...)} }

// IsTerminal reports whether err is or wraps an error from Terminal.
func IsTerminal(err error) bool {
	var r terminalError
	return errors.As(err, &r)
}

// Supports lists the optional features that a provider implements. If a LoadBalancer requests any
// other feature, the controller reports NotSupported and does not call Ensure.
type Supports struct {
	UDP, SCTP, HealthCheck, SourceRanges, ClientAffinity, ProxyProtocol bool
	// Names is true if the provider accepts DNS names as target addresses.
	Names bool
	// Address is true if the provider can listen on Desired.Address.
	Address bool
}

// Default values for Options.
const (
	DefaultTimeout = 30 * time.Second
	DefaultPoll    = time.Second
	DefaultResync  = time.Minute
	// maxBackoff is the longest delay between retries.
	maxBackoff = 2 * time.Minute
)
