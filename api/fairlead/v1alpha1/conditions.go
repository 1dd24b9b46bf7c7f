package v1alpha1

// Conditions of the kinds in this package.
const (
	// ConditionReady is true if a Tenant, AddressPool, DNSZone, Proxy, ProxyPool or MultiClusterService
	// is usable.
	ConditionReady = "Ready"
	// ConditionAccepted is true if the spec of a LoadBalancerClass or TargetGroup is valid, or if a
	// MultiClusterService can use a member.
	ConditionAccepted = "Accepted"
	// ConditionHealthy is true if no proxy reports a serving target of a TargetGroup as unhealthy,
	// or if a member of a MultiClusterService has a healthy target.
	ConditionHealthy = "Healthy"
	// ConditionAgentConnected is true while a Tenant's agent renews its Lease.
	ConditionAgentConnected = "AgentConnected"
	// ConditionDeletionBlocked is true if a LoadBalancerClass, AddressPool or Tenant is being deleted
	// but is still in use. The object keeps working in the meantime.
	ConditionDeletionBlocked = "DeletionBlocked"
	// ConditionHubChanged is true while a proxy keeps its last configuration because the hub may have
	// been restored or replaced. The objects in such a hub may be outdated.
	ConditionHubChanged = "HubChanged"
	// ConditionAnnouncing is true if nothing prevents a proxy from announcing addresses and from
	// failing over.
	ConditionAnnouncing = "Announcing"
)

