package leftovers

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	policyv1 "fairlead.dev/fairlead/api/gateway/v1alpha1"
	"fairlead.dev/fairlead/internal/model/source/gatewaygraph"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/sets"
	"sigs.k8s.io/controller-runtime/pkg/client"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

// RemoveFromGateways removes the agent's status from all Gateway API objects and RoutePolicies.
func RemoveFromGateways(ctx context.Context, tenant client.Client, log *slog.Logger) error {
	// Continue after an error, to clean up as much as possible.
	var errs []error
	byKind := map[string][]runtime.Object{}
	for _, kind := range gatewaygraph.Kinds() {
		objects, err := listForCleanup(ctx, tenant, kind, log)
		errs = append(errs, err)
		byKind[kind.Name] = objects
	}

	gateways := ownGatewayKeys(byKind[gatewaygraph.KindGatewayClass], byKind[gatewaygraph.KindGateway])
	for kind, objects := range byKind {
		for _, o := range objects {
			cleared := o.DeepCopyObject().(client.Object)
			clearOwnStatus(cleared, gateways)
			if equality.Semantic.DeepEqual(o, cleared) {
				continue
			}

			err := tenant.Status().Update(ctx, cleared, fieldOwner)
			if client.IgnoreNotFound(err) != nil {
				errs = append(errs, fmt.Errorf("clearing the status of %s %s: %w", kind, client.ObjectKeyFromObject(cleared), err))
			}
		}
	}
	return errors.Join(errs...)
}

// listForCleanup returns nothing if the CRD or the permission is missing, because both are optional.
func listForCleanup(ctx context.Context, tenant client.Reader, kind gatewaygraph.Kind, log *slog.Logger) ([]runtime.Object, error) {
	list := kind.NewList()
	err := tenant.List(ctx, list)
	switch {
	case meta.IsNoMatchError(err) || apierrors.IsNotFound(err):
		return nil, nil
	case apierrors.IsForbidden(err):
		log.Info("skipping a kind because listing it is forbidden", "kind", kind.Name)
		return nil, nil
	case err != nil:
		return nil, fmt.Errorf("listing %s: %w", kind.Resource, err)
	}
	return meta.ExtractList(list)
}

// ownGatewayKeys returns the Gateways of the agent's GatewayClasses.
func ownGatewayKeys(classes, gateways []runtime.Object) sets.Set[client.ObjectKey] {
	ownClasses := sets.New[string]()
	for _, o := range classes {
		class := o.(*gwv1.GatewayClass)
		if class.Spec.ControllerName == v1alpha1.GatewayController {
			ownClasses.Insert(class.Name)
		}
	}

	keys := sets.New[client.ObjectKey]()
	for _, o := range gateways {
		g := o.(*gwv1.Gateway)
		if ownClasses.Has(string(g.Spec.GatewayClassName)) {
			keys.Insert(client.ObjectKeyFromObject(g))
		}
	}
	return keys
}

// clearOwnStatus keeps the status of other controllers. The API server replaces empty conditions
// with those of a new object.
func clearOwnStatus(object client.Object, ownGateways sets.Set[client.ObjectKey]) {
	switch o := object.(type) {
	case *gwv1.GatewayClass:
		if o.Spec.ControllerName == v1alpha1.GatewayController {
			o.Status = gwv1.GatewayClassStatus{}
		}
	case *gwv1.Gateway:
		if ownGateways.Has(client.ObjectKeyFromObject(o)) {
			o.Status = gwv1.GatewayStatus{}
		}
	case *gwv1.ListenerSet:
		parentKey := client.ObjectKey{Namespace: o.Namespace, Name: string(o.Spec.ParentRef.Name)}
		if o.Spec.ParentRef.Namespace != nil {
			parentKey.Namespace = string(*o.Spec.ParentRef.Namespace)
		}
		if ownGateways.Has(parentKey) {
			o.Status = gwv1.ListenerSetStatus{}
		}
	case *gwv1.HTTPRoute, *gwv1.GRPCRoute, *gwv1.TLSRoute, *gwv1.TCPRoute, *gwv1.UDPRoute:
		status := gatewaygraph.RouteStatusOf(o)
		status.Parents = slices.DeleteFunc(status.Parents, func(entry gwv1.RouteParentStatus) bool {
			return entry.ControllerName == v1alpha1.GatewayController
		})
	case *gwv1.BackendTLSPolicy:
		o.Status.Ancestors = slices.DeleteFunc(o.Status.Ancestors, func(entry gwv1.PolicyAncestorStatus) bool {
			return entry.ControllerName == v1alpha1.GatewayController
		})
	case *policyv1.RoutePolicy:
		o.Status = policyv1.PolicyStatus{ObservedGeneration: -1}
	}
}
