package v1beta1

// Condition types of a LoadBalancer. Each condition sets observedGeneration.
const (
	// ConditionAccepted is true if the spec is valid and the class supports it.
	ConditionAccepted = "Accepted"
	// ConditionAddressAllocated is true if an address is allocated to the LoadBalancer.
	ConditionAddressAllocated = "AddressAllocated"
	// ConditionProgrammed is true if every live proxy that should serve the LoadBalancer has applied
	// this generation.
	ConditionProgrammed = "Programmed"
	// ConditionReady is true if an address is allocated and served, even if there are no targets yet.
	ConditionReady = "Ready"
	// ConditionDegraded is true if the LoadBalancer is served but does not fully work as specified.
	ConditionDegraded = "Degraded"
	// ConditionDirectForwarding is true if the proxies forward directly, or could if spec.forwarding is
	// ProbeDirect. It is unknown until all live proxies have decided, and is not set for NAT.
	ConditionDirectForwarding = "DirectForwarding"
	// ConditionTargetsSynced is true if status.targets and the generated TargetGroups match the
	// selected Machines. It is set only for Machine targets.
	ConditionTargetsSynced = "TargetsSynced"
	// ConditionEndpointPublished is true if the Cluster's spec.controlPlaneEndpoint matches the
	// LoadBalancer's endpoint and does not belong to a provider's own load balancer. It is set only
	// for a Cluster's control plane LoadBalancer.
	ConditionEndpointPublished = "EndpointPublished"
	// ConditionMirrored is true if the hub's copy of the LoadBalancer is up to date. It is set only
	// in a management cluster that is not the hub, whose agent copies LoadBalancers to the hub.
	ConditionMirrored = "Mirrored"
	// ConditionExists is true if the load balancer exists at the provider. This condition and the
	// next are copied from the provider object.
	ConditionExists = "LBExists"
	// ConditionMatchesConfig is true if the provider's load balancer matches the spec, including
	// spec.endpoint.
	ConditionMatchesConfig = "LBMatchesConfig"
	// ConditionDNSResolvable is true if the endpoint's host resolves to the LoadBalancer. It is set
	// only if the host is a DNS name.
	ConditionDNSResolvable = "DNSResolvable"
)

