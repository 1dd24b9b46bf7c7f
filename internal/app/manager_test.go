package app

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/proxystate"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/interceptor"
)

// Tenants can create thousands of TargetGroups with large annotations. To save memory, the cache
// must drop all annotations except the origin and DisabledAnnotation, and drop the latter's value.
func TestManagerCacheDropsTargetGroupAnnotations(t *testing.T) {
	much := strings.Repeat("x", 100_000)
	g := &v1alpha1.TargetGroup{ObjectMeta: metav1.ObjectMeta{
		Name: "nodes", Labels: map[string]string{"app": "web"}, ManagedFields: []metav1.ManagedFieldsEntry{{Manager: "kubectl"}},
		Annotations: map[string]string{clusterv1.DisabledAnnotation: much, "fairlead.dev/other": much, "example.com/other": much},
	}}
	options := managerCache()
	transform := options.DefaultTransform
	for o, by := range options.ByObject {
		if _, ok := o.(*v1alpha1.TargetGroup); ok {
			transform = by.Transform
		}
	}
	if _, err := transform(g); err != nil {
		t.Fatal(err)
	}
	if kept := slices.Collect(maps.Keys(g.Annotations)); !slices.Equal(kept, []string{clusterv1.DisabledAnnotation}) || len(g.Annotations[kept[0]]) > 0 {
		t.Errorf("got annotations %q, want only an empty disabled annotation", kept)
	}
	if len(g.ManagedFields) > 0 || g.Labels["app"] != "web" {
		t.Errorf("got managed fields %v and labels %v, want only labels", g.ManagedFields, g.Labels)
	}
	ofAgent := &v1alpha1.TargetGroup{ObjectMeta: metav1.ObjectMeta{Annotations: map[string]string{v1alpha1.AnnotationOrigin: "Service/shop/" + much}}}
	_, err := transform(ofAgent)
	if origin := v1alpha1.OriginOf(ofAgent); err != nil || origin.Namespace != "shop" || len(origin.Name) > maxAnnotationLength {
		t.Errorf("got namespace %q, a name of %d bytes and error %v, want a shortened origin", origin.Namespace, len(origin.Name), err)
	}
	plain := &v1alpha1.TargetGroup{ObjectMeta: metav1.ObjectMeta{Annotations: map[string]string{"example.com/other": much}}}
	if _, err := transform(plain); err != nil || len(plain.Annotations) > 0 {
		t.Errorf("got %d annotations and error %v, want none", len(plain.Annotations), err)
	}
}

func TestManagerRejectsNonIntegerResourceVersions(t *testing.T) {
	hub := interceptor.NewClient(nil, interceptor.Funcs{
		Get: func(_ context.Context, _ client.WithWatch, _ client.ObjectKey, o client.Object, _ ...client.GetOption) error {
			o.SetResourceVersion("a1")
			return nil
		},
	})
	if _, err := hubUID(t.Context(), hub); !errors.Is(err, proxystate.ErrUnorderedVersions) {
		t.Errorf("got error %v, want %v", err, proxystate.ErrUnorderedVersions)
	}
}
