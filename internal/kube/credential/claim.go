package credential

import (
	"context"
	"crypto/rand"
	"fmt"
	"strings"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/util/backoff"
	rbacv1 "k8s.io/api/rbac/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	rbacv1client "k8s.io/client-go/kubernetes/typed/rbac/v1"
	"k8s.io/client-go/rest"
)

// The policies in config/rbac/hub/token-policy.yaml have the same names.
const (
	agentJoinAccount       = "fairlead-join"
	proxyJoinAccountPrefix = "fairlead-join-proxy-"
	claimSuffix            = ":claim"
	noncePrefix            = "nonce-"
	nonceAnnotation        = "fairlead.dev/join-nonce"
)

const (
	// authorizerAttempts and authorizerInterval give the hub's authorizer time to see a change of RBAC.
	authorizerAttempts = 30
	authorizerInterval = 100 * time.Millisecond
)

// JoinAccount is the ServiceAccount of one join token. It can only write a nonce into its claim, and
// request tokens of an agent or a proxy. The hub keeps the first nonce, and admits only requests that
// carry it.
type JoinAccount struct {
	Namespace, Name string
	// UID is empty until the ServiceAccount exists.
	UID types.UID
}

// AgentJoinAccount returns the join account for the agent of a Tenant's namespace.
func AgentJoinAccount(namespace string) JoinAccount {
	return JoinAccount{Namespace: namespace, Name: agentJoinAccount}
}

// ProxyJoinAccount returns the join account for a proxy. It is outside the proxies' namespace, where
// every ServiceAccount can read TLS keys.
func ProxyJoinAccount(proxy string) JoinAccount {
	return JoinAccount{Namespace: v1alpha1.SystemNamespace, Name: proxyJoinAccountPrefix + proxy}
}

// target returns the ServiceAccount of the agent or proxy, or false if a is not a join account.
func (a JoinAccount) target() (types.NamespacedName, bool) {
	if a.Name == agentJoinAccount && a.Namespace != v1alpha1.ProxyNamespace {
		return types.NamespacedName{Namespace: a.Namespace, Name: v1alpha1.AgentServiceAccount}, true
	}
	proxy, ok := strings.CutPrefix(a.Name, proxyJoinAccountPrefix)
	return types.NamespacedName{Namespace: v1alpha1.ProxyNamespace, Name: proxy}, ok && a.Namespace == v1alpha1.SystemNamespace
}

// Owns returns the metadata of an object that is deleted with the join account.
func (a JoinAccount) Owns(name string) metav1.ObjectMeta {
	return metav1.ObjectMeta{
		Namespace:       a.Namespace,
		Name:            name,
		OwnerReferences: []metav1.OwnerReference{{APIVersion: "v1", Kind: "ServiceAccount", Name: a.Name, UID: a.UID}},
	}
}

// Claim returns the claim of an unused token. It refers to the Role with the join account's name.
func (a JoinAccount) Claim() *rbacv1.RoleBinding {
	return &rbacv1.RoleBinding{
		ObjectMeta: a.Owns(a.Name + claimSuffix),
		RoleRef:    rbacv1.RoleRef{APIGroup: rbacv1.GroupName, Kind: "Role", Name: a.Name},
	}
}

// newNonce returns a random name that is valid for a ServiceAccount.
func newNonce() string { return noncePrefix + strings.ToLower(rand.Text()) }

// exchange trades a join token, which hub must carry, for a token of its agent or proxy. It first records nonce in
// the hub, which then refuses everyone with another nonce. It can be repeated with the same nonce.
func exchange(ctx context.Context, hub *rest.Config, join Token, nonce string, lifetime time.Duration) (Token, error) {
	err := retryWhileForbidden(ctx, func() error { return claim(ctx, hub, join.Join, nonce, metav1.UpdateOptions{}) })
	if err != nil {
		return Token{}, err
	}

	var token Token
	err = retryWhileForbidden(ctx, func() (err error) {
		token, err = requestAnnotated(ctx, hub, join.Namespace, join.Name, lifetime, map[string]string{nonceAnnotation: nonce})
		return err
	})
	return token, err
}

// claim reserves a join token for the caller, by writing nonce as the subject of the join account's RoleBinding. The
// error has the reason Invalid if someone else has already used the token.
func claim(ctx context.Context, hub *rest.Config, account JoinAccount, nonce string, options metav1.UpdateOptions) error {
	rbac, err := rbacv1client.NewForConfig(hub)
	if err != nil {
		return err
	}

	binding := account.Claim()
	binding.Subjects = []rbacv1.Subject{{Kind: rbacv1.ServiceAccountKind, Namespace: account.Namespace, Name: nonce}}
	if _, err := rbac.RoleBindings(account.Namespace).Update(ctx, binding, options); err != nil {
		return fmt.Errorf("claiming the join token: %w", err)
	}
	return nil
}

func retryWhileForbidden(ctx context.Context, request func() error) error {
	for attempt := 1; ; attempt++ {
		err := request()
		if !apierrors.IsForbidden(err) || attempt == authorizerAttempts || !backoff.Sleep(ctx, authorizerInterval) {
			return err
		}
	}
}