// Reasons used in LoadBalancer conditions, port errors, events and metrics. `fairlead explain`
// shows users the doc comments below in which a colon follows the constant's name.
const (
	// ReasonAccepted and the next four reasons indicate success.
	ReasonAccepted         = "Accepted"
	ReasonAddressAllocated = "AddressAllocated"
	ReasonProgrammed       = "Programmed"
	ReasonReady            = "Ready"
	ReasonAsExpected       = "AsExpected"
	// ReasonExternallyManaged: an external controller manages the load balancer; check that
	// controller for its address and status.
	ReasonExternallyManaged = "ExternallyManaged"
	// ReasonPending: an operation is in progress; see the message for details.
	ReasonPending = "Pending"
	// ReasonInvalid: a field has an invalid value; fix the field that the message names.
	ReasonInvalid = "Invalid"
	// ReasonNotSupported: the class or a component's version does not support a field or port; remove
	// that field or port, use a class that supports it, or upgrade the component that the message names.
	ReasonNotSupported = "NotSupported"
	// ReasonNoPorts: the LoadBalancer has no ports; add one.
	ReasonNoPorts = "NoPorts"
	// ReasonNoClass: no class is specified and there is no default class; specify one, or mark one as
	// the default.
	ReasonNoClass = "NoClass"
	// ReasonClassNotFound: the class does not exist; use another class, or ask the hub administrator to
	// create it.
	ReasonClassNotFound = "ClassNotFound"
	// ReasonClassNotAllowed: the tenant is not allowed to use the class; use another class, or ask
	// the hub administrator for access.
	ReasonClassNotAllowed = "ClassNotAllowed"
	// ReasonPoolNotFound: the address pool does not exist; ask the hub administrator to create it or fix
	// the class.
	ReasonPoolNotFound = "PoolNotFound"
	// ReasonPoolNotAllowed: the namespace is not allowed to use the address pool; ask the hub
	// administrator to update the pool's spec.allowedConsumers. If the pool has spec.takeOverOnly,
	// select another one.
	ReasonPoolNotAllowed = "PoolNotAllowed"
	// ReasonPoolExhausted: the address pool has no free address; delete a LoadBalancer, or ask the
	// hub administrator to extend the pool. Allocation resumes automatically.
	ReasonPoolExhausted = "PoolExhausted"
	// ReasonIPAMFailed: the address pool cannot get an address from its IPAM provider; the hub
	// administrator finds the cause in the AddressPool's conditions. Allocation resumes automatically.
	ReasonIPAMFailed = "IPAMFailed"
	// ReasonFamilyNotInPool: none of the usable address pools has addresses in the requested IP
	// family; stop requesting that family, or ask the hub administrator to add an address range or a
	// proxy host in that family.
	ReasonFamilyNotInPool = "FamilyNotInPool"
	// ReasonQuotaExceeded: the tenant has reached its quota; reduce usage, or ask the hub administrator to
	// raise the quota.
	ReasonQuotaExceeded = "QuotaExceeded"
	// ReasonAddressInUse: the requested address is already allocated; request another address, or
	// remove the request.
	ReasonAddressInUse = "AddressInUse"
	// ReasonAddressNotInPool: the requested address is outside the address pools that the
	// LoadBalancer can use; request another address, or remove the request.
	ReasonAddressNotInPool = "AddressNotInPool"
	// ReasonAddressNotRequestable: the address pool does not allow requests for specific addresses;
	// remove the requested address.
	ReasonAddressNotRequestable = "AddressNotRequestable"
	// ReasonAddressLost: the address that the Service showed is allocated to another load balancer;
	// update DNS records and clients once the Service has a new address.
	ReasonAddressLost = "AddressLost"
	// ReasonNoPublicAddress: the AddressPool's spec.nat does not map the allocated address; add a mapping.
	ReasonNoPublicAddress = "NoPublicAddress"
	// ReasonAddressNotShared: load balancers with the same sharing key have different addresses; use
	// different ports and the same pool, then request the address or recreate one of them.
	ReasonAddressNotShared = "AddressNotShared"
	// ReasonPortInUse: another LoadBalancer or a process on the proxy host uses the same address,
	// protocol and port; use another port or address.
	ReasonPortInUse = "PortInUse"
	// ReasonPortNotPermitted: the port is outside the address pool's range, or the proxy lacks
	// permission to bind it; use a port in the allowed range or above 1023, or give the proxy
	// CAP_NET_BIND_SERVICE.
	ReasonPortNotPermitted = "PortNotPermitted"
	// ReasonAddressNotLocal: the address is not assigned to the proxy host; add it to a network
	// interface. Behind NAT, use private addresses and the AddressPool's spec.nat. If the address pool
	// uses spec.proxyHosts, pass the host's IP to the proxy with --address.
	ReasonAddressNotLocal = "AddressNotLocal"
	// ReasonDataplaneUnavailable: the HTTP data plane, such as Envoy or nginx, is not running on a proxy
	// host, or rejected its configuration; check its logs on that host.
	ReasonDataplaneUnavailable = "DataplaneUnavailable"
	// ReasonPartiallyServed: some ports are not served; see status.ports for the cause and fix.
	ReasonPartiallyServed = "PartiallyServed"
	// ReasonNotServed: no port is served, or a required IP family has no served port; see
	// status.ports or the message for the cause and fix.
	ReasonNotServed = "NotServed"
	// ReasonAllClientsBlocked: no source range is in the load balancer's IP family, or an external load
	// balancer hides the clients from a restriction by address; add a range in that family, or see the message.
	ReasonAllClientsBlocked = "AllClientsBlocked"
	// ReasonNoTargets: there is no target, so connections are refused; add a Node or a ready Pod, or label a TargetGroup to match the selector.
	ReasonNoTargets = "NoTargets"
	// ReasonNoHealthyTargets: every target fails a proxy's health check; check the targets, and firewalls between them and the proxy.
	ReasonNoHealthyTargets = "NoHealthyTargets"
	// ReasonHealthChecksSlowed: the tenant needs more health checks per second than its quota allows,
	// so they run less often; raise the Tenant's spec.quota.healthChecksPerSecond, or use fewer checks.
	ReasonHealthChecksSlowed = "HealthChecksSlowed"
	// ReasonHealthCheckInconclusive: an API server refuses the health check, so it gets traffic even if
	// it is not ready; allow anonymous requests for /readyz.
	ReasonHealthCheckInconclusive = "HealthCheckInconclusive"
	// ReasonTargetsUnreachable: a target passes its health check but refuses or drops connections;
	// check the Pods, and that NetworkPolicies and firewalls allow the port that the message names.
	ReasonTargetsUnreachable = "TargetsUnreachable"
	// ReasonTunnelDown: a proxy reaches no connector of the cluster's tunnel; check the
	// fairlead-connector Pods, and allow outbound UDP to the address that the message names.
	ReasonTunnelDown = "TunnelDown"
	// ReasonBackendFailing: a ready Pod, one port of a Service or one backend of a route is unreachable or ejected,
	// while another works; check the Pods behind the target that the message names, and their NetworkPolicies.
	ReasonBackendFailing = "BackendFailing"
	// ReasonConnectionsBlocked: health checks pass, but connections fail through two proxies; allow clients
	// from outside the cluster in the targets' NetworkPolicies and in firewalls.
	ReasonConnectionsBlocked = "ConnectionsBlocked"
	// ReasonConnectionsFailing: a sustained share of the clients' connections fails; check the network
	// path of the client or target that the message names. Clients can cause this, so it is only a warning.
	ReasonConnectionsFailing = "ConnectionsFailing"
	// ReasonRequestsRefused: a route has no rule that can serve a request; see the events and conditions
	// of its Ingress or Gateway API route for the Service, Secret or setting to correct.
	ReasonRequestsRefused = "RequestsRefused"
	// ReasonForwardingBlocked: the firewall of a proxy host drops forwarded connections; check the
	// targets' NetworkPolicies, then the firewall's forward chain.
	ReasonForwardingBlocked = "ForwardingBlocked"
	// ReasonForwardingDisabled: IP forwarding was turned off on a proxy host; set net.ipv4.ip_forward or
	// net.ipv6.conf.all.forwarding to 1.
	ReasonForwardingDisabled = "ForwardingDisabled"
	// ReasonNoReturnPath: a proxy preserves client addresses and receives no replies from the
	// targets, or their replies do not reach clients; fix the return path that the message describes,
	// or set the class's sourceIP to Masquerade.
	ReasonNoReturnPath = "NoReturnPath"
	// ReasonProbingDirectForwarding: a proxy is testing whether the targets can answer clients directly;
	// wait a few seconds.
	ReasonProbingDirectForwarding = "ProbingDirectForwarding"
	// ReasonDirectForwardingBlocked: a proxy's host cannot serve the load balancer while it is forwarded
	// directly, so a Service switches to NAT; fix the cause in the message, or use the PROXY protocol.
	ReasonDirectForwardingBlocked = "DirectForwardingBlocked"
	// ReasonDirectForwardingUnavailable: a proxy cannot pass packets to the targets unchanged, or the
	// targets' replies are lost; fix the cause in the message, or use the PROXY protocol.
	ReasonDirectForwardingUnavailable = "DirectForwardingUnavailable"
	// ReasonSourcePortsExhausted: a proxy has used up its source ports toward one target port;
	// add targets, or lower the idle timeout.
	ReasonSourcePortsExhausted = "SourcePortsExhausted"
	// ReasonNotAnnounced: no proxy announces the address, so clients cannot reach it; see the
	// Announcing condition of the Proxies.
	ReasonNotAnnounced = "NotAnnounced"
	// ReasonDuplicateAddress: another host on the network answers for the address; remove the address
	// from that host, or from the AddressPool.
	ReasonDuplicateAddress = "DuplicateAddress"
	// ReasonAddressReplaced: the load balancer got another address because a host on the network answered
	// for its first one; remove that host's address from the AddressPool.
	ReasonAddressReplaced = "AddressReplaced"
	// ReasonConnectionLimitReached: a proxy refuses new connections because the tenant is at its
	// connection limit; close connections, or ask the hub administrator to raise the limit.
	ReasonConnectionLimitReached = "ConnectionLimitReached"
	// ReasonTargetInUse: another tenant on the same proxies listed a target's address first; give each
	// cluster its own Node and Pod ranges, or set spec.shareTargets on both Tenants.
	ReasonTargetInUse = "TargetInUse"
	// ReasonTargetNotAllowed: a target gets no traffic because its address is outside the allowed
	// ranges or is protected; ask the hub administrator to change the setting in the message.
	ReasonTargetNotAllowed = "TargetNotAllowed"
	// ReasonNoProxies: the class's proxy pool has no running proxy; start one.
	ReasonNoProxies = "NoProxies"
	// ReasonWaitingForProxies: some proxies have not acknowledged the configuration yet; wait, or
	// check the proxies that the message names.
	ReasonWaitingForProxies = "WaitingForProxies"
	// ReasonSuspended: the Tenant is suspended; ask the hub administrator to resume it.
	ReasonSuspended = "Suspended"
	// ReasonNamespaceNotAdmitted: the namespace belongs to no Tenant and no address pool selects it;
	// create a Tenant, or update a pool's spec.allowedConsumers.
	ReasonNamespaceNotAdmitted = "NamespaceNotAdmitted"
	// ReasonDeleting: the LoadBalancer is being deleted and is no longer served; recreate it if that
	// was a mistake.
	ReasonDeleting = "Deleting"
	// ReasonHubChanged: the hub was restored or replaced and may not know which addresses are in use,
	// so allocation is paused until the proxies report them; wait, or check the proxies that the
	// message names.
	ReasonHubChanged = "HubChanged"
	// ReasonNoActiveTargets: no target accepts new connections; check the targets of the selected
	// TargetGroups.
	ReasonNoActiveTargets = "NoActiveTargets"
	// ReasonWaitingForService: the Service that implements this LoadBalancer in the hub is not ready
	// yet; wait, or check that Service's events.
	ReasonWaitingForService = "WaitingForService"
	// ReasonServiceRejected: the hub's API server rejected the Service that implements this
	// LoadBalancer; fix the error in the message, or use another class.
	ReasonServiceRejected = "ServiceRejected"
	// ReasonNameConflict: another object in the hub has the name that the LoadBalancer needs; rename
	// one of them.
	ReasonNameConflict = "NameConflict"
	// ReasonNotInstalled: the Machine, Cluster, ClusterEndpoint or IPAM API is missing or not readable;
	// install Cluster API and Fairlead's CRDs, and grant the permissions that the message names.
	ReasonNotInstalled = "NotInstalled"
	// ReasonForbidden: the manager, or a management cluster's agent, lacks an RBAC permission; grant
	// it as the message says.
	ReasonForbidden = "Forbidden"
	// ReasonWriteFailed: updating a Machine, Node or TargetGroup failed and is being retried, without
	// affecting other targets; see the error in the message.
	ReasonWriteFailed = "WriteFailed"
	// ReasonReconciliationPaused: target updates are paused, for example because the Cluster is
	// paused or the hub was just restored; see the message for the cause. If a Fairlead manager and
	// agent both manage this cluster's Machines, uninstall the manager from this cluster.
	ReasonReconciliationPaused = "ReconciliationPaused"
	// ReasonProviderNotInstalled: the CRD of the provider object or its template is not installed in
	// the hub; install the provider, or fix the kind.
	ReasonProviderNotInstalled = "ProviderNotInstalled"
	// ReasonProviderForbidden: the manager lacks RBAC permissions for the provider's resources; add a
	// ClusterRole with the label fairlead.dev/aggregate-to-manager.
	ReasonProviderForbidden = "ProviderForbidden"
	// ReasonProviderObjectNotFound: the object in spec.infrastructureRef does not exist in the
	// LoadBalancer's namespace; create it, or fix the reference.
	ReasonProviderObjectNotFound = "ProviderObjectNotFound"
	// ReasonProviderObjectConflict: the provider's object for this LoadBalancer has another owner or
	// was created manually; set spec.infrastructureRef to an object without an owner, or rename the
	// object or the LoadBalancer.
	ReasonProviderObjectConflict = "ProviderObjectConflict"
	// ReasonProviderObjectInvalid: the API server rejected the provider object generated from the
	// class's template; fix the template.
	ReasonProviderObjectInvalid = "ProviderObjectInvalid"
	// ReasonTemplateNotFound: the class's template does not exist; ask the hub administrator to create it
	// in the fairlead-system namespace.
	ReasonTemplateNotFound = "TemplateNotFound"
	// ReasonWaitingForProvider: the provider has not reported status for the current spec yet; wait,
	// or check the provider's controller.
	ReasonWaitingForProvider = "WaitingForProvider"
	// ReasonProviderNotReady: the provider reports that the load balancer is not ready; see the
	// message for the cause.
	ReasonProviderNotReady = "ProviderNotReady"
	// ReasonProviderDegraded: the load balancer is serving, but the provider reports a problem; see
	// the message for the cause.
	ReasonProviderDegraded = "ProviderDegraded"
	// ReasonEndpointMismatch: the provider's load balancer has an endpoint other than spec.endpoint;
	// update spec.endpoint, or recreate the provider's load balancer.
	ReasonEndpointMismatch = "EndpointMismatch"
	// ReasonMachineClusterMismatch: the selector matches Machines of another Cluster, which get no
	// traffic; fix the selector or spec.clusterName.
	ReasonMachineClusterMismatch = "MachineClusterMismatch"
	// ReasonPublished indicates that the Cluster and the LoadBalancer have the same endpoint.
	ReasonPublished = "Published"
	// ReasonEndpointAddressNotAssigned: the published endpoint is not one of the LoadBalancer's
	// addresses; request the endpoint's IP in spec.addresses, or forward traffic from that IP to the
	// LoadBalancer.
	ReasonEndpointAddressNotAssigned = "EndpointAddressNotAssigned"
	// ReasonLoadBalancerBypassed: the Cluster got its endpoint from its InfraCluster or control plane
	// object, and that endpoint does not lead to the LoadBalancer; follow the fix in the message.
	ReasonLoadBalancerBypassed = "LoadBalancerBypassed"
	// ReasonNotResolvable: the endpoint's host does not resolve; create its DNS record, or see the
	// message for why Fairlead has not published it.
	ReasonNotResolvable = "NotResolvable"
	// ReasonResolvesElsewhere: the endpoint's host resolves to none of the LoadBalancer's addresses;
	// correct its DNS record, or wait for the old record to expire.
	ReasonResolvesElsewhere = "ResolvesElsewhere"
	// ReasonReleaseBlocked: a proxy has not confirmed that it stopped serving the address; see the
	// message for the proxy and the fix.
	ReasonReleaseBlocked = "ReleaseBlocked"
)

