package origin

import (
	"strings"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestUnsafeOriginFallsBackToHubName(t *testing.T) {
	for origin, want := range map[string]string{
		"Ingress/shop/web":                          "web",
		"Ingress/shop/\u009b2J":                     "in-hub",
		"Ingress/shop/" + strings.Repeat("x", 1000): "in-hub",
	} {
		route := &metav1.ObjectMeta{Name: "in-hub", Annotations: map[string]string{v1alpha1.AnnotationOrigin: origin}}
		if got := ObjectOf(lb.KindRoute, route).Name; got != want {
			t.Errorf("%.30q: got the name %.30q, want %q", origin, got, want)
		}
	}
}
