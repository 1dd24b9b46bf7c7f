package v1alpha1

import "strings"

// SystemNamespace is the hub namespace that holds the Leases of proxies and managers.
const SystemNamespace = "fairlead-system"

// Proxy identities. An admission policy lets each proxy write only its own Proxy, ProxyReports and
// Lease.
const (
	// ProxyNamespace is the hub namespace that holds one ServiceAccount per proxy, named after the
	// proxy.
	ProxyNamespace = "fairlead-proxies"
	// ProxyPodNamespace is the namespace of the proxies that run as Pods.
	ProxyPodNamespace = "fairlead-hosts"
	// ProxyGroup is the group of proxies that authenticate without a ServiceAccount. Their user name
	// is ProxyUserPrefix followed by the proxy name.
	ProxyGroup      = "fairlead:proxies"
	ProxyUserPrefix = "fairlead:proxy:"
)

// Labels.
const (
	// LabelTargets identifies the targets in a TargetGroup that an agent created. The value is
	// "nodes.ID" for the Nodes of the cluster with that ID; see AnnotationClusterID. If a Fairlead
	// LoadBalancer forwards to a Service's existing load balancer, the value is the name of the
	// Fairlead LoadBalancer.
	LabelTargets = "fairlead.dev/targets"
	// LabelPods marks TargetGroups of Pods. Groups for the same Service and target ports have the
	// same value.
	LabelPods = "fairlead.dev/pods"
	// LabelLoadBalancerName names the LoadBalancer that a TargetGroup, Service or EndpointSlice was
	// generated for.
	LabelLoadBalancerName = "fairlead.dev/loadbalancer-name"
	// LabelGeneratedFrom marks a TargetGroup that the manager generated. The value is the kind of its
	// targets.
	LabelGeneratedFrom = "fairlead.dev/generated-from"
	// LabelCluster names the Cluster whose Machines are in a TargetGroup.
	LabelCluster = "fairlead.dev/cluster"
	// LabelJoin, if "true" on a Cluster API Cluster, makes the manager add the cluster as a Tenant.
	LabelJoin = "fairlead.dev/join"
	// LabelJoinIngress, if "true" on such a Cluster, makes its agent serve Ingresses.
	LabelJoinIngress = "fairlead.dev/join-ingress"
	// LabelJoinTunnel, if "true" on such a Cluster, gives it a tunnel. "false" removes the tunnel.
	LabelJoinTunnel = "fairlead.dev/join-tunnel"
	// LabelTakeOver, if "true" on a Service of another load balancer, makes Fairlead serve the addresses in
	// its status. It is a label, so that the other load balancer can use it to stop announcing them.
	LabelTakeOver = "fairlead.dev/take-over"
	// LabelEndpoint names the control plane endpoint for which "fairlead endpoint create" made an object.
	LabelEndpoint = "fairlead.dev/endpoint"
	// LabelTenant names the Tenant that the manager created an object for.
	LabelTenant = "fairlead.dev/tenant"
	// LabelMultiClusterService names the MultiClusterService that the manager created an object for.
	LabelMultiClusterService = "fairlead.dev/multi-cluster-service"
	// LabelMember has the same value on the copies of TargetGroups that form one backend of a
	// MultiClusterService.
	LabelMember = "fairlead.dev/member"
	// LabelCopiedFromNamespace and LabelCopiedFromUID identify the original of such a copy. They have
	// an effect only in the system namespace.
	LabelCopiedFromNamespace = "fairlead.dev/copied-from-namespace"
	LabelCopiedFromUID       = "fairlead.dev/copied-from-uid"
)

// TargetsNodes starts LabelTargets' value for the Nodes of a tenant cluster. A dot and the cluster's ID follow,
// unless that is empty.
const TargetsNodes = "nodes"

// NamesNodes reports whether the labels of a TargetGroup, or a selector, stand for the Nodes of a tenant cluster.
func NamesNodes(labels map[string]string) bool {
	kind, id, _ := strings.Cut(labels[LabelTargets], ".")
	return kind == TargetsNodes && !strings.Contains(id, "-") // The names of LoadBalancers have a hyphen.
}

// ExternalHostSetPrefix starts LabelPods' value if the targets are the addresses of a host outside the cluster.
const ExternalHostSetPrefix = "external"

