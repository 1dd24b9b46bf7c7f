package syncer

import (
	"log/slog"
	"reflect"
	"regexp"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube/kubeclient"
	"fairlead.dev/fairlead/internal/model/source/routespec"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
)

func envWithHub(hub client.Client) *Env {
	return &Env{
		Hub:       hub,
		HubAccess: NewHubAccess(hub),
		Namespace: "t",
		Defaults:  fixedTenant{},
		Log:       slog.New(slog.DiscardHandler),
		Metrics:   NewMetrics("t"),
	}
}

// fixedTenant provides only the Tenant, which is nil until the agent has read it.
type fixedTenant struct {
	Defaults
	tenant *v1alpha1.Tenant
}

func (f fixedTenant) Tenant() *v1alpha1.Tenant { return f.tenant }

func TestWritersKeepOriginsApartWhileCacheIsStale(t *testing.T) {
	scheme, err := kubeclient.Scheme()
	if err != nil {
		t.Fatal(err)
	}
	env := envWithHub(fake.NewClientBuilder().WithScheme(scheme).Build())
	env.Hub = fake.NewClientBuilder().WithScheme(scheme).Build()
	write := func(name, origin string) error {
		labels := map[string]string{v1alpha1.LabelPods: "web"}
		group := TargetGroup(name, labels, map[string]string{v1alpha1.AnnotationOrigin: origin}, v1alpha1.TargetGroupSpec{})
		_, err := NewWriter(env).Apply(t.Context(), Objects{Primary: &Change{Desired: group, Locked: true}})
		return err
	}

	if err := write("web-0", "Service/bank/web"); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"web-0", "web-1"} {
		if err := write(name, "Ingress/evil/web"); !isNameConflict(err) {
			t.Errorf("%s: got %v, want a name conflict", name, err)
		}
	}
	if err := write("web-1", "Service/bank/web"); err != nil {
		t.Errorf("the owner cannot extend its set: %v", err)
	}
}

// visitFields gives each pointer and slice in v one element, and calls visit for the strings and maps.
func visitFields(v reflect.Value, path string, visit func(path string, field reflect.Value)) {
	switch v.Kind() {
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		visitFields(v.Elem(), path, visit)
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		visitFields(v.Index(0), path, visit)
	case reflect.Struct:
		for i := range v.NumField() {
			if field := v.Type().Field(i); field.IsExported() {
				visitFields(v.Field(i), path+"."+field.Name, visit)
			}
		}
	case reflect.String, reflect.Map:
		visit(path, v)
	}
}

func TestWriterKnowsEveryReferenceField(t *testing.T) {
	isReference := regexp.MustCompile(`(Certificates?|Credentials|Secrets?|Selector|MatchLabels)$`)
	route, balancer := &v1alpha1.Route{}, &clusterv1.LoadBalancer{}
	unknown := map[any]string{}
	for _, obj := range []client.Object{route, balancer} {
		visitFields(specOf(obj), kindOf(obj), func(path string, field reflect.Value) {
			if field.Kind() == reflect.String {
				field.SetString("name")
			}
			if isReference.MatchString(path) {
				unknown[field.Addr().Interface()] = path
			}
		})
		for _, field := range selectorsOf(obj) {
			delete(unknown, field)
		}
	}
	for _, field := range routespec.CertificateFields(&route.Spec) {
		delete(unknown, field)
	}

	for _, path := range unknown {
		t.Errorf("the origin behind %s is not checked; add the field to selectorsOf or routespec.CertificateFields", path)
	}
}
