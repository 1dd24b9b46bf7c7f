package rbac

import (
	"bytes"
	"context"
	"embed"
	"errors"
	"fmt"
	"io"
	"path"
	"slices"
	"strings"

	"fairlead.dev/fairlead/config/crd"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	utilyaml "k8s.io/apimachinery/pkg/util/yaml"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/rest"
)

//go:embed hub/*.yaml auto-join/*.yaml cluster-api/*.yaml contour/*.yaml dns/*.yaml external-load-balancer/*.yaml ingress/*.yaml management/*.yaml nodes/*.yaml proxy-placement/*.yaml service-backend/*.yaml tenant/*.yaml tunnel/*.yaml
var files embed.FS

// FieldManager is the name under which manifests are applied.
const FieldManager = "fairlead-rbac"

// fairnessGroup is the API group of API Priority and Fairness, which a cluster may not serve.
const fairnessGroup = "flowcontrol.apiserver.k8s.io"

// Hub returns the RBAC manifests for the hub, in an order in which they can be applied. The caller
// may modify them.
func Hub() ([]*unstructured.Unstructured, error) { return read("hub") }

// ClusterAPI returns the RBAC manifests that a hub needs in addition to [Hub] if it runs Cluster
// API.
func ClusterAPI() ([]*unstructured.Unstructured, error) { return read("cluster-api") }

// Nodes returns the RBAC manifests that a hub needs in addition to [Hub] if its Nodes are
// LoadBalancer targets.
func Nodes() ([]*unstructured.Unstructured, error) { return read("nodes") }

// Management returns the objects that a management cluster with a remote hub needs in addition to
// [Tenant].
func Management() ([]*unstructured.Unstructured, error) { return read("management") }

// Tenant returns the RBAC manifests for a tenant cluster.
func Tenant() ([]*unstructured.Unstructured, error) { return read("tenant") }

// Tunnel returns the objects that a tenant cluster with a tunnel needs in addition to [Tenant].
func Tunnel() ([]*unstructured.Unstructured, error) { return read("tunnel") }

// Ingress returns the objects that a tenant cluster with Ingresses needs in addition to [Tenant].
// Like the kustomization, it includes the CRDs of [crd.Tenant].
func Ingress() ([]*unstructured.Unstructured, error) {
	objects, err := read("ingress")
	if err != nil {
		return nil, err
	}
	definitions, err := crd.Tenant()
	if err != nil {
		return nil, err
	}
	return append(objects, definitions...), nil
}

func read(dir string) ([]*unstructured.Unstructured, error) {
	entries, err := files.ReadDir(dir)
	if err != nil {
		return nil, fmt.Errorf("listing roles: %w", err)
	}
	var out []*unstructured.Unstructured
	for _, e := range entries {
		if e.Name() == "kustomization.yaml" {
			continue
		}
		b, err := files.ReadFile(path.Join(dir, e.Name()))
		if err != nil {
			return nil, fmt.Errorf("reading %s: %w", e.Name(), err)
		}
		d := utilyaml.NewYAMLOrJSONDecoder(bytes.NewReader(b), 4096)
		for {
			u := &unstructured.Unstructured{}
			if err := d.Decode(&u.Object); errors.Is(err, io.EOF) {
				break
			} else if err != nil {
				return nil, fmt.Errorf("parsing %s: %w", e.Name(), err)
			}
			if len(u.Object) > 0 {
				out = append(out, u)
			}
		}
	}
	first := map[string]int{"Namespace": -4, "PriorityLevelConfiguration": -1, "ValidatingAdmissionPolicy": -3, "ValidatingAdmissionPolicyBinding": -3, "ClusterRole": -2, "Role": -2, "ServiceAccount": -1}
	slices.SortStableFunc(out, func(a, b *unstructured.Unstructured) int { return first[a.GetKind()] - first[b.GetKind()] })
	return out, nil
}

// InstallHub applies the objects from [Hub] with server-side apply. It is idempotent.
func InstallHub(ctx context.Context, cfg *rest.Config) error { return install(ctx, cfg, "hub") }

// InstallClusterAPI applies the objects from [ClusterAPI].
func InstallClusterAPI(ctx context.Context, cfg *rest.Config) error {
	return install(ctx, cfg, "cluster-api")
}

// InstallNodes applies the objects from [Nodes].
func InstallNodes(ctx context.Context, cfg *rest.Config) error { return install(ctx, cfg, "nodes") }

