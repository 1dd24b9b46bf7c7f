package targetstate

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
)

// Machine labels defined by Cluster API and its load balancer proposal.
const (
	ClusterNameLabel  = "cluster.x-k8s.io/cluster-name"
	ControlPlaneLabel = "cluster.x-k8s.io/control-plane"
	// NameLabel holds the name of the Cluster's control plane LoadBalancer.
	NameLabel = "loadbalancer.cluster.x-k8s.io/name"
)

// ClusterName returns the name of the LoadBalancer's Cluster, or "" if it specifies none.
func ClusterName(l *clusterv1.LoadBalancer) string {
	if l.Spec.ClusterName != "" {
		return l.Spec.ClusterName
	}
	if l.Spec.Selector != nil {
		return l.Spec.Selector.MatchLabels[ClusterNameLabel]
	}
	return ""
}

// ControlPlaneLoadBalancerName returns the name of a Cluster's control plane LoadBalancer, given
// the Cluster's name and the annotations of the Cluster and its control plane object. It returns ""
// if the annotations specify neither a LoadBalancer nor a class.
func ControlPlaneLoadBalancerName(name string, cluster, controlPlane map[string]string) string {
	switch {
	case cluster[NameAnnotation] != "":
		return cluster[NameAnnotation]
	case controlPlane[NameAnnotation] != "":
		return controlPlane[NameAnnotation]
	case RequestedClass(cluster, controlPlane) != "":
		return DefaultLoadBalancerName(name)
	}
	return ""
}

// RequestedClass returns the LoadBalancerClass that the annotations of a Cluster request, or else
// those of its control plane object, where a ClusterClass can set them. It returns "" for none.
func RequestedClass(cluster, controlPlane map[string]string) string {
	return cmp.Or(cluster[clusterv1.ClassAnnotation], controlPlane[clusterv1.ClassAnnotation])
}

// maxName limits the length of a LoadBalancer name, which is also used as a label value.
const maxName = 63

// DefaultLoadBalancerName returns the name of the control plane LoadBalancer that is created for a
// Cluster that does not specify a name.
func DefaultLoadBalancerName(cluster string) string {
	const suffix = "-api"
	if len(cluster)+len(suffix) <= maxName {
		return cluster + suffix
	}
	sum := sha256.Sum256([]byte(cluster))
	short := "-" + hex.EncodeToString(sum[:4])
	return strings.TrimRight(cluster[:maxName-len(suffix)-len(short)], "-.") + short + suffix
}

// RoleOf returns l's spec.role if it is set. The default is ControlPlane if l has the name that the
// Cluster specifies for its control plane LoadBalancer (the argument named), and Workload
// otherwise.
func RoleOf(l *clusterv1.LoadBalancer, named string) clusterv1.Role {
	switch {
	case l.Spec.Role != "":
		return l.Spec.Role
	case named == l.Name:
		return clusterv1.RoleControlPlane
	}
	return clusterv1.RoleWorkload
}

// Selector returns the selector for a LoadBalancer's Machines. If spec.selector is empty, it
// selects the Cluster's Machines whose NameLabel is the LoadBalancer's name. On error, the selector
// matches nothing.
func Selector(l *clusterv1.LoadBalancer) (labels.Selector, error) {
	if s := l.Spec.Selector; s != nil && len(s.MatchLabels)+len(s.MatchExpressions) > 0 {
		out, err := metav1.LabelSelectorAsSelector(s)
		if err != nil {
			return labels.Nothing(), fmt.Errorf("spec.selector: invalid label selector: %w", err)
		}
		return out, nil
	}
	name := ClusterName(l)
	if name == "" {
		return labels.Nothing(), errors.New("spec.clusterName: required to select Machines when spec.selector is empty; set one of the two fields")
	}
	return labels.SelectorFromSet(labels.Set{ClusterNameLabel: name, NameLabel: l.Name}), nil
}

// NeedsLabel reports whether a control plane Machine must be labeled with its LoadBalancer's name,
// so that the LoadBalancer's default selector matches it.
func NeedsLabel(machine labels.Set, deleting bool, cluster, named string) bool {
	_, controlPlane := machine[ControlPlaneLabel]
	return named != "" && controlPlane && !deleting && machine[ClusterNameLabel] == cluster && machine[NameLabel] != named
}
