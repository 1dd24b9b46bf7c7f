package install

import (
	"context"
	"errors"
	"fmt"
	"path"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	policyv1 "fairlead.dev/fairlead/api/gateway/v1alpha1"
	ingressv1 "fairlead.dev/fairlead/api/ingress/v1alpha1"
	"fairlead.dev/fairlead/internal/diag"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const (
	fieldCheckPageSize = 100
	maxListedFields    = 20
)

// ErrUnknownFields means that objects use the fields of another version.
var ErrUnknownFields = errors.New("this version of Fairlead would ignore settings that may restrict access")

// CheckAgentFields returns ErrUnknownFields if a RoutePolicy or IngressClassParameters has a field that this version
// does not know. This version's CRDs would prune that field, which may restrict access. Kinds without a CRD pass.
func (c *Cluster) CheckAgentFields(ctx context.Context) error {
	return c.checkFields(ctx, policyv1.GroupVersion.WithKind("RoutePolicy"), ingressv1.GroupVersion.WithKind(ingressv1.Kind))
}

// CheckHubFields is like CheckAgentFields for the hub administrator's objects, whose unknown fields the manager and
// the proxies would ignore. It omits Routes and LoadBalancers, so that no tenant can block a rollback. Proxies
// refuse to serve those if they have unknown fields.
func (c *Cluster) CheckHubFields(ctx context.Context) error {
	var kinds []schema.GroupVersionKind
	for _, name := range []string{"AddressPool", "DNSZone", "LoadBalancerClass", "MultiClusterService", "ProxyPool", "Tenant"} {
		kinds = append(kinds, v1alpha1.GroupVersion.WithKind(name))
	}
	return c.checkFields(ctx, kinds...)
}

func (c *Cluster) checkFields(ctx context.Context, kinds ...schema.GroupVersionKind) error {
	var problems []string
	for _, kind := range kinds {
		found, err := c.findUnknownFields(ctx, kind)
		if err != nil {
			return fmt.Errorf("checking the fields of each %s: %w", kind.Kind, err)
		}
		problems = append(problems, found...)
	}

	if len(problems) == 0 {
		return nil
	}
	return fmt.Errorf("%w: %s. Remove or replace these fields, and try again", ErrUnknownFields, diag.Clauses(problems, maxListedFields))
}

// findUnknownFields describes the unknown spec fields in the objects of a kind. It stops when it has enough for a message.
func (c *Cluster) findUnknownFields(ctx context.Context, kind schema.GroupVersionKind) ([]string, error) {
	typed, err := c.Scheme().New(kind)
	if err != nil {
		return nil, err
	}

	var problems []string
	var next string
	for {
		page := &unstructured.UnstructuredList{}
		page.SetGroupVersionKind(kind.GroupVersion().WithKind(kind.Kind + "List"))
		err := c.List(ctx, page, client.Limit(fieldCheckPageSize), client.Continue(next))
		if meta.IsNoMatchError(err) || apierrors.IsNotFound(err) {
			return nil, nil
		}
		if err != nil {
			return nil, err
		}

		for _, o := range page.Items {
			for _, field := range unknownSpecFields(&o, typed) {
				problems = append(problems, fmt.Sprintf("%s %s has the %v", kind.Kind, path.Join(o.GetNamespace(), o.GetName()), field))
			}
		}

		next = page.GetContinue()
		if next == "" || len(problems) >= maxListedFields {
			return problems, nil
		}
	}
}

// unknownSpecFields returns an error for each field in the spec of o that typed lacks. It overwrites typed.
// An invalid value is not reported, because it must not block an upgrade.
func unknownSpecFields(o *unstructured.Unstructured, typed runtime.Object) []error {
	onlySpec := map[string]any{"spec": o.Object["spec"]}
	err := runtime.DefaultUnstructuredConverter.FromUnstructuredWithValidation(onlySpec, typed, true)
	if strict, ok := runtime.AsStrictDecodingError(err); ok {
		return strict.Errors()
	}
	return nil
}