// Reasons in addition to those in api/cluster/v1beta1. These comments are shown to users by
// fairlead explain.
const (
	// ReasonNamespaceConflict: the namespace already exists and does not belong to this Tenant; use
	// another namespace, or set its fairlead.dev/tenant label to the Tenant's name.
	ReasonNamespaceConflict = "NamespaceConflict"
	// ReasonRangesOverlap: the pool overlaps an older pool, so it allocates no new addresses from the
	// overlap; change the ranges of either pool.
	ReasonRangesOverlap = "RangesOverlap"
	// ReasonTargetCIDRsOverlapPool: the Tenant's spec.targetCIDRs include addresses of an
	// AddressPool, which cannot be targets once they are allocated; narrow either range.
	ReasonTargetCIDRsOverlapPool = "TargetCIDRsOverlapPool"
	// ReasonInUse: deletion is blocked because the object is in use; see the message for the objects
	// that use it.
	ReasonInUse = "InUse"
	// ReasonWaitingForAgent: no agent has connected yet; start one with the Tenant's kubeconfig.
	ReasonWaitingForAgent = "WaitingForAgent"
	// ReasonAgentLeaseExpired: the agent has stopped renewing its Lease; check the agent's logs.
	// Existing load balancers keep working.
	ReasonAgentLeaseExpired = "AgentLeaseExpired"
	// ReasonLeaseExpired: the proxy has stopped renewing its Lease; check that it is running and can
	// reach the hub.
	ReasonLeaseExpired = "LeaseExpired"
	// ReasonAgentConnected: the agent is renewing its Lease.
	ReasonAgentConnected = "AgentConnected"
	// ReasonTunnelConnected: the proxies reach both connectors of the Tenant.
	ReasonTunnelConnected = "TunnelConnected"
	// ReasonConnectorUnreachable: the tunnel works, but has only one connector; check the other
	// fairlead-connector Pod in the tenant cluster.
	ReasonConnectorUnreachable = "ConnectorUnreachable"
	// ReasonWaitingForConnectors: the agent has published no tunnel keys; check its logs, and that the
	// cluster was joined with --tunnel.
	ReasonWaitingForConnectors = "WaitingForConnectors"
	// ReasonTunnelKeysRejected: the agent's tunnel keys are invalid, in use, or change too often; check
	// the agent's logs. The previous keys stay valid.
	ReasonTunnelKeysRejected = "TunnelKeysRejected"
	// ReasonTunnelUnavailable: the hub cannot provide its end of the tunnel; ask the hub administrator
	// to correct what the message names.
	ReasonTunnelUnavailable = "TunnelUnavailable"
	// ReasonClusterUIDMismatch: an agent in another cluster uses this Tenant's credentials; create a
	// separate Tenant for that cluster, or move this one to it with fairlead replace.
	ReasonClusterUIDMismatch = "ClusterUIDMismatch"
	// ReasonTargetsUnhealthy: some targets fail their health check; check the targets in
	// status.targets, or fix the health check.
	ReasonTargetsUnhealthy = "TargetsUnhealthy"
	// ReasonHubRestored: the hub was restored from a backup, so the proxy serves its last known
	// configuration; no action is needed unless the message lists missing objects.
	ReasonHubRestored = "HubRestored"
	// ReasonHubReplaced: the hub's URL now points to a different cluster, so the proxy serves its
	// last known configuration; point the URL back, or create the missing objects in the new hub.
	ReasonHubReplaced = "HubReplaced"
	// ReasonAddressClaimConflict: after a hub restore or replacement, proxies serve the same address
	// for different LoadBalancers; take the outdated proxy out of service by setting spec.fenced on
	// its Proxy.
	ReasonAddressClaimConflict = "AddressClaimConflict"
	// ReasonRestoring: dynamic allocation and release are paused for the pool; set spec.restoring to
	// false once all proxies and agents have reconnected.
	ReasonRestoring = "Restoring"
	// ReasonHolderMissing: an Address is allocated to a missing LoadBalancer and is retained for a
	// day; recreate the LoadBalancer, or set the Address's fairlead.dev/retain-until annotation to an
	// earlier time.
	ReasonHolderMissing = "HolderMissing"
	// ReasonExternalPortRefused: the external load balancer in front of the proxies did not accept a
	// port; fix the cause in the message, or use another class. The manager retries.
	ReasonExternalPortRefused = "ExternalPortRefused"
	// ReasonDHCPFailed: the proxies cannot get or renew a DHCP lease, and keep trying; see the message
	// and the AddressPool's status.leases.
	ReasonDHCPFailed = "DHCPFailed"
	// ReasonIPAMAddressConflict: an IPAM provider assigned an address that has another use in the hub;
	// exclude the address from the provider's pool and delete the IPAddressClaim, or end the other use.
	ReasonIPAMAddressConflict = "IPAMAddressConflict"
	// ReasonIPAMClaimLost: an address is in use, but its IPAddressClaim or IPAddress is gone; restore
	// them, or recreate the load balancer.
	ReasonIPAMClaimLost = "IPAMClaimLost"
	// ReasonHostnameNotAllowed: a hostname is delegated to another tenant, or a shared load balancer
	// needs a delegation; ask the hub administrator to add it to the Tenant's spec.hostnames.
	ReasonHostnameNotAllowed = "HostnameNotAllowed"
	// ReasonHostnameConflict: two Tenants have the same or overlapping hostnames, and the first keeps
	// them; remove the name from one, or add it to spec.hostnameExceptions of the one with the wildcard.
	ReasonHostnameConflict = "HostnameConflict"
	// ReasonNoCertificate: HTTPS fails because a host has no TLS Secret and the hub has no default
	// certificate for it; set spec.tls[].secretName, or ask the hub administrator for a default certificate.
	ReasonNoCertificate = "NoCertificate"
	// ReasonCertificateExpiring: a certificate has less than 14 days and less than a sixth of its lifetime
	// left; renew it in its Secret.
	ReasonCertificateExpiring = "CertificateExpiring"
	// ReasonCertificateExpired: a certificate has expired, and is still served; renew it in its Secret.
	ReasonCertificateExpired = "CertificateExpired"
	// ReasonMemberNotFound: Fairlead does not serve a member of a MultiClusterService; check that the
	// object and its Tenant exist, and that the agent is running.
	ReasonMemberNotFound = "MemberNotFound"
	// ReasonNoConsent: the owner of a member has not allowed the MultiClusterService to use it; ask
	// them to add its name to the annotation fairlead.dev/multi-cluster.
	ReasonNoConsent = "NoConsent"
	// ReasonMemberMismatch: a member's class, ports or rules differ from those of the
	// MultiClusterService; see the message, and make them equal.
	ReasonMemberMismatch = "MemberMismatch"
	// ReasonMemberRestricted: a member refuses clients or requests that the MultiClusterService would
	// send to it; see the message, and restrict the MultiClusterService in the same way.
	ReasonMemberRestricted = "MemberRestricted"
	// ReasonDelegated: Contour has accepted the Route's HTTPProxies; Fairlead cannot tell whether
	// Envoy has applied them.
	ReasonDelegated = "Delegated"
	// ReasonProxyDraining: the proxy hands its addresses to other proxies because spec.draining is
	// set; run kubectl fairlead drain proxy --undo after the maintenance.
	ReasonProxyDraining = "ProxyDraining"
	// ReasonNoInterface: no network interface of the proxy's host can announce an address; use
	// addresses from the host's subnet, set the ProxyPool's spec.interfaces, or change the class's
	// spec.proxy.announce.
	ReasonNoInterface = "NoInterface"
	// ReasonHeartbeatsMissing: another proxy's heartbeats do not arrive; start that proxy, repair the
	// network, or allow the heartbeat UDP port between the hosts.
	ReasonHeartbeatsMissing = "HeartbeatsMissing"
	// ReasonFlowExchangeFailed: the proxy cannot share flows with another proxy, so directly forwarded
	// connections may break in a failover; allow TCP on the heartbeat port between the hosts.
	ReasonFlowExchangeFailed = "FlowExchangeFailed"
	// ReasonNoDefaultRoute: the proxy's host has lost its default route or its router, or lacks a route that
	// other hosts of its pool have; add the route, or repair the path to the router.
	ReasonNoDefaultRoute = "NoDefaultRoute"
	// ReasonAddressesYielded: other proxies serve some addresses because this one cannot, so these have
	// less redundancy; repair the route, firewall or setting of the host that the message names.
	ReasonAddressesYielded = "AddressesYielded"
	// ReasonYieldedToPeer: another proxy says that this one is fenced or outdated while it cannot reach the
	// hub, or this proxy waits after repeated faults; restore its access to the hub, and check its links.
	ReasonYieldedToPeer = "YieldedToPeer"
	// ReasonPeerClaimIgnored: another proxy says that this one is fenced or outdated, but this proxy
	// follows the hub; check that both get the hub's changes, and fence the other if it is compromised.
	ReasonPeerClaimIgnored = "PeerClaimIgnored"
	// ReasonPeerConflict: two proxies report the same IP or MAC address; delete or fence the Proxy
	// that is wrong.
	ReasonPeerConflict = "PeerConflict"
	// ReasonBGPSessionDown: a BGP session is not established; compare the password and AS numbers in
	// the ProxyPool with the router's configuration.
	ReasonBGPSessionDown = "BGPSessionDown"
	// ReasonAnnouncementFailed: the proxy cannot set up announcement on its host; see the message, and
	// check that the proxy has CAP_NET_ADMIN and CAP_NET_RAW.
	ReasonAnnouncementFailed = "AnnouncementFailed"
)