// Annotations.
const (
	// AnnotationOrigin identifies the source of an object that Fairlead created, such as
	// Service/namespace/name. See Origin for the format.
	AnnotationOrigin = "fairlead.dev/origin"
	// AnnotationOriginUID is the UID of the object in AnnotationOrigin.
	AnnotationOriginUID = "fairlead.dev/origin-uid"
	// AnnotationTakenOver is "true" on the LoadBalancer of a Service that is served because of LabelTakeOver.
	AnnotationTakenOver = "fairlead.dev/taken-over"
	// AnnotationAwaitsPublication is "true" on the hub's copy of a management cluster's LoadBalancer while its
	// Cluster has no endpoint, and on the LoadBalancer of "fairlead endpoint create" until that prints the address.
	// The manager can then replace an address that another host has.
	AnnotationAwaitsPublication = "fairlead.dev/awaits-publication"
	// AnnotationCredentialsVersion on a RouteCertificate with passwords is the credentialsVersion of the Routes that
	// expect them. Proxies report a Route as pending while they have an older version.
	AnnotationCredentialsVersion = "fairlead.dev/credentials-version"
	// AnnotationForwardingRequest on the LoadBalancer of a Service identifies the settings for which the
	// agent chose spec.forwarding. The agent chooses again only if they change.
	AnnotationForwardingRequest = "fairlead.dev/forwarding-request"
	// AnnotationForwardingFallback on the LoadBalancer of a Service says why the agent chose NAT although
	// the settings allow direct forwarding.
	AnnotationForwardingFallback = "fairlead.dev/forwarding-fallback"
	// AnnotationReadyTargets on a LoadBalancer is a comma-separated list of the targets that are
	// expected to pass its health check. When it changes, proxies check the affected targets
	// immediately. Only these targets can pass while the check's port is unreachable. It is not part
	// of the spec, so that Pod changes do not invalidate the LoadBalancer's conditions.
	AnnotationReadyTargets = "fairlead.dev/ready-targets"
	// AnnotationImplementedBy on a LoadBalancer identifies the provider object that the manager
	// created or adopted for it, as KIND.GROUP/NAME. On an Address, it identifies the provider object
	// that uses the address.
	AnnotationImplementedBy = "fairlead.dev/implemented-by"
	// AnnotationClonedFromTemplate on a provider object names the template from which the manager
	// created the object. Provider objects that users create do not have this annotation.
	AnnotationClonedFromTemplate = "fairlead.dev/cloned-from-template"
	// AnnotationDefaultClass, when set to "true" on a LoadBalancerClass, makes it the default class.
	AnnotationDefaultClass = "fairlead.dev/is-default-class"
	// AnnotationClass on a tenant's Service chooses its LoadBalancerClass where spec.loadBalancerClass is not set.
	// On an agent's LoadBalancer or Route, it records the last request for a class that took effect.
	// On a Tenant's provider object, it names the class for which the manager created the object.
	AnnotationClass = "fairlead.dev/class"
	// AnnotationInternal set to "true" on a Service, Ingress or Gateway selects the Tenant's internalClass.
	AnnotationInternal = "fairlead.dev/internal"
	// AnnotationAddresses on a tenant's Service is a comma-separated list of requested addresses.
	AnnotationAddresses = "fairlead.dev/addresses"
	// AnnotationAddressPool on a tenant's Service is a comma-separated list of the AddressPools to
	// allocate from.
	AnnotationAddressPool = "fairlead.dev/address-pool"
	// AnnotationSharingKey on a tenant's Service or Gateway gives it the address of others with the same value.
	AnnotationSharingKey = "fairlead.dev/sharing-key"
	// AnnotationSharingNamespaces on a tenant's Service is a comma-separated list of the other
	// namespaces whose Services can share its address, or "*". On an Ingress, it lists those whose
	// Ingresses can use its hosts.
	AnnotationSharingNamespaces = "fairlead.dev/sharing-namespaces"
	// AnnotationHSTS on an Ingress is the Strict-Transport-Security header of its hosts with TLS, or
	// "false" for none. Defaults to "max-age=31536000; includeSubDomains".
	AnnotationHSTS = "fairlead.dev/hsts"
	// AnnotationProxyProtocol on a tenant's Service is the PROXY protocol version for its targets, V1 or V2.
	AnnotationProxyProtocol = "fairlead.dev/proxy-protocol"
	// AnnotationProxyProtocolPorts on a tenant's Service limits the PROXY protocol to a
	// comma-separated list of TCP port names or numbers.
	AnnotationProxyProtocolPorts = "fairlead.dev/proxy-protocol-ports"
	// AnnotationIdleTimeout on a tenant's Service sets how long idle connections and UDP flows last.
	AnnotationIdleTimeout = "fairlead.dev/idle-timeout"
	// AnnotationForwarding on a tenant's Service turns direct forwarding off if its value is NAT.
	AnnotationForwarding = "fairlead.dev/forwarding"
	// AnnotationProbeDirect on a tenant's Service makes the agent probe direct forwarding again whenever
	// its value changes.
	AnnotationProbeDirect = "fairlead.dev/probe-direct-forwarding"
	// AnnotationProbes with the value "false" on a tenant's Service stops the proxies' test connections to
	// its ports. The agent copies it to the LoadBalancer.
	AnnotationProbes = "fairlead.dev/probes"
	// AnnotationTargetType on a tenant's Service overrides the Tenant's target type: Pod or NodePort.
	AnnotationTargetType = "fairlead.dev/target-type"
	// AnnotationDrainTimeout on a tenant's Service sets how long connections to a removed target stay
	// open.
	AnnotationDrainTimeout = "fairlead.dev/drain-timeout"
	// AnnotationMultiCluster on a tenant's Service, Ingress or HTTPRoute is a comma-separated list of
	// the MultiClusterServices that may use it as a member. The agent copies it to the LoadBalancer or
	// Route.
	AnnotationMultiCluster = "fairlead.dev/multi-cluster"
	// AnnotationExposeNodePort requests a LoadBalancer for a NodePort Service. The value is "true" or
	// a load balancer class. The class goes here because NodePort Services cannot set
	// spec.loadBalancerClass.
	AnnotationExposeNodePort = "fairlead.dev/expose-nodeport"
	// AnnotationExposeLoadBalancer on a Service that another load balancer already serves requests a
	// Fairlead LoadBalancer in front of that load balancer. The value is "true", a load balancer
	// class, or "false" to opt out.
	AnnotationExposeLoadBalancer = "fairlead.dev/expose-loadbalancer"
	// AnnotationPublishedAddresses is a comma-separated list of the addresses at which the hub serves
	// a Service. The agent sets it if the Service cannot have status.loadBalancer or another
	// controller owns that field.
	AnnotationPublishedAddresses = "fairlead.dev/published-addresses"
	// AnnotationDirectAddresses is a comma-separated list of the addresses of a Service that the agent
	// has published for direct forwarding. It tells them from those of other load balancers, which
	// have the same ipMode.
	AnnotationDirectAddresses = "fairlead.dev/direct-addresses"
	// AnnotationAdoptedAddresses is a comma-separated list of the addresses that were in a Service's
	// status before the agent managed it. The agent leaves them there when it stops managing the Service.
	AnnotationAdoptedAddresses = "fairlead.dev/adopted-addresses"
	// AnnotationAppliedResourceVersions on a proxy's Lease repeats Proxy.status.appliedResourceVersions, as JSON, at each renewal.
	AnnotationAppliedResourceVersions = "fairlead.dev/applied-resource-versions"
	// AnnotationSequence on a proxy's Lease is the Proxy's status.sequence when the Lease was
	// renewed. A cached Proxy with a lower sequence is stale and may lack a newly reported failure.
	// Until the cache catches up, do not treat the Lease's AnnotationAppliedResourceVersions as proof
	// that a change succeeded.
	AnnotationSequence = "fairlead.dev/sequence"
	// AnnotationInstanceID on a proxy's Lease identifies the process that renews it.
	AnnotationInstanceID = "fairlead.dev/instance-id"
	// AnnotationRenewRequest on a Proxy asks the proxy to renew its Lease now. A newly started
	// manager sets a unique value to find out quickly whether the proxy is alive.
	AnnotationRenewRequest = "fairlead.dev/renew-request"
	// AnnotationLoadBalancer on a tenant's Service names its LoadBalancer in the hub. The agent adds
	// and removes it together with the finalizer.
	AnnotationLoadBalancer = "fairlead.dev/loadbalancer"
	// AnnotationNode on a Proxy names the hub's Node on which the proxy runs as a Pod.
	AnnotationNode = "fairlead.dev/node"
	// AnnotationAutomaticDrain on a Proxy means that the proxy set spec.draining itself, and will clear it.
	// Remove the annotation to keep the proxy drained.
	AnnotationAutomaticDrain = "fairlead.dev/automatic-drain"
	// AnnotationTokenExpires on a Proxy or an agent's Lease is the time, in RFC 3339 format, at which
	// the component's token for the hub expires.
	AnnotationTokenExpires = "fairlead.dev/token-expires"
	// AnnotationVersion on a Lease is the Fairlead version of the agent or manager that holds the
	// Lease.
	AnnotationVersion = "fairlead.dev/version"
	// AnnotationIgnorableFields lists the spec fields that an older component can ignore if it does not know
	// them. Agents and the manager set it on the objects that they generate, and the manager also on
	// Tenants and LoadBalancerClasses. Any other unknown field may restrict access, so the component refuses
	// the traffic that depends on the object.
	AnnotationIgnorableFields = "fairlead.dev/ignorable-fields"
	// AnnotationAgentLacks names a setting that the agent's version does not know, such as "spec.example of
	// the Tenant". On a LoadBalancer or Route, it makes the hub refuse the traffic. On the agent's Lease, it
	// makes the Tenant report the setting.
	AnnotationAgentLacks = "fairlead.dev/agent-lacks"
	// AnnotationClusterUID on an agent's Lease is the UID of its cluster's kube-system namespace. An
	// operator can set it on a Tenant to override status.clusterUID.
	AnnotationClusterUID = "fairlead.dev/cluster-uid"
	// AnnotationClusterID is a short hash of the UID of the cluster whose agent wrote an object. If it differs from
	// that of the Tenant's cluster, the previous cluster still serves the object.
	AnnotationClusterID = "fairlead.dev/cluster-id"
	// AnnotationIdleBackends is "true" on a previous cluster's LoadBalancer or Route that has a backend which works in
	// neither cluster. "fairlead replace" sets it. The agent then waits only for the backends that have Pods.
	AnnotationIdleBackends = "fairlead.dev/idle-backends"
	// AnnotationReplacement on a Tenant holds the progress of "fairlead replace" as JSON, until "--finish" ends.
	AnnotationReplacement = "fairlead.dev/replacement"
	// AnnotationReplaced, if "true" on a Cluster API Cluster, makes the manager ignore its LabelJoin, because another
	// Cluster has its Tenant now.
	AnnotationReplaced = "fairlead.dev/replaced"
	// AnnotationAPIServerUnreachable on an agent's Lease is "true" while the agent cannot read from the API
	// server of its own cluster.
	AnnotationAPIServerUnreachable = "fairlead.dev/api-server-unreachable"
	// AnnotationRejectedCluster on an agent's Lease records that an agent in the wrong cluster tried
	// to use this Tenant. The value is that cluster's UID and the time, separated by a space.
	AnnotationRejectedCluster = "fairlead.dev/rejected-cluster"
	// AnnotationEpoch on an agent's Lease confirms that the agent has synced all of its objects again
	// after a hub restore or replacement. The value is the Tenant's status.hubEpoch at that time.
	AnnotationEpoch = "fairlead.dev/epoch"
	// AnnotationAllowDeletion set to "true" overrides the admission policy that refuses to delete objects in use.
	AnnotationAllowDeletion = "fairlead.dev/allow-deletion"
	// AnnotationRetainUntil is set on an Address whose LoadBalancer is missing. It holds the RFC 3339
	// time at which the manager releases the Address. An operator can set an earlier time.
	AnnotationRetainUntil = "fairlead.dev/retain-until"
)

// FinalizerInUse blocks the deletion of a LoadBalancerClass, AddressPool or DNSZone that is in use.
const FinalizerInUse = "fairlead.dev/in-use"

// AgentLease is the name of an agent's Lease in its Tenant's namespace.
const AgentLease = "fairlead-agent"

// AgentFieldManager is the field manager of an agent's writes.
const AgentFieldManager = "fairlead-agent"

// DirectProbeService is the name of the Service in a tenant's system namespace with which proxies test
// direct forwarding.
const DirectProbeService = "fairlead-direct-probe"

// LabelCompanionOf marks a NodePort Service that an agent creates for a backend, and its EndpointSlices.
// The value is the name of the Service that it stands in for.
const LabelCompanionOf = "fairlead.dev/ingress-backend"

// ManagerLease is the name of the Lease in the system namespace that the leading manager holds.
const ManagerLease = "fairlead-manager"

// AgentServiceAccount is the name of an agent's ServiceAccount in its Tenant's namespace.
const AgentServiceAccount = "fairlead-agent"
