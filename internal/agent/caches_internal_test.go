package agent

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"

	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/util/sets"
	"sigs.k8s.io/controller-runtime/pkg/cache"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/apiutil"
)

// fakeInformers records the requested kinds and returns a fixed error.
type cached struct {
	never error
	asked []string
}

func (c *cached) GetInformer(_ context.Context, of client.Object, _ ...cache.InformerGetOption) (cache.Informer, error) {
	c.asked = sets.List(sets.New(c.asked...).Insert(fmt.Sprintf("%T", of)))
	return nil, c.never
}

func TestBothClustersAreWaitedFor(t *testing.T) {
	away := errors.New("unreachable")
	for _, c := range []struct {
		name              string
		tenant, hub, want error
	}{{"both", nil, nil, nil}, {"no hub", nil, away, away}, {"no tenant", away, nil, away}} {
		tenant, hub := &cached{never: c.tenant}, &cached{never: c.hub}
		if err := known(t.Context(), tenant, hub, epochsOf(t, nil, nil).sources); !errors.Is(err, c.want) {
			t.Errorf("%s: %v", c.name, err)
		}
		if c.want == nil && (!slices.Equal(tenant.asked, []string{"*v1.EndpointSlice", "*v1.Node", "*v1.Service"}) || !slices.Equal(hub.asked, []string{"*v1alpha1.TargetGroup", "*v1beta1.LoadBalancer"})) {
			t.Errorf("unexpected informers: tenant %q, hub %q", tenant.asked, hub.asked)
		}
	}
}

func TestMapperKnowsEveryWatchedKind(t *testing.T) {
	tenant, hub := fakes(t, 0)
	kinds, err := mapper(nil, nil)
	if err := errors.Join(err, discoveryv1.AddToScheme(tenant.Scheme())); err != nil {
		t.Fatal(err)
	}
	for _, s := range epochsOf(t, tenant, hub).sources {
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
