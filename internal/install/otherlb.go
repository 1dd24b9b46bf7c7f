package install

import (
	"context"
	"fmt"
	"slices"

	"fairlead.dev/fairlead/internal/agent/serviceclaim"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// ownClassOnlyFlag makes the agent ignore Services without a class.
const ownClassOnlyFlag = "--default-controller=false"

// chooseDefaultController decides whether the agent serves Services without a class. An installed agent
// keeps its setting. The template fairlead.defaultController makes the same decision for the charts.
func (h *Hub) chooseDefaultController(ctx context.Context, cluster *Cluster, installed *appsv1.Deployment) (bool, error) {
	if installed != nil {
		return !slices.Contains(installed.Spec.Template.Spec.Containers[0].Args, ownClassOnlyFlag), nil
	}

	services := &corev1.ServiceList{}
	if err := cluster.List(ctx, services); err != nil {
		return false, fmt.Errorf("listing the cluster's Services: %w", err)
	}
	unclassed := slices.DeleteFunc(services.Items, func(s corev1.Service) bool {
		return s.Spec.LoadBalancerClass != nil || len(s.Status.LoadBalancer.Ingress) == 0
	})
	if slices.ContainsFunc(unclassed, hasStatusFromAgent) {
		return true, nil // A previous agent served them, and the new one would release their addresses.
	}

	evidence, err := cluster.findOtherLoadBalancer(unclassed)
	if err != nil {
		return false, fmt.Errorf("looking for another load balancer: %w", err)
	}
	if evidence != "" {
		h.progress("The cluster has another load balancer: %s", evidence)
	}
	return evidence == "", nil
}

// hasStatusFromAgent reports whether an agent manages the addresses in the status of s.
func hasStatusFromAgent(s corev1.Service) bool {
	return serviceclaim.HasOwnerAnnotation(&s) && !slices.Contains(s.Finalizers, serviceclaim.OwnFinalizer)
}

// findOtherLoadBalancer describes a sign that another controller serves Services without a class, or returns "".
// unclassed lists those that have an address.
func (c *Cluster) findOtherLoadBalancer(unclassed []corev1.Service) (string, error) {
	if len(unclassed) > 0 {
		return fmt.Sprintf("Service %s already has an address", client.ObjectKeyFromObject(&unclassed[0])), nil
	}

	_, err := c.RESTMapper().RESTMapping(schema.GroupKind{Group: "metallb.io", Kind: "IPAddressPool"}, "v1beta1")
	if meta.IsNoMatchError(err) {
		return "", nil
	}
	return "MetalLB's CRDs are installed", err
}
