package autojoin

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/install"
	"fairlead.dev/fairlead/internal/kube/kubeclient"
	"fairlead.dev/fairlead/internal/kube/setup"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
)

const (
	testKubeconfig = `apiVersion: v1
kind: Config
current-context: prod
contexts: [{name: prod, context: {cluster: prod, user: admin}}]
clusters: [{name: prod, cluster: {server: "https://prod.example.com"}}]
users: [{name: admin, user: {token: secret}}]`

	joinCall    = "join default-prod at https://prod.example.com"
	abandonCall = "abandon default-prod"
)

// fixture is a hub with the labeled Cluster default/prod. It stands in for install.Hub and the event
// recorder.
type fixture struct {
	t          *testing.T
	client     client.Client
	reconciler *reconciler

	cluster *unstructured.Unstructured
	secret  *corev1.Secret

	calls, events []string
}

func newFixture(t *testing.T) *fixture {
	scheme, err := kubeclient.Scheme()
	if err != nil {
		t.Fatal(err)
	}
	kind := schema.GroupVersionKind{Group: clusterv1.GroupVersion.Group, Version: "v1beta2", Kind: "Cluster"}
	mapper := meta.NewDefaultRESTMapper(nil)
	mapper.Add(kind, meta.RESTScopeNamespace)

	f := &fixture{t: t, client: fake.NewClientBuilder().WithScheme(scheme).Build()}
	f.reconciler = &reconciler{
		Options: Options{Namespaces: []string{"default"}},
		cache:   f.client,
		reader:  f.client,
		mapper:  mapper,
		hub:     f,
		events:  f,
		connect: func(_ context.Context, cfg *rest.Config) (*install.Cluster, error) {
			return &install.Cluster{Config: cfg}, nil
		},
	}

	f.cluster = &unstructured.Unstructured{}
	f.cluster.SetGroupVersionKind(kind)
	f.cluster.SetNamespace("default")
	f.cluster.SetName("prod")
	f.cluster.SetLabels(map[string]string{v1alpha1.LabelJoin: "true"})
	f.cluster.SetFinalizers([]string{"cluster.cluster.x-k8s.io"})
	f.must(f.client.Create(t.Context(), f.cluster))

	f.secret = &corev1.Secret{
		ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: "prod-kubeconfig"},
		Data:       map[string][]byte{"value": []byte(testKubeconfig)},
	}
	f.must(f.client.Create(t.Context(), f.secret))
	return f
}

func (f *fixture) Join(ctx context.Context, cluster *install.Cluster, o install.JoinOptions) (*install.Joined, error) {
	call := fmt.Sprintf("join %s at %s", o.Name, cluster.Config.Host)
	if o.Tunnel != nil {
		call += fmt.Sprintf(" with tunnel=%t", *o.Tunnel)
	}
	if o.Ingress {
		call += " with Ingresses"
	}
	f.calls = append(f.calls, call)

	tenant := &v1alpha1.Tenant{ObjectMeta: metav1.ObjectMeta{Name: o.Name, Annotations: o.Annotations}}
	return &install.Joined{}, client.IgnoreAlreadyExists(f.client.Create(ctx, tenant))
}

func (f *fixture) Abandon(_ context.Context, tenant *v1alpha1.Tenant) error {
	f.calls = append(f.calls, "abandon "+tenant.Name)
	return nil
}

func (f *fixture) Event(_ *unstructured.Unstructured, _, reason, message string) {
	f.events = append(f.events, reason+": "+message)
}

func (f *fixture) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

// reconcile checks the calls of one reconcile, and returns the delay until the next one.
func (f *fixture) reconcile(wantCalls ...string) time.Duration {
	f.t.Helper()
	f.calls = nil
	result, err := f.reconciler.Reconcile(f.t.Context(), setup.Request("default", "prod"))
	f.must(err)
	if !slices.Equal(f.calls, wantCalls) {
		f.t.Errorf("got calls %q, want %q; events: %q", f.calls, wantCalls, f.events)
	}
	return result.RequeueAfter
}

func (f *fixture) update(o client.Object) { f.must(f.client.Update(f.t.Context(), o)) }

func (f *fixture) delete(o client.Object) { f.must(f.client.Delete(f.t.Context(), o)) }

func (f *fixture) tenant() *v1alpha1.Tenant {
	tenant := &v1alpha1.Tenant{}
	f.must(f.client.Get(f.t.Context(), client.ObjectKey{Name: "default-prod"}, tenant))
	return tenant
}

func (f *fixture) connectAgent() {
	tenant := f.tenant()
	tenant.Status.ClusterUID = "workload-uid"
	f.update(tenant)
}

// addForeignTenant gives the name of the Cluster's Tenant to another Cluster.
func (f *fixture) addForeignTenant() {
	tenant := &v1alpha1.Tenant{ObjectMeta: metav1.ObjectMeta{Name: "default-prod"}}
	tenant.Annotations = map[string]string{v1alpha1.AnnotationOrigin: "Cluster/another/cluster"}
	f.must(f.client.Create(f.t.Context(), tenant))
}

func TestAgentIsReinstalledUntilItConnects(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)

		delay := f.reconcile(joinCall)
		if delay <= 0 || delay >= install.JoinTokenTTL {
			t.Errorf("got delay %v, want another attempt before the join token expires", delay)
		}
		f.reconcile()

		time.Sleep(delay)
		f.reconcile(joinCall)

		f.connectAgent()
		time.Sleep(delay)
		f.reconcile()
	})
}

