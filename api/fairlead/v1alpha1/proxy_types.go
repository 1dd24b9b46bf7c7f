package v1alpha1

import (
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// Fence declares that a proxy is down or must stop serving.
type Fence struct {
	// by identifies the user or component that marked the proxy as out of service.
	// +kubebuilder:validation:MaxLength=253
	By string `json:"by"`
	// reason explains why the proxy was marked as out of service.
	// +kubebuilder:validation:MaxLength=1024
	Reason string `json:"reason"`
}

// ProxySpec defines a proxy's pool and location.
type ProxySpec struct {
	// pool names a group of proxies that serve the same addresses. It is immutable, so a proxy cannot
	// use its credentials to join another pool.
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=63
	// +kubebuilder:validation:XValidation:rule="self == oldSelf",message="pool is immutable: delete the Proxy, then start it with the other pool"
	Pool string `json:"pool"`
	// zone is the topology zone, used for PreferSameZone traffic distribution.
	// +optional
	// +kubebuilder:validation:MaxLength=63
	Zone string `json:"zone,omitempty"`
	// addresses lists the IP addresses of the proxy host.
	// +optional
	// +kubebuilder:validation:MaxItems=16
	// +kubebuilder:validation:items:MaxLength=45
	// +listType=atomic
	Addresses []string `json:"addresses,omitempty"`
	// machineRef is the Machine that the proxy runs on. When the Machine is gone, the manager marks
	// the proxy as down by setting spec.fenced.
	// +optional
	MachineRef *MachineReference `json:"machineRef,omitempty"`
	// draining moves the proxy's addresses to the other proxies of its pool, for host maintenance.
	// Open connections continue.
	// +optional
	Draining bool `json:"draining,omitempty"`
	// fenced declares that the proxy is down or must stop serving. It is set by an operator, or by
	// the manager when the proxy's Machine no longer exists.
	// +optional
	Fenced *Fence `json:"fenced,omitempty"`
}

// MachineReference names a Cluster API Machine.
type MachineReference struct {
	// namespace is the namespace of the Machine.
	// +kubebuilder:validation:MaxLength=63
	Namespace string `json:"namespace"`
	// name is the name of the Machine.
	// +kubebuilder:validation:MaxLength=253
	Name string `json:"name"`
}

// ProxyPhase is the lifecycle phase of a proxy.
//
// +kubebuilder:validation:Enum=Starting;Serving;Decommissioned
type ProxyPhase string

const (
	// ProxyStarting means that the proxy has registered but has not applied a configuration yet.
	ProxyStarting ProxyPhase = "Starting"
	// ProxyServing means that the proxy has applied its first full configuration.
	ProxyServing ProxyPhase = "Serving"
	// ProxyDecommissioned means that the proxy has cleared its data plane and left the pool.
	ProxyDecommissioned ProxyPhase = "Decommissioned"
)

// ProxyFitness says whether a proxy as a whole can serve traffic.
//
// +kubebuilder:validation:Enum=Fit;Failing;Stopping
type ProxyFitness string

const (
	// ProxyFit means that the layer 4 data plane has the proxy's configuration.
	ProxyFit ProxyFitness = "Fit"
	// ProxyFailing means that the proxy cannot apply or restore its rules. It gets traffic only if no
	// other proxy is fit.
	ProxyFailing ProxyFitness = "Failing"
	// ProxyStopping means that the proxy accepts no connections, because it is fenced or being decommissioned.
	ProxyStopping ProxyFitness = "Stopping"
)

// MaxImpairedAddresses is the maximum length of a Proxy's status.impairedAddresses.
const MaxImpairedAddresses = 512

// MaxDrainingAddresses is the maximum length of a Proxy's status.drainingAddresses.
const MaxDrainingAddresses = 1000

// ImpairedAddress is an address that a proxy does not fully serve, or has not shown that it serves.
type ImpairedAddress struct {
	// address is the internal address of an external load balancer.
	// +kubebuilder:validation:MaxLength=45
	Address string `json:"address"`
	// faults counts the ports and backends of the address that do not work on this proxy.
	// +kubebuilder:validation:Minimum=0
	Faults int32 `json:"faults"`
	// unchecked counts the other backends whose first health checks or test connections have not finished.
	// +optional
	// +kubebuilder:validation:Minimum=0
	Unchecked int32 `json:"unchecked,omitempty"`
	// unusable is true if no backend of the address works on this proxy.
	// +optional
	Unusable bool `json:"unusable,omitempty"`
	// margin is how many fewer faults another proxy must have to replace this one. It is 2 if tenants
	// share the address, and 1 otherwise.
	// +kubebuilder:validation:Minimum=1
	// +kubebuilder:validation:Maximum=255
	Margin int32 `json:"margin"`
	// ofHost is true if a fault is certainly on the proxy's host, such as a stopped Envoy.
	// +optional
	OfHost bool `json:"ofHost,omitempty"`
	// cause describes one of the faults. Only the first ten addresses have it.
	// +optional
	// +kubebuilder:validation:MaxLength=1024
	Cause string `json:"cause,omitempty"`
}

// ResourceVersions maps plural resource names, such as "loadbalancers", to resource versions.
type ResourceVersions map[string]string

// ProxyStatus reports a proxy's state and the changes that it has applied.
type ProxyStatus struct {
	// observedGeneration is the metadata.generation that the status describes, or -1 for a new object.
	// +optional
	// +kubebuilder:validation:Minimum=-1
	ObservedGeneration int64 `json:"observedGeneration,omitempty"`
	// instanceID is a random value that changes each time the proxy starts.
	// +optional
	// +kubebuilder:validation:MaxLength=64
	InstanceID string `json:"instanceID,omitempty"`
	// sequence increases with every status update.
	// +optional
	Sequence int64 `json:"sequence,omitempty"`
	// hubUID is the UID of the hub's kube-system namespace.
	// +optional
	// +kubebuilder:validation:MaxLength=64
	HubUID string `json:"hubUID,omitempty"`
	// epoch is a counter that increases each time the hub is restored or replaced. This is the latest
	// value that the proxy has accepted.
	// +optional
	// +kubebuilder:validation:Minimum=0
	Epoch int64 `json:"epoch,omitempty"`
	// resyncedEpoch is the value of epoch when this proxy last recovered from a hub restore or
	// replacement. It is 0 if the proxy has never been through one.
	// +optional
	// +kubebuilder:validation:Minimum=0
	ResyncedEpoch int64 `json:"resyncedEpoch,omitempty"`
	// version is the Fairlead version of the proxy.
	// +optional
	// +kubebuilder:validation:MaxLength=63
	Version string `json:"version,omitempty"`
	// dataplane is the proxy's data plane, such as builtin or nftables.
	// +optional
	// +kubebuilder:validation:MaxLength=63
	Dataplane string `json:"dataplane,omitempty"`
	// missingKernelFeatures lists the features that the proxy uses and its host's kernel lacks. The proxy
	// tests them when it starts.
	// +optional
	// +kubebuilder:validation:MaxItems=32
	// +listType=atomic
	MissingKernelFeatures []KernelFeature `json:"missingKernelFeatures,omitempty"`
	// +optional
	Phase ProxyPhase `json:"phase,omitempty"`
	// fitness says whether the proxy as a whole can serve traffic. It is unset while the proxy starts.
	// +optional
	Fitness ProxyFitness `json:"fitness,omitempty"`
	// impairedAddresses lists the addresses behind external load balancers that the proxy does not fully
	// serve, or has not checked yet. For announced addresses, see announcement.yieldedAddresses.
	// +optional
	// +kubebuilder:validation:MaxItems=512
	// +listType=atomic
	ImpairedAddresses []ImpairedAddress `json:"impairedAddresses,omitempty"`
	// drainingAddresses names the Address objects that are being released, and that still have ports or
	// connections on this proxy. The manager reads it if the namespace for a ProxyReport is gone.
	// +optional
	// +kubebuilder:validation:MaxItems=1000
	// +kubebuilder:validation:items:MaxLength=253
	// +listType=atomic
	DrainingAddresses []string `json:"drainingAddresses,omitempty"`
	// appliedResourceVersions maps each resource that the proxy watches to a resource version.
	// Every change up to that version is applied, except those listed in the proxy's ProxyReports.
	// +optional
	// +kubebuilder:validation:MaxProperties=32
	AppliedResourceVersions ResourceVersions `json:"appliedResourceVersions,omitempty"`
	// reportResourceVersion is the resource version of the last ProxyReport that this proxy process
	// wrote. Readers use it to tell whether their cached reports are up to date.
	// +optional
	// +kubebuilder:validation:MaxLength=64
	ReportResourceVersion string `json:"reportResourceVersion,omitempty"`
	// unconfirmedNamespaces lists the namespaces in which the proxy failed to write its ProxyReport.
	// Because the proxy cannot report errors there, the manager does not treat changes in these
	// namespaces as applied.
	// +optional
	// +kubebuilder:validation:MaxItems=1000
	// +kubebuilder:validation:items:MaxLength=63
	// +listType=set
	UnconfirmedNamespaces []string `json:"unconfirmedNamespaces,omitempty"`
	// frontends is the number of frontends (address, protocol and port) that the proxy serves.
	// +optional
	Frontends int32 `json:"frontends"`
	// +optional
	Announcement *ProxyAnnouncement `json:"announcement,omitempty"`
	// dhcpLeases lists the leases that the proxy renews for AddressPools with spec.dhcp.
	// +optional
	// +kubebuilder:validation:MaxItems=1024
	// +listType=atomic
	DHCPLeases []DHCPLease `json:"dhcpLeases,omitempty"`
	// tunnel is set while a class of the proxy's pool has status.tunnel.
	// +optional
	Tunnel *ProxyTunnel `json:"tunnel,omitempty"`
	// conditions describe the current state of the object.
	// +optional
	// +kubebuilder:validation:MaxItems=32
	// +listType=map
	// +listMapKey=type
	Conditions []metav1.Condition `json:"conditions,omitempty"`
}

// KernelCanRelay reports whether the proxy's kernel can keep connections open when an address moves.
func (s *ProxyStatus) KernelCanRelay() bool {
	return !slices.ContainsFunc(s.MissingKernelFeatures, func(f KernelFeature) bool { return f.Name == "Relay" })
}

// KernelFeature is a part of Linux that a proxy uses.
type KernelFeature struct {
	// name identifies the feature, such as Relay or SYNProxy.
	// +kubebuilder:validation:MaxLength=63
	Name string `json:"name"`
	// needs names the kernel modules or build options that provide the feature.
	// +kubebuilder:validation:MaxLength=253
	Needs string `json:"needs"`
	// effect describes what happens without the feature.
	// +kubebuilder:validation:MaxLength=253
	Effect string `json:"effect"`
	// required is true if the proxy cannot serve ordinary Services or Ingresses without the feature.
	// +optional
	Required bool `json:"required,omitempty"`
}

// Proxy represents a proxy process. The proxy updates this object and renews a Lease of the same
// name.
//
// +kubebuilder:object:root=true
// +kubebuilder:subresource:status
// +kubebuilder:storageversion
// +kubebuilder:resource:path=proxies,scope=Cluster,shortName=px,categories=fairlead
// +kubebuilder:selectablefield:JSONPath=`.spec.pool`
// +kubebuilder:printcolumn:name="Pool",type=string,JSONPath=`.spec.pool`
// +kubebuilder:printcolumn:name="Status",type=string,JSONPath=`.status.conditions[?(@.type=="Ready")].reason`
// +kubebuilder:printcolumn:name="Dataplane",type=string,JSONPath=`.status.dataplane`
// +kubebuilder:printcolumn:name="Frontends",type=integer,JSONPath=`.status.frontends`
// +kubebuilder:printcolumn:name="Announced",type=integer,JSONPath=`.status.announcement.addresses`
// +kubebuilder:printcolumn:name="BGP",type=string,JSONPath=`.status.announcement.bgpSummary`
// +kubebuilder:printcolumn:name="Announcement",type=string,JSONPath=`.status.conditions[?(@.type=="Announcing")].reason`
// +kubebuilder:printcolumn:name="Fenced-By",type=string,JSONPath=`.spec.fenced.by`,priority=1
// +kubebuilder:printcolumn:name="Version",type=string,JSONPath=`.status.version`,priority=1
// +kubebuilder:printcolumn:name="Age",type=date,JSONPath=`.metadata.creationTimestamp`
// +kubebuilder:validation:XValidation:rule="self.metadata.name.size() <= 63",message="metadata.name must be at most 63 characters"
// +kubebuilder:validation:XValidation:rule="!has(oldSelf.spec.fenced) || has(self.spec.fenced) || !has(self.status) || !has(self.status.instanceID) || has(self.status.phase) && self.status.phase == 'Decommissioned' || has(self.status.conditions) && self.status.conditions.exists(c, c.type == 'Ready' && c.reason == 'Fenced')",message="cannot remove spec.fenced: the proxy has not acknowledged the fence (Ready=False, Fenced) and could resume serving a stale configuration; start the proxy first, or delete this Proxy"
type Proxy struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitempty"`

	// +required
	Spec ProxySpec `json:"spec"`
	// +optional
	// +kubebuilder:default={observedGeneration:-1}
	Status ProxyStatus `json:"status,omitempty"`
}

