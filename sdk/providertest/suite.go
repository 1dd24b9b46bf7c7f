package providertest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/config/crd"
	"fairlead.dev/fairlead/sdk/contract"
	"fairlead.dev/fairlead/sdk/provider"
	eventsv1 "k8s.io/api/events/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	apiextensionsv1 "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/client-go/rest"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/config"
	"sigs.k8s.io/controller-runtime/pkg/metrics/server"
)

// Suite tests one provider. It needs a dedicated API server, because it changes cluster-wide RBAC
// and installs CRDs: Fairlead's, some fake kinds, and a schemaless Cluster if Cluster API is not
// installed.
type Suite struct {
	// Config gives administrator access to an API server that has the provider's CRD installed.
	Config *rest.Config
	// ControllerConfig is the client configuration for the controller. It defaults to Config.
	ControllerConfig *rest.Config
	// Options holds the provider's production options. To run faster, the suite overrides Resync and
	// uses short defaults for Timeout and Poll.
	Options provider.Options
	// AddToScheme registers the provider's API type with a scheme.
	AddToScheme func(*runtime.Scheme) error
	// New returns a valid provider object. It must leave the name and the fields from package
	// contract unset.
	New func() provider.Object
	// Endpoint returns an endpoint that the provider can serve. Each call must return a different
	// one.
	Endpoint func() clusterv1.Endpoint
	// DefaultPort is the port of load balancers whose address the provider chooses. It defaults to 6443.
	DefaultPort int32
	// Targets lists at least three addresses that accept connections on TargetPort while the suite
	// runs.
	Targets    []string
	TargetPort int32
	// Secret holds valid credentials, if the provider reads them from a Secret. The suite adds the
	// key "token" to the Secrets that it creates.
	Secret map[string][]byte
	// Timeout limits each wait in a scenario. It defaults to 1 minute.
	Timeout time.Duration
	// Only restricts the suite to the named scenarios. By default it runs all of them, followed by a
	// restart test.
	Only []string
}

// environment is the state that all scenarios share.
type environment struct {
	Suite
	api    client.Client
	faults *faultInjector
	stop   func() error
}

// Run checks that a provider behaves as Fairlead expects. It starts the provider's controller against the API
// server, with a wrapper that injects faults, and runs the scenarios as parallel subtests. Unless s.Only is
// set, it then checks that restarting the controller changes nothing.
func (s Suite) Run(t *testing.T) {
	if len(s.Targets) < 3 || s.New == nil || s.Endpoint == nil || s.AddToScheme == nil || s.TargetPort == 0 {
		t.Fatal("providertest.Suite: New, Endpoint, AddToScheme, TargetPort and at least three Targets are required")
	}
	for _, name := range s.Only {
		if scenarios[name] == nil {
			t.Fatalf("providertest.Suite: Only: unknown scenario %q", name)
		}
	}
	if s.Timeout == 0 {
		s.Timeout = time.Minute
	}
	if s.ControllerConfig == nil {
		s.ControllerConfig = s.Config
	}
	g := &environment{Suite: s, faults: &faultInjector{Provider: s.Options.Provider, owners: map[string]*ownerState{}}}
	g.Options.Provider, g.Options.Resync = g.faults, time.Second
	g.Options.InfraClusters = append(slices.Clip(g.Options.InfraClusters), provider.InfraCluster{GroupKind: infraClusterKind.GroupKind(), CredentialField: credentialField})
	if g.Options.Timeout == 0 {
		g.Options.Timeout = 2 * time.Second
	}
	if g.Options.Poll == 0 {
		g.Options.Poll = 200 * time.Millisecond
	}
	g.install(t)
	g.start(t)
	t.Cleanup(func() {
		if err := g.stop(); err != nil {
			t.Errorf("controller failed: %v", err)
		}
	})
	t.Run("scenarios", func(t *testing.T) {
		for name, scenario := range scenarios {
			if len(s.Only) > 0 && !slices.Contains(s.Only, name) {
				continue
			}
			if requirement := g.unmetRequirement(name); requirement != "" {
				t.Logf("the scenario %q does not apply, because it needs %s", name, requirement)
				continue
			}
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				scenario(g.newFixture(t))
			})
		}
	})
	if len(s.Only) > 0 {
		return
	}
	t.Run("restart changes nothing", func(t *testing.T) { testRestart(g.newFixture(t), g) })
}

