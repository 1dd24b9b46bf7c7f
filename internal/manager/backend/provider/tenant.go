package provider

import (
	"context"
	"fmt"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/manager/backend"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/ipam"
	"fairlead.dev/fairlead/internal/model/translate"
	"fairlead.dev/fairlead/sdk/contract"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// checkQuota returns a blocker if the Tenant may not have another provider object. It counts the
// objects instead of their LoadBalancers, which the tenant could delete without them.
func (k *Backend) checkQuota(ctx context.Context, req *backend.Request, kind schema.GroupVersionKind) (*blocker, error) {
	tenant := req.Tenant
	if tenant.Spec.Quota == nil || tenant.Spec.Quota.LoadBalancers == nil {
		return nil, nil
	}
	objects := &unstructured.UnstructuredList{}
	objects.SetGroupVersionKind(kind.GroupVersion().WithKind(kind.Kind + "List"))
	if err := k.Reader.List(ctx, objects, client.InNamespace(tenant.NamespaceName())); err != nil {
		return nil, fmt.Errorf("counting the objects of kind %s of Tenant %s: %w", kind.Kind, tenant.Name, err)
	}

	// QuotaUsed includes every LoadBalancer that holds an address, so do not count those again.
	used := k.QuotaUsed(tenant.NamespaceName())
	for _, o := range objects.Items {
		if _, holds := k.heldAddress(ipam.Ref{Namespace: o.GetNamespace(), Name: o.GetName()}); !holds {
			used++
		}
	}
	if _, holds := k.heldAddress(req.Ref()); holds {
		used--
	}

	if limit := int(*tenant.Spec.Quota.LoadBalancers); used >= limit {
		return newBlocker(clusterv1.ReasonQuotaExceeded, "load balancer quota exceeded (%d in use, limit %d); delete a load balancer, or ask the hub administrator to raise the Tenant's spec.quota.loadBalancers", used, limit), nil
	}
	return nil, nil
}

// forTenant returns s without the provider's own messages, which name hub objects and can contain
// details of the operator's cloud account.
func (s State) forTenant(l *clusterv1.LoadBalancer) State {
	const ask = "ask the hub administrator to check the provider of class %q"
	s.Endpoint, s.Conditions, s.AddressSource = clusterv1.Endpoint{}, nil, ""
	switch {
	case s.cause.Reason == contract.ReasonNotSupported:
		s.Reason, s.Message = clusterv1.ReasonNotSupported, unsupportedMessage(l, s.cause.Message)
	case s.Reason == clusterv1.ReasonWaitingForProvider:
		s.Message = fmt.Sprintf("waiting for the load balancer to be provisioned; if this takes more than 10 minutes, "+ask, l.Spec.ClassName)
	case s.Reason != "" && s.Reason != clusterv1.ReasonQuotaExceeded:
		s.Message = fmt.Sprintf("the load balancer cannot be provisioned; "+ask, l.Spec.ClassName)
	}
	switch {
	case s.cause.Reason == contract.ReasonNoActiveTargets:
		s.Degraded = diagnostic.Problemf(clusterv1.ReasonNoActiveTargets, "no target passes its health check yet; check the Service's Pods, or "+ask, l.Spec.ClassName)
	case s.Degraded != nil:
		s.Degraded = diagnostic.Problemf(s.Degraded.Reason, "the load balancer could not be updated; "+ask, l.Spec.ClassName)
	}
	return s
}

// unsupportedMessage adapts a provider's NotSupported message to the user of l. The SDK writes it as
// "LoadBalancer NAME: FIELD: TEXT", but other providers may omit either prefix.
func unsupportedMessage(l *clusterv1.LoadBalancer, message string) string {
	message = strings.TrimPrefix(message, "LoadBalancer "+l.Name+": ")
	field, text, found := strings.Cut(message, ": ")
	if !found || !strings.HasPrefix(field, "spec.") {
		return message
	}
	return translate.WithField(l, field, text)
}
