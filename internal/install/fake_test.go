package install

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube/kubeclient"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	corev1apply "k8s.io/client-go/applyconfigurations/core/v1"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
	"sigs.k8s.io/controller-runtime/pkg/client/interceptor"
)

const (
	testImage = "registry.example.com/fairlead:v1"
	// testUID identifies the tenant cluster.
	testUID = "workload-uid"
	// patience is how long an operation may wait on the fake clock.
	patience = 5 * time.Second
)

// fixture is a hub with a manager, and a tenant cluster.
type fixture struct {
	*testing.T
	ctx context.Context

	hub                *Hub
	hubAPI, clusterAPI *fakeAPI
	cluster            *Cluster
	progress           []string
}

// fakeDNS holds the address of each host that resolves.
type fakeDNS map[string]netip.Addr

func (d fakeDNS) LookupNetIP(_ context.Context, _, host string) ([]netip.Addr, error) {
	if address, ok := d[host]; ok {
		return []netip.Addr{address}, nil
	}
	return nil, fmt.Errorf("no such host: %s", host)
}

// withFixture runs test on a fake clock.
func withFixture(t *testing.T, test func(*fixture)) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		defer cancel()

		f := &fixture{T: t, ctx: ctx, hubAPI: newFakeAPI(t), clusterAPI: newFakeAPI(t)}
		f.cluster = f.clusterAPI.connect("https://workload.example.com", testUID)
		f.hub = &Hub{
			Cluster:  f.hubAPI.connect("https://hub.example.com", "hub-uid"),
			Progress: func(message string) { f.progress = append(f.progress, message) },
			dns:      fakeDNS{"hub.example.com": netip.MustParseAddr("192.0.2.10")},
		}

		manager := &appsv1.Deployment{ObjectMeta: inSystemNamespace(managerName)}
		manager.Spec.Template.Spec.Containers = []corev1.Container{{Name: "manager", Image: testImage}}
		services := &networkingv1.ServiceCIDR{ObjectMeta: named("", "kubernetes")}
		services.Spec.CIDRs = []string{"10.96.0.0/12"}
		f.hubAPI.add(manager, services)

		test(f)
	})
}

// addTenant adds a ready Tenant. clusterUID is "" if its agent has never connected.
func (f *fixture) addTenant(name, clusterUID string, finalizers ...string) *v1alpha1.Tenant {
	f.Helper()
	tenant := &v1alpha1.Tenant{ObjectMeta: metav1.ObjectMeta{Name: name, Finalizers: finalizers}}
	tenant.Spec.TargetCIDRs = []string{"10.9.0.0/24"}
	tenant.Status.ClusterUID = clusterUID
	f.must(f.hubAPI.createReadyTenant(f.ctx, tenant))
	return tenant
}

func (f *fixture) must(err error) {
	f.Helper()
	if err != nil {
		f.Fatal(err)
	}
}

func (f *fixture) expectError(err error, want string) {
	f.Helper()
	if err == nil || !strings.Contains(err.Error(), want) {
		f.Errorf("got error %v, want %q", err, want)
	}
}

// expectRefusal checks that an operation failed without changing either cluster.
func (f *fixture) expectRefusal(err error, want string) {
	f.Helper()
	f.expectError(err, want)
	if len(f.hubAPI.writes) > 0 || len(f.clusterAPI.writes) > 0 {
		f.Errorf("got writes %q in the hub and %q in the cluster, want none", f.hubAPI.writes, f.clusterAPI.writes)
	}
}

// fakeAPI is an API server in memory. It also acts as the manager for new Tenants.
type fakeAPI struct {
	t *testing.T
	// store bypasses writes and listErrors.
	store client.WithWatch
	// writes lists the successful writes of the code under test, such as "delete Tenant prod".
	writes []string
	// listErrors holds the errors of List, by the kind of the list.
	listErrors map[string]error
	version    string
}

func newFakeAPI(t *testing.T) *fakeAPI {
	scheme, err := kubeclient.Scheme()
	if err != nil {
		t.Fatal(err)
	}
	byName := func(o client.Object) []string { return []string{o.GetName()} }
	store := fake.NewClientBuilder().WithScheme(scheme).WithIndex(&rbacv1.RoleBinding{}, "metadata.name", byName).Build()
	return &fakeAPI{t: t, version: "v1.32.0", store: store}
}

func (a *fakeAPI) connect(host, uid string) *Cluster {
	funcs := interceptor.Funcs{
		Apply: a.apply,
		Create: func(ctx context.Context, c client.WithWatch, o client.Object, _ ...client.CreateOption) error {
			if tenant, ok := o.(*v1alpha1.Tenant); ok {
				return a.record("create", o, a.createReadyTenant(ctx, tenant))
			}
			return a.record("create", o, c.Create(ctx, o))
		},
		Patch: func(ctx context.Context, c client.WithWatch, o client.Object, patch client.Patch, _ ...client.PatchOption) error {
			return a.record("patch", o, c.Patch(ctx, o, patch))
		},
		Delete: func(ctx context.Context, c client.WithWatch, o client.Object, options ...client.DeleteOption) error {
			if len((&client.DeleteOptions{}).ApplyOptions(options).DryRun) > 0 {
				return nil
			}
			return a.record("delete", o, c.Delete(ctx, o))
		},
		List: func(ctx context.Context, c client.WithWatch, list client.ObjectList, options ...client.ListOption) error {
			if err := a.listErrors[a.kindOf(list)]; err != nil {
				return err
			}
			return c.List(ctx, list, options...)
		},
	}
	return &Cluster{
		Client: interceptor.NewClient(a.store, funcs),
		Config: &rest.Config{Host: host, Transport: a, QPS: -1},
		UID:    uid,
	}
}