// install creates the CRDs and RBAC rules that the suite needs.
func (g *environment) install(t *testing.T) {
	t.Helper()
	scheme := runtime.NewScheme()
	if err := errors.Join(provider.AddToScheme(scheme), g.AddToScheme(scheme), apiextensionsv1.AddToScheme(scheme), eventsv1.AddToScheme(scheme), rbacv1.AddToScheme(scheme)); err != nil {
		t.Fatal(err)
	}
	api, err := client.New(withoutRateLimit(g.Config), client.Options{Scheme: scheme})
	if err != nil {
		t.Fatal(err)
	}
	g.api = api
	ctx, cancel := context.WithTimeout(t.Context(), g.Timeout)
	defer cancel()
	if err := crd.Install(ctx, withoutRateLimit(g.Config)); err != nil {
		t.Fatal(err)
	}
	for _, k := range []schema.GroupVersionKind{clusterKind.WithVersion(clusterVersion), infraClusterKind, forbiddenKind} {
		g.ensureCRD(ctx, t, k)
	}
	if err := g.setInfraClusterReadable(ctx, true); err != nil {
		t.Fatal(err)
	}
}

// ensureCRD installs a schemaless CRD for kind unless the API server already serves it.
func (g *environment) ensureCRD(ctx context.Context, t *testing.T, kind schema.GroupVersionKind) {
	t.Helper()
	_, err := g.api.RESTMapper().RESTMapping(kind.GroupKind())
	if err == nil {
		return
	}
	if !meta.IsNoMatchError(err) {
		t.Fatal(err)
	}
	if err := g.api.Create(ctx, schemalessCRD(kind)); err != nil {
		t.Fatal(err)
	}
	eventually(t, g.Timeout, kind.Kind+"s to be served", func(ctx context.Context) error {
		l := &unstructured.UnstructuredList{}
		l.SetGroupVersionKind(kind.GroupVersion().WithKind(kind.Kind + "List"))
		return g.api.List(ctx, l)
	})
}

func withoutRateLimit(c *rest.Config) *rest.Config {
	c = rest.CopyConfig(c)
	c.QPS, c.Burst = -1, -1
	return c
}

// start runs the controller of the provider under test in this process, until g.stop is called. It can be
// called again after that, to simulate a restart.
func (g *environment) start(t *testing.T) {
	t.Helper()
	scheme := runtime.NewScheme()
	if err := errors.Join(provider.AddToScheme(scheme), g.AddToScheme(scheme)); err != nil {
		t.Fatal(err)
	}
	several := true
	mgr, err := ctrl.NewManager(withoutRateLimit(g.ControllerConfig), ctrl.Options{
		Scheme: scheme, NewCache: provider.NewCache,
		Metrics: server.Options{BindAddress: "0"}, Controller: config.Controller{SkipNameValidation: &several},
	})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	if err := provider.Setup(ctx, mgr, g.Options); err != nil {
		cancel()
		t.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() { ended <- mgr.Start(ctx) }()
	g.stop = func() error {
		cancel()
		return <-ended
	}
}

// eventually waits until f returns nil.
func eventually(t *testing.T, timeout time.Duration, what string, f func(context.Context) error) {
	t.Helper()
	var last error
	err := wait.PollUntilContextTimeout(t.Context(), 200*time.Millisecond, timeout, true, func(ctx context.Context) (bool, error) {
		err := f(ctx)
		if err == nil || ctx.Err() == nil {
			last = err
		}
		return err == nil, nil
	})
	if err != nil {
		t.Fatalf("waiting for %s: %v", what, errors.Join(err, last))
	}
}

// checkCondition returns an error unless o has an up-to-date condition that matches want, given as
// Type=Status or Type=Status/Reason.
func checkCondition(o provider.Object, want string) error {
	_, status := o.Contract()
	kind, rest, _ := strings.Cut(want, "=")
	c := meta.FindStatusCondition(status.Conditions, kind)
	if c == nil {
		return fmt.Errorf("no condition %s yet", kind)
	}
	if got := string(c.Status) + "/" + c.Reason; got != rest && string(c.Status) != rest {
		return fmt.Errorf("%s = %s (%s), want %s", kind, got, c.Message, rest)
	}
	if c.ObservedGeneration != o.GetGeneration() {
		return fmt.Errorf("%s has observedGeneration %d, want %d", kind, c.ObservedGeneration, o.GetGeneration())
	}
	if kind == contract.ConditionReady && status.ObservedGeneration != o.GetGeneration() {
		return fmt.Errorf("status.observedGeneration is %d, want %d", status.ObservedGeneration, o.GetGeneration())
	}
	return nil
}

// checkDeleted returns an error unless o has been deleted.
func checkDeleted(ctx context.Context, api client.Client, o client.Object) error {
	err := api.Get(ctx, client.ObjectKeyFromObject(o), o)
	if err == nil {
		return errors.New("object still exists")
	}
	if apierrors.IsNotFound(err) {
		return nil
	}
	return err
}

func specOf(o provider.Object) *contract.Spec {
	spec, _ := o.Contract()
	return spec
}

func objectMeta(namespace, name string) metav1.ObjectMeta {
	return metav1.ObjectMeta{Namespace: namespace, Name: name}
}
