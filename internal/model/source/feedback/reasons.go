package feedback

// ConditionProgrammed reports whether the proxies serve the current spec of a Service, or of a route,
// for which Gateway API defines no such condition.
// Its reasons are defined below and in package clusterv1.
const ConditionProgrammed = "fairlead.dev/Programmed"

// ConditionSettingsIgnored is present on a Gateway, ListenerSet or route while one of its settings, or a
// restriction of another implementation, has no effect.
const ConditionSettingsIgnored = "fairlead.dev/SettingsIgnored"

// Reasons that the agent reports in addition to those in package clusterv1. Each comment gives the
// cause and the fix.
const (
	// ReasonNoNodePort: a Service port has no nodePort; set one, or enable
	// spec.allocateLoadBalancerNodePorts.
	ReasonNoNodePort = "NoNodePort"
	// ReasonTargetPortMismatch: the Service's Pods do not all expose the same target ports; use the same port numbers in every Pod, or use NodePort targets.
	ReasonTargetPortMismatch = "TargetPortMismatch"
	// ReasonNameConflict: the load balancer name generated for the Service is already in use; rename the
	// Service or contact the hub administrator.
	ReasonNameConflict = "NameConflict"
	// ReasonNoReadyPods: the Service has no ready Pods; check its selector and the readiness of its
	// Pods.
	ReasonNoReadyPods = "NoReadyPods"
	// ReasonEndpointNotAllowed: an EndpointSlice or a named host has an address that is not a Pod of the Service's
	// namespace; remove it, or add the namespace to the Tenant's spec.externalEndpointNamespaces or
	// spec.externalHostNamespaces, as the message says. With a tunnel, the namespace can also have used up its
	// share of the aliases or ports.
	ReasonEndpointNotAllowed = "EndpointNotAllowed"
	// ReasonNodePortBypass: a backend of a restricted Ingress or route has a node port, which checks
	// neither authentication nor source ranges; use a ClusterIP Service with Pod targets or a tunnel, or admit only
	// the proxies with a firewall rule.
	ReasonNodePortBypass = "NodePortBypass"
	// ReasonNoInternalClass: the Service requests an internal load balancer, but the tenant has no
	// internal class; ask the hub administrator to set the Tenant's spec.internalClass to an existing
	// class.
	ReasonNoInternalClass = "NoInternalClass"
	// ReasonNodesMissing: most Nodes disappeared, but the agent did not see them being deleted; check
	// whether the cluster was restored from a backup. The missing Nodes remain targets for 24 hours.
	ReasonNodesMissing = "NodesMissing"
	// ReasonProtectionIgnored: a policy or annotation of another implementation may restrict access to
	// a Gateway or route, and Fairlead does not apply it; replace it with a RoutePolicy, and delete it.
	ReasonProtectionIgnored = "ProtectionIgnored"
	// ReasonSettingIgnored: an annotation or field of the object has no effect; correct or remove it.
	ReasonSettingIgnored = "SettingIgnored"
	// ReasonSourceNAT: Pods or Nodes see the proxy's address, although the Service's traffic policy or
	// session affinity relies on the client's; fix the cause in the message, or use the PROXY protocol.
	ReasonSourceNAT = "SourceNAT"
	// ReasonAddressChanged: the object no longer has an address that it had before; update DNS
	// records and clients.
	ReasonAddressChanged = "AddressChanged"
	// ReasonNoBackend: the Service has no address in status.loadBalancer for Fairlead to forward to;
	// check the cluster's load balancer controller.
	ReasonNoBackend = "NoBackend"
	// ReasonBackendMissing: the address in the Service's status.loadBalancer disappeared; check the
	// cluster's load balancer controller. Fairlead forwards to the last known address for 24 hours.
	ReasonBackendMissing = "BackendMissing"
	// ReasonServedByPreviousCluster: this cluster has replaced another one, but cannot serve the object yet, so
	// the other cluster still does; fix the cause in the message.
	ReasonServedByPreviousCluster = "ServedByPreviousCluster"
	// ReasonServicesMissing: Services disappeared, but the agent did not see them being deleted;
	// recreate the ones you need. The load balancers of Services that are still missing after 24
	// hours are deleted.
	ReasonServicesMissing = "ServicesMissing"
	// ReasonLoadBalancersMissing: LoadBalancers disappeared from a management cluster, but the agent
	// did not see them being deleted; recreate the ones you need. The hub stops serving those that
	// are still missing after 24 hours.
	ReasonLoadBalancersMissing = "LoadBalancersMissing"
)

// Reasons of events on Ingresses, in addition to those above.
const (
	// ReasonIngressRejected: the Ingress restricts access in a way that Fairlead cannot enforce, so it
	// answers with status 503; correct or remove the annotation or path that the message names.
	ReasonIngressRejected = "IngressRejected"
	// ReasonInvalidIngressClass: the parameters of the IngressClass are missing, invalid or cannot be met, or
	// exclude the namespace, so the Ingress serves no requests; correct the IngressClass or its IngressClassParameters.
	ReasonInvalidIngressClass = "InvalidIngressClass"
	// ReasonAuthenticatorNotVerified: the certificate of an HTTPS auth-url is not verified; name its CA with
	// fairlead.dev/auth-ca-secret, on the Ingress or in the defaults of its class.
	ReasonAuthenticatorNotVerified = "AuthenticatorNotVerified"
	// ReasonInvalidBackend: a backend Service or port of the Ingress is missing or cannot be used;
	// create the Service or correct the Ingress.
	ReasonInvalidBackend = "InvalidBackend"
	// ReasonInvalidCertificate: a TLS Secret of the Ingress, or the default certificate that it uses, is
	// missing or invalid; create or correct it.
	ReasonInvalidCertificate = "InvalidCertificate"
	// ReasonSecretNotAllowed: the agent may not read the Secrets of that namespace; add it to the agent's
	// --secret-namespaces, or use the default certificate of the class.
	ReasonSecretNotAllowed = "SecretNotAllowed"
	// ReasonNoMainIngress: no Ingress has the host and path of a canary Ingress; create one in the same
	// namespace, or list the canary's namespace in fairlead.dev/sharing-namespaces on the main Ingress.
	ReasonNoMainIngress = "NoMainIngress"
	// ReasonHostnameConflict: Ingresses in two namespaces use the same host, and only the first is served;
	// use another host, or list the second namespace in fairlead.dev/sharing-namespaces on the first Ingress.
	ReasonHostnameConflict = "HostnameConflict"
	// ReasonHostSplit: an Ingress of another IngressClass has paths for the same host, which Fairlead
	// neither serves nor protects; move all Ingresses of the host together.
	ReasonHostSplit = "HostSplit"
	// ReasonIngressesMissing: Ingresses disappeared, but the agent did not see them being deleted;
	// recreate the ones you need. The others are served for 24 hours.
	ReasonIngressesMissing = "IngressesMissing"
)
