package install

import (
	"context"
	"fmt"
	"slices"

	"fairlead.dev/fairlead/internal/agent/source/service"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/runtime/schema"
)

// ownClassOnlyFlag makes the agent ignore Services without a class.
const ownClassOnlyFlag = "--default-controller=false"

// chooseDefaultController decides whether the agent serves Services without a class. An installed agent
// keeps its setting. The template fairlead.defaultController makes the same decision for the charts.
func (h *Hub) chooseDefaultController(ctx context.Context, cluster *Cluster, installed *appsv1.Deployment) (bool, error) {
	if installed != nil {
		return !slices.Contains(installed.Spec.Template.Spec.Containers[0].Args, ownClassOnlyFlag), nil
	}

	evidence, err := cluster.findOtherLoadBalancer(ctx)
	if err != nil {
		return false, fmt.Errorf("looking for another load balancer: %w", err)
	}
	if evidence != "" {
		h.progress("The cluster has another load balancer: %s", evidence)
	}
	return evidence == "", nil
}

// findOtherLoadBalancer describes a sign that another controller serves Services without a class, or returns "".
func (c *Cluster) findOtherLoadBalancer(ctx context.Context) (string, error) {
	services := &corev1.ServiceList{}
	if err := c.List(ctx, services); err != nil {
		return "", err
	}
	for i := range services.Items {
		s := &services.Items[i]
		ours := service.HasOwnerAnnotation(s) && !slices.Contains(s.Finalizers, service.OwnFinalizer)
		if s.Spec.LoadBalancerClass == nil && len(s.Status.LoadBalancer.Ingress) > 0 && !ours {
			return fmt.Sprintf("Service %s already has an address", service.Key(s)), nil
		}
	}

	_, err := c.RESTMapper().RESTMapping(schema.GroupKind{Group: "metallb.io", Kind: "IPAddressPool"}, "v1beta1")
	if meta.IsNoMatchError(err) {
		return "", nil
	}
	return "MetalLB's CRDs are installed", err
}
