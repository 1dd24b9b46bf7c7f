package v1alpha1

import (
	"cmp"
	"net/netip"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// TargetState is the desired state of a target.
//
// +kubebuilder:validation:Enum=Serving;Draining
type TargetState string

const (
	// TargetServing means that the target gets new connections while it is healthy.
	TargetServing TargetState = "Serving"
	// TargetDraining means that the target gets no new connections. Existing ones stay open for up to
	// drainTimeout.
	TargetDraining TargetState = "Draining"
)

// Target is a host that can receive traffic. Each LoadBalancer specifies the ports.
type Target struct {
	// name identifies the target within the TargetGroup.
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=253
	Name string `json:"name"`
	// uid is the UID of the object that the target represents. It distinguishes a recreated object
	// with the same name.
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=64
	UID string `json:"uid"`
	// addresses lists IP addresses or DNS names. Proxies use the first IP address of each family. If
	// there is none, they resolve the first name and use all of its addresses.
	// +optional
	// +kubebuilder:validation:MaxItems=8
	// +kubebuilder:validation:items:MaxLength=253
	// +listType=atomic
	Addresses []string `json:"addresses,omitempty"`
	// tunneledAddress is set if addresses holds aliases. It is the target's IP address in its own cluster,
	// which status and logs show. Proxies never connect to it.
	// +optional
	// +kubebuilder:validation:MaxLength=45
	// +kubebuilder:validation:Pattern=`^[0-9a-f.:]+$`
	TunneledAddress string `json:"tunneledAddress,omitempty"`
	// virtualIPs lists load balancer addresses that this host can claim itself, for example with kube-vip or
	// keepalived. Proxies do not start to announce such an address by ARP or NDP, even while no host answers
	// for it. The field does not affect an address that they already announce.
	// +optional
	// +kubebuilder:validation:MaxItems=2
	// +kubebuilder:validation:items:MaxLength=45
	// +listType=atomic
	VirtualIPs []string `json:"virtualIPs,omitempty"`
	// zone is the topology zone, used for PreferSameZone traffic distribution.
	// +optional
	// +kubebuilder:validation:MaxLength=63
	Zone string `json:"zone,omitempty"`
	// weight is the target's relative share of new connections. Defaults to 1.
	// +optional
	// +kubebuilder:validation:Minimum=0
	// +kubebuilder:validation:Maximum=256
	Weight *int32 `json:"weight,omitempty"`
	// ready is the readiness reported by the target's cluster. It is used only if the load balancer
	// runs no health checks of its own, or cannot rely on those of an API server. Defaults to true.
	// +optional
	Ready *bool `json:"ready,omitempty"`
	// state is the desired state of the target. Defaults to Serving.
	// +optional
	State TargetState `json:"state,omitempty"`
	// drainTimeout is how long each proxy keeps connections open once the target is draining. 0s
	// means no limit. Defaults to the LoadBalancer's drainTimeout, then the class's.
	// +optional
	// +kubebuilder:validation:XValidation:rule="duration(self) >= duration('0s') && duration(self) <= duration('720h')",message="drainTimeout must be a duration between 0s and 720h, such as 5m"
	// +kubebuilder:validation:Type=string
	// +kubebuilder:validation:MaxLength=32
	DrainTimeout *metav1.Duration `json:"drainTimeout,omitempty"`
}

// TargetGroupSpec is a set of targets.
type TargetGroupSpec struct {
	// healthCheck is the default for LoadBalancers that do not define a health check.
	// +optional
	HealthCheck *clusterv1.HealthCheck `json:"healthCheck,omitempty"`
	// targets lists the hosts in the group.
	// +optional
	// +kubebuilder:validation:MaxItems=100
	// +listType=map
	// +listMapKey=name
	Targets []Target `json:"targets,omitempty"`
}

// TargetStatus describes a target that is waiting, being added, unhealthy, draining or drained.
type TargetStatus struct {
	// name is the name of the target.
	// +kubebuilder:validation:MaxLength=253
	Name string `json:"name"`
	// uid is the UID of the target.
	// +kubebuilder:validation:MaxLength=64
	UID string `json:"uid"`
	// state is one of waiting, adding, unhealthy, draining or drained.
	// +kubebuilder:validation:MaxLength=63
	State string `json:"state"`
	// message gives details in human-readable form.
	// +optional
	// +kubebuilder:validation:MaxLength=1024
	Message string `json:"message,omitempty"`
	// openConnections is the number of connections to a draining target across all proxies.
	// +optional
	OpenConnections int64 `json:"openConnections,omitempty"`
	// since is when the target entered its current state.
	// +optional
	Since *metav1.Time `json:"since,omitempty"`
}

// TargetGroupStatus reports the state of the targets across all LoadBalancers that select the
// group.
type TargetGroupStatus struct {
	// observedGeneration is the metadata.generation that the status describes, or -1 for a new object.
	// +optional
	// +kubebuilder:validation:Minimum=-1
	ObservedGeneration int64 `json:"observedGeneration,omitempty"`
	// tenant is the Tenant that last owned the group's namespace. If it is set and the namespace has
	// no Tenant, the targets are rejected.
	// +optional
	// +kubebuilder:validation:MaxLength=63
	Tenant string `json:"tenant,omitempty"`
	// firstSeen maps the IP addresses of a Tenant's targets to the Unix time, in milliseconds, at
	// which the manager first saw them. If two Tenants list an address, the earlier one keeps it.
	// +optional
	// +kubebuilder:validation:MaxProperties=200
	FirstSeen map[string]int64 `json:"firstSeen,omitempty"`
	// targets lists only the targets that are waiting, being added, unhealthy, draining or drained.
	// +optional
	// +kubebuilder:validation:MaxItems=100
	// +listType=map
	// +listMapKey=name
	Targets []TargetStatus `json:"targets,omitempty"`
	// targetSummary is the number of active and total targets, such as 2/3.
	// +optional
	// +kubebuilder:validation:MaxLength=32
	TargetSummary string `json:"targetSummary,omitempty"`
	// targetCount is the number of targets in the spec when the manager last updated this status.
	// +optional
	TargetCount int32 `json:"targetCount,omitempty"`
	// withinQuota lists the targets that fit within the Tenant's quota.targets, each in the form
	// "UID/addresses". They keep receiving traffic when new targets exceed the quota. It is set only
	// in Tenant namespaces.
	// +optional
	// +kubebuilder:validation:MaxItems=100
	// +kubebuilder:validation:items:MaxLength=400
	// +listType=set
	WithinQuota []string `json:"withinQuota,omitempty"`
	// overQuota is the number of targets excluded because they exceed the Tenant's quota.
	// +optional
	OverQuota int32 `json:"overQuota,omitempty"`
	// conditions describe the current state of the object.
	// +optional
	// +kubebuilder:validation:MaxItems=32
	// +listType=map
	// +listMapKey=type
	Conditions []metav1.Condition `json:"conditions,omitempty"`
}

// TargetGroup is a set of hosts that LoadBalancers can send traffic to.
//
// +kubebuilder:object:root=true
// +kubebuilder:subresource:status
// +kubebuilder:storageversion
// +kubebuilder:resource:path=targetgroups,shortName=tg,categories=fairlead
// +kubebuilder:printcolumn:name="Targets",type=string,JSONPath=`.status.targetSummary`
// +kubebuilder:printcolumn:name="Healthy",type=string,JSONPath=`.status.conditions[?(@.type=="Healthy")].status`
// +kubebuilder:printcolumn:name="Reason",type=string,JSONPath=`.status.conditions[?(@.type=="Healthy")].reason`
// +kubebuilder:printcolumn:name="Age",type=date,JSONPath=`.metadata.creationTimestamp`
type TargetGroup struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitempty"`

	Spec TargetGroupSpec `json:"spec,omitempty"`
	// +kubebuilder:default={observedGeneration:-1}
	Status TargetGroupStatus `json:"status,omitempty"`
}