func (a *fakeAPI) kindOf(o runtime.Object) string {
	kind, err := a.store.GroupVersionKindFor(o)
	if err != nil {
		a.t.Fatal(err)
	}
	return kind.Kind
}

// record adds a write to a.writes if err is nil, and returns err.
func (a *fakeAPI) record(verb string, o client.Object, err error) error {
	if err == nil {
		a.writes = append(a.writes, verb+" "+a.kindOf(o)+" "+o.GetName())
	}
	return err
}

func (a *fakeAPI) createReadyTenant(ctx context.Context, tenant *v1alpha1.Tenant) error {
	tenant.Status.Conditions = []metav1.Condition{{Type: v1alpha1.ConditionReady, Status: metav1.ConditionTrue}}
	if err := a.store.Create(ctx, tenant); err != nil {
		return err
	}
	return a.store.Create(ctx, &corev1.ServiceAccount{ObjectMeta: named(tenant.NamespaceName(), v1alpha1.AgentServiceAccount)})
}

func (a *fakeAPI) apply(ctx context.Context, _ client.WithWatch, o runtime.ApplyConfiguration, _ ...client.ApplyOption) error {
	if account, ok := o.(*corev1apply.ServiceAccountApplyConfiguration); ok {
		account.WithUID("account-uid")
	}
	manifest, err := json.Marshal(o)
	if err != nil {
		return err
	}
	return a.replace(ctx, manifest)
}

// replace stands in for server-side apply.
func (a *fakeAPI) replace(ctx context.Context, manifest []byte) error {
	o := &unstructured.Unstructured{}
	if err := o.UnmarshalJSON(manifest); err != nil {
		return err
	}
	if err := a.store.Delete(ctx, o.DeepCopy()); client.IgnoreNotFound(err) != nil {
		return err
	}
	return a.record("apply", o, a.store.Create(ctx, o.DeepCopy()))
}

// RoundTrip answers the requests that use Cluster.Config: the version, token requests, and applies of RBAC objects.
func (a *fakeAPI) RoundTrip(r *http.Request) (*http.Response, error) {
	var body []byte
	switch {
	case r.URL.Path == "/version":
		body = fmt.Appendf(nil, `{"gitVersion": %q}`, a.version)
	case strings.HasSuffix(r.URL.Path, "/token"):
		var namespace, name string
		path := strings.ReplaceAll(r.URL.Path, "/", " ")
		if _, err := fmt.Sscanf(path, " api v1 namespaces %s serviceaccounts %s token", &namespace, &name); err != nil {
			return nil, err
		}
		body = fmt.Appendf(nil, `{"apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest", "status": {"token": %q}}`,
			tokenFor(namespace, name))
	case r.Method == http.MethodPatch:
		var err error
		body, err = io.ReadAll(r.Body)
		if err != nil {
			return nil, err
		}
		if err := a.replace(r.Context(), body); err != nil {
			return nil, err
		}
	default:
		return nil, fmt.Errorf("unexpected request %s %s", r.Method, r.URL)
	}

	return &http.Response{
		StatusCode: http.StatusOK,
		Header:     http.Header{"Content-Type": {"application/json"}},
		Body:       io.NopCloser(bytes.NewReader(body)),
	}, nil
}

// tokenFor returns an unsigned token for a ServiceAccount.
func tokenFor(namespace, name string) string {
	claims := fmt.Appendf(nil, `{"sub": "system:serviceaccount:%s:%s", "exp": 3600}`, namespace, name)
	return "header." + base64.RawURLEncoding.EncodeToString(claims) + ".signature"
}

// add stores objects.
func (a *fakeAPI) add(objects ...client.Object) {
	a.t.Helper()
	for _, o := range objects {
		if err := a.store.Create(a.t.Context(), o); err != nil {
			a.t.Fatal(err)
		}
	}
}

// load replaces o with the stored object of the same name, and reports whether there is one.
func (a *fakeAPI) load(o client.Object) bool {
	a.t.Helper()
	err := a.store.Get(a.t.Context(), client.ObjectKeyFromObject(o), o)
	if client.IgnoreNotFound(err) != nil {
		a.t.Fatal(err)
	}
	return err == nil
}

func named(namespace, name string) metav1.ObjectMeta {
	return metav1.ObjectMeta{Namespace: namespace, Name: name}
}

func annotated(namespace, name, key, value string) metav1.ObjectMeta {
	return metav1.ObjectMeta{Namespace: namespace, Name: name, Annotations: map[string]string{key: value}}
}
