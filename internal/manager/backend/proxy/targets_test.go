package proxy

import (
	"context"
	"strings"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/manager/backend"
	"fairlead.dev/fairlead/internal/model/proxystate"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// After a move to a new hub, proxies may still be connected to the old one. An empty proxy pool
// therefore does not prove that a target is drained.
func TestEmptyProxyPoolDoesNotConfirmDrain(t *testing.T) {
	g := &v1alpha1.TargetGroup{
		ObjectMeta: metav1.ObjectMeta{Namespace: "ns", Name: "api-targets-0", UID: "g", Generation: 7, ResourceVersion: "7"},
		Spec: v1alpha1.TargetGroupSpec{Targets: []v1alpha1.Target{
			{Name: "a", UID: "a", Addresses: []string{"10.0.0.1"}, State: v1alpha1.TargetDraining}, {Name: "b", UID: "b", Addresses: []string{"10.0.0.2"}},
		}},
	}
	out, other := &proxystate.Proxy{Name: "edge-1", Pool: "edge", OutOfService: true}, &proxystate.Proxy{Name: "core-1", Pool: "core", OutOfService: true}
	for name, c := range map[string]struct {
		pool string
		has  []*proxystate.Proxy
		gone bool
	}{
		"none": {"edge", nil, false}, "proxy in another pool": {"edge", []*proxystate.Proxy{other}, false}, "fenced proxy": {"edge", []*proxystate.Proxy{out}, true}, "unknown pool": {"", nil, true},
	} {
		p := &targetObserver{pool: c.pool, proxiesFor: func(context.Context, *v1alpha1.TargetGroup) ([]*proxystate.Proxy, error) { return c.has, nil }}
		observe, err := p.Observe(t.Context(), g, func(*v1alpha1.Target) *backend.TargetEntry { return &backend.TargetEntry{} })
		if err != nil {
			t.Fatal(err)
		}
		if s := observe(0); s.Drained != c.gone || !c.gone && !strings.Contains(s.WaitReason, "no proxy is registered") {
			t.Errorf("%s: %+v", name, s)
		}
		if s := observe(1); s.Live != 0 || s.Drained || s.Observer != "" {
			t.Errorf("%s: got %+v for the serving target, want an empty observation", name, s)
		}
	}
}
