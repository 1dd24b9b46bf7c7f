package kube

import (
	"context"
	"fmt"
	"slices"

	rbacv1 "k8s.io/api/rbac/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// EnsureRoleBinding creates want, or gives the existing RoleBinding its subjects and role. It does not modify want.
func EnsureRoleBinding(ctx context.Context, c client.Client, want *rbacv1.RoleBinding) error {
	key := client.ObjectKeyFromObject(want)
	have := &rbacv1.RoleBinding{}
	err := c.Get(ctx, key, have)
	switch {
	case apierrors.IsNotFound(err):
		err = createOrMerge(ctx, c, want.DeepCopy())
	case err == nil && (have.RoleRef != want.RoleRef || !slices.Equal(have.Subjects, want.Subjects)):
		err = c.Patch(ctx, want.DeepCopy(), client.Merge, client.FieldOwner(FieldManager))
	}

	if isRoleRefRefused(err) {
		err = recreate(ctx, c, want.DeepCopy())
	}
	if err != nil {
		return fmt.Errorf("reconciling RoleBinding %s: %w", key, err)
	}
	return nil
}

// createOrMerge creates an object that a cache lacks. If the object exists, as when it has lost the label by which the
// cache selects, it merges want into it instead.
func createOrMerge(ctx context.Context, c client.Client, want client.Object) error {
	err := c.Create(ctx, want, client.FieldOwner(FieldManager))
	if apierrors.IsAlreadyExists(err) {
		return c.Patch(ctx, want, client.Merge, client.FieldOwner(FieldManager))
	}
	return err
}

// isRoleRefRefused reports whether err says that the role of a RoleBinding is immutable.
func isRoleRefRefused(err error) bool {
	cause, found := apierrors.StatusCause(err, metav1.CauseTypeFieldValueInvalid)
	return found && cause.Field == "roleRef"
}

func recreate(ctx context.Context, c client.Client, want client.Object) error {
	if err := c.Delete(ctx, want); client.IgnoreNotFound(err) != nil {
		return err
	}
	return c.Create(ctx, want, client.FieldOwner(FieldManager))
}
