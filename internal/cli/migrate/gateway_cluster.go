package migrate

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"fairlead.dev/fairlead/internal/kube/gatewayapi"
	"fairlead.dev/fairlead/internal/model/source/foreignpolicy"
	"fairlead.dev/fairlead/internal/model/source/gatewaygraph"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// readGateways adds the Gateways of a cluster to o.Others. Only if there are any does it read what else their check
// needs: Namespaces, the other Gateway API kinds, and the policies of other implementations.
func (o *Objects) readGateways(ctx context.Context, c client.Reader) error {
	own := gatewaygraph.Kinds()
	before := len(o.Others)
	if err := o.readOthers(ctx, c, own[0].GroupVersionKind()); err != nil || len(o.Others) == before {
		return err
	}

	discovered, err := discoverPolicyKinds(ctx, c)
	if apierrors.IsForbidden(err) {
		o.ForbiddenKinds = append(o.ForbiddenKinds, gatewayapi.CRDKind().Kind)
	} else if err != nil {
		return fmt.Errorf("reading the CRDs of policies: %w", err)
	}

	// The first version of each kind applies.
	kinds := []schema.GroupVersionKind{corev1.SchemeGroupVersion.WithKind("Namespace")}
	for _, k := range own[1:] {
		kinds = append(kinds, k.GroupVersionKind())
	}
	kinds = slices.Concat(kinds, discovered, foreignpolicy.KongPluginKinds())
	for _, k := range foreignpolicy.Kinds() {
		kinds = append(kinds, k.GroupVersionKind)
	}

	read := map[schema.GroupKind]bool{}
	for _, kind := range kinds {
		if read[kind.GroupKind()] {
			continue
		}
		read[kind.GroupKind()] = true
		if err := o.readOthers(ctx, c, kind); err != nil {
			return err
		}
	}
	return nil
}

// readOthers lists the objects of a kind into o.Others. A missing CRD is not an error, and a missing permission is
// recorded in o.ForbiddenKinds.
func (o *Objects) readOthers(ctx context.Context, c client.Reader, kind schema.GroupVersionKind) error {
	list := &unstructured.UnstructuredList{}
	list.SetGroupVersionKind(kind.GroupVersion().WithKind(kind.Kind + "List"))
	err := c.List(ctx, list)
	switch {
	case err == nil:
		o.Others = append(o.Others, list.Items...)
	case apierrors.IsForbidden(err):
		o.ForbiddenKinds = append(o.ForbiddenKinds, kind.GroupKind().String())
	case !meta.IsNoMatchError(err) && !apierrors.IsNotFound(err):
		return fmt.Errorf("listing %s: %w", kind.GroupKind(), err)
	}
	return nil
}

// discoverPolicyKinds finds the CRDs of policies that can attach to a Gateway or route, including those that Fairlead
// does not know, so that the check does not overlook a protection. CRDs are large, so it reads only those whose name
// or label suggests a policy.
func discoverPolicyKinds(ctx context.Context, c client.Reader) (kinds []schema.GroupVersionKind, err error) {
	crdKind := gatewayapi.CRDKind()
	list := &metav1.PartialObjectMetadataList{}
	list.SetGroupVersionKind(crdKind.GroupVersion().WithKind(crdKind.Kind + "List"))
	if err := c.List(ctx, list); err != nil {
		return nil, err
	}

	suffixes := []string{"policies.", "filters.", "plugins.", "options."}
	for _, item := range list.Items {
		inName := func(suffix string) bool { return strings.Contains(item.Name, suffix) }
		if !slices.ContainsFunc(suffixes, inName) && item.Labels["gateway.networking.k8s.io/policy"] == "" {
			continue
		}

		crd := &unstructured.Unstructured{}
		crd.SetGroupVersionKind(crdKind)
		if err := c.Get(ctx, client.ObjectKey{Name: item.Name}, crd); err != nil {
			return nil, err
		}
		spec := tree{crd.Object["spec"]}
		for _, version := range spec.list("versions") {
			hasField := func(field string) bool {
				return version.has("schema.openAPIV3Schema.properties.spec.properties." + field)
			}
			if version.text("served") == "true" && slices.ContainsFunc(foreignpolicy.TargetFields(), hasField) {
				groupVersion := schema.GroupVersion{Group: spec.text("group"), Version: version.text("name")}
				kinds = append(kinds, groupVersion.WithKind(spec.text("names.kind")))
			}
		}
	}
	return kinds, nil
}
