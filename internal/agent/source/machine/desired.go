package machine

import (
	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/kube/conditions"
	"fairlead.dev/fairlead/internal/model/skew"
	"fairlead.dev/fairlead/internal/model/source/hubname"
	"fairlead.dev/fairlead/internal/model/translate"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

// Key returns the namespace and name of a LoadBalancer.
func Key(l *clusterv1.LoadBalancer) types.NamespacedName {
	return types.NamespacedName{Namespace: l.Namespace, Name: l.Name}
}

// ShouldMirror reports whether the agent copies a LoadBalancer from the management cluster to the
// hub, which it does if the targets are Machines.
func ShouldMirror(l *clusterv1.LoadBalancer) bool {
	return translate.TargetsMachines(l)
}

// Desired is the desired state of a LoadBalancer's copy in the hub.
type Desired struct {
	Annotations map[string]string
	Spec        clusterv1.LoadBalancerSpec
}

// NewDesired returns what the copy of l in the hub should contain. hubCopy is the existing copy, or
// nil. The hub cannot see Clusters or Machines, so the copy selects TargetGroups instead.
func NewDesired(l, hubCopy *clusterv1.LoadBalancer) Desired {
	key := Key(l)
	s := l.Spec.DeepCopy()
	annotations := map[string]string{v1alpha1.AnnotationOrigin: hubname.MirrorOrigin(key), v1alpha1.AnnotationOriginUID: string(l.UID)}
	if translate.AwaitsPublication(l) {
		annotations[v1alpha1.AnnotationAwaitsPublication] = "true"
	}
	if setting := skew.UnknownOf(l).Required; setting != "" {
		annotations[v1alpha1.AnnotationAgentLacks] = setting
	}

	return Desired{
		Annotations: annotations,
		Spec: clusterv1.LoadBalancerSpec{
			Role: hubRole(l), ClassName: s.ClassName, InfrastructureRef: s.InfrastructureRef,
			TargetKind: &clusterv1.KindReference{APIGroup: v1alpha1.GroupVersion.Group, Kind: "TargetGroup"},
			Selector:   &metav1.LabelSelector{MatchLabels: map[string]string{v1alpha1.LabelTargets: hubname.Mirror(key)}},
			Ports:      translate.Ports(&clusterv1.LoadBalancer{Spec: *s}), HealthCheck: healthCheck(l), FailOpen: s.FailOpen,
			Addresses: requestedAddresses(l, hubCopy), AddressPools: s.AddressPools, IPFamilyPolicy: s.IPFamilyPolicy, IPFamilies: s.IPFamilies,
			SharingKey: s.SharingKey, SharingNamespaces: s.SharingNamespaces,
			SourceRanges: s.SourceRanges, SessionAffinity: s.SessionAffinity, SessionAffinityTimeout: s.SessionAffinityTimeout,
			Forwarding:          s.Forwarding,
			TrafficDistribution: s.TrafficDistribution, ProxyProtocol: s.ProxyProtocol, ProxyProtocolPorts: s.ProxyProtocolPorts,
			DrainTimeout: s.DrainTimeout, IdleTimeout: s.IdleTimeout,
		},
	}
}

// hubRole returns spec.role for the copy of l in the hub. The role ControlPlane makes the hub probe the
// address before it is published, and move clients off a failed API server.
func hubRole(l *clusterv1.LoadBalancer) clusterv1.Role {
	if l.Spec.Role == clusterv1.RoleControlPlane {
		return clusterv1.RoleControlPlane
	}
	return ""
}

// healthCheck returns the health check for a LoadBalancer's copy in the hub. It spells out the
// default for a control plane, because the hub does not know that the targets are Machines, and
// would use a TCP check for API servers on another port than 6443.
func healthCheck(l *clusterv1.LoadBalancer) *clusterv1.HealthCheck {
	if l.Spec.HealthCheck != nil {
		return l.Spec.HealthCheck.DeepCopy()
	}
	return translate.ControlPlaneCheck(l)
}

// requestedAddresses returns spec.addresses for the copy of l in the hub. These are the addresses
// that l requests, if any. Otherwise an existing copy keeps its spec.addresses unless the hub
// rejected them, and a new copy requests the addresses in l's status, so that a rebuilt hub
// allocates the same ones.
func requestedAddresses(l, hubCopy *clusterv1.LoadBalancer) []string {
	var out []string
	switch {
	case len(l.Spec.Addresses) > 0:
		out = append(out, l.Spec.Addresses...)
	case hubCopy != nil && !conditions.AddressRequestRejected(hubCopy):
		out = append(out, hubCopy.Spec.Addresses...)
	case hubCopy == nil:
		for _, a := range l.Status.Addresses {
			if a.Type == clusterv1.AddressTypeIP {
				out = append(out, a.Value)
			}
		}
	}
	return out
}

// Matches reports whether the LoadBalancer in the hub exists and has the desired state.
func (w *Desired) Matches(hubCopy *clusterv1.LoadBalancer) bool {
	return syncer.Matches(hubCopy, syncer.LoadBalancer("", w.Annotations, w.Spec))
}

// Labels returns the labels for a TargetGroup in the hub. They include the label by which the
// LoadBalancer named hubName selects the TargetGroup.
func Labels(hubName string) map[string]string {
	return map[string]string{v1alpha1.LabelTargets: hubName, v1alpha1.LabelGeneratedFrom: FromMachine}
}
