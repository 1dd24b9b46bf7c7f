package v1alpha1

import (
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// Exposure selects a LoadBalancerClass for Services, Ingresses and Gateways that have the annotation
// kubelb.expose, whose value is extern or intern. Changing it does not affect those that are served.
type Exposure struct {
	// extern is the class for objects that request external exposure.
	// +optional
	// +kubebuilder:validation:MaxLength=253
	Extern string `json:"extern,omitempty"`
	// intern is the class for objects that request internal exposure. Defaults to internalClass.
	// +optional
	// +kubebuilder:validation:MaxLength=253
	Intern string `json:"intern,omitempty"`
}

// ClassReplacement moves a Tenant's objects to another LoadBalancerClass.
type ClassReplacement struct {
	// from is the class that the objects have or request.
	// +required
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=253
	From string `json:"from"`
	// to is the class that they get instead.
	// +required
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=253
	To string `json:"to"`
}

// TenantQuota limits a Tenant's resources. The defaults suit a large cluster.
type TenantQuota struct {
	// loadBalancers is the maximum number of LoadBalancers.
	// +optional
	// +kubebuilder:validation:Minimum=0
	// +kubebuilder:default=1000
	LoadBalancers *int32 `json:"loadBalancers,omitempty"`
	// addresses is the maximum number of addresses.
	// +optional
	// +kubebuilder:validation:Minimum=0
	// +kubebuilder:default=1000
	Addresses *int32 `json:"addresses,omitempty"`
	// ports is the maximum number of ports.
	// +optional
	// +kubebuilder:validation:Minimum=0
	// +kubebuilder:default=2000
	Ports *int32 `json:"ports,omitempty"`
	// targets is the maximum number of targets.
	// +optional
	// +kubebuilder:validation:Minimum=0
	// +kubebuilder:default=10000
	Targets *int32 `json:"targets,omitempty"`
	// routes is the maximum number of Routes, and of RouteCertificates. Each Ingress needs one Route.
	// +optional
	// +kubebuilder:validation:Minimum=0
	// +kubebuilder:default=2000
	Routes *int32 `json:"routes,omitempty"`
	// routeMemoryMiB is the memory, in MiB, that the Tenant's Routes can occupy in the HTTP data plane of
	// each proxy. A Route that does not fit is rejected. Defaults to 200.
	// +optional
	// +kubebuilder:validation:Minimum=1
	RouteMemoryMiB *int32 `json:"routeMemoryMiB,omitempty"`
	// connections is the maximum number of open connections and UDP flows on each proxy. Whether or
	// not it is set, a Tenant can use at most 80% of the capacity that others leave free on a proxy.
	// For direct forwarding, it limits the entries in the flow cache instead, and defaults to 65536
	// for each IP family.
	// +optional
	// +kubebuilder:validation:Minimum=1
	Connections *int32 `json:"connections,omitempty"`
	// newConnectionsPerSecond is the maximum rate of new TCP connections and UDP flows that each proxy
	// forwards directly. By default, there is no limit.
	// +optional
	// +kubebuilder:validation:Minimum=1
	NewConnectionsPerSecond *int32 `json:"newConnectionsPerSecond,omitempty"`
	// healthChecksPerSecond is the maximum rate of periodic health checks that each proxy sends to
	// the Tenant's targets. Above it, checks run less often. Defaults to 1000.
	// +optional
	// +kubebuilder:validation:Minimum=1
	HealthChecksPerSecond *int32 `json:"healthChecksPerSecond,omitempty"`
}

// TargetType selects where proxies send the traffic of a Service.
//
// +kubebuilder:validation:Enum=NodePort;Pod
type TargetType string

const (
	// TargetTypeNodePort sends traffic to the Service's node ports.
	TargetTypeNodePort TargetType = "NodePort"
	// TargetTypePod sends traffic to the Pod IPs in the Service's EndpointSlices.
	TargetTypePod TargetType = "Pod"
)

// NodePortBypassPolicy selects what happens to a restricted route whose backend has a node port.
//
// +kubebuilder:validation:Enum=Warn;Refuse
type NodePortBypassPolicy string

const (
	// NodePortBypassWarn serves the route with a warning.
	NodePortBypassWarn NodePortBypassPolicy = "Warn"
	// NodePortBypassRefuse sends that backend no traffic, and opens no node port for it.
	NodePortBypassRefuse NodePortBypassPolicy = "Refuse"
)

// TenantSpec defines the permissions, defaults and quotas of a tenant cluster.
type TenantSpec struct {
	// namespace is the Tenant's namespace in the hub. Defaults to the Tenant's name. It is immutable.
	// +optional
	// +kubebuilder:validation:MaxLength=63
	// +kubebuilder:validation:XValidation:rule="!format.dns1123Label().validate(self).hasValue()",message="namespace must be a DNS label: lowercase letters, digits and hyphens, such as prod-eu"
	Namespace string `json:"namespace,omitempty"`
	// domain is the DNS domain of the Tenant's hostnames. Defaults to a subdomain of the hub's
	// domain, named after the Tenant.
	// +optional
	// +kubebuilder:validation:MaxLength=253
	Domain string `json:"domain,omitempty"`
	// hostnames delegates hostnames outside its domain to the Tenant. A pattern such as *.example.com
	// covers all subdomains. A name that another Tenant already has stays with that Tenant.
	// +optional
	// +kubebuilder:validation:MaxItems=256
	// +kubebuilder:validation:items:MaxLength=253
	// +listType=set
	Hostnames []string `json:"hostnames,omitempty"`
	// mergeIngressNamespaces lets the Ingresses of all namespaces of the cluster use the same hosts, as
	// in ingress-nginx. Anyone who can create an Ingress can then take the requests for any host. By
	// default, a host belongs to the first namespace that uses it.
	// +optional
	MergeIngressNamespaces bool `json:"mergeIngressNamespaces,omitempty"`
	// hostnameExceptions lists the names and patterns, within the Tenant's domain and wildcards, that
	// can be delegated to other Tenants.
	// +optional
	// +kubebuilder:validation:MaxItems=256
	// +kubebuilder:validation:items:MaxLength=253
	// +listType=set
	HostnameExceptions []string `json:"hostnameExceptions,omitempty"`
	// defaultCertificateForAllHosts lets the Tenant's own address serve the hub's default certificate
	// for unlisted and undelegated hostnames, and to clients without SNI. The Tenant can then
	// impersonate every name in that certificate. By default, it gets it only for its own hostnames.
	// +optional
	DefaultCertificateForAllHosts bool `json:"defaultCertificateForAllHosts,omitempty"`
	// targetCIDRs restricts the Tenant's target addresses. Targets outside these ranges get no
	// traffic. A range does not include the narrower ranges in status.excludedTargetCIDRs.
	// +optional
	// +kubebuilder:validation:MaxItems=64
	// +kubebuilder:validation:items:MaxLength=49
	// +kubebuilder:validation:XValidation:rule="self.all(r, isCIDR(r))",message="targetCIDRs must be CIDRs, such as 10.1.0.0/16"
	// +listType=atomic
	TargetCIDRs []string `json:"targetCIDRs,omitempty"`
	// allowHubNodes lets the Tenant use the hub's Nodes within spec.targetCIDRs as targets, even if
	// another Tenant has their subnet, and the hub's Pods. Set it only on the Tenant of the hub's own cluster.
	// +optional
	AllowHubNodes bool `json:"allowHubNodes,omitempty"`
	// shareTargets lets the Tenant use the same target addresses as other Tenants that set this
	// field. By default, a proxy pool serves an address only for the Tenant that listed it first.
	// +optional
	ShareTargets bool `json:"shareTargets,omitempty"`
	// externalEndpointNamespaces lists the namespaces of the tenant cluster whose EndpointSlices can
	// have any address within targetCIDRs. "*" matches all. Elsewhere, an endpoint must be a Pod of
	// the Service's namespace. These namespaces can also name any host, even in the cluster's own networks.
	// +optional
	// +kubebuilder:validation:MaxItems=256
	// +kubebuilder:validation:items:MaxLength=63
	// +listType=set
	ExternalEndpointNamespaces []string `json:"externalEndpointNamespaces,omitempty"`
	// externalHostNamespaces lists the namespaces of the tenant cluster whose ExternalName Services,
	// authenticators and mirrors can name hosts outside the cluster, within targetCIDRs. "*" matches all.
	// +optional
	// +kubebuilder:validation:MaxItems=256
	// +kubebuilder:validation:items:MaxLength=63
	// +listType=set
	ExternalHostNamespaces []string `json:"externalHostNamespaces,omitempty"`
	// targetType is the default for Services without the fairlead.dev/target-type annotation. The
	// value Pod requires Pod IPs that are routable from the proxies and within targetCIDRs. Defaults
	// to NodePort.
	// +optional
	TargetType TargetType `json:"targetType,omitempty"`
	// nodePortBypass applies to Ingresses and Gateway API routes with authentication or source ranges, which
	// a backend's node port would bypass. With Refuse, such a backend gets no traffic, and the agent opens no
	// node port for it. Defaults to Warn.
	// +optional
	NodePortBypass NodePortBypassPolicy `json:"nodePortBypass,omitempty"`
	// tunnel makes proxies reach the cluster's Pods through a WireGuard tunnel that the cluster opens. The
	// cluster then needs neither a route from the proxies nor unique addresses, and targetType does not apply.
	// +optional
	Tunnel bool `json:"tunnel,omitempty"`
	// classes lists the LoadBalancerClasses that the Tenant can use. If it is empty, all are allowed,
	// except classes with spec.infrastructureTemplate.
	// +optional
	// +kubebuilder:validation:MaxItems=64
	// +kubebuilder:validation:items:MaxLength=253
	// +listType=set
	Classes []string `json:"classes,omitempty"`
	// defaultClass applies to LoadBalancers that specify no class. Defaults to the hub's default
	// class.
	// +optional
	// +kubebuilder:validation:MaxLength=253
	DefaultClass string `json:"defaultClass,omitempty"`
	// internalClass applies to Services, Ingresses and Gateways that request an internal address with
	// fairlead.dev/internal or a cloud's annotation. Without it, they are not served. Changing it does
	// not affect those that are served.
	// +optional
	// +kubebuilder:validation:MaxLength=253
	InternalClass string `json:"internalClass,omitempty"`
	// classReplacements moves the Services, Ingresses and Gateways of one class to another, including those
	// that are served. They get new addresses if the new class has other proxies. An object stays if it
	// requests a specific address or AddressPool, or if the Tenant cannot use the new class.
	// +optional
	// +kubebuilder:validation:MaxItems=16
	// +kubebuilder:validation:XValidation:rule="self.all(a, self.all(b, a.to != b.from))",message="a class cannot both replace another and be replaced"
	// +listType=map
	// +listMapKey=from
	ClassReplacements []ClassReplacement `json:"classReplacements,omitempty"`
	// +optional
	Exposure *Exposure `json:"exposure,omitempty"`
	// +optional
	// +kubebuilder:default={}
	Quota *TenantQuota `json:"quota,omitempty"`
	// maxDrainTimeout limits every drain timeout of the Tenant on proxies. 0s means no limit.
	// Defaults to 1h.
	// +optional
	// +kubebuilder:validation:XValidation:rule="duration(self) >= duration('0s') && duration(self) <= duration('720h')",message="maxDrainTimeout must be a duration between 0s and 720h, such as 1h"
	// +kubebuilder:validation:Type=string
	// +kubebuilder:validation:MaxLength=32
	MaxDrainTimeout *metav1.Duration `json:"maxDrainTimeout,omitempty"`
	// suspend stops serving the Tenant's traffic but keeps its objects and addresses. Proxies close
	// its open connections.
	// +optional
	Suspend bool `json:"suspend,omitempty"`
}

// TenantUsage counts the resources that a Tenant uses.
type TenantUsage struct {
	// loadBalancers is the number of LoadBalancers in use.
	// +optional
	LoadBalancers int32 `json:"loadBalancers"`
	// addresses is the number of addresses in use.
	// +optional
	Addresses int32 `json:"addresses"`
	// ports is the number of ports in use.
	// +optional
	Ports int32 `json:"ports"`
	// targets is the number of targets in use.
	// +optional
	Targets int32 `json:"targets"`
}

// NamespaceState records whether the manager has given a Tenant its namespace.
//
// +kubebuilder:validation:Enum=Unclaimed;Claimed
type NamespaceState string

const (
	NamespaceUnclaimed NamespaceState = "Unclaimed"
	NamespaceClaimed   NamespaceState = "Claimed"
)

// TenantStatus is the observed state of a tenant cluster.
type TenantStatus struct {
	// observedGeneration is the metadata.generation that the status describes, or -1 for a new object.
	// +optional
	// +kubebuilder:validation:Minimum=-1
	ObservedGeneration int64 `json:"observedGeneration,omitempty"`
	// namespaceState is Claimed once the manager has given the Tenant its namespace. While it is
	// Unclaimed, the Tenant has no effect and its agent has no permissions.
	// +optional
	NamespaceState NamespaceState `json:"namespaceState,omitempty"`
	// hostnames lists the names and patterns from spec.hostnames and spec.domain that the Tenant has
	// been given. No other Tenant can take them while they are in the spec.
	// +optional
	// +kubebuilder:validation:MaxItems=258
	// +kubebuilder:validation:items:MaxLength=255
	// +listType=atomic
	Hostnames []string `json:"hostnames,omitempty"`
	// clusterUID is the UID of the cluster's kube-system namespace, recorded when the agent first
	// connects.
	// +optional
	// +kubebuilder:validation:MaxLength=64
	ClusterUID string `json:"clusterUID,omitempty"`
	// agentVersion is the Fairlead version of the agent.
	// +optional
	// +kubebuilder:validation:MaxLength=63
	AgentVersion string `json:"agentVersion,omitempty"`
	// +optional
	Usage *TenantUsage `json:"usage,omitempty"`
	// inUse is true while the Tenant has LoadBalancers or Routes. The hub then refuses to delete it,
	// unless it is suspended.
	// +optional
	InUse bool `json:"inUse,omitempty"`
	// excludedTargetCIDRs lists the hub's Service networks, Nodes and Pod CIDRs, and the ranges of other Tenants,
	// that lie inside a broader entry of spec.targetCIDRs. To allow one, give it its own entry there.
	// +optional
	// +kubebuilder:validation:MaxItems=32768
	// +kubebuilder:validation:items:MaxLength=49
	// +listType=atomic
	ExcludedTargetCIDRs []string `json:"excludedTargetCIDRs,omitempty"`
	// allowedHubNodeAddresses lists the addresses of the hub's Nodes that are exempt from
	// excludedTargetCIDRs. It is empty unless spec.allowHubNodes is true.
	// +optional
	// +kubebuilder:validation:MaxItems=16384
	// +kubebuilder:validation:items:MaxLength=45
	// +listType=atomic
	AllowedHubNodeAddresses []string `json:"allowedHubNodeAddresses,omitempty"`
	// hubControlPlaneAddresses lists the addresses of the hub's API servers that lie inside
	// spec.targetCIDRs. Proxies allow only the same ports on them as on their own host.
	// +optional
	// +kubebuilder:validation:MaxItems=1024
	// +kubebuilder:validation:items:MaxLength=45
	// +listType=atomic
	HubControlPlaneAddresses []string `json:"hubControlPlaneAddresses,omitempty"`
	// tunnel is set while spec.tunnel is true, and afterwards until its connections have drained.
	// +optional
	Tunnel *TenantTunnel `json:"tunnel,omitempty"`
	// tunnelConnectedClasses lists the classes in use whose live proxies all reach a connector.
	// +optional
	// +kubebuilder:validation:MaxItems=64
	// +kubebuilder:validation:items:MaxLength=253
	// +listType=atomic
	TunnelConnectedClasses []string `json:"tunnelConnectedClasses,omitempty"`
	// hubEpoch is a counter that increases when proxies detect that the hub was restored or replaced.
	// +optional
	// +kubebuilder:validation:Minimum=0
	HubEpoch int64 `json:"hubEpoch,omitempty"`
	// agentEpoch equals hubEpoch once the agent has synced all of its objects again after a hub
	// restore or replacement.
	// +optional
	// +kubebuilder:validation:Minimum=0
	AgentEpoch int64 `json:"agentEpoch,omitempty"`
	// conditions describe the current state of the object.
	// +optional
	// +kubebuilder:validation:MaxItems=32
	// +listType=map
	// +listMapKey=type
	Conditions []metav1.Condition `json:"conditions,omitempty"`
}

// Tenant represents a cluster whose Services this hub serves.
//
// +kubebuilder:object:root=true
// +kubebuilder:subresource:status
// +kubebuilder:storageversion
// +kubebuilder:resource:path=tenants,scope=Cluster,categories=fairlead
// +kubebuilder:printcolumn:name="Ready",type=string,JSONPath=`.status.conditions[?(@.type=="Ready")].status`
// +kubebuilder:printcolumn:name="Agent",type=string,JSONPath=`.status.conditions[?(@.type=="AgentConnected")].status`
// +kubebuilder:printcolumn:name="Version",type=string,JSONPath=`.status.agentVersion`
// +kubebuilder:printcolumn:name="LoadBalancers",type=integer,JSONPath=`.status.usage.loadBalancers`
// +kubebuilder:printcolumn:name="Addresses",type=integer,JSONPath=`.status.usage.addresses`
// +kubebuilder:printcolumn:name="Reason",type=string,JSONPath=`.status.conditions[?(@.type=="Ready")].reason`,priority=1
// +kubebuilder:printcolumn:name="Age",type=date,JSONPath=`.metadata.creationTimestamp`
// +kubebuilder:validation:XValidation:rule="self.metadata.name.size() <= 63",message="metadata.name must be at most 63 characters because it is used as a label value"
// +kubebuilder:validation:XValidation:rule="(has(self.spec) && has(self.spec.__namespace__)) || !self.metadata.name.contains('.')",message="metadata.name must not contain dots unless spec.namespace is set"
// +kubebuilder:validation:XValidation:rule="(has(self.spec) && has(self.spec.__namespace__) ? self.spec.__namespace__ : self.metadata.name) == (has(oldSelf.spec) && has(oldSelf.spec.__namespace__) ? oldSelf.spec.__namespace__ : oldSelf.metadata.name)",message="spec.namespace is immutable: create another Tenant"
type Tenant struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitempty"`

	// +kubebuilder:default={}
	Spec TenantSpec `json:"spec,omitempty"`
	// +kubebuilder:default={namespaceState: "Unclaimed", observedGeneration:-1}
	Status TenantStatus `json:"status,omitempty"`
}

