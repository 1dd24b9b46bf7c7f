package kube

import (
	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	controlplanev1 "fairlead.dev/fairlead/api/controlplane/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	infrav1 "fairlead.dev/fairlead/api/infrastructure/v1beta1"
	"fairlead.dev/fairlead/internal/kube/conditions"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// setHealth updates the status fields that GitOps tools read. They follow one condition of each kind,
// so a controller that owns another part of the status cannot mark a generation as observed.
func setHealth(o client.Object) {
	switch o := o.(type) {
	case *clusterv1.LoadBalancer:
		setHealthFrom(clusterv1.ConditionReady, &o.Status.ObservedGeneration, &o.Status.Conditions)
	case *controlplanev1.ExternalControlPlane:
		setHealthFrom(controlplanev1.ConditionAvailable, &o.Status.ObservedGeneration, &o.Status.Conditions)
	case *infrav1.UnmanagedCluster:
		setHealthFrom(infrav1.ConditionReady, &o.Status.ObservedGeneration, &o.Status.Conditions)
	case *v1alpha1.AddressPool:
		setHealthFrom(v1alpha1.ConditionReady, &o.Status.ObservedGeneration, &o.Status.Conditions)
	case *v1alpha1.DNSRecord:
		setHealthFrom(v1alpha1.ConditionPublished, &o.Status.ObservedGeneration, &o.Status.Conditions)
	case *v1alpha1.DNSZone:
		setHealthFrom(v1alpha1.ConditionReady, &o.Status.ObservedGeneration, &o.Status.Conditions)
	case *v1alpha1.LoadBalancerClass:
		setHealthFrom(v1alpha1.ConditionAccepted, &o.Status.ObservedGeneration, &o.Status.Conditions)
	case *v1alpha1.MultiClusterService:
		setHealthFrom(v1alpha1.ConditionReady, &o.Status.ObservedGeneration, &o.Status.Conditions)
	case *v1alpha1.ProxyPool:
		setHealthFrom(v1alpha1.ConditionReady, &o.Status.ObservedGeneration, &o.Status.Conditions)
	case *v1alpha1.Route:
		setHealthFrom(clusterv1.ConditionProgrammed, &o.Status.ObservedGeneration, &o.Status.Conditions)
	case *v1alpha1.TargetGroup:
		setHealthFrom(v1alpha1.ConditionAccepted, &o.Status.ObservedGeneration, &o.Status.Conditions)
	case *v1alpha1.Tenant:
		setHealthFrom(v1alpha1.ConditionReady, &o.Status.ObservedGeneration, &o.Status.Conditions)
	case *clusterv1.ClusterEndpoint:
		surfaced := meta.FindStatusCondition(o.Status.Conditions, clusterv1.ConditionSurfaced).DeepCopy()
		if surfaced != nil && surfaced.Reason == clusterv1.ReasonNotPrimary {
			surfaced.Status = metav1.ConditionTrue // An additional endpoint has nothing to wait for.
		}
		conditions.SetHealth(&o.Status.ObservedGeneration, &o.Status.Conditions, surfaced)
	}
}

func setHealthFrom(conditionType string, observedGeneration *int64, list *[]metav1.Condition) {
	conditions.SetHealth(observedGeneration, list, meta.FindStatusCondition(*list, conditionType))
}
