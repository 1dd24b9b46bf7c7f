package inspect

import (
	"slices"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestProxyPoolsForIncludesPoolsOfRoutes(t *testing.T) {
	labels := map[string]string{v1alpha1.LabelPods: "shop"}
	group := &v1alpha1.TargetGroup{ObjectMeta: metav1.ObjectMeta{Namespace: "tenant", Name: "shop", Labels: labels}}
	o := &Objects{
		Classes: []*v1alpha1.LoadBalancerClass{{
			ObjectMeta: metav1.ObjectMeta{Name: "public"},
			Spec:       v1alpha1.LoadBalancerClassSpec{Proxy: &v1alpha1.ClassProxy{Pool: "edge"}},
		}},
		Routes: []*v1alpha1.Route{{
			ObjectMeta: metav1.ObjectMeta{Namespace: "tenant", Name: "shop"},
			Spec:       v1alpha1.RouteSpec{ClassName: "public", Backends: []v1alpha1.RouteBackend{{Selector: labels}}},
		}},
	}

	if got := ProxyPoolsFor(o, group); !slices.Equal(got, []string{"edge"}) {
		t.Errorf("ProxyPoolsFor = %v, want [edge]", got)
	}
}
