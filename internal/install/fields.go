package install

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/config/crd"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/skew"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const maxListedFields = 20

// ErrUnknownFields means that objects use the fields of another version.
var ErrUnknownFields = errors.New("this version of Fairlead lacks settings that may restrict access")

// CheckAgentFields returns ErrUnknownFields if a RoutePolicy or IngressClassParameters has a field that this version
// does not know. This version's CRDs would prune that field, which may restrict access. Kinds without a CRD pass.
func (c *Cluster) CheckAgentFields(ctx context.Context) error {
	definitions, err := crd.Tenant()
	if err != nil {
		return err
	}
	return c.checkFields(ctx, definitions)
}

// CheckHubFields is like CheckAgentFields for the hub administrator's objects, whose unknown fields would stop
// traffic or be ignored. It omits Routes and LoadBalancers, so that no agent can block a rollback.
func (c *Cluster) CheckHubFields(ctx context.Context) error {
	definitions, err := hubCRDs("AddressPool", "DNSZone", "LoadBalancerClass", "MultiClusterService", "ProxyPool", "Tenant")
	if err != nil {
		return err
	}
	return c.checkFields(ctx, definitions)
}

// CheckCRDUpdate returns ErrUnknownFields if this version's CRDs would prune a field of a Route or
// LoadBalancer. Proxies would then serve the object without it. It lists objects only if the update removes
// fields from their CRD. A Helm hook calls it to stop such a change of version.
func (c *Cluster) CheckCRDUpdate(ctx context.Context) error {
	definitions, err := hubCRDs("LoadBalancer", "Route")
	if err != nil {
		return err
	}

	var shrinking []*unstructured.Unstructured
	for _, definition := range definitions {
		installed := &unstructured.Unstructured{}
		installed.SetGroupVersionKind(definition.GroupVersionKind())
		if err := c.Get(ctx, client.ObjectKeyFromObject(definition), installed); client.IgnoreNotFound(err) != nil {
			return fmt.Errorf("reading CRD %s: %w", definition.GetName(), err)
		}

		_, before := storedSpec(installed)
		_, after := storedSpec(definition)
		if !after.covers(before) {
			shrinking = append(shrinking, definition)
		}
	}
	return c.checkFields(ctx, shrinking)
}

// hubCRDs returns the hub's CRDs of the given kinds as this version of Fairlead defines them, not as they are
// installed. Callers use them to find the fields that a change to this version would lose.
func hubCRDs(kinds ...string) ([]*unstructured.Unstructured, error) {
	all, err := crd.All()
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(all, func(definition *unstructured.Unstructured) bool {
		kind, _ := storedSpec(definition)
		return !slices.Contains(kinds, kind.Kind)
	}), nil
}

// checkFields returns ErrUnknownFields if existing objects have spec fields that the given CRDs lack. This stops a
// downgrade that would silently drop settings, which may restrict access.
func (c *Cluster) checkFields(ctx context.Context, definitions []*unstructured.Unstructured) error {
	var problems []string
	for _, definition := range definitions {
		found, err := c.findUnknownFields(ctx, definition)
		if err != nil {
			return fmt.Errorf("checking the fields of %s: %w", definition.GetName(), err)
		}
		problems = append(problems, found...)
	}

	if len(problems) == 0 {
		return nil
	}
	return fmt.Errorf("%w: %s. Remove or replace these fields, and try again", ErrUnknownFields, diagnostic.Clauses(problems, maxListedFields))
}

// findUnknownFields describes up to maxListedFields spec fields that objects have and their CRD lacks.
// definition is the CRD of this version of Fairlead, not the installed one. A change to this version would
// prune or ignore those fields, which may restrict access.
func (c *Cluster) findUnknownFields(ctx context.Context, definition *unstructured.Unstructured) ([]string, error) {
	kind, spec := storedSpec(definition)
	list := &unstructured.UnstructuredList{}
	list.SetGroupVersionKind(kind.GroupVersion().WithKind(kind.Kind + "List"))

	var problems []string
	err := eachItem(ctx, c, list, func(o *unstructured.Unstructured) error {
		if hasOnlyIgnorableFields(o) {
			return nil
		}
		name := diagnostic.Truncate(path.Join(o.GetNamespace(), o.GetName()), maxQuotedBytes)
		spec.visitUnknown(o.Object["spec"], "spec", func(field string) {
			if len(problems) < maxListedFields {
				problems = append(problems, fmt.Sprintf("%s %s has the unknown field %q", kind.Kind, name, field))
			}
		})
		return nil
	})
	if meta.IsNoMatchError(err) || apierrors.IsNotFound(err) {
		return nil, nil
	}
	return problems, err
}

// hasOnlyIgnorableFields reports whether o is a Route or LoadBalancer that has no unknown fields apart from the
// defaults of a newer agent. Those must not block a downgrade, because the hub may have to roll that agent back.
func hasOnlyIgnorableFields(o *unstructured.Unstructured) bool {
	var known metav1.Object
	switch o.GetKind() {
	case "Route":
		known = &v1alpha1.Route{}
	case "LoadBalancer":
		known = &clusterv1.LoadBalancer{}
	default:
		return false
	}
	known.SetAnnotations(o.GetAnnotations())

	data, err := o.MarshalJSON()
	if err != nil {
		return false
	}
	unknown, err := skew.Find(data, known, "")
	return err == nil && unknown.Setting() == ""
}
