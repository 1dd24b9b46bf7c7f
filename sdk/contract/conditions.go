package contract

// Condition types of a provider object.
const (
	// ConditionExists: the external load balancer exists.
	ConditionExists = "LBExists"
	// ConditionMatchesConfig: the external load balancer matches the desired configuration.
	ConditionMatchesConfig = "LBMatchesConfig"
	// ConditionDNSResolvable: the host in spec.endpoint is an IP address or a DNS name that resolves.
	ConditionDNSResolvable = "DNSResolvable"
	// ConditionReady: the load balancer exists, its endpoint is known, and its source ranges are
	// applied. It does not require targets, so a control plane can be bootstrapped behind it.
	ConditionReady = "Ready"
	// ConditionDegraded: the load balancer has the problem given in the reason. An existing load
	// balancer keeps running.
	ConditionDegraded = "Degraded"
	// ConditionPaused: reconciliation is paused, and the external load balancer is left unchanged.
	ConditionPaused = "Paused"
)

// Reasons used in conditions, target statuses and events.
const (
	// ReasonAsExpected: no action is needed.
	ReasonAsExpected = "AsExpected"
	// ReasonPending: the load balancer is not provisioned yet; see the message for details.
	ReasonPending = "Pending"
	// ReasonPaused: reconciliation is paused; to resume, unpause the object named in the message.
	ReasonPaused = "Paused"
	// ReasonNoLoadBalancer: no LoadBalancer in the namespace refers to this object; reference it in a
	// LoadBalancer's spec.infrastructureRef.
	ReasonNoLoadBalancer = "NoLoadBalancer"
	// ReasonMultipleLoadBalancers: several LoadBalancers refer to this provider object; create a
	// separate provider object for each LoadBalancer.
	ReasonMultipleLoadBalancers = "MultipleLoadBalancers"
	// ReasonEndpointNotPropagated: the Cluster's endpoint has not been copied to the LoadBalancer
	// yet; wait, or set the LoadBalancer's spec.endpoint.
	ReasonEndpointNotPropagated = "EndpointNotPropagated"
	// ReasonEndpointConflict: the Cluster and its LoadBalancer have different endpoints; set both to
	// the same value.
	ReasonEndpointConflict = "EndpointConflict"
	// ReasonEndpointMismatch: the LoadBalancer's spec.endpoint differs from the endpoint of the
	// external load balancer; revert spec.endpoint, or recreate the provider object.
	ReasonEndpointMismatch = "EndpointMismatch"
	// ReasonNotFound: the load balancer in spec.id does not exist; correct spec.id, or clear the
	// field to create a new load balancer.
	ReasonNotFound = "NotFound"
	// ReasonIDInUse: another provider object already manages the load balancer in spec.id; remove
	// spec.id from one of the two objects.
	ReasonIDInUse = "IDInUse"
	// ReasonIDChanged: the field spec.id was changed after the load balancer was created; revert it.
	ReasonIDChanged = "IDChanged"
	// ReasonNotSupported: the provider does not support a requested feature; remove the field, or use
	// another provider.
	ReasonNotSupported = "NotSupported"
	// ReasonNotAllowed: the Tenant may not use its LoadBalancer, for example because it is suspended.
	ReasonNotAllowed = "NotAllowed"
	// ReasonRoleUnknown: the provider lacks the permission to find out whether the LoadBalancer
	// serves a Cluster's control plane; grant the permission named in the message, or set the
	// LoadBalancer's spec.role.
	ReasonRoleUnknown = "RoleUnknown"
	// ReasonCredentialsNotFound: the credentials, or the reference to them, are missing or
	// unreadable; see the message for the fix.
	ReasonCredentialsNotFound = "CredentialsNotFound"
	// ReasonDrift: the load balancer was changed directly at the provider and could not be restored;
	// see the message for the difference.
	ReasonDrift = "Drift"
	// ReasonSourceRangesNotApplied: the provider has not confirmed the LoadBalancer's current
	// spec.sourceRanges; fix the cause given in the message.
	ReasonSourceRangesNotApplied = "SourceRangesNotApplied"
	// ReasonProviderError: a provider call failed and will be retried.
	ReasonProviderError = "ProviderError"
	// ReasonProviderRejected: the provider rejected the request; fix the cause given in the message.
	ReasonProviderRejected = "ProviderRejected"
	// ReasonProviderPanicked: a provider call panicked and will be retried; report the bug with the
	// provider's logs.
	ReasonProviderPanicked = "ProviderPanicked"
	// ReasonProviderTimeout: a provider call timed out; check the cloud or appliance API that the
	// provider uses.
	ReasonProviderTimeout = "ProviderTimeout"
	// ReasonNoTargetGroups: the LoadBalancer selects no TargetGroup, so the external load balancer
	// keeps its current targets; correct the selector, or create a TargetGroup.
	ReasonNoTargetGroups = "NoTargetGroups"
	// ReasonNoActiveTargets: no target is receiving traffic; check status.targets.
	ReasonNoActiveTargets = "NoActiveTargets"
	// ReasonUnexpectedTarget: a target was added directly at the provider and is being removed; add
	// targets through a TargetGroup instead.
	ReasonUnexpectedTarget = "UnexpectedTarget"
	// ReasonNoAddress: the target has no usable address; wait for one to be assigned, or add one.
	ReasonNoAddress = "NoAddress"
	// ReasonTargetNotAllowed: the target's address is outside the Tenant's spec.targetCIDRs; ask the
	// hub administrator to add a CIDR that contains the address.
	ReasonTargetNotAllowed = "TargetNotAllowed"
	// ReasonQuotaExceeded: the Tenant's target quota is exceeded; remove other targets, or ask the
	// hub administrator to raise spec.quota.targets.
	ReasonQuotaExceeded = "QuotaExceeded"
	// ReasonDuplicateAddress: another target already uses the same address; remove one of them.
	ReasonDuplicateAddress = "DuplicateAddress"
	// ReasonWaitingForDrain: the target is draining; wait until it stops receiving new connections
	// and its open connections close.
	ReasonWaitingForDrain = "WaitingForDrain"
	// ReasonNotResolvable: the provider cannot resolve the endpoint's host; create a DNS record for
	// it.
	ReasonNotResolvable = "NotResolvable"
	// ReasonDeleting: the external load balancer is being deleted.
	ReasonDeleting = "Deleting"
	// ReasonRetained: the external load balancer was not deleted because Fairlead did not create it;
	// delete it manually if it is no longer needed.
	ReasonRetained = "Retained"
	// ReasonCreated, ReasonRecreated and ReasonDeleted are used in informational events.
	ReasonCreated   = "Created"
	ReasonRecreated = "Recreated"
	ReasonDeleted   = "Deleted"
)

