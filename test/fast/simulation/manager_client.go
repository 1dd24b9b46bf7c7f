package simulation

import (
	"context"
	"fmt"
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/manager/controller/targetgroup"
	coordinationv1 "k8s.io/api/coordination/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/labels"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// cacheClient reads a manager's cache and writes to the API server.
type cacheClient struct {
	client.Client // Unimplemented methods panic.
	m             *manager
}

func copyInto(to, from client.Object) error {
	switch to := to.(type) {
	case *clusterv1.LoadBalancer:
		from.(*clusterv1.LoadBalancer).DeepCopyInto(to)
	case *v1alpha1.LoadBalancerClass:
		from.(*v1alpha1.LoadBalancerClass).DeepCopyInto(to)
	case *v1alpha1.Address:
		from.(*v1alpha1.Address).DeepCopyInto(to)
	case *v1alpha1.Proxy:
		from.(*v1alpha1.Proxy).DeepCopyInto(to)
	case *coordinationv1.Lease:
		from.(*coordinationv1.Lease).DeepCopyInto(to)
	case *v1alpha1.Tenant:
		from.(*v1alpha1.Tenant).DeepCopyInto(to)
	case *v1alpha1.TargetGroup:
		from.(*v1alpha1.TargetGroup).DeepCopyInto(to)
	case *metav1.PartialObjectMetadata:
		from.(*metav1.PartialObjectMetadata).DeepCopyInto(to)
	case *unstructured.Unstructured:
		from.(*unstructured.Unstructured).DeepCopyInto(to)
	default:
		return fmt.Errorf("simulation: unexpected read of %T", to)
	}
	return nil
}

// Get reads from the cache. AddressPools are synthesized and always exist.
func (c *cacheClient) Get(_ context.Context, key client.ObjectKey, obj client.Object, _ ...client.GetOption) error {
	switch o := obj.(type) {
	case *v1alpha1.AddressPool:
		o.Name = key.Name
		o.Spec.Quarantine = &metav1.Duration{Duration: c.m.w.quarantine}
		if c.m.w.hasBug(UnreachableProxyIgnored) {
			o.Spec.UnreachableProxyPolicy = "Release"
		}
		o.Spec.Restoring = c.m.w.restoring
		return nil
	}
	k := kindOf(obj)
	have := c.m.cache[k][key]
	if have == nil {
		return apierrors.NewNotFound(k.resource(), key.Name)
	}
	return copyInto(obj, have)
}

func (c *cacheClient) List(_ context.Context, list client.ObjectList, opts ...client.ListOption) error {
	var o client.ListOptions
	o.ApplyOptions(opts)
	each := func(k kind, add func(client.Object)) {
		for _, key := range sortedKeys(c.m.cache[k]) {
			x := c.m.cache[k][key]
			if (o.Namespace == "" || key.Namespace == o.Namespace) && (o.LabelSelector == nil || o.LabelSelector.Matches(labels.Set(x.GetLabels()))) {
				add(x)
			}
		}
	}
	switch l := list.(type) {
	case *clusterv1.LoadBalancerList:
		each(loadBalancers, func(o client.Object) { l.Items = append(l.Items, *o.(*clusterv1.LoadBalancer)) })
	case *v1alpha1.TargetGroupList:
		each(targetGroups, func(o client.Object) { l.Items = append(l.Items, *o.(*v1alpha1.TargetGroup)) })
	case *v1alpha1.RouteList:
		each(routes, func(o client.Object) { l.Items = append(l.Items, *o.(*v1alpha1.Route)) })
	case *v1alpha1.LoadBalancerClassList:
		each(classes, func(o client.Object) { l.Items = append(l.Items, *o.(*v1alpha1.LoadBalancerClass)) })
	case *v1alpha1.AddressList:
		isSelected := func(namespace string) bool {
			return o.FieldSelector.Matches(fields.Set{targetgroup.AddressesByNamespace: namespace})
		}
		each(addresses, func(x client.Object) {
			if o.FieldSelector == nil || slices.ContainsFunc(targetgroup.HolderNamespaces(x), isSelected) {
				l.Items = append(l.Items, *x.(*v1alpha1.Address))
			}
		})
	case *v1alpha1.TenantList:
		each(tenants, func(x client.Object) {
			if t := x.(*v1alpha1.Tenant); o.FieldSelector == nil || o.FieldSelector.Matches(fields.Set{kube.TenantByNamespace: t.NamespaceName()}) {
				l.Items = append(l.Items, *t)
			}
		})
	default:
		return fmt.Errorf("simulation: unexpected list of %T", list)
	}
	return nil
}

// request sends a write, possibly after stalling the manager.
func (c *cacheClient) request(write func() (client.Object, error)) (client.Object, error) {
	c.m.w.checkWriter(c.m)
	c.m.w.maybeStallWrite(c.m)
	return c.m.link.request(c.m.withOrigin(write))
}

func (c *cacheClient) Create(_ context.Context, obj client.Object, _ ...client.CreateOption) error {
	next := deepCopy(obj)
	return c.storeResponse(obj)(c.request(func() (client.Object, error) { return c.m.w.server.create(next) }))
}

func (c *cacheClient) Update(_ context.Context, obj client.Object, _ ...client.UpdateOption) error {
	next := deepCopy(obj)
	if c.m.w.hasBug(NoVersionOnUpdate) {
		next.SetResourceVersion("")
	}
	if next.GetResourceVersion() == "" {
		c.m.w.failf("%s updated %s without a resource version", c.m.name, keyOf(next))
	}
	return c.storeResponse(obj)(c.request(func() (client.Object, error) { return c.m.w.server.update(next) }))
}

func (c *cacheClient) Delete(_ context.Context, obj client.Object, opts ...client.DeleteOption) error {
	var o client.DeleteOptions
	o.ApplyOptions(opts)
	k, key, p := kindOf(obj), keyOf(obj), o.Preconditions
	if c.m.w.hasBug(NoPreconditions) {
		p = nil
	}
	if k == addresses && (p == nil || p.UID == nil || p.ResourceVersion == nil) {
		c.m.w.failf("%s deleted %s without UID and resource version preconditions", c.m.name, key.Name)
	}
	_, err := c.request(func() (client.Object, error) { return nil, c.m.w.server.remove(k, key, p) })
	return err
}

// storeResponse returns a function that copies a successful response into to.
func (c *cacheClient) storeResponse(to client.Object) func(client.Object, error) error {
	return func(from client.Object, err error) error {
		if err != nil {
			return err
		}
		return copyInto(to, from)
	}
}

func (c *cacheClient) Patch(_ context.Context, obj client.Object, patch client.Patch, _ ...client.PatchOption) error {
	return c.patch(obj, patch)
}

func (c *cacheClient) Status() client.SubResourceWriter { return statusWriter{c: c} }

type statusWriter struct {
	client.SubResourceWriter
	c *cacheClient
}

func (s statusWriter) Patch(_ context.Context, obj client.Object, patch client.Patch, _ ...client.SubResourcePatchOption) error {
	return s.c.patch(obj, patch)
}

// patch applies a JSON merge patch to the whole object, including its status.
func (c *cacheClient) patch(obj client.Object, patch client.Patch) error {
	data, err := patch.Data(obj)
	if err != nil {
		return err
	}
	k, key := kindOf(obj), keyOf(obj)
	out, err := c.request(func() (client.Object, error) {
		have, err := c.m.w.server.get(k, key)
		if err != nil {
			return nil, err
		}
		next, err := applyMergePatch(have, data)
		if err != nil {
			return nil, err
		}
		return c.m.w.server.update(next)
	})
	return c.storeResponse(obj)(out, err)
}

// liveReader reads from the API server, bypassing the cache.
type liveReader struct {
	client.Reader
	m *manager
}

func (r *liveReader) Get(_ context.Context, key client.ObjectKey, obj client.Object, _ ...client.GetOption) error {
	o, err := r.m.link.get(kindOf(obj), key)
	if err != nil {
		return err
	}
	return copyInto(obj, o)
}
