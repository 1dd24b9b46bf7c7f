package install

import (
	"context"
	"fmt"
	"time"

	"fairlead.dev/fairlead/internal/kube/credential"
	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// issueSingleUse returns a join token that an agent or proxy can exchange only once. It creates a separate
// ServiceAccount for the token, which invalidates the previous one. That account gets the given rules in its
// namespace, and can update its claim: the RoleBinding in which the token's first user records a nonce.
func (h *Hub) issueSingleUse(
	ctx context.Context, join credential.JoinAccount, ttl time.Duration, rules ...rbacv1.PolicyRule,
) (*JoinToken, error) {
	if err := h.removeJoinAccount(ctx, join); err != nil {
		return nil, err
	}

	account := &corev1.ServiceAccount{ObjectMeta: metav1.ObjectMeta{Namespace: join.Namespace, Name: join.Name}}
	if err := h.Create(ctx, account); err != nil {
		return nil, fmt.Errorf("creating the ServiceAccount of the join token: %w", err)
	}
	join.UID = account.UID

	// Any other verb on the claim would reveal the nonce, or allow a second one.
	claim := join.Claim()
	claiming := rbacv1.PolicyRule{
		APIGroups:     []string{rbacv1.GroupName},
		Resources:     []string{"rolebindings"},
		ResourceNames: []string{claim.Name},
		Verbs:         []string{"update"},
	}
	role := &rbacv1.Role{ObjectMeta: join.Owns(join.Name), Rules: append(rules, claiming)}
	binding := &rbacv1.RoleBinding{
		ObjectMeta: join.Owns(join.Name),
		RoleRef:    claim.RoleRef,
		Subjects:   []rbacv1.Subject{{Kind: rbacv1.ServiceAccountKind, Namespace: join.Namespace, Name: join.Name}},
	}
	for _, o := range []client.Object{role, claim, binding} {
		if err := h.Create(ctx, o); err != nil {
			return nil, fmt.Errorf("creating the permissions of the join token: %w", err)
		}
	}

	token, err := credential.Request(ctx, h.Config, join.Namespace, join.Name, ttl)
	if err != nil {
		return nil, err
	}
	return h.joinToken(token)
}

// removeJoinAccount invalidates a join token, if there is one. It does not leave the permissions to the
// garbage collector, because the API server accepts the token for some more seconds.
func (h *Hub) removeJoinAccount(ctx context.Context, join credential.JoinAccount) error {
	name := metav1.ObjectMeta{Namespace: join.Namespace, Name: join.Name}
	objects := []client.Object{
		join.Claim(),
		&rbacv1.RoleBinding{ObjectMeta: name},
		&rbacv1.Role{ObjectMeta: name},
		&corev1.ServiceAccount{ObjectMeta: name},
	}
	for _, o := range objects {
		if err := h.Delete(ctx, o); client.IgnoreNotFound(err) != nil {
			return fmt.Errorf("invalidating the previous join token: %w", err)
		}
	}
	return nil
}