// InstallProxyPlacement grants the manager the permissions to choose the Nodes that run proxies.
// The namespace fairlead-hosts must exist.
func InstallProxyPlacement(ctx context.Context, cfg *rest.Config) error {
	return install(ctx, cfg, "proxy-placement")
}

// InstallServiceBackend grants the manager the permissions for classes with spec.service.
func InstallServiceBackend(ctx context.Context, cfg *rest.Config) error {
	return install(ctx, cfg, "service-backend")
}

// InstallExternalLoadBalancer grants the manager the permissions for AddressPools with spec.externalLoadBalancer.
func InstallExternalLoadBalancer(ctx context.Context, cfg *rest.Config) error {
	return install(ctx, cfg, "external-load-balancer")
}

// InstallAutoJoin grants the manager the permissions to add labeled Clusters as Tenants.
func InstallAutoJoin(ctx context.Context, cfg *rest.Config) error {
	return install(ctx, cfg, "auto-join")
}

// InstallContour grants the manager the permissions for classes with spec.contour.
func InstallContour(ctx context.Context, cfg *rest.Config) error { return install(ctx, cfg, "contour") }

// InstallDNS grants the manager the permissions for DNSZones.
func InstallDNS(ctx context.Context, cfg *rest.Config) error { return install(ctx, cfg, "dns") }

// InstallManagement applies the objects from [Management].
func InstallManagement(ctx context.Context, cfg *rest.Config) error {
	return install(ctx, cfg, "management")
}

// InstallIngress applies the IngressClass, the CRDs of [crd.Tenant] and the permissions for an agent that
// serves Ingresses and Gateways.
func InstallIngress(ctx context.Context, cfg *rest.Config) error {
	objects, err := Ingress()
	if err != nil {
		return err
	}
	return apply(ctx, cfg, objects)
}

// SecretsRole names the ClusterRole that lets the agent read Secrets, and its bindings.
const SecretsRole = "fairlead-agent-secrets"

// InstallIngressWithSecretsIn is like [InstallIngress], but binds [SecretsRole] only in some namespaces, which
// must exist. It does not remove other bindings.
func InstallIngressWithSecretsIn(ctx context.Context, cfg *rest.Config, namespaces []string) error {
	objects, err := Ingress()
	if err != nil {
		return err
	}

	var limited []*unstructured.Unstructured
	for _, o := range objects {
		if o.GetKind() != "ClusterRoleBinding" || o.GetName() != SecretsRole {
			limited = append(limited, o)
			continue
		}
		for _, namespace := range namespaces {
			binding := o.DeepCopy()
			binding.SetKind("RoleBinding")
			binding.SetNamespace(namespace)
			limited = append(limited, binding)
		}
	}
	return apply(ctx, cfg, limited)
}

// InstallTenant applies the objects from [Tenant].
func InstallTenant(ctx context.Context, cfg *rest.Config) error { return install(ctx, cfg, "tenant") }

// InstallTunnel applies the objects from [Tunnel].
func InstallTunnel(ctx context.Context, cfg *rest.Config) error { return install(ctx, cfg, "tunnel") }

func install(ctx context.Context, cfg *rest.Config, dir string) error {
	objects, err := read(dir)
	if err != nil {
		return err
	}
	return apply(ctx, cfg, objects)
}

func apply(ctx context.Context, cfg *rest.Config, objects []*unstructured.Unstructured) error {
	client, err := dynamic.NewForConfig(cfg)
	if err != nil {
		return fmt.Errorf("installing roles: %w", err)
	}
	for _, o := range objects {
		gvk := o.GroupVersionKind()
		// The resource name can be derived from the kind, because all of these kinds have regular
		// plurals.
		gvr, _ := meta.UnsafeGuessKindToResource(gvk)
		var r dynamic.ResourceInterface = client.Resource(gvr)
		if ns := o.GetNamespace(); ns != "" {
			r = client.Resource(gvr).Namespace(ns)
		}
		_, err := r.Apply(ctx, o.GetName(), o, metav1.ApplyOptions{FieldManager: FieldManager, Force: true})
		if gvk.Group == fairnessGroup && apierrors.IsNotFound(err) {
			continue // API Priority and Fairness is disabled.
		}
		if err != nil {
			return fmt.Errorf("installing %s %s: %w", strings.ToLower(gvk.Kind), o.GetName(), err)
		}
	}
	return nil
}