func TestLabelSwitchesTunnelOnAndOff(t *testing.T) {
	f := newFixture(t)
	for _, value := range []string{"true", "false", "true"} {
		f.cluster.SetLabels(map[string]string{v1alpha1.LabelJoin: "true", v1alpha1.LabelJoinTunnel: value})
		f.update(f.cluster)
		f.reconcile(joinCall + " with tunnel=" + value)
		f.reconcile()
	}
}

func TestChangeAfterJoinUpdatesAgentOrTenant(t *testing.T) {
	deleteWithAnnotation := func(key string) func(*fixture) {
		return func(f *fixture) {
			f.cluster.SetAnnotations(map[string]string{key: ""})
			f.update(f.cluster)
			f.delete(f.cluster)
		}
	}

	for name, c := range map[string]struct {
		change    func(*fixture)
		wantCalls []string
	}{
		"a restart of the manager upgrades the agent": {
			change:    func(f *fixture) { f.reconciler.installedAt.Clear() },
			wantCalls: []string{joinCall},
		},
		"a deleted Tenant is created again": {
			change:    func(f *fixture) { f.delete(f.tenant()) },
			wantCalls: []string{joinCall},
		},
		"the Ingress label enables Ingresses": {
			change: func(f *fixture) {
				f.cluster.SetLabels(map[string]string{v1alpha1.LabelJoin: "true", v1alpha1.LabelJoinIngress: "true"})
				f.update(f.cluster)
			},
			wantCalls: []string{joinCall + " with Ingresses"},
		},
		"a deleted Cluster loses its Tenant": {
			change:    func(f *fixture) { f.delete(f.cluster) },
			wantCalls: []string{abandonCall},
		},
		"a deleted Cluster does not join again": {
			change: func(f *fixture) {
				f.delete(f.tenant())
				f.delete(f.cluster)
			},
		},
		"a deleted Cluster without the label keeps its Tenant": {
			change: func(f *fixture) {
				f.cluster.SetLabels(nil)
				f.update(f.cluster)
				f.delete(f.cluster)
			},
		},
		"a paused Cluster keeps its Tenant": {change: deleteWithAnnotation(clusterv1.PausedAnnotation)},
		"a moved Cluster keeps its Tenant":  {change: deleteWithAnnotation(clusterv1.MoveAnnotation)},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			f.reconcile(joinCall)
			f.connectAgent()

			c.change(f)
			f.reconcile(c.wantCalls...)
		})
	}
}

func TestFailedJoinIsReportedAndRetried(t *testing.T) {
	for name, c := range map[string]struct {
		change    func(*fixture)
		wantEvent string
	}{
		"the Tenant of another Cluster is not taken over": {
			change:    (*fixture).addForeignTenant,
			wantEvent: "in use by another Tenant",
		},
		"the Tenant of another Cluster is not deleted": {
			change: func(f *fixture) {
				f.addForeignTenant()
				f.delete(f.cluster)
			},
			wantEvent: "in use by another Tenant",
		},
		"the namespace is not listed, although the manager can read its kubeconfig": {
			change:    func(f *fixture) { f.reconciler.Namespaces = []string{"clusters"} },
			wantEvent: "--auto-join-namespaces",
		},
		"the kubeconfig is missing": {
			change:    func(f *fixture) { f.delete(f.secret) },
			wantEvent: "fairlead-kubeconfig-reader",
		},
		"the kubeconfig names a file of the manager": {
			change: func(f *fixture) {
				f.secret.Data["value"] = []byte(strings.Replace(testKubeconfig, "token: secret", "tokenFile: /token", 1))
				f.update(f.secret)
			},
			wantEvent: "tokenFile is not allowed",
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			c.change(f)

			if delay := f.reconcile(); delay != retryInterval {
				t.Errorf("got delay %v, want %v", delay, retryInterval)
			}
			if len(f.events) != 1 || !strings.HasPrefix(f.events[0], "JoinFailed") || !strings.Contains(f.events[0], c.wantEvent) {
				t.Errorf("got events %q, want JoinFailed with %q", f.events, c.wantEvent)
			}
		})
	}
}

type tenantRecorder struct{ messages []string }

func (r *tenantRecorder) Event(_ *v1alpha1.Tenant, _, _, message string) {
	r.messages = append(r.messages, message)
}

func TestTenantOfMissingClusterIsKeptAndReported(t *testing.T) {
	f := newFixture(t)
	recorder := &tenantRecorder{}
	f.reconciler.tenantEvents = recorder
	f.reconcile(joinCall)
	f.cluster.SetFinalizers(nil)
	f.update(f.cluster)
	f.delete(f.cluster)

	tenant := f.tenant()
	if got := clusterOfTenant(t.Context(), tenant); len(got) != 1 || got[0] != setup.Request("default", "prod") {
		t.Errorf("got requests %v, want one for the Cluster", got)
	}
	if delay := f.reconcile(); delay != reminderInterval {
		t.Errorf("got delay %v, want %v", delay, reminderInterval)
	}

	// Removing the annotation ends the warnings.
	tenant.Annotations = nil
	f.update(tenant)
	f.reconcile()
	if len(recorder.messages) != 1 || !strings.Contains(recorder.messages[0], "leave default-prod --force") {
		t.Errorf("got events %q, want one with the command that removes the Tenant", recorder.messages)
	}
}
