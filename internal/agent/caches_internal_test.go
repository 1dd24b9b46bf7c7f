package agent

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/apimachinery/pkg/watch"
	toolscache "k8s.io/client-go/tools/cache"
	"sigs.k8s.io/controller-runtime/pkg/cache"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/apiutil"
)

type fakeInformers struct {
	err       error
	requested []string
}

func (c *fakeInformers) GetInformer(_ context.Context, of client.Object, _ ...cache.InformerGetOption) (cache.Informer, error) {
	c.requested = sets.List(sets.New(c.requested...).Insert(fmt.Sprintf("%T", of)))
	return nil, c.err
}

func TestWaitForCachesCoversBothClusters(t *testing.T) {
	away := errors.New("unreachable")
	for _, c := range []struct {
		name              string
		tenant, hub, want error
	}{{"both", nil, nil, nil}, {"no hub", nil, away, away}, {"no tenant", away, nil, away}} {
		tenant, hub := &fakeInformers{err: c.tenant}, &fakeInformers{err: c.hub}
		if err := waitForCaches(t.Context(), tenant, hub, newTestResyncer(t, nil, nil).sources); !errors.Is(err, c.want) {
			t.Errorf("%s: %v", c.name, err)
		}
		if c.want == nil && (!slices.Equal(tenant.requested, []string{"*v1.EndpointSlice", "*v1.Node", "*v1.Pod", "*v1.Service"}) || !slices.Equal(hub.requested, []string{"*v1alpha1.TargetGroup", "*v1beta1.LoadBalancer"})) {
			t.Errorf("unexpected informers: tenant %q, hub %q", tenant.requested, hub.requested)
		}
	}
}

func TestMapperKnowsEveryWatchedKind(t *testing.T) {
	tenant, hub := newFakeClients(t, 0)
	kinds, err := newRESTMapper(nil, nil)
	if err := errors.Join(err, discoveryv1.AddToScheme(tenant.Scheme())); err != nil {
		t.Fatal(err)
	}
	for _, s := range newTestResyncer(t, tenant, hub).sources {
		for _, c := range s.Controllers() {
			for _, w := range c.Watches {
				if w.Object == nil {
					continue
				}
				if _, err := apiutil.IsObjectNamespaced(w.Object, tenant.Scheme(), kinds); err != nil {
					t.Errorf("controller %s watches %T: %v", c.Name, w.Object, err)
				}
			}
		}
	}
}

func TestNamespaceInformerListsConsistentlyInOnePage(t *testing.T) {
	requests := make(chan metav1.ListOptions, 2)
	source := &toolscache.ListWatch{
		ListWithContextFunc: func(_ context.Context, options metav1.ListOptions) (runtime.Object, error) {
			requests <- options
			return &v1alpha1.RouteList{}, nil
		},
		WatchFuncWithContext: func(_ context.Context, options metav1.ListOptions) (watch.Interface, error) {
			requests <- options
			return watch.NewFake(), nil
		},
	}

	go newNamespaceInformer(source, &v1alpha1.Route{}, 0, nil).RunWithContext(t.Context())

	if first := <-requests; first != (metav1.ListOptions{}) {
		t.Errorf("the first request has the options %+v, want none", first)
	}
}