// ProxyList is a list of Proxies.
//
// +kubebuilder:object:root=true
type ProxyList struct {
	metav1.TypeMeta `json:",inline"`
	metav1.ListMeta `json:"metadata,omitempty"`
	Items           []Proxy `json:"items"`
}

// Problem describes why a configuration is not served and how to fix it.
type Problem struct {
	// field is the field that causes the problem.
	// +optional
	// +kubebuilder:validation:MaxLength=253
	Field string `json:"field,omitempty"`
	// reason is a CamelCase reason, as in the LoadBalancer's conditions.
	// +kubebuilder:validation:MaxLength=63
	Reason string `json:"reason"`
	// message gives details in human-readable form.
	// +optional
	// +kubebuilder:validation:MaxLength=1024
	Message string `json:"message,omitempty"`
}

// FrontendProblem identifies a LoadBalancer port that a proxy rejected or cannot serve as
// specified.
type FrontendProblem struct {
	// loadBalancer is the name of the LoadBalancer. It is empty if the problem concerns a Route.
	// +optional
	// +kubebuilder:validation:MaxLength=63
	LoadBalancer string `json:"loadBalancer,omitempty"`
	// route is the name of the Route.
	// +optional
	// +kubebuilder:validation:MaxLength=63
	Route string `json:"route,omitempty"`
	// port is the affected port, or 0 for the whole LoadBalancer.
	// +optional
	Port int32 `json:"port,omitempty"`
	// +optional
	Protocol clusterv1.Protocol `json:"protocol,omitempty"`
	Problem  Problem            `json:"problem"`
}

