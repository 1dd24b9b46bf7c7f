package api_test

import (
	"context"
	"fmt"
	"log/slog"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/config/rbac"
	"fairlead.dev/fairlead/internal/credential"
	"fairlead.dev/fairlead/internal/install"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	authenticationv1 "k8s.io/api/authentication/v1"
	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// requestToken asks for a token of a ServiceAccount.
func (d dryRun) requestToken(account *corev1.ServiceAccount, spec authenticationv1.TokenRequestSpec, denial string) {
	d.t.Helper()
	d.expect("token request", account, denial, func(ctx context.Context, o client.Object) error {
		return d.c.SubResource("token").Create(ctx, o, &authenticationv1.TokenRequest{Spec: spec})
	})
}

func validFor(lifetime time.Duration) authenticationv1.TokenRequestSpec {
	return authenticationv1.TokenRequestSpec{ExpirationSeconds: new(int64(lifetime.Seconds()))}
}

// joinProxy returns a client configuration with a join token for a proxy of the pool "edge".
func (h *hub) joinProxy(t *testing.T, name string) *rest.Config {
	t.Helper()
	cluster, err := install.Connect(t.Context(), h.RESTConfig())
	kubetest.Must(t, err)
	admin := &install.Hub{Cluster: cluster, Server: h.RESTConfig().Host, Progress: func(string) {}}

	token, err := admin.ProxyToken(t.Context(), name, "edge", time.Hour)
	kubetest.Must(t, err)
	config, err := clientcmd.RESTConfigFromKubeConfig(token.Kubeconfig)
	kubetest.Must(t, err)
	return config
}

func testTokenLifetime(t *testing.T, h *hub) {
	h.Install(t, rbac.InstallHub)
	agent := &corev1.ServiceAccount{ObjectMeta: metav1.ObjectMeta{Namespace: h.namespace(t), Name: v1alpha1.AgentServiceAccount}}
	unrelated := &corev1.ServiceAccount{ObjectMeta: metav1.ObjectMeta{Namespace: agent.Namespace, Name: "unrelated"}}
	h.Create(t, agent, unrelated, &rbacv1.RoleBinding{
		ObjectMeta: metav1.ObjectMeta{Namespace: agent.Namespace, Name: agent.Name},
		RoleRef:    rbacv1.RoleRef{APIGroup: rbacv1.GroupName, Kind: "ClusterRole", Name: "fairlead-agent"},
		Subjects:   []rbacv1.Subject{{Kind: rbacv1.ServiceAccountKind, Namespace: agent.Namespace, Name: agent.Name}},
	})
	proxy := &corev1.ServiceAccount{ObjectMeta: metav1.ObjectMeta{Namespace: v1alpha1.ProxyNamespace, Name: "px-lifetime"}}

	bound := validFor(time.Hour)
	bound.BoundObjectRef = &authenticationv1.BoundObjectReference{APIVersion: "v1", Kind: "Pod", Name: "any"}
	for account, config := range map[*corev1.ServiceAccount]*rest.Config{
		agent: h.ConfigFor(t, agent.Namespace, agent.Name),
		proxy: h.joinProxy(t, proxy.Name),
	} {
		self := dryRun{t, kubetest.Client(t, config)}
		self.requestToken(account, validFor(credential.MaxLifetime+time.Second), "at most 720h")
		self.requestToken(account, bound, "cannot bind its own token")
		self.requestToken(account, validFor(credential.MaxLifetime), "")
	}

	dryRun{t, h.API}.requestToken(unrelated, validFor(2*credential.MaxLifetime), "")
}

func testJoinTokenFixesPool(t *testing.T, h *hub) {
	h.Install(t, rbac.InstallHub)
	px := proxyOf("px-pool")
	proxy := dryRun{t, kubetest.Client(t, h.joinProxy(t, px.Name))}

	elsewhere := px.DeepCopy()
	elsewhere.Spec.Pool = "internal"
	proxy.create(elsewhere, "is not for the pool internal")
	proxy.create(px, "")
}

func testJoinTokenWorksOnce(t *testing.T, h *hub) {
	h.Install(t, rbac.InstallHub)
	const name = "px-once"
	joined := h.joinProxy(t, name)

	// Wait for the proxy's Role, so that the first exchange succeeds.
	account := &corev1.ServiceAccount{ObjectMeta: metav1.ObjectMeta{Namespace: v1alpha1.ProxyNamespace, Name: name}}
	dryRun{t, kubetest.Client(t, joined)}.requestToken(account, validFor(time.Hour), "")

	store := credential.File(filepath.Join(t.TempDir(), "token"))
	renewer, _ := credential.New(t.Context(), joined, credential.Options{
		Load:     func() (*rest.Config, error) { return joined, nil },
		Store:    store,
		Lifetime: credential.MaxLifetime,
		Publish:  func(context.Context, *rest.Config, time.Time) error { return nil },
		Logger:   slog.New(slog.DiscardHandler),
	})
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	running.Go(func() { renewer.Run(ctx) })

	// The API server caches a successful authentication for ten seconds.
	poll.Eventually(t, kubetest.Timeout, "the hub to reject the join token", func(ctx context.Context) error {
		_, err := credential.Request(ctx, joined, account.Namespace, name, time.Hour)
		if !apierrors.IsUnauthorized(err) {
			return fmt.Errorf("got %w, want Unauthorized", err)
		}
		return nil
	})

	saved, err := store.Load(t.Context())
	kubetest.Must(t, err)
	renewed := rest.CopyConfig(joined)
	renewed.BearerToken = saved
	dryRun{t, kubetest.Client(t, renewed)}.requestToken(account, validFor(time.Hour), "")
}
