package command

import (
	"context"
	"errors"

	"fairlead.dev/fairlead/internal/cli/explain"
	"fairlead.dev/fairlead/internal/cli/inspect"
	"github.com/spf13/cobra"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/types"
)

// read loads what an explain command needs about a tenant's object: the Tenant's hub namespace and, through
// readTenant, the object in the tenant cluster if that is known. It also returns the name of the hub namespace. Many
// users can reach only one of the two clusters, so it returns what it could read, and records unexpected errors in
// hub.Failures.
func (o *tenantFlags) read(
	ctx context.Context, hub *inspect.Hub, readTenant func(*inspect.Tenant, *inspect.Objects) error,
) (*inspect.Objects, string, error) {
	cluster, err := o.cluster()
	if err != nil {
		return nil, "", err
	}
	sameContext := cluster == nil
	if sameContext {
		if o.tenant != "" || o.hubNamespace != "" {
			return o.readHub(ctx, hub)
		}
		cluster = &inspect.Tenant{Client: hub.Client, Config: hub.Config}
	}

	local, done := &inspect.Objects{}, make(chan error, 1)
	if sameContext {
		done <- readTenant(cluster, local)
	} else {
		// A slow cluster must not use up the other's time.
		go func() { done <- readTenant(cluster, local) }()
	}
	objects, namespace, hubErr := o.readHub(ctx, hub)
	tenantErr := <-done
	tenantRead := tenantErr == nil || local.HasTenantObject()

	switch {
	case hubErr == nil:
	case tenantRead && meta.IsNoMatchError(hubErr):
		objects = &inspect.Objects{Now: hub.Now(), HubUnread: "this context is not a hub"}
	case tenantRead && apierrors.IsForbidden(hubErr):
		objects = &inspect.Objects{Now: hub.Now(), HubUnread: "no permission to find this cluster's Tenant"}
	case local.HasTenantObject():
		objects = &inspect.Objects{Now: hub.Now(), HubUnread: "the hub could not be read"}
		hub.Failures = append(hub.Failures, hubErr)
	default:
		return nil, "", errors.Join(tenantErr, hubErr)
	}

	if tenantRead {
		objects.AddTenantObjects(local)
	}
	// The role fairlead-operator does not cover the hub's workloads.
	expected := sameContext && apierrors.IsForbidden(tenantErr)
	if tenantErr != nil && !expected {
		hub.Failures = append(hub.Failures, tenantErr)
	}
	return objects, namespace, nil
}

func (o *tenantFlags) readHub(ctx context.Context, hub *inspect.Hub) (*inspect.Objects, string, error) {
	namespace, _, err := o.locate(ctx, hub)
	if err != nil {
		return nil, "", err
	}
	objects, err := hub.ReadNamespace(ctx, namespace)
	return objects, namespace, err
}

type tenantObjectReader func(*inspect.Tenant, context.Context, types.NamespacedName, *inspect.Objects) error

// explainTenantObject completes a command that takes the name of a namespaced object in a tenant cluster.
func explainTenantObject(c *cobra.Command, kind string, read tenantObjectReader,
	diagnose func(objects *inspect.Objects, hubNamespace string, key types.NamespacedName) (explain.Explanation, error),
) *cobra.Command {
	o := tenantFlags{}
	o.add(c, "name of the Tenant that owns the "+kind+tenantDefault)
	namespace := c.Flags().StringP("namespace", "n", "default", "namespace of the "+kind+" in the tenant cluster")

	c.Args = cobra.ExactArgs(1)
	c.ValidArgsFunction = cobra.NoFileCompletions
	c.RunE = runExplain(&o.hubFlags, func(ctx context.Context, hub *inspect.Hub, name string) (explain.Explanation, error) {
		key := types.NamespacedName{Namespace: *namespace, Name: name}
		objects, hubNamespace, err := o.read(ctx, hub, func(t *inspect.Tenant, into *inspect.Objects) error {
			return read(t, ctx, key, into)
		})
		if err != nil {
			return explain.Explanation{}, err
		}
		return diagnose(objects, hubNamespace, key)
	})
	return withUsageExitCode(c)
}