// TargetGroupList is a list of TargetGroups.
//
// +kubebuilder:object:root=true
type TargetGroupList struct {
	metav1.TypeMeta `json:",inline"`
	metav1.ListMeta `json:"metadata,omitempty"`
	Items           []TargetGroup `json:"items"`
}

// IsDraining reports whether target i must get no new connections, because its state is Draining or
// the group is disabled or being deleted.
func (g *TargetGroup) IsDraining(i int) bool {
	_, disabled := g.Annotations[clusterv1.DisabledAnnotation]
	return disabled || g.DeletionTimestamp != nil || g.Spec.Targets[i].State == TargetDraining
}

// HasServingTarget reports whether the group has a target that is not draining.
func (g *TargetGroup) HasServingTarget() bool {
	for i := range g.Spec.Targets {
		if !g.IsDraining(i) {
			return true
		}
	}
	return false
}

// PrimaryAddress returns the address that identifies the target in ProxyReports: its first IPv4
// address, else its first IPv6 address, else its first DNS name, else "". IP addresses are in
// canonical form.
func (t *Target) PrimaryAddress() string {
	if ip := cmp.Or(t.IPs()); ip.IsValid() {
		return ip.String()
	}
	if len(t.Addresses) == 0 {
		return ""
	}
	return t.Addresses[0]
}

// IPs returns the target's first address of each IP family, or the zero Addr if it has none.
// Addresses with a zone are ignored, and IPv4-mapped addresses count as IPv4.
func (t *Target) IPs() (v4, v6 netip.Addr) {
	for _, s := range t.Addresses {
		switch ip, err := netip.ParseAddr(s); {
		case err != nil || ip.Zone() != "":
		case ip.Unmap().Is4():
			v4 = cmp.Or(v4, ip.Unmap())
		default:
			v6 = cmp.Or(v6, ip)
		}
	}
	return v4, v6
}

// EffectiveWeight returns the target's weight, or 1 if it is unset or out of range.
func (t *Target) EffectiveWeight() int32 {
	if t.Weight == nil || *t.Weight < 0 || *t.Weight > 256 {
		return 1
	}
	return *t.Weight
}
