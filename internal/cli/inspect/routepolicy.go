package inspect

import (
	"context"
	"fmt"

	policyv1 "fairlead.dev/fairlead/api/gateway/v1alpha1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/sets"
	"sigs.k8s.io/controller-runtime/pkg/client"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

// readRoutePolicies adds the tenant cluster's RoutePolicies in the namespaces to o, so that "explain" can show
// those of a Gateway or route. Their CRD is optional. A namespace that the user cannot read is recorded in o,
// so that the output does not suggest that it has no policies.
func (t *Tenant) readRoutePolicies(ctx context.Context, namespaces sets.Set[string], o *Objects) error {
	for _, namespace := range sets.List(namespaces) {
		list := &unstructured.UnstructuredList{}
		list.SetGroupVersionKind(policyv1.GroupVersion.WithKind("RoutePolicyList"))
		err := t.Client.List(ctx, list, client.InNamespace(namespace))
		switch {
		case meta.IsNoMatchError(err) || apierrors.IsNotFound(err):
			return nil
		case apierrors.IsForbidden(err):
			o.UnreadPolicyNamespaces = append(o.UnreadPolicyNamespaces, namespace)
			continue
		case err != nil:
			return fmt.Errorf("listing the RoutePolicies of the tenant cluster: %w", err)
		}

		for _, raw := range list.Items {
			p := &policyv1.RoutePolicy{}
			if err := runtime.DefaultUnstructuredConverter.FromUnstructured(raw.Object, p); err != nil {
				return fmt.Errorf("decoding RoutePolicy %s/%s: %w", namespace, raw.GetName(), err)
			}
			o.RoutePolicies = append(o.RoutePolicies, p)
		}
	}
	return nil
}

// ParentNamespace returns the namespace of the parent that a route refers to.
func ParentNamespace(r *GatewayRoute, ref gwv1.ParentReference) string {
	if ref.Namespace != nil {
		return string(*ref.Namespace)
	}
	return r.Namespace
}