// Subject returns the name of the LoadBalancer, or RouteSubject of the Route.
func (p FrontendProblem) Subject() string {
	if p.Route != "" {
		return RouteSubject(p.Route)
	}
	return p.LoadBalancer
}

// RouteSubject returns a name for a Route that no LoadBalancer can have.
func RouteSubject(name string) string { return "Route/" + name }

// ReportedState is the state of a target or address in a ProxyReport. Healthy, serving targets are
// not reported.
//
// +kubebuilder:validation:Enum=Unchecked;Unhealthy;Draining;Gone
type ReportedState string

const (
	// ReportedUnchecked means that the target has no health check result yet. It receives traffic.
	ReportedUnchecked ReportedState = "Unchecked"
	// ReportedUnhealthy means that the target fails its health check.
	ReportedUnhealthy ReportedState = "Unhealthy"
	// ReportedDraining means that the target gets no new connections but still has open ones.
	ReportedDraining ReportedState = "Draining"
	// ReportedGone means that the target gets no new connections and has no open ones.
	ReportedGone ReportedState = "Gone"
)

// ReportedTarget is a target that is unchecked, unhealthy, draining or drained.
type ReportedTarget struct {
	// targetGroup is the name of the TargetGroup.
	// +kubebuilder:validation:MaxLength=253
	TargetGroup string `json:"targetGroup"`
	// groupUID is the UID of the TargetGroup.
	// +kubebuilder:validation:MaxLength=64
	GroupUID string `json:"groupUID"`
	// target is the name of the target.
	// +kubebuilder:validation:MaxLength=253
	Target string `json:"target"`
	// targetUID is the UID of the target.
	// +kubebuilder:validation:MaxLength=64
	TargetUID string `json:"targetUID"`
	// address is the address of the target.
	// +kubebuilder:validation:MaxLength=253
	Address string `json:"address"`
	// check identifies the health check that produced the state, such as HTTP:10256/healthz.
	// +optional
	// +kubebuilder:validation:MaxLength=1100
	Check string        `json:"check,omitempty"`
	State ReportedState `json:"state"`
	// message gives details in human-readable form.
	// +optional
	// +kubebuilder:validation:MaxLength=1024
	Message string `json:"message,omitempty"`
	// openConnections is the number of connections that are still open on this proxy.
	// +optional
	OpenConnections int64 `json:"openConnections,omitempty"`
}

