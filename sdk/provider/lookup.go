package provider

import (
	"context"
	"fmt"
	"slices"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	capicontract "fairlead.dev/fairlead/internal/kube/capi/contract"
	"fairlead.dev/fairlead/internal/model/capi/endpoint"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/targetstate"
	"fairlead.dev/fairlead/sdk/contract"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// defaultPort is the default port of a control plane load balancer.
const defaultPort = endpoint.DefaultPort

var clusterKind = schema.GroupKind{Group: clusterv1.GroupVersion.Group, Kind: "Cluster"}

// referencedName returns the name in l's spec.infrastructureRef if it refers to this provider's
// kind.
func (r *reconciler) referencedName(l *clusterv1.LoadBalancer) (string, bool) {
	ref := l.Spec.InfrastructureRef
	if ref == nil || ref.APIGroup != r.kind.Group || ref.Kind != r.kind.Kind {
		return "", false
	}
	return ref.Name, true
}

// loadBalancers returns the LoadBalancers that reference or own o. A valid configuration has
// exactly one.
func (r *reconciler) loadBalancers(ctx context.Context, o Object) ([]*clusterv1.LoadBalancer, error) {
	all := &clusterv1.LoadBalancerList{}
	if err := r.client.List(ctx, all, client.InNamespace(o.GetNamespace())); err != nil {
		return nil, fmt.Errorf("listing LoadBalancers: %w", err)
	}
	var out []*clusterv1.LoadBalancer
	for i := range all.Items {
		l := &all.Items[i]
		if name, ok := r.referencedName(l); ok && name == o.GetName() || ownedBy(o, l.Name) {
			out = append(out, l)
		}
	}
	return out, nil
}

// loadClass sets p.class, unless l has no class or it does not exist.
func (p *scope) loadClass(ctx context.Context, l *clusterv1.LoadBalancer) error {
	if l.Spec.ClassName == "" {
		return nil
	}
	class := &v1alpha1.LoadBalancerClass{}
	err := p.client.Get(ctx, client.ObjectKey{Name: l.Spec.ClassName}, class)
	if apierrors.IsNotFound(err) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("reading LoadBalancerClass %s: %w", l.Spec.ClassName, err)
	}
	p.class = class
	return nil
}

// cluster reads the Cluster that l or o belongs to, bypassing the cache. It returns nil if there is
// none.
func (r *reconciler) cluster(ctx context.Context, o Object, l *clusterv1.LoadBalancer) (*unstructured.Unstructured, error) {
	name := o.GetLabels()[clusterv1.ClusterNameLabel]
	if l != nil && targetstate.ClusterName(l) != "" {
		name = targetstate.ClusterName(l)
	}
	if name == "" {
		return nil, nil
	}
	return capicontract.Read(ctx, r.live, r.mapper, clusterKind, o.GetNamespace(), name)
}

// isControlPlane reports whether l is the control plane load balancer of its Cluster. It returns a
// Problem if the controller lacks the permission to find out.
func (r *reconciler) isControlPlane(ctx context.Context, l *clusterv1.LoadBalancer, cluster *unstructured.Unstructured) (bool, *diagnostic.Problem, error) {
	if l.Spec.Role != "" || cluster == nil {
		return targetstate.RoleOf(l, "") == clusterv1.RoleControlPlane, nil, nil
	}
	var annotations map[string]string
	if ref, found := capicontract.ReferenceOf(cluster, "controlPlaneRef"); found && cluster.GetAnnotations()[targetstate.NameAnnotation] == "" {
		plane, err := capicontract.Read(ctx, r.live, r.mapper, ref.Kind, cluster.GetNamespace(), ref.Name)
		switch {
		case apierrors.IsForbidden(err):
			return false, diagnostic.Problemf(contract.ReasonRoleUnknown,
				"Cannot read the role from %s: %s. Grant this permission, or set spec.role on the LoadBalancer.",
				ref, describeDenial(err)), nil
		case err != nil:
			return false, nil, err
		case plane != nil:
			annotations = plane.GetAnnotations()
		}
	}
	return targetstate.RoleOf(l, targetstate.ControlPlaneLoadBalancerName(cluster.GetName(), cluster.GetAnnotations(), annotations)) == clusterv1.RoleControlPlane, nil, nil
}

// pauseMessage returns why reconciliation is paused, or "" if it is not. "clusterctl move" counts
// as a pause: it deletes the objects here after copying them to another management cluster, and
// that must not delete the external load balancer.
func pauseMessage(o Object, l *clusterv1.LoadBalancer, cluster *unstructured.Unstructured) string {
	if l == nil {
		return capicontract.PauseMessage(cluster, o)
	}
	return capicontract.PauseMessage(cluster, o, l)
}

// effectivePorts returns the ports of l with defaults applied. A control plane load balancer
// without ports gets one that forwards to the default API server port.
func effectivePorts(l *clusterv1.LoadBalancer, controlPlane bool, e clusterv1.Endpoint) []clusterv1.Port {
	ports := slices.Clone(l.Spec.Ports)
	if len(ports) == 0 && controlPlane {
		ports = []clusterv1.Port{{Name: "https", Port: defaultPort, TargetPort: defaultPort}}
		if e.Port != 0 {
			ports[0].Port = e.Port
		}
	}
	for i := range ports {
		p := &ports[i]
		if p.Protocol == "" {
			p.Protocol = clusterv1.ProtocolTCP
		}
		if p.TargetPort == 0 {
			p.TargetPort = p.Port
		}
	}
	return ports
}

// describeDenial returns the user and the permission from a Forbidden error. The whole text does not fit in a condition.
func describeDenial(err error) string {
	if _, denial, found := strings.Cut(err.Error(), " is forbidden: "); found {
		return denial
	}
	return err.Error()
}
