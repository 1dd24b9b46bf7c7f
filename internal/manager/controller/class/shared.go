package class

import (
	"context"
	"fmt"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/types"
)

// sharedLoadBalancerWarning returns why the class's shared LoadBalancer cannot serve its Ingresses, or "".
// The class stays accepted, because its Services and Gateways work.
func (r *Reconciler) sharedLoadBalancerWarning(ctx context.Context, class *v1alpha1.LoadBalancerClass) (string, error) {
	if class.Spec.Ingress == nil || class.Spec.Ingress.SharedLoadBalancer == "" {
		return "", nil
	}

	key := types.NamespacedName{Namespace: v1alpha1.SystemNamespace, Name: class.Spec.Ingress.SharedLoadBalancer}
	shared := &clusterv1.LoadBalancer{}
	err := r.Client.Get(ctx, key, shared)

	var cause string
	switch {
	case apierrors.IsNotFound(err):
		cause = "does not exist"
	case err != nil:
		return "", fmt.Errorf("reading LoadBalancer %s: %w", key, err)
	case shared.Spec.ClassName != class.Name:
		cause = "has another class"
	default:
		return "", nil
	}
	return fmt.Sprintf("Ingresses are not served because LoadBalancer %s %s. "+
		"Create one with this class, and name it in spec.ingress.sharedLoadBalancer.", key, cause), nil
}