// ReportedAddress is a proxy's progress in draining an address that is being returned to its pool.
type ReportedAddress struct {
	// name is the name of the Address.
	// +kubebuilder:validation:MaxLength=253
	Name string `json:"name"`
	// uid is the UID of the Address, so that this entry does not apply to a later allocation of the
	// same address.
	// +kubebuilder:validation:MaxLength=64
	UID string `json:"uid"`
	// state is Draining or Gone.
	State ReportedState `json:"state"`
	// openConnections is the number of connections that are still open on this proxy.
	// +optional
	OpenConnections int64 `json:"openConnections,omitempty"`
}

// AddressClaim is an address that a proxy still serves for a LoadBalancer although the restored or
// replaced hub has no matching allocation.
type AddressClaim struct {
	// address is the name of the Address object, which may not exist.
	// +kubebuilder:validation:MaxLength=253
	Address string `json:"address"`
	// loadBalancer is the name of the LoadBalancer.
	// +kubebuilder:validation:MaxLength=63
	LoadBalancer string `json:"loadBalancer"`
	// ports lists the served ports, such as TCP/80.
	// +optional
	// +kubebuilder:validation:MaxItems=1000
	// +kubebuilder:validation:items:Pattern=`^(TCP|UDP|SCTP)/[0-9]{1,5}$`
	// +kubebuilder:validation:items:MaxLength=10
	// +listType=atomic
	Ports []string `json:"ports,omitempty"`
}

