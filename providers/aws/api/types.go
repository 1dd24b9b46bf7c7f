package api

import (
	"fairlead.dev/fairlead/sdk/contract"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
)

// GroupVersion is the API group and version of the kinds in this package.
var GroupVersion = schema.GroupVersion{Group: "infrastructure.cluster.x-k8s.io", Version: "v1beta1"}

// AddToScheme adds the kinds of this package to a scheme.
func AddToScheme(s *runtime.Scheme) error {
	s.AddKnownTypes(GroupVersion, &AWSNetworkLoadBalancer{}, &AWSNetworkLoadBalancerList{},
		&AWSELBClassicLoadBalancer{}, &AWSELBClassicLoadBalancerList{})
	metav1.AddToGroupVersion(s, GroupVersion)
	return nil
}

// Values of spec.scheme, spec.ipAddressType and spec.targetType.
const (
	SchemeInternal       = "internal"
	SchemeInternetFacing = "internet-facing"
	DualStack            = "dualstack"
	TargetTypeIP         = "ip"
	TargetTypeInstance   = "instance"
)

// CommonSpec holds the fields of both kinds. The defaults apply to load balancers that the provider
// creates. An adopted load balancer keeps its own value for each unset field.
type CommonSpec struct {
	contract.Spec `json:",inline"`
	// region is the AWS Region, such as eu-west-1. It defaults to the AWSCluster's, and then to the
	// provider's AWS_REGION. It cannot change after the load balancer is created.
	// +optional
	// +kubebuilder:validation:MaxLength=32
	// +kubebuilder:validation:Pattern=`^[a-z]+(-[a-z0-9]+)+$`
	Region string `json:"region,omitempty"`
	// scheme selects private (internal) or public (internet-facing) addresses. It defaults to
	// internal, and cannot change after the load balancer is created.
	// +optional
	// +kubebuilder:validation:Enum=internal;internet-facing
	Scheme string `json:"scheme,omitempty"`
	// ipAddressType selects the IP families that clients can use. It defaults to ipv4. Only Network
	// Load Balancers support dualstack. Targets always use IPv4.
	// +optional
	// +kubebuilder:validation:Enum=ipv4;dualstack
	IPAddressType string `json:"ipAddressType,omitempty"`
	// subnets lists subnet IDs, at most one per Availability Zone. It defaults to the AWSCluster's
	// public or private subnets, depending on scheme.
	// +optional
	// +kubebuilder:validation:MaxItems=16
	// +kubebuilder:validation:items:MinLength=1
	// +kubebuilder:validation:items:MaxLength=64
	// +listType=set
	Subnets []string `json:"subnets,omitempty"`
	// securityGroups lists security group IDs. It defaults to the AWSCluster's apiserver-lb group. The
	// provider does not change the groups' rules.
	// +optional
	// +kubebuilder:validation:MaxItems=5
	// +kubebuilder:validation:items:MinLength=1
	// +kubebuilder:validation:items:MaxLength=64
	// +listType=set
	SecurityGroups []string `json:"securityGroups,omitempty"`
	// additionalTags are added to the load balancer and its target groups. Removing an entry does not
	// remove the tag in AWS.
	// +optional
	// +kubebuilder:validation:MaxItems=40
	// +listType=map
	// +listMapKey=key
	AdditionalTags []Tag `json:"additionalTags,omitempty"`
}

// Tag is an AWS resource tag.
type Tag struct {
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=128
	// +kubebuilder:validation:XValidation:rule="!self.startsWith('aws:') && !self.startsWith('fairlead.dev/')",message="the prefixes aws: and fairlead.dev/ are reserved"
	Key string `json:"key"`
	// +optional
	// +kubebuilder:validation:MaxLength=256
	Value string `json:"value,omitempty"`
}

// NetworkSpec is the desired state of a Network Load Balancer.
type NetworkSpec struct {
	CommonSpec `json:",inline"`
	// targetType selects whether targets are registered by IP address or by EC2 instance ID. It
	// defaults to ip, which also supports hosts outside the VPC.
	// +optional
	// +kubebuilder:validation:Enum=ip;instance
	TargetType string `json:"targetType,omitempty"`
	// staticAddresses assigns fixed addresses to subnets of the load balancer. A subnet's addresses
	// cannot change while the load balancer uses it.
	// +optional
	// +kubebuilder:validation:MaxItems=16
	// +listType=map
	// +listMapKey=subnet
	StaticAddresses []StaticAddress `json:"staticAddresses,omitempty"`
	// deregistrationDelaySeconds is how long connections to a removed target stay open. It defaults
	// to 60.
	// +optional
	// +kubebuilder:validation:Minimum=1
	// +kubebuilder:validation:Maximum=3600
	DeregistrationDelaySeconds int32 `json:"deregistrationDelaySeconds,omitempty"`
}

