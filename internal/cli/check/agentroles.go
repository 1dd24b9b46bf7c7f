package check

import (
	"context"
	"fmt"
	"slices"

	"fairlead.dev/fairlead/config/rbac"
	rbacv1 "k8s.io/api/rbac/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const (
	// localAgentBinding lets the agent of the hub's chart use the token of its Pod.
	localAgentBinding = "fairlead-local-agent"
	// tokenRole names the Role and RoleBinding with which any other agent saves its token.
	tokenRole = "fairlead-agent-token"
	// ingressBinding exists if the agent serves Ingresses.
	ingressBinding = "fairlead-agent-ingress"
	// secretsBinding does not exist if the agent reads Secrets only in some namespaces.
	secretsBinding = "fairlead-agent-secrets"
	// tunnelBinding exists if the cluster has connectors.
	tunnelBinding = "fairlead-connector-metrics-review"
)

// agentRoles returns the RBAC manifests that the agent of a cluster needs, for comparison with what is installed. The
// agent in the hub's own cluster uses its Pod's token, so it does not need the Role for saving one.
func agentRoles(ctx context.Context, cluster client.Reader) ([]*unstructured.Unstructured, error) {
	roles, err := rbac.Tenant()
	if err != nil {
		return nil, err
	}

	err = cluster.Get(ctx, client.ObjectKey{Namespace: localNamespace, Name: localAgentBinding}, &rbacv1.RoleBinding{})
	if apierrors.IsNotFound(err) || apierrors.IsForbidden(err) {
		return roles, nil
	}
	if err != nil {
		return nil, fmt.Errorf("reading RoleBinding %s/%s: %w", localNamespace, localAgentBinding, err)
	}
	return slices.DeleteFunc(roles, func(o *unstructured.Unstructured) bool { return o.GetName() == tokenRole }), nil
}

// optionalRoles returns the RBAC manifests of the optional features, Ingresses and the tunnel, that an agent was
// installed with. It detects each feature by its ClusterRoleBinding, so that the check does not demand permissions
// for unused features.
func optionalRoles(ctx context.Context, cluster client.Reader) ([]*unstructured.Unstructured, error) {
	features := []struct {
		binding string
		read    func() ([]*unstructured.Unstructured, error)
	}{
		{ingressBinding, rbac.Ingress},
		{tunnelBinding, rbac.Tunnel},
	}

	var all []*unstructured.Unstructured
	for _, feature := range features {
		err := cluster.Get(ctx, client.ObjectKey{Name: feature.binding}, &rbacv1.ClusterRoleBinding{})
		if apierrors.IsNotFound(err) || apierrors.IsForbidden(err) {
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("reading ClusterRoleBinding %s: %w", feature.binding, err)
		}

		roles, err := feature.read()
		if err != nil {
			return nil, err
		}
		all = append(all, roles...)
	}

	err := cluster.Get(ctx, client.ObjectKey{Name: secretsBinding}, &rbacv1.ClusterRoleBinding{})
	if apierrors.IsNotFound(err) || apierrors.IsForbidden(err) {
		return slices.DeleteFunc(all, func(o *unstructured.Unstructured) bool { return o.GetName() == secretsBinding }), nil
	}
	if err != nil {
		return nil, fmt.Errorf("reading ClusterRoleBinding %s: %w", secretsBinding, err)
	}
	return all, nil
}
