package targetgroup

import (
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/manager/proxytracker"
	"fairlead.dev/fairlead/internal/model/proxystate"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
)

// After the hub is restored from a backup, a drain also waits for proxies in other proxy pools. It
// stops waiting for them once they have resynchronized the TargetGroup's namespace.
func TestMissingAgentBlocksOnlyItsNamespace(t *testing.T) {
	scheme := runtime.NewScheme()
	for _, add := range []func(*runtime.Scheme) error{clusterv1.AddToScheme, v1alpha1.AddToScheme} {
		if err := add(scheme); err != nil {
			t.Fatal(err)
		}
	}
	const noStatus = "unsaid"
	for name, c := range map[string]struct {
		state   v1alpha1.TargetState
		applied string
		held    []string
		asked   bool
	}{
		"frozen":                        {v1alpha1.TargetDraining, "", nil, true},
		"frozen, and nothing drains":    {"", "", nil, false},
		"this namespace unconfirmed":    {v1alpha1.TargetDraining, "9", []string{"other", "prod"}, true},
		"another namespace unconfirmed": {v1alpha1.TargetDraining, "9", []string{"other"}, false},
		"all namespaces confirmed":      {v1alpha1.TargetDraining, "9", nil, false},
		"no status yet":                 {v1alpha1.TargetDraining, noStatus, nil, true},
	} {
		t.Run(name, func(t *testing.T) {
			proxies := proxytracker.New(proxytracker.Options{Now: time.Now})
			p := &v1alpha1.Proxy{ObjectMeta: metav1.ObjectMeta{Name: "p"}, Spec: v1alpha1.ProxySpec{Pool: "edge"}, Status: v1alpha1.ProxyStatus{
				InstanceID: "b", Phase: v1alpha1.ProxyServing, UnconfirmedNamespaces: c.held, AppliedResourceVersions: v1alpha1.ResourceVersions{proxystate.Addresses: c.applied},
				Conditions: []metav1.Condition{{Type: v1alpha1.ConditionHubChanged, Status: metav1.ConditionTrue, Reason: v1alpha1.ReasonHubRestored}},
			}}
			if c.applied == noStatus { // The proxy has registered but not written its status.
				p.Status = v1alpha1.ProxyStatus{}
			}
			proxies.SetProxy(p)
			g := &v1alpha1.TargetGroup{ObjectMeta: metav1.ObjectMeta{Namespace: "prod", Name: "g"}}
			g.Spec.Targets = []v1alpha1.Target{{Name: "a", State: c.state}}
			r := &Reconciler{Client: newHub(scheme).Build(), Tracker: proxies}
			got, err := r.proxies(t.Context(), g, nil)
			if err != nil || (len(got) == 1) != c.asked {
				t.Errorf("got %d proxies, error %v, want included = %v", len(got), err, c.asked)
			}
			class := &v1alpha1.LoadBalancerClass{ObjectMeta: metav1.ObjectMeta{Name: "c"}, Spec: v1alpha1.LoadBalancerClassSpec{Proxy: &v1alpha1.ClassProxy{Pool: "core"}}}
			r.Client = newHub(scheme).WithObjects(class).Build()
			if got, err := r.proxies(t.Context(), g, nil); err != nil || len(got) > 0 {
				t.Errorf("got %d proxies, error %v, want none from a pool that no class uses", len(got), err)
			}
			class.Spec.Proxy.Pool = "edge"
			r.Client = newHub(scheme).WithObjects(class).Build()
			for allowed, want := range map[string]bool{"c": c.asked, "other": false} {
				tenant := &v1alpha1.Tenant{Spec: v1alpha1.TenantSpec{Classes: []string{allowed}}}
				if got, err := r.proxies(t.Context(), g, tenant); err != nil || (len(got) == 1) != want {
					t.Errorf("Tenant with class %s: got %d proxies, error %v, want included = %v", allowed, len(got), err, want)
				}
			}
		})
	}
}

func newHub(scheme *runtime.Scheme) *fake.ClientBuilder {
	return fake.NewClientBuilder().WithScheme(scheme).WithIndex(&v1alpha1.Address{}, AddressesByNamespace, HolderNamespaces)
}
