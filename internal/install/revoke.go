package install

import (
	"context"
	"fmt"
	"time"

	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// rbacDelay is the time for all API servers of the hub to see a new RoleBinding.
const rbacDelay = time.Second

// revokeAccount deletes the ServiceAccount of an agent or a proxy. The API server accepts its tokens for some
// more seconds, in which they must not get a token of a new ServiceAccount with the same name.
func (h *Hub) revokeAccount(ctx context.Context, account *corev1.ServiceAccount) error {
	recordErr := h.recordRevocation(ctx, account)
	if err := h.Delete(ctx, account); client.IgnoreNotFound(err) != nil {
		return err
	}
	if recordErr != nil {
		return fmt.Errorf("the ServiceAccount is deleted, but before Kubernetes 1.34 its tokens can be renewed "+
			"if it is created again at once: recording the revocation: %w", recordErr)
	}
	return nil
}

// recordRevocation keeps the tokens of a ServiceAccount that is about to be deleted from being renewed. It
// tells the admission policy fairlead-tokens the account's UID in the form of a permission, because that
// policy can query the authorizer. The permission grants nothing: no ServiceAccount has a colon in its name.
func (h *Hub) recordRevocation(ctx context.Context, account *corev1.ServiceAccount) error {
	name := metav1.ObjectMeta{Namespace: account.Namespace, Name: "revoked:" + string(account.UID)}
	role := &rbacv1.Role{ObjectMeta: name, Rules: []rbacv1.PolicyRule{{
		APIGroups:     []string{""},
		Resources:     []string{"serviceaccounts/token"},
		ResourceNames: []string{name.Name},
		Verbs:         []string{"create"},
	}}}
	binding := &rbacv1.RoleBinding{
		ObjectMeta: name,
		RoleRef:    rbacv1.RoleRef{APIGroup: rbacv1.GroupName, Kind: "Role", Name: role.Name},
		Subjects:   []rbacv1.Subject{{Kind: rbacv1.ServiceAccountKind, Namespace: account.Namespace, Name: account.Name}},
	}
	for _, o := range []client.Object{role, binding} {
		if err := h.Create(ctx, o); client.IgnoreAlreadyExists(err) != nil {
			return err
		}
	}

	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(rbacDelay):
		return nil
	}
}