// IsTransient reports whether a reason means that work is in progress, so that the condition is
// expected to become true without user action.
func IsTransient(reason string) bool {
	return reason == ReasonPending || reason == ReasonWaitingForProxies
}

// IsTrafficFailure reports whether a reason of the Degraded condition means that connections fail
// although the LoadBalancer or Route is programmed. It excludes ConnectionsFailing, which clients can forge.
func IsTrafficFailure(reason string) bool {
	switch reason {
	case ReasonNoTargets, ReasonNoHealthyTargets, ReasonTargetsUnreachable, ReasonForwardingBlocked, ReasonForwardingDisabled,
		ReasonNoReturnPath, ReasonConnectionLimitReached, ReasonAllClientsBlocked, ReasonRequestsRefused,
		ReasonNotAnnounced, ReasonDuplicateAddress, ReasonSourcePortsExhausted, ReasonConnectionsBlocked, ReasonTunnelDown:
		return true
	}
	return false
}

const (
	// Finalizer keeps a deleted LoadBalancer until the manager has started to return its addresses to
	// their pool.
	Finalizer = "fairlead.dev/address"
	// TargetCleanupFinalizer keeps a deleted LoadBalancer until Fairlead has removed the annotations
	// that it put on Machines and Nodes, and deleted the generated TargetGroups.
	TargetCleanupFinalizer = "fairlead.dev/target-cleanup"
	// MirrorFinalizer blocks the deletion of a LoadBalancer in a management cluster until its copy in
	// the hub is deleted.
	MirrorFinalizer = "fairlead.dev/mirror"
	// HubUIDAnnotation on a LoadBalancer in a management cluster is the UID of the hub that last
	// served it.
	HubUIDAnnotation = "fairlead.dev/hub-uid"
	// DisabledAnnotation removes a target from load balancing while it is present. The value is
	// ignored.
	DisabledAnnotation = "loadbalancer.cluster.x-k8s.io/disabled"
	// ClassAnnotation on a Cluster or its control plane object requests a control plane LoadBalancer
	// of the given class.
	ClassAnnotation = "loadbalancer.cluster.x-k8s.io/class"
	// AdditionalPortsAnnotation on a Cluster or its control plane object lists the TCP ports that the
	// control plane needs besides the API server's, such as "8132,9443". It replaces the default for
	// the control plane's kind. An empty value means none.
	AdditionalPortsAnnotation = "fairlead.dev/additional-ports"
	// SourceRangesAnnotation on a Cluster or its control plane object is a comma-separated list of the CIDRs
	// that can reach the API servers, besides those in the flag --control-plane-source-ranges.
	SourceRangesAnnotation = "fairlead.dev/source-ranges"
	// TargetAddressAnnotation on a Machine selects the address that receives traffic. The value is a
	// comma-separated list in order of preference. An IP address is used as it is, and a CIDR selects
	// among the addresses that the Machine reports.
	TargetAddressAnnotation = "fairlead.dev/target-address"
	// VirtualIPAnnotation on a Machine names the address that kube-vip or keepalived on that Machine can claim,
	// or one of each IP family, separated by a comma. Proxies take the address over only after the deletion of
	// all such Machines has begun.
	VirtualIPAnnotation = "fairlead.dev/virtual-ip"
)

// Cluster API annotations. PausedAnnotation stops reconciliation of an object. clusterctl move sets
// MoveAnnotation before it deletes an object that it has copied to another cluster.
const (
	PausedAnnotation = "cluster.x-k8s.io/paused"
	MoveAnnotation   = "clusterctl.cluster.x-k8s.io/delete-for-move"
)
