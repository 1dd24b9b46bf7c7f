package crd

import (
	"context"
	"embed"
	"errors"
	"fmt"
	"io/fs"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/yaml"
)

//go:embed *.yaml tenant/*_*.yaml
var files embed.FS

var definitions = schema.GroupVersionResource{Group: "apiextensions.k8s.io", Version: "v1", Resource: "customresourcedefinitions"}

// FieldManager is the field manager that Install uses for server-side apply.
const FieldManager = "fairlead-crd"

// All returns the hub's CustomResourceDefinitions, in the order of their file names.
// The caller may change them.
func All() ([]*unstructured.Unstructured, error) { return read("*.yaml") }

// Tenant is like [All], for a tenant cluster that serves Gateways.
func Tenant() ([]*unstructured.Unstructured, error) { return read("tenant/*.yaml") }

func read(pattern string) ([]*unstructured.Unstructured, error) {
	names, err := fs.Glob(files, pattern)
	if err != nil {
		return nil, fmt.Errorf("listing the CRDs: %w", err)
	}
	var out []*unstructured.Unstructured
	for _, name := range names {
		b, err := files.ReadFile(name)
		if err != nil {
			return nil, fmt.Errorf("reading CRD %s: %w", name, err)
		}
		u := &unstructured.Unstructured{}
		if err := yaml.Unmarshal(b, &u.Object); err != nil {
			return nil, fmt.Errorf("parsing CRD %s: %w", name, err)
		}
		out = append(out, u)
	}
	return out, nil
}

// Install applies the hub's CRDs with server-side apply and waits until every version is served or
// ctx is done. It is idempotent.
func Install(ctx context.Context, cfg *rest.Config) error {
	crds, err := All()
	if err != nil {
		return err
	}
	client, err := dynamic.NewForConfig(cfg)
	if err != nil {
		return fmt.Errorf("creating client: %w", err)
	}

	// Compiling the validation rules takes much CPU time. Concurrent requests would slow each other
	// down until the largest CRDs exceed the request timeout of a busy API server.
	options := metav1.ApplyOptions{FieldManager: FieldManager, Force: true}
	for _, c := range crds {
		if _, err := client.Resource(definitions).Apply(ctx, c.GetName(), c, options); err != nil {
			return fmt.Errorf("applying CRD %s: %w", c.GetName(), err)
		}
	}

	for _, c := range crds {
		if err := waitServed(ctx, client, c); err != nil {
			return err
		}
	}
	return nil
}

// waitServed waits until c is Established and every version can be listed, if the caller may list it.
func waitServed(ctx context.Context, client dynamic.Interface, c *unstructured.Unstructured) error {
	var last error
	err := wait.PollUntilContextCancel(ctx, 200*time.Millisecond, true, func(ctx context.Context) (bool, error) {
		last = checkServed(ctx, client, c)
		return last == nil, nil
	})
	if err != nil {
		return fmt.Errorf("waiting for CRD %s: %w", c.GetName(), errors.Join(err, last))
	}
	return nil
}

func checkServed(ctx context.Context, client dynamic.Interface, c *unstructured.Unstructured) error {
	got, err := client.Resource(definitions).Get(ctx, c.GetName(), metav1.GetOptions{})
	if err != nil {
		return fmt.Errorf("getting CRD: %w", err)
	}
	if err := checkEstablished(got); err != nil {
		return err
	}
	group, _, _ := unstructured.NestedString(c.Object, "spec", "group")
	resource, _, _ := unstructured.NestedString(c.Object, "spec", "names", "plural")
	versions, _, _ := unstructured.NestedSlice(c.Object, "spec", "versions")
	for _, v := range versions {
		version, _, _ := unstructured.NestedString(v.(map[string]any), "name")
		gvr := schema.GroupVersionResource{Group: group, Version: version, Resource: resource}
		// Helm's hook may update the CRDs, but not read their objects, such as the tenants' TLS keys.
		_, err := client.Resource(gvr).List(ctx, metav1.ListOptions{Limit: 1})
		if err != nil && !apierrors.IsForbidden(err) {
			return fmt.Errorf("listing %s: %w", gvr, err)
		}
	}
	return nil
}

// checkEstablished returns an error unless the CRD is Established.
func checkEstablished(c *unstructured.Unstructured) error {
	conditions, _, _ := unstructured.NestedSlice(c.Object, "status", "conditions")
	for _, c := range conditions {
		m, ok := c.(map[string]any)
		if !ok {
			continue
		}
		switch typ, status := m["type"], m["status"]; {
		case typ == "Established" && status == "True":
			return nil
		case typ == "NamesAccepted" && status == "False":
			return fmt.Errorf("names not accepted: %v", m["message"])
		}
	}
	return errors.New("CRD is not established yet")
}

// Mapper returns a RESTMapper for Fairlead's CRDs that works without API discovery.
func Mapper() (meta.RESTMapper, error) {
	crds, err := All()
	if err != nil {
		return nil, err
	}
	m := meta.NewDefaultRESTMapper(nil)
	for _, c := range crds {
		group, _, _ := unstructured.NestedString(c.Object, "spec", "group")
		kind, _, _ := unstructured.NestedString(c.Object, "spec", "names", "kind")
		plural, _, _ := unstructured.NestedString(c.Object, "spec", "names", "plural")
		scope := meta.RESTScopeRoot
		if s, _, _ := unstructured.NestedString(c.Object, "spec", "scope"); s == "Namespaced" {
			scope = meta.RESTScopeNamespace
		}
		versions, _, _ := unstructured.NestedSlice(c.Object, "spec", "versions")
		for _, v := range versions {
			gv := schema.GroupVersion{Group: group, Version: v.(map[string]any)["name"].(string)}
			m.AddSpecific(gv.WithKind(kind), gv.WithResource(plural), gv.WithResource(plural), scope)
		}
	}
	return m, nil
}
