package fleet

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/telemetry/stream"
	"fairlead.dev/fairlead/test/framework/poll"
	appsv1 "k8s.io/api/apps/v1"
	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// ReplaceTenant replaces a tenant's cluster with an empty one, connects it to the hub, calls
// beforeRestore, and restores the default namespace from a backup. It then waits until every
// Service has its previous address.
func (f *Fleet) ReplaceTenant(ctx context.Context, t *Tenant, beforeRestore func()) error {
	services := &v1.ServiceList{}
	saved, err := t.backup(ctx, v1.NamespaceDefault)
	if err := errors.Join(err, t.API.List(ctx, services, client.InNamespace(v1.NamespaceDefault))); err != nil {
		return err
	}
	if err := t.Agent.Stop(ctx); err != nil {
		return err
	}
	if err := t.Recreate(ctx); err != nil {
		return err
	}
	if err := t.Pods.restart(ctx, t.Cluster); err != nil {
		return err
	}
	if err := f.rejoinTenant(ctx, t); err != nil {
		return err
	}
	beforeRestore()
	if err := t.Apply(ctx, saved...); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	return poll.Until(ctx, 20*time.Millisecond, "the Services to get their previous addresses", func(ctx context.Context) error {
		for _, old := range services.Items {
			want := old.Status.LoadBalancer.Ingress
			if len(want) == 0 || old.DeletionTimestamp != nil {
				continue
			}
			s, err := t.Service(ctx, old.Name)
			if err != nil {
				return err
			}
			if got := s.Status.LoadBalancer.Ingress; len(got) == 0 || got[0].IP != want[0].IP {
				return fmt.Errorf("service %s has %v, want %s", s.Name, got, want[0].IP)
			}
		}
		return nil
	})
}

// rejoinTenant connects a rebuilt tenant cluster to the hub. It installs the agent's RBAC objects,
// records the new cluster's UID in the Tenant and starts the agent.
func (f *Fleet) rejoinTenant(ctx context.Context, t *Tenant) error {
	if err := f.installTenant(ctx, t); err != nil {
		return err
	}
	if _, err := f.publishTraffic(ctx, t.Cluster, stream.Agent, agentHost+slices.Index(f.Tenants, t)+1); err != nil {
		return err
	}
	if _, err := f.writeKubeconfig(ctx, agentAccount(t.Cluster), nil); err != nil {
		return err
	}
	if err := f.Bind(ctx, t.Name(), t.Cluster); err != nil {
		return err
	}
	return t.Agent.Start()
}

// Bind binds the named Tenant to a cluster, as an administrator does by hand.
func (f *Fleet) Bind(ctx context.Context, tenant string, c *Cluster) error {
	uid, err := c.UID(ctx)
	if err != nil {
		return err
	}
	bind := client.RawPatch(types.MergePatchType, fmt.Appendf(nil, `{"metadata":{"annotations":{%q:%q}}}`, v1alpha1.AnnotationClusterUID, uid))
	if err := f.Hub.API.Patch(ctx, &v1alpha1.Tenant{Name: tenant}, bind); err != nil {
		return fmt.Errorf("binding Tenant %s to cluster %s: %w", tenant, c.Name(), err)
	}
	return nil
}

// UID returns the UID of the cluster's kube-system namespace, which identifies it.
func (c *Cluster) UID(ctx context.Context) (string, error) {
	system := &v1.Namespace{}
	if err := c.API.Get(ctx, client.ObjectKey{Name: metav1.NamespaceSystem}, system); err != nil {
		return "", fmt.Errorf("reading the UID of cluster %s: %w", c.Name(), err)
	}
	return string(system.UID), nil
}

// backup returns a namespace's Deployments and Services as a backup tool would save them: without
// UIDs, status, cluster IPs or node ports. It skips objects that are being deleted.
func (c *Cluster) backup(ctx context.Context, namespace string) ([]*unstructured.Unstructured, error) {
	deployments, services := &appsv1.DeploymentList{}, &v1.ServiceList{}
	err := errors.Join(c.API.List(ctx, deployments, client.InNamespace(namespace)), c.API.List(ctx, services, client.InNamespace(namespace)))
	if err != nil {
		return nil, fmt.Errorf("backing up namespace %s of %s: %w", namespace, c.Name(), err)
	}
	saved := []*unstructured.Unstructured{}
	keep := func(o client.Object) error {
		if o.GetDeletionTimestamp() != nil {
			return nil
		}
		fields, err := runtime.DefaultUnstructuredConverter.ToUnstructured(o)
		if err != nil {
			return err
		}
		u := &unstructured.Unstructured{Object: map[string]any{"spec": fields["spec"]}}
		u.SetName(o.GetName())
		u.SetNamespace(o.GetNamespace())
		u.SetLabels(o.GetLabels())
		u.SetAnnotations(o.GetAnnotations())
		u.SetGroupVersionKind(o.GetObjectKind().GroupVersionKind())
		saved = append(saved, u)
		return nil
	}
	for i := range deployments.Items {
		d := &deployments.Items[i]
		d.SetGroupVersionKind(appsv1.SchemeGroupVersion.WithKind("Deployment"))
		err = errors.Join(err, keep(d))
	}
	for i := range services.Items {
		s := &services.Items[i]
		if s.Name == "kubernetes" {
			continue // The API server creates this Service.
		}
		s.SetGroupVersionKind(v1.SchemeGroupVersion.WithKind("Service"))
		s.Spec.ClusterIP, s.Spec.ClusterIPs, s.Spec.HealthCheckNodePort = "", nil, 0
		for j := range s.Spec.Ports {
			s.Spec.Ports[j].NodePort = 0
		}
		err = errors.Join(err, keep(s))
	}
	return saved, err
}
