package contour

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/manager/backend"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// hashAnnotation identifies the desired state from which an object was last written.
const hashAnnotation = "fairlead.dev/desired-hash"

// syncObjects writes the objects that differ, deletes the unused ones, and completes p.results. An
// object that cannot be written affects only its own Routes.
func (b *Backend) syncObjects(ctx context.Context, p *plan) error {
	unused, err := b.listObjects(ctx, p.namespace)
	if err != nil {
		return err
	}

	for _, desired := range p.objects {
		key := objectKey(desired.Unstructured)
		stored, err := b.ensureObject(ctx, desired.Unstructured, unused[key])
		delete(unused, key)

		var status backend.RouteStatus
		if err != nil {
			status.Failure = notWritten(err)
		} else if desired.GetKind() == httpProxyKind.Kind {
			status = statusOf(stored, time.Now())
		}

		// Contour rejects an HTTPProxy whose Secret is missing.
		if status.Failure != nil && status.Failure.Reason == clusterv1.ReasonInvalid {
			b.markSecretsStale(p.namespace)
		}
		for _, route := range desired.routes {
			p.results[route.Name].merge(status)
		}
	}

	var errs []error
	for _, o := range unused {
		err := b.manager.Client.Delete(ctx, o)
		errs = append(errs, client.IgnoreNotFound(err))
	}
	return errors.Join(errs...)
}

// merge adds the status of one of the Route's objects. The first failure wins.
func (r *result) merge(status backend.RouteStatus) {
	if r.Failure == nil {
		r.Failure = status.Failure
	}
	if len(status.Addresses) > 0 {
		r.Addresses = status.Addresses
	}
}

// ensureObject writes desired unless existing matches it, and returns the stored object. existing is
// nil if there is no such object.
func (b *Backend) ensureObject(ctx context.Context, desired, existing *unstructured.Unstructured) (*unstructured.Unstructured, error) {
	// DeepDerivative ignores fields that only the existing object has, such as defaults. It would thus miss
	// a field that was removed from desired, but the hash annotation changes in that case.
	text, err := json.Marshal(desired.Object)
	if err != nil {
		return nil, err
	}
	err = unstructured.SetNestedField(desired.Object, hash(string(text)), "metadata", "annotations", hashAnnotation)
	if err != nil {
		return nil, err
	}
	if existing != nil && equality.Semantic.DeepDerivative(desired.Object, existing.Object) {
		return existing, nil
	}

	if err := b.apply(ctx, desired); err != nil {
		return nil, err
	}
	return desired, nil
}

// apply writes o, and replaces it with the API server's response.
func (b *Backend) apply(ctx context.Context, o *unstructured.Unstructured) error {
	configuration := client.ApplyConfigurationFromUnstructured(o)
	err := b.manager.Client.Apply(ctx, configuration, client.FieldOwner(kube.FieldManager), client.ForceOwnership)
	if err != nil {
		return fmt.Errorf("writing %s %s: %w", o.GetKind(), o.GetName(), err)
	}
	return nil
}

// listObjects returns this backend's objects in a namespace, except Secrets, by objectKey. syncObjects
// compares them with the desired ones, and deletes those that are no longer needed.
func (b *Backend) listObjects(ctx context.Context, namespace string) (map[string]*unstructured.Unstructured, error) {
	httpProxies := &unstructured.UnstructuredList{}
	httpProxies.SetGroupVersionKind(httpProxyKind.GroupVersion().WithKind("HTTPProxyList"))

	objects := map[string]*unstructured.Unstructured{}
	add := func(item runtime.Object) error {
		content, err := runtime.DefaultUnstructuredConverter.ToUnstructured(item)
		if err != nil {
			return err
		}
		o := &unstructured.Unstructured{Object: content}
		objects[objectKey(o)] = o
		return nil
	}

	for _, list := range []client.ObjectList{httpProxies, &corev1.ServiceList{}, &discoveryv1.EndpointSliceList{}} {
		if err := b.manager.GetCache().List(ctx, list, client.InNamespace(namespace), client.HasLabels{label}); err != nil {
			return nil, err
		}
		if err := meta.EachListItem(list, add); err != nil {
			return nil, err
		}
	}
	return objects, nil
}

func objectKey(o *unstructured.Unstructured) string { return o.GetKind() + "/" + o.GetName() }