// OrphanedAddressClaim is an address that a proxy still serves for a LoadBalancer whose namespace
// is missing from the restored or replaced hub.
type OrphanedAddressClaim struct {
	// namespace is the missing namespace.
	// +kubebuilder:validation:MaxLength=63
	Namespace    string `json:"namespace"`
	AddressClaim `json:",inline"`
}

// ProxyReport lists one proxy's problems and drains in one namespace, such as rejected ports and
// unhealthy targets. It is named after the Proxy and exists only while there is something to
// report.
//
// +kubebuilder:object:root=true
// +kubebuilder:storageversion
// +kubebuilder:resource:path=proxyreports,shortName=pxr,categories=fairlead
// +kubebuilder:printcolumn:name="Rejected",type=string,JSONPath=`.rejected[*].problem.reason`
// +kubebuilder:printcolumn:name="Targets",type=string,JSONPath=`.targets[*].state`
// +kubebuilder:printcolumn:name="Age",type=date,JSONPath=`.metadata.creationTimestamp`
type ProxyReport struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitempty"`

	// instanceID identifies the proxy process that wrote the report. Reports from earlier instances
	// are ignored.
	// +kubebuilder:validation:MaxLength=64
	InstanceID string `json:"instanceID"`
	// rejected lists the LoadBalancers and ports that the proxy does not serve.
	// +optional
	// +kubebuilder:validation:MaxItems=500
	// +listType=atomic
	Rejected []FrontendProblem `json:"rejected,omitempty"`
	// degraded lists LoadBalancers that the proxy serves with a problem: it ignores an unsupported
	// field, or traffic does not reach the targets. Entries beyond the limit are omitted.
	// +optional
	// +kubebuilder:validation:MaxItems=500
	// +listType=atomic
	Degraded []FrontendProblem `json:"degraded,omitempty"`
	// targets lists the targets that are unchecked, unhealthy, draining or drained.
	// +optional
	// +kubebuilder:validation:MaxItems=500
	// +listType=atomic
	Targets []ReportedTarget `json:"targets,omitempty"`
	// addresses lists the addresses that are being released.
	// +optional
	// +kubebuilder:validation:MaxItems=500
	// +listType=atomic
	Addresses []ReportedAddress `json:"addresses,omitempty"`
	// addressClaims lists addresses that the proxy still serves but that a restored or replaced hub
	// has no record of, so that the manager can record them again.
	// +optional
	// +kubebuilder:validation:MaxItems=500
	// +listType=atomic
	AddressClaims []AddressClaim `json:"addressClaims,omitempty"`
	// orphanedAddressClaims lists the addresses that the proxy still serves, after a hub restore or
	// replacement, for LoadBalancers whose namespace is missing from the hub. It is set only in the
	// fairlead-system namespace.
	// +optional
	// +kubebuilder:validation:MaxItems=500
	// +listType=atomic
	OrphanedAddressClaims []OrphanedAddressClaim `json:"orphanedAddressClaims,omitempty"`
	// unreachableConnectors lists the ordinals of the Tenant's connectors that do not answer this proxy,
	// have not answered yet, or are cut off from Pods that the other connector reaches.
	// +optional
	// +kubebuilder:validation:MaxItems=2
	// +listType=atomic
	UnreachableConnectors []int32 `json:"unreachableConnectors,omitempty"`
	// truncated is true if entries were omitted from this report because of size limits. An omitted
	// entry could describe a failure, so the manager does not treat changes in this namespace as
	// applied.
	// +optional
	Truncated bool `json:"truncated,omitempty"`
}

// ProxyReportList is a list of ProxyReports.
//
// +kubebuilder:object:root=true
type ProxyReportList struct {
	metav1.TypeMeta `json:",inline"`
	metav1.ListMeta `json:"metadata,omitempty"`
	Items           []ProxyReport `json:"items"`
}
