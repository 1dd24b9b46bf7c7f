package install

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"fairlead.dev/fairlead/config/rbac"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const secretNamespacesFlag = "--secret-namespaces"

// chooseSecretNamespaces decides in which namespaces the agent may read Secrets, and validates the list. Without the
// flag, an installed agent keeps its list, so that an upgrade does not widen its access. installed may be nil.
func (o *JoinOptions) chooseSecretNamespaces(installed *appsv1.Deployment) error {
	if o.SecretNamespaces == nil && installed != nil {
		o.SecretNamespaces = secretNamespacesOf(installed.Spec.Template.Spec.Containers[0].Args)
	}
	if len(o.SecretNamespaces) > 0 && !o.Ingress {
		return errors.New(secretNamespacesFlag + " needs --ingress, without which the agent reads no Secrets of applications")
	}
	for _, namespace := range o.SecretNamespaces {
		if len(validation.IsDNS1123Label(namespace)) > 0 {
			return fmt.Errorf("%s: %.63q is not the name of a namespace", secretNamespacesFlag, namespace)
		}
	}
	return nil
}

// secretNamespacesOf returns the values of --secret-namespaces in an installed agent's arguments. It accepts both
// "--flag=value" and "--flag value", because an administrator may have added the flag by hand.
func secretNamespacesOf(args []string) (namespaces []string) {
	for i, arg := range args {
		list, found := strings.CutPrefix(arg, secretNamespacesFlag+"=")
		if i > 0 && args[i-1] == secretNamespacesFlag {
			list, found = arg, true
		}
		if found && list != "" {
			namespaces = append(namespaces, strings.Split(list, ",")...)
		}
	}
	return namespaces
}

// installIngress applies what the agent needs for Ingresses. Without secretNamespaces, it can read all Secrets.
func (h *Hub) installIngress(ctx context.Context, cluster *Cluster, secretNamespaces []string) error {
	if len(secretNamespaces) == 0 {
		if err := rbac.InstallIngress(ctx, cluster.Config); err != nil {
			return err
		}
		return h.removeSecretBindings(ctx, cluster, nil)
	}

	var existing []string
	for _, name := range secretNamespaces {
		err := cluster.Get(ctx, client.ObjectKey{Name: name}, &corev1.Namespace{})
		switch {
		case apierrors.IsNotFound(err):
			h.progress("Warning: namespace %s does not exist; create it and join again, or remove it from %s", name, secretNamespacesFlag)
		case err != nil:
			return fmt.Errorf("reading namespace %s: %w", name, err)
		default:
			existing = append(existing, name)
		}
	}

	if err := rbac.InstallIngressWithSecretsIn(ctx, cluster.Config, existing); err != nil {
		return err
	}
	if err := h.remove(ctx, cluster, &rbacv1.ClusterRoleBinding{ObjectMeta: metav1.ObjectMeta{Name: rbac.SecretsRole}}); err != nil {
		return err
	}
	return h.removeSecretBindings(ctx, cluster, existing)
}

// removeSecretBindings deletes the agent's RoleBindings for Secrets, except in the namespaces in keep.
func (h *Hub) removeSecretBindings(ctx context.Context, cluster *Cluster, keep []string) error {
	bindings := &rbacv1.RoleBindingList{}
	if err := cluster.List(ctx, bindings, client.MatchingFields{"metadata.name": rbac.SecretsRole}); err != nil {
		return fmt.Errorf("listing the RoleBindings %s: %w", rbac.SecretsRole, err)
	}

	for _, binding := range bindings.Items {
		if slices.Contains(keep, binding.Namespace) {
			continue
		}
		if err := h.remove(ctx, cluster, &binding); err != nil {
			return err
		}
	}
	return nil
}
