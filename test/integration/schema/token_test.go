package schema_test

import (
	"context"
	"log/slog"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/config/rbac"
	"fairlead.dev/fairlead/internal/install"
	"fairlead.dev/fairlead/internal/kube/credential"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	authenticationv1 "k8s.io/api/authentication/v1"
	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	corev1client "k8s.io/client-go/kubernetes/typed/core/v1"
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

func (h *hub) admin(t *testing.T) *install.Hub {
	t.Helper()
	cluster, err := install.Connect(t.Context(), h.RESTConfig())
	kubetest.Must(t, err)
	return &install.Hub{Cluster: cluster, Server: h.RESTConfig().Host, Progress: func(string) {}}
}

func configOf(t *testing.T, token *install.JoinToken, err error) *rest.Config {
	t.Helper()
	kubetest.Must(t, err)
	config, err := clientcmd.RESTConfigFromKubeConfig(token.Kubeconfig)
	kubetest.Must(t, err)
	config.QPS = -1
	return config
}

// proxyJoinToken returns a client configuration with a join token for a proxy of the pool "edge".
func (h *hub) proxyJoinToken(t *testing.T, name string) *rest.Config {
	t.Helper()
	token, err := h.admin(t).ProxyToken(t.Context(), name, "edge", time.Hour)
	return configOf(t, token, err)
}

// joinProxy returns a client configuration with the token of a proxy that has joined the pool "edge".
func (h *hub) joinProxy(t *testing.T, name string) *rest.Config {
	t.Helper()
	config, err := join(t, h.proxyJoinToken(t, name), newStore(t))
	kubetest.Must(t, err)
	return config
}

func newStore(t *testing.T) credential.File {
	return credential.File(filepath.Join(t.TempDir(), "token"))
}

// join exchanges a join token as a starting component does, and returns that component's configuration.
func join(t *testing.T, joinToken *rest.Config, store credential.Store) (*rest.Config, error) {
	renewer, config := credential.New(t.Context(), joinToken, credential.Options{
		Load:     func() (*rest.Config, error) { return joinToken, nil },
		Store:    store,
		Lifetime: credential.MaxLifetime,
		Logger:   slog.New(slog.DiscardHandler),
	})
	return config, renewer.Join(t.Context())
}

// thief uses a join token by hand.
type thief struct {
	dryRun
	token credential.Token
}

const thiefNonce = "nonce-aaaaaaaaaaaaaaaaaaaaaaaaaa"

func newThief(t *testing.T, joinToken *rest.Config) thief {
	return thief{dryRun{t, kubetest.Client(t, joinToken)}, credential.Parse(joinToken.BearerToken)}
}

func (f thief) newClaim() *rbacv1.RoleBinding {
	claim := f.token.Join.Claim()
	claim.Subjects = []rbacv1.Subject{{Kind: rbacv1.ServiceAccountKind, Namespace: claim.Namespace, Name: thiefNonce}}
	return claim
}

// tryClaim expects an update of the claim, as a dry run, to be forbidden with denial, or to succeed.
func (f thief) tryClaim(claim *rbacv1.RoleBinding, denial string) {
	f.t.Helper()
	f.expect("claim", claim, denial, func(ctx context.Context, o client.Object) error {
		return f.c.Update(ctx, o, client.DryRunAll)
	})
}

func (f thief) exchange(nonce, denial string) {
	f.t.Helper()
	account := &corev1.ServiceAccount{ObjectMeta: metav1.ObjectMeta{Namespace: f.token.Namespace, Name: f.token.Name}}
	f.expect("exchange", account, denial, func(ctx context.Context, o client.Object) error {
		request := &authenticationv1.TokenRequest{Spec: validFor(time.Hour)}
		request.Annotations = map[string]string{"fairlead.dev/join-nonce": nonce}
		return f.c.SubResource("token").Create(ctx, o, request)
	})
}

// waitForPolicies checks that the token gives nothing without a proper claim.
func (f thief) waitForPolicies() {
	f.t.Helper()
	f.tryClaim(f.token.Join.Claim(), "can only set the subject")
	f.exchange(thiefNonce, "lacks the nonce")
}

func expectError(t *testing.T, err error, want ...string) {
	t.Helper()
	for _, text := range want {
		if err == nil || !strings.Contains(err.Error(), text) {
			t.Errorf("got error %v, want %q", err, text)
		}
	}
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

	t.Run("the proxy is first", func(t *testing.T) {
		joinToken := h.proxyJoinToken(t, "px-first")
		thief := newThief(t, joinToken)
		thief.waitForPolicies()

		store := newStore(t)
		_, err := join(t, joinToken, store)
		kubetest.Must(t, err)

		expectError(t, thief.c.Update(t.Context(), thief.newClaim()), "already used", "token revoke")
		expectError(t, thief.c.Update(t.Context(), thief.token.Join.Claim()), "already used")
		for _, nonce := range []string{"", thiefNonce, thief.token.Join.Name} {
			thief.exchange(nonce, "already used")
		}

		// The proxy can repeat the exchange if it crashed before it saved the result.
		kubetest.Must(t, store.Save(t.Context(), ""))
		_, err = join(t, joinToken, store)
		kubetest.Must(t, err)
	})

	t.Run("the thief is first", func(t *testing.T) {
		joinToken := h.proxyJoinToken(t, "px-second")
		thief := newThief(t, joinToken)
		thief.waitForPolicies()
		kubetest.Must(t, thief.c.Update(t.Context(), thief.newClaim()))
		thief.exchange(thiefNonce, "")

		_, err := join(t, joinToken, newStore(t))
		expectError(t, err, "already used", "token revoke")

		// The API server still accepts the old token, which must not get the new claim.
		kubetest.Must(t, h.admin(t).RevokeProxy(t.Context(), "px-second"))
		replacement := h.proxyJoinToken(t, "px-second")
		next := newThief(t, replacement)
		next.waitForPolicies()
		if err := thief.c.Update(t.Context(), next.newClaim()); err == nil {
			t.Error("the revoked join token claimed its replacement")
		}
		_, err = join(t, replacement, newStore(t))
		kubetest.Must(t, err)
	})

	t.Run("the token gives no other access", func(t *testing.T) {
		thief := newThief(t, h.proxyJoinToken(t, "px-unused"))
		thief.waitForPolicies()

		undeletable := thief.newClaim()
		undeletable.Finalizers = []string{"example.com/keep"}
		thief.tryClaim(undeletable, "can only set the subject")

		claim := thief.newClaim()
		expectError(t, thief.c.Get(t.Context(), client.ObjectKeyFromObject(claim), claim), "forbidden")
		expectError(t, thief.c.List(t.Context(), &v1alpha1.RouteCertificateList{}), "forbidden")
	})
}

func testReplicasShareJoinToken(t *testing.T, h *hub) {
	h.Install(t, rbac.InstallHub, rbac.InstallTenant)

	// No manager runs, so the test sets up the Tenant.
	tenant := &v1alpha1.Tenant{ObjectMeta: metav1.ObjectMeta{Name: h.namespace(t)}}
	tenant.Spec.TargetCIDRs = []string{"10.9.0.0/24"}
	h.Create(t, tenant, &corev1.ServiceAccount{ObjectMeta: metav1.ObjectMeta{Namespace: tenant.Name, Name: v1alpha1.AgentServiceAccount}})
	meta.SetStatusCondition(&tenant.Status.Conditions, metav1.Condition{
		Type:   v1alpha1.ConditionReady,
		Status: metav1.ConditionTrue,
		Reason: "Ready",
	})
	kubetest.Must(t, h.API.Status().Update(t.Context(), tenant))

	token, err := h.admin(t).TenantToken(t.Context(), install.TenantOptions{Name: tenant.Name}, time.Hour)
	joinToken := configOf(t, token, err)
	newThief(t, joinToken).waitForPolicies()

	store := credential.Secret{Client: corev1client.NewForConfigOrDie(h.ConfigFor(t, v1alpha1.SystemNamespace, v1alpha1.AgentServiceAccount))}
	poll.Eventually(t, kubetest.Timeout, "the agent's Role", func(ctx context.Context) error {
		_, err := store.Load(ctx)
		return err
	})

	var replicas sync.WaitGroup
	for range 2 {
		replicas.Go(func() {
			if _, err := join(t, joinToken, store); err != nil {
				t.Error(err)
			}
		})
	}
	replicas.Wait()

	_, err = join(t, joinToken, newStore(t))
	expectError(t, err, "already used")
}

// The API server caches a successful authentication for ten seconds. The requests fail after that too.
func testRevokedTokens(t *testing.T, h *hub) {
	h.Install(t, rbac.InstallHub)
	px := proxyOf("px-revoked")
	revoked := h.joinProxy(t, px.Name)
	proxy := dryRun{t, kubetest.Client(t, revoked)}
	proxy.create(px, "")

	kubetest.Must(t, h.admin(t).RevokeProxy(t.Context(), px.Name))
	px.Spec.Pool = "internal"
	if err := proxy.c.Create(t.Context(), px, client.DryRunAll); err == nil {
		t.Error("the revoked proxy registered in another pool")
	}

	successor := h.joinProxy(t, px.Name)
	if _, err := credential.Request(t.Context(), revoked, v1alpha1.ProxyNamespace, px.Name, time.Hour); err == nil {
		t.Error("the revoked proxy got a token of the new ServiceAccount")
	}
	_, err := credential.Request(t.Context(), successor, v1alpha1.ProxyNamespace, px.Name, time.Hour)
	kubetest.Must(t, err)
}
