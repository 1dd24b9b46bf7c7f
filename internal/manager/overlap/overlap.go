// Package overlap finds the objects whose hostnames or target ranges overlap given ones. Whether a Tenant
// may use a hostname or range depends on the other Tenants that claim it, and reading all Tenants in every
// reconcile would be slow in a large fleet. This package reads cache indexes instead, so its cost normally
// does not depend on the number of unrelated objects.
//
// The rules in package tenancy give the same result for the overlapping Tenants as for all Tenants. All
// returned objects are shared with the cache, and must not be modified.
//
// Start reading at [Delegations]. The cache must have the indexes that [Indexes] returns.
package overlap

import (
	"context"
	"fmt"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const (
	byHostname = "fairlead.dev/hostname"
	// bySubdomain indexes Tenants by the hostnames that a class generates, without the class's domain.
	bySubdomain   = "fairlead.dev/subdomain"
	byTargetRange = "fairlead.dev/target-range"
)

// Prefixes of index keys. An object has a keyEqual key for each of its names, wildcards and ranges, and a
// keyInside key for each broader wildcard or range that covers one of them. A lookup of "<10.0.0.0/8" thus
// finds the objects with a range inside 10.0.0.0/8.
const (
	keyEqual  = "="
	keyInside = "<"
	// keyMany replaces the keys of an object with too many names.
	keyMany = "many"
)

// Index describes a cache index.
type Index struct {
	Object client.Object
	Field  string
	Keys   client.IndexerFunc
}

// Indexes returns the indexes that the functions of this package need.
func Indexes() []Index {
	return []Index{
		{&v1alpha1.Tenant{}, byHostname, hostnameKeysOf},
		{&v1alpha1.Route{}, byHostname, hostnameKeysOf},
		{&clusterv1.LoadBalancer{}, byHostname, hostnameKeysOf},
		{&v1alpha1.Tenant{}, bySubdomain, subdomainKeysOf},
		{&v1alpha1.Tenant{}, byTargetRange, rangeKeysOf},
	}
}

// objectSet collects objects of one kind without duplicates.
type objectSet[T client.Object] map[client.ObjectKey]T

// add adds the objects that match the options. list must be empty.
func (s objectSet[T]) add(ctx context.Context, c client.Reader, list client.ObjectList, options ...client.ListOption) error {
	if err := c.List(ctx, list, append(options, client.UnsafeDisableDeepCopy)...); err != nil {
		return fmt.Errorf("reading %T: %w", list, err)
	}
	return meta.EachListItem(list, func(item runtime.Object) error {
		object := item.(T)
		s[client.ObjectKeyFromObject(object)] = object
		return nil
	})
}

// addIndexed adds the objects that have any of the keys in an index. empty determines their kind.
func (s objectSet[T]) addIndexed(ctx context.Context, c client.Reader, empty client.ObjectList, field string, keys []string) error {
	for _, key := range keys {
		list := empty.DeepCopyObject().(client.ObjectList)
		if err := s.add(ctx, c, list, client.MatchingFields{field: key}); err != nil {
			return err
		}
	}
	return nil
}
