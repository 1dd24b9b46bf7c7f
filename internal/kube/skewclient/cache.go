package skewclient

import (
	"context"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/rest"
	toolscache "k8s.io/client-go/tools/cache"
	"sigs.k8s.io/controller-runtime/pkg/cache"
	"sigs.k8s.io/controller-runtime/pkg/client/apiutil"
)

// NewCache returns a constructor for caches that record unknown fields. reader is as in skew.Unknown.
//
// A controller-runtime cache has no option for its decoder, so these caches make their own requests for
// Fairlead's kinds. Those requests cover one namespace, or all if it is "", and ignore the cache's selectors.
func NewCache(reader, namespace string) cache.NewCacheFunc {
	return func(cfg *rest.Config, options cache.Options) (cache.Cache, error) {
		newInformer := options.NewInformer
		if newInformer == nil {
			newInformer = toolscache.NewSharedIndexInformer
		}

		options.NewInformer = func(
			source toolscache.ListerWatcher, kind runtime.Object, resync time.Duration, indexers toolscache.Indexers,
		) toolscache.SharedIndexInformer {
			if isRecorded(kind) {
				source = newListWatch(cfg, options, kind, reader, namespace)
			}
			return newInformer(source, kind, resync, indexers)
		}
		return cache.New(cfg, options)
	}
}

// newListWatch returns the requests for one kind. If it cannot build a client, each request returns that error.
func newListWatch(cfg *rest.Config, options cache.Options, kind runtime.Object, reader, namespace string) *toolscache.ListWatch {
	api, resource, err := restClient(cfg, options, kind, reader)
	if err != nil {
		return &toolscache.ListWatch{
			ListWithContextFunc:  func(context.Context, metav1.ListOptions) (runtime.Object, error) { return nil, err },
			WatchFuncWithContext: func(context.Context, metav1.ListOptions) (watch.Interface, error) { return nil, err },
		}
	}
	return toolscache.NewFilteredListWatchFromClient(api, resource, namespace, func(*metav1.ListOptions) {})
}

func restClient(cfg *rest.Config, options cache.Options, kind runtime.Object, reader string) (_ rest.Interface, resource string, _ error) {
	gvk, err := apiutil.GVKForObject(kind, options.Scheme)
	if err != nil {
		return nil, "", err
	}
	mapping, err := options.Mapper.RESTMapping(gvk.GroupKind(), gvk.Version)
	if err != nil {
		return nil, "", err
	}

	cfg = rest.CopyConfig(cfg)
	cfg.APIPath = "/apis"
	cfg.GroupVersion = new(gvk.GroupVersion())
	cfg.NegotiatedSerializer = Codecs(options.Scheme, reader)
	api, err := rest.RESTClientForConfigAndClient(cfg, options.HTTPClient)
	return api, mapping.Resource.Resource, err
}