// StaticAddress holds the addresses of a Network Load Balancer in one subnet.
type StaticAddress struct {
	// subnet is the ID of one of the load balancer's subnets.
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=64
	Subnet string `json:"subnet"`
	// allocationID identifies an Elastic IP address. It requires the scheme internet-facing.
	// +optional
	// +kubebuilder:validation:MaxLength=64
	AllocationID string `json:"allocationID,omitempty"`
	// privateIPv4Address is an address in the subnet. It requires the scheme internal.
	// +optional
	// +kubebuilder:validation:MaxLength=15
	// +kubebuilder:validation:Format=ipv4
	PrivateIPv4Address string `json:"privateIPv4Address,omitempty"`
}

// AWSNetworkLoadBalancer is an AWS Network Load Balancer.
//
// +kubebuilder:object:root=true
// +kubebuilder:subresource:status
// +kubebuilder:storageversion
// +kubebuilder:metadata:labels="cluster.x-k8s.io/v1beta1=v1beta1"
// +kubebuilder:metadata:labels="cluster.x-k8s.io/v1beta2=v1beta1"
// +kubebuilder:metadata:labels="clusterctl.cluster.x-k8s.io="
// +kubebuilder:resource:path=awsnetworkloadbalancers,shortName=awsnlb,categories=cluster-api
// +kubebuilder:printcolumn:name="Ready",type=string,JSONPath=`.status.conditions[?(@.type=="Ready")].status`
// +kubebuilder:printcolumn:name="Host",type=string,JSONPath=`.status.endpoint.host`
// +kubebuilder:printcolumn:name="Active",type=string,JSONPath=`.status.activeTargets`
// +kubebuilder:printcolumn:name="Reason",type=string,JSONPath=`.status.conditions[?(@.type=="Degraded")].reason`
// +kubebuilder:printcolumn:name="Age",type=date,JSONPath=`.metadata.creationTimestamp`
type AWSNetworkLoadBalancer struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitempty"`

	// +optional
	Spec NetworkSpec `json:"spec,omitempty"`
	// +optional
	// +kubebuilder:default={observedGeneration:-1}
	Status contract.Status `json:"status,omitempty"`
}

// Contract implements provider.Object.
func (o *AWSNetworkLoadBalancer) Contract() (*contract.Spec, *contract.Status) {
	return &o.Spec.Spec, &o.Status
}

// AWSNetworkLoadBalancerList is a list of AWSNetworkLoadBalancers.
//
// +kubebuilder:object:root=true
type AWSNetworkLoadBalancerList struct {
	metav1.TypeMeta `json:",inline"`
	metav1.ListMeta `json:"metadata,omitempty"`
	Items           []AWSNetworkLoadBalancer `json:"items"`
}

// AWSELBClassicLoadBalancer is an AWS Classic Load Balancer.
//
// +kubebuilder:object:root=true
// +kubebuilder:subresource:status
// +kubebuilder:storageversion
// +kubebuilder:metadata:labels="cluster.x-k8s.io/v1beta1=v1beta1"
// +kubebuilder:metadata:labels="cluster.x-k8s.io/v1beta2=v1beta1"
// +kubebuilder:metadata:labels="clusterctl.cluster.x-k8s.io="
// +kubebuilder:resource:path=awselbclassicloadbalancers,shortName=awselb,categories=cluster-api
// +kubebuilder:printcolumn:name="Ready",type=string,JSONPath=`.status.conditions[?(@.type=="Ready")].status`
// +kubebuilder:printcolumn:name="Host",type=string,JSONPath=`.status.endpoint.host`
// +kubebuilder:printcolumn:name="Active",type=string,JSONPath=`.status.activeTargets`
// +kubebuilder:printcolumn:name="Reason",type=string,JSONPath=`.status.conditions[?(@.type=="Degraded")].reason`
// +kubebuilder:printcolumn:name="Age",type=date,JSONPath=`.metadata.creationTimestamp`
type AWSELBClassicLoadBalancer struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitempty"`

	// +optional
	Spec CommonSpec `json:"spec,omitempty"`
	// +optional
	// +kubebuilder:default={observedGeneration:-1}
	Status contract.Status `json:"status,omitempty"`
}

// Contract implements provider.Object.
func (o *AWSELBClassicLoadBalancer) Contract() (*contract.Spec, *contract.Status) {
	return &o.Spec.Spec, &o.Status
}

// AWSELBClassicLoadBalancerList is a list of AWSELBClassicLoadBalancers.
//
// +kubebuilder:object:root=true
type AWSELBClassicLoadBalancerList struct {
	metav1.TypeMeta `json:",inline"`
	metav1.ListMeta `json:"metadata,omitempty"`
	Items           []AWSELBClassicLoadBalancer `json:"items"`
}
