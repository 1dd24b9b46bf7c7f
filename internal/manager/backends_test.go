package manager

import (
	"log/slog"
	"reflect"
	"slices"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube/setup"
	"fairlead.dev/fairlead/internal/manager/backend"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/translate"
	"github.com/prometheus/client_golang/prometheus"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/controller-runtime/pkg/manager"
)

// Every pointer field of LoadBalancerClassSpec except Defaults and Ingress must select a backend that the
// manager has registered.
func TestEveryBackendFieldIsClassifiedAndRegistered(t *testing.T) {
	mgr, err := manager.New(&rest.Config{Host: "127.0.0.1:1"}, manager.Options{}) // The manager is never started, so the address is not used.
	if err != nil {
		t.Fatal(err)
	}
	registry := newState(&setup.Manager{Manager: mgr}, Options{Logger: slog.New(slog.DiscardHandler), Metrics: prometheus.NewRegistry()}).backends()
	if got := registry[0].Type(); got != translate.BackendProxy {
		t.Errorf("got default backend %q, want the proxy backend", got)
	}
	seen := map[translate.BackendType]bool{}
	for _, field := range reflect.VisibleFields(reflect.TypeFor[v1alpha1.LoadBalancerClassSpec]()) {
		if field.Type.Kind() != reflect.Pointer || field.Name == "Defaults" || field.Name == "Ingress" {
			continue
		}
		l, class := &clusterv1.LoadBalancer{}, &v1alpha1.LoadBalancerClass{ObjectMeta: metav1.ObjectMeta{Name: "class"}}
		reflect.ValueOf(&class.Spec).Elem().FieldByIndex(field.Index).Set(reflect.New(field.Type.Elem()))
		b := translate.BackendOfClass(class)
		if b.Type == translate.BackendUnknown || seen[b.Type] {
			t.Fatalf("%s needs its own type in translate.BackendOfClass", field.Name)
		}
		seen[b.Type] = true
		problems := translate.Validate(l, class, nil) // This panics if a validation function is missing.
		if d := b.Describe(l, class); d.Class == "" || d.Programmed == "" || b.Delegated && d.Owner == "" {
			t.Errorf("backend %q has an incomplete description: %+v", b.Type, d)
		}
		if b.Serves == (translate.Kinds{}) {
			t.Errorf("backend %q does not state which kinds it serves", b.Type)
		}

		// The default backend keeps the addresses of a LoadBalancer whose class cannot serve it.
		want := translate.BackendProxy
		if b.Serves.LoadBalancers {
			want = b.Type
		}
		if got := registry.For(&backend.Request{LoadBalancer: l, Class: class}).Type(); got != want {
			t.Errorf("the LoadBalancers of backend %q go to backend %q, want %q", b.Type, got, want)
		}
		if !b.Serves.LoadBalancers && !slices.ContainsFunc(problems, rejectsClass) {
			t.Errorf("backend %q serves no LoadBalancers, but does not reject them", b.Type)
		}

		needsRouteBackend := b.Serves.Routes == translate.RoutesWithoutParent
		if registered := registry.ForRoutes(class) != nil; registered != needsRouteBackend {
			t.Errorf("backend %q is registered as a RouteBackend: got %t, want %t", b.Type, registered, needsRouteBackend)
		}
	}
}

func rejectsClass(p lb.Problem) bool { return p.Field == "spec.className" && p.Effect == lb.Rejected }
