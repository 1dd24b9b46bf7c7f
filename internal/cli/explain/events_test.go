package explain

import (
	"context"
	"strings"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/cli/inspect"
	"fairlead.dev/fairlead/internal/cli/output"
	eventsv1 "k8s.io/api/events/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
	"sigs.k8s.io/controller-runtime/pkg/client/interceptor"
)

// The explain command says so if it has no permission to list events. It omits that note for a
// LoadBalancer created from a Service, which has no events in the hub.
func TestExplainReportsForbiddenEvents(t *testing.T) {
	scheme := runtime.NewScheme()
	if err := eventsv1.AddToScheme(scheme); err != nil {
		t.Fatal(err)
	}
	c := fake.NewClientBuilder().WithScheme(scheme).WithInterceptorFuncs(interceptor.Funcs{
		List: func(context.Context, client.WithWatch, client.ObjectList, ...client.ListOption) error {
			return apierrors.NewForbidden(eventsv1.Resource("events"), "", nil)
		},
	}).Build()
	hub := &inspect.Hub{Client: c}
	made := inspect.LoadBalancerOf("prod-eu", types.NamespacedName{Namespace: "default", Name: "hello"})
	o := &inspect.Objects{LoadBalancers: []*clusterv1.LoadBalancer{
		{ObjectMeta: metav1.ObjectMeta{Namespace: "prod-eu", Name: "web"}},
		{ObjectMeta: metav1.ObjectMeta{Namespace: made.Namespace, Name: made.Name, Annotations: map[string]string{v1alpha1.AnnotationOrigin: "Service/default/hello"}}},
	}}
	for _, c2 := range []struct {
		of   types.NamespacedName
		want string
	}{
		{types.NamespacedName{Namespace: "prod-eu", Name: "web"}, "Cannot show events for LoadBalancer prod-eu/web: no permission to list events.events.k8s.io in namespace prod-eu.\n"},
		{made, ""},
	} {
		o.EventsForbidden = nil
		if err := hub.ReadEvents(t.Context(), c2.of, o); err != nil {
			t.Fatal(err)
		}
		e := LoadBalancer(o, c2.of, nil)
		var out strings.Builder
		p := output.NewPrinter(&out)
		e.writeEvents(p)
		if out.String() != c2.want {
			t.Errorf("%s: got %q, want %q", c2.of, out.String(), c2.want)
		}
	}
}
