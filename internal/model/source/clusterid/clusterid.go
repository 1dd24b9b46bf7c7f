// Package clusterid tells apart the hub objects of the clusters that a Tenant has been bound to.
//
// Node ports and Pod addresses mean something only in their own cluster. Each cluster therefore has its own
// TargetGroups, whose names and labels contain its ID, and one write switches both the selector and the ports of
// a LoadBalancer or Route to another cluster.
package clusterid

import (
	"crypto/sha256"
	"encoding/hex"
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	coordinationv1 "k8s.io/api/coordination/v1"
	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/sets"
)

// ID identifies a tenant cluster in the names, labels and annotations of hub objects. It has ten hexadecimal digits,
// or is empty for a cluster whose first agent wrote no ID.
type ID string

// FromUID returns the ID for the UID of a cluster's kube-system namespace.
func FromUID(uid string) ID {
	sum := sha256.Sum256([]byte(uid))
	return ID(hex.EncodeToString(sum[:5]))
}

// Resolve returns the ID that the cluster with the given UID and Nodes uses. lease is the agent's Lease in the hub, or
// nil. groups holds TargetGroups of the Tenant, of which only those without an ID matter.
//
// If the cluster's agent has run without an ID, the result is empty. An ID would change all of its selectors, and
// proxies would then end the open connections at the drain timeout. The groups still show such an agent if the Lease
// was lost, or if another cluster's agent has renewed it.
func Resolve(uid string, nodes []v1.Node, lease *coordinationv1.Lease, groups []v1alpha1.TargetGroup) ID {
	if lease != nil && lease.Annotations[v1alpha1.AnnotationClusterUID] == uid && Of(lease) == "" {
		return ""
	}

	own := sets.New[string]()
	for i := range nodes {
		own.Insert(string(nodes[i].UID))
	}
	isOwn := func(t v1alpha1.Target) bool { return own.Has(t.UID) }
	for i := range groups {
		if groups[i].Labels[v1alpha1.LabelTargets] == v1alpha1.TargetsNodes && slices.ContainsFunc(groups[i].Spec.Targets, isOwn) {
			return ""
		}
	}
	return FromUID(uid)
}

// Of returns the ID of the cluster whose agent wrote a hub object.
func Of(o metav1.Object) ID {
	return ID(o.GetAnnotations()[v1alpha1.AnnotationClusterID])
}

// Qualify returns name, followed by a dot and the ID unless that is empty.
func (id ID) Qualify(name string) string {
	if id == "" {
		return name
	}
	return name + "." + string(id)
}
