package syncertest

import (
	"context"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime"
	toolscache "k8s.io/client-go/tools/cache"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

func (c *Cluster) indexer(kind reflect.Type) toolscache.Indexer {
	indexer, _ := c.indexers.LoadOrStore(kind, toolscache.NewIndexer(toolscache.MetaNamespaceKeyFunc, toolscache.Indexers{}))
	return indexer.(toolscache.Indexer)
}

// AddIndex adds a cache index, unless it exists. Use it for an index that another source provides.
func (c *Cluster) AddIndex(kind client.Object, field string, values client.IndexerFunc) error {
	c.mu.Lock()
	defer c.mu.Unlock()

	indexer := c.indexer(reflect.TypeOf(kind))
	if indexer.GetIndexers()[field] != nil {
		return nil
	}
	return indexer.AddIndexers(toolscache.Indexers{
		field: func(obj any) ([]string, error) { return values(obj.(client.Object)), nil },
	})
}

// List implements client.Client. It answers a field selector from an index, as the agent's cache
// does. The fake client would encode and decode every object for each query.
func (c *Cluster) List(ctx context.Context, list client.ObjectList, opts ...client.ListOption) error {
	options := (&client.ListOptions{LabelSelector: labels.Everything()}).ApplyOptions(opts)
	if options.FieldSelector == nil {
		return c.Client.List(ctx, list, opts...)
	}
	terms := options.FieldSelector.Requirements()
	if len(terms) != 1 {
		return fmt.Errorf("field selector %q must have one term", options.FieldSelector)
	}

	item := reflect.ValueOf(list).Elem().FieldByName("Items").Type().Elem()
	found, err := c.indexer(reflect.PointerTo(item)).ByIndex(terms[0].Field, terms[0].Value)
	if err != nil {
		return err
	}
	key := func(obj any) string { return client.ObjectKeyFromObject(obj.(client.Object)).String() }
	slices.SortFunc(found, func(a, b any) int { return strings.Compare(key(a), key(b)) })

	var items []runtime.Object
	for _, entry := range found {
		obj := entry.(client.Object)
		inNamespace := options.Namespace == "" || options.Namespace == obj.GetNamespace()
		if inNamespace && options.LabelSelector.Matches(labels.Set(obj.GetLabels())) {
			items = append(items, clone(obj))
		}
	}
	return meta.SetList(list, items)
}