// Values of status.targets[].state.
const (
	// StateWaiting means that the target cannot be registered yet, for example because it has no
	// address.
	StateWaiting = "waiting"
	// StateAdding means that the target is being registered.
	StateAdding = "adding"
	// StateActive means that the target receives new connections.
	StateActive = "active"
	// StateUnhealthy means that the target is registered but fails its health check.
	StateUnhealthy = "unhealthy"
	// StateDisabling means that the target was disabled by annotation but may still have connections.
	StateDisabling = "disabling"
	// StateDisabled means that the target is disabled and receives no connections.
	StateDisabled = "disabled"
	// StateRemoving means that the target is being removed but may still have or receive connections.
	StateRemoving = "removing"
	// StateRemoved means that the target is deregistered and safe to delete.
	StateRemoved = "removed"
)

const (
	// Finalizer blocks the deletion of a provider object until its external load balancer is deleted.
	Finalizer = "provider.fairlead.dev/external-resources"
	// CreatedIDAnnotation holds the ID of the external load balancer that the controller created.
	// Without it, the controller treats the load balancer as pre-existing and never deletes it.
	CreatedIDAnnotation = "provider.fairlead.dev/created-id"
	// CredentialsAnnotation holds, as JSON, the credential reference last inherited from the
	// InfraCluster. It lets the controller manage and delete the load balancer in the same account
	// after the InfraCluster is deleted.
	CredentialsAnnotation = "provider.fairlead.dev/credentials"
)