// TenantList is a list of Tenants.
//
// +kubebuilder:object:root=true
type TenantList struct {
	metav1.TypeMeta `json:",inline"`
	metav1.ListMeta `json:"metadata,omitempty"`
	Items           []Tenant `json:"items"`
}

// NamespaceName returns the Tenant's namespace in the hub.
func (t *Tenant) NamespaceName() string {
	if t.Spec.Namespace != "" {
		return t.Spec.Namespace
	}
	return t.Name
}

// AllowsClass reports whether spec.classes allows the named class. A nil Tenant allows all classes.
func (t *Tenant) AllowsClass(name string) bool {
	return t == nil || len(t.Spec.Classes) == 0 || slices.Contains(t.Spec.Classes, name)
}

// AllowsExternalEndpoints reports whether the EndpointSlices in a namespace of the tenant cluster can
// list addresses other than that namespace's Pods. A nil Tenant allows none.
func (t *Tenant) AllowsExternalEndpoints(namespace string) bool {
	return t != nil && listsNamespace(t.Spec.ExternalEndpointNamespaces, namespace)
}

// AllowsExternalHosts reports whether spec.externalHostNamespaces covers a namespace of the tenant cluster.
// A nil Tenant allows none.
func (t *Tenant) AllowsExternalHosts(namespace string) bool {
	return t != nil && listsNamespace(t.Spec.ExternalHostNamespaces, namespace)
}

func listsNamespace(allowed []string, namespace string) bool {
	return slices.Contains(allowed, "*") || slices.Contains(allowed, namespace)
}

// InEffect reports whether the Tenant's spec applies to its namespace. The API server marks every
// new Tenant as Unclaimed. If the state is erased later, the Tenant's restrictions apply.
func (t *Tenant) InEffect() bool { return t.Status.NamespaceState != NamespaceUnclaimed }

// BoundClusterUID returns the UID of the cluster that the Tenant is bound to, or "" if it is
// unbound. AnnotationClusterUID takes precedence over status.clusterUID.
func (t *Tenant) BoundClusterUID() string {
	if uid := t.Annotations[AnnotationClusterUID]; uid != "" {
		return uid
	}
	return t.Status.ClusterUID
}
