//go:build long

package capi_test

import (
	"bytes"
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"

	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	"fairlead.dev/fairlead/test/framework/testkit"
	admissionv1 "k8s.io/api/admissionregistration/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	utilyaml "k8s.io/apimachinery/pkg/util/yaml"
	"k8s.io/utils/ptr"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// provider is a Cluster API controller binary and its ports.
type provider struct {
	name                         string
	webhook, health, diagnostics int
	args, env                    []string
	// dir is the directory in bin that has the program. It defaults to capi.
	dir string
	// groups lists the API groups whose conversion webhooks the provider serves.
	groups []string
}

var providers = []provider{
	{
		name: "core", webhook: 9443, health: 9453, diagnostics: 9463,
		args:   []string{"--feature-gates=ClusterTopology=true", skipMigrations}, // Enables ClusterClass.
		groups: []string{"cluster.x-k8s.io", "addons.cluster.x-k8s.io", "ipam.cluster.x-k8s.io", "runtime.cluster.x-k8s.io"},
	},
	{
		name: "bootstrap", webhook: 9444, health: 9454, diagnostics: 9464,
		args:   []string{skipMigrations},
		groups: []string{"bootstrap.cluster.x-k8s.io"},
	},
	{
		name: "controlplane", webhook: 9445, health: 9455, diagnostics: 9465,
		args:   []string{"--feature-gates=ClusterTopology=true", skipMigrations},
		groups: []string{"controlplane.cluster.x-k8s.io"},
	},
	{
		name: "infrastructure", webhook: 9446, health: 9456, diagnostics: 9466,
		args:   []string{skipMigrations},
		groups: []string{infrastructureGroup},
	},
}

const (
	infrastructureGroup = "infrastructure.cluster.x-k8s.io"
	// skipMigrations saves time. A new cluster has nothing to migrate.
	skipMigrations = "--skip-crd-migration-phases=StorageVersionMigration,CleanupManagedFields"
)

func (h *hub) dirOf(p provider) string { return filepath.Join(root(h.t), "bin", cmp.Or(p.dir, "capi")) }

// startProviders installs and starts Cluster API, with its webhooks.
func (h *hub) startProviders() {
	h.t.Helper()
	h.startSelectedProviders(providers)
}

// startSelectedProviders is like startProviders for a part of Cluster API.
func (h *hub) startSelectedProviders(providers []provider) {
	h.t.Helper()
	certs := h.t.TempDir()
	cert, key, err := newServingCert(nil, "127.0.0.1")
	if err == nil {
		err = errors.Join(os.WriteFile(filepath.Join(certs, "tls.crt"), cert, 0o600), os.WriteFile(filepath.Join(certs, "tls.key"), key, 0o600))
	}
	kubetest.Must(h.t, err)
	running := map[string]*testkit.Process{}
	for _, p := range providers {
		running[p.name] = kubetest.StartProcess(h.t, testkit.Command{
			Name: p.name, Path: filepath.Join(h.dirOf(p), p.name),
			Env: append([]string{"KUBECONFIG=" + h.Kubeconfig(), "POD_IP=127.0.0.1"}, p.env...), // The in-memory API servers advertise POD_IP.
			Args: append([]string{
				"--webhook-cert-dir=" + certs, fmt.Sprintf("--webhook-port=%d", p.webhook),
				fmt.Sprintf("--health-addr=127.0.0.1:%d", p.health),
				"--insecure-diagnostics", fmt.Sprintf("--diagnostics-address=127.0.0.1:%d", p.diagnostics),
			}, p.args...),
		})
	}
	for _, p := range providers {
		poll.Eventually(h.t, waitTimeout, p.name+" to be ready", func(ctx context.Context) error {
			if !running[p.name].Running() {
				h.t.Fatalf("%s exited", p.name)
			}
			return checkHTTP(ctx, fmt.Sprintf("http://127.0.0.1:%d/readyz", p.health))
		})
		h.installWebhooks(filepath.Join(h.dirOf(p), "webhook", p.name+".yaml"), p, cert)
		h.installConversions(p, cert)
	}
}

// installConversions lets a provider convert its kinds that have several versions.
func (h *hub) installConversions(p provider, ca []byte) {
	h.t.Helper()
	const conversion = `{"spec":{"conversion":{"strategy":"Webhook","webhook":{"conversionReviewVersions":["v1"],
		"clientConfig":{"url":"https://127.0.0.1:%d/convert","caBundle":%q}}}}}`
	patch := client.RawPatch(types.MergePatchType, fmt.Appendf(nil, conversion, p.webhook, base64.StdEncoding.EncodeToString(ca)))

	for _, crd := range h.readCRDs(filepath.Join(h.dirOf(p), "crd")) {
		versions, _, _ := unstructured.NestedSlice(crd.Object, "spec", "versions")
		if len(versions) > 1 && slices.Contains(p.groups, kindOf(crd).Group) {
			kubetest.Must(h.t, h.API.Patch(h.t.Context(), crd, patch))
		}
	}
}

func (h *hub) readCRDs(dir string) []*unstructured.Unstructured {
	h.t.Helper()
	files, err := filepath.Glob(filepath.Join(dir, "*.yaml"))
	if err != nil || len(files) == 0 {
		h.t.Fatalf("%s has no CRDs; run the test with make, which builds them (%v)", dir, err)
	}

	var crds []*unstructured.Unstructured
	for _, file := range files {
		for _, o := range readManifests(h, file) {
			crds = append(crds, &unstructured.Unstructured{Object: o})
		}
	}
	return crds
}

// kindOf returns the kind that a CRD defines, in the version that is stored.
func kindOf(crd *unstructured.Unstructured) schema.GroupVersionKind {
	var kind schema.GroupVersionKind
	kind.Group, _, _ = unstructured.NestedString(crd.Object, "spec", "group")
	kind.Kind, _, _ = unstructured.NestedString(crd.Object, "spec", "names", "kind")
	versions, _, _ := unstructured.NestedFieldNoCopy(crd.Object, "spec", "versions")
	for _, item := range versions.([]any) {
		if version := item.(map[string]any); version["storage"] == true {
			kind.Version = version["name"].(string)
		}
	}
	return kind
}

// installCRDs creates the CRDs of Cluster API or of a provider that implements its contract v1beta2.
func (h *hub) installCRDs(dir string) {
	h.t.Helper()
	h.installCRDsWith(dir, map[string]string{"cluster.x-k8s.io/v1beta1": "v1beta1", "cluster.x-k8s.io/v1beta2": "v1beta2"})
}

// installCRDsWith is like installCRDs. The labels map the versions of the contract to those of the provider.
func (h *hub) installCRDsWith(dir string, contract map[string]string) {
	h.t.Helper()
	var kinds []schema.GroupVersionKind
	for _, crd := range h.readCRDs(dir) {
		kind := kindOf(crd)
		kinds = append(kinds, kind)
		if slices.Contains([]string{"bootstrap.cluster.x-k8s.io", "controlplane.cluster.x-k8s.io", infrastructureGroup}, kind.Group) {
			crd.SetLabels(contract)
		}
		h.Ensure(h.t, crd)
	}
	for _, kind := range kinds { // The controllers exit if a CRD is missing.
		poll.Eventually(h.t, waitTimeout, kind.String()+" to be served", func(context.Context) error {
			_, err := h.API.RESTMapper().RESTMapping(kind.GroupKind(), kind.Version)
			return err
		})
	}
}

// installWebhooks installs a provider's webhook configurations, replacing Service references with
// local URLs.
func (h *hub) installWebhooks(file string, p provider, ca []byte) {
	h.t.Helper()
	local := func(c *admissionv1.WebhookClientConfig) {
		*c = admissionv1.WebhookClientConfig{URL: ptr.To(fmt.Sprintf("https://127.0.0.1:%d%s", p.webhook, ptr.Deref(c.Service.Path, ""))), CABundle: ca}
	}
	for _, o := range readManifests(h, file) {
		switch kind := o["kind"]; kind {
		case "MutatingWebhookConfiguration":
			c := &admissionv1.MutatingWebhookConfiguration{}
			h.convert(o, c)
			c.Name = p.name
			for i := range c.Webhooks {
				local(&c.Webhooks[i].ClientConfig)
			}
			h.Ensure(h.t, c)
		case "ValidatingWebhookConfiguration":
			c := &admissionv1.ValidatingWebhookConfiguration{}
			h.convert(o, c)
			c.Name = p.name
			for i := range c.Webhooks {
				local(&c.Webhooks[i].ClientConfig)
			}
			h.Ensure(h.t, c)
		default:
			h.t.Fatalf("%s contains unexpected kind %v", file, kind)
		}
	}
}

func (h *hub) convert(from map[string]any, to any) {
	h.t.Helper()
	kubetest.Must(h.t, runtime.DefaultUnstructuredConverter.FromUnstructured(from, to))
}

// readManifests parses a multi-document YAML file.
func readManifests(h *hub, file string) []map[string]any {
	h.t.Helper()
	text, err := os.ReadFile(file)
	kubetest.Must(h.t, err)
	all, err := parse(text)
	if err != nil {
		h.t.Fatalf("%s: %v", file, err)
	}
	return all
}

func parse(text []byte) ([]map[string]any, error) {
	decoder := utilyaml.NewYAMLOrJSONDecoder(bytes.NewReader(text), 4096)
	var all []map[string]any
	for {
		var o map[string]any
		if err := decoder.Decode(&o); errors.Is(err, io.EOF) {
			return all, nil
		} else if err != nil {
			return nil, err
		}
		if len(o) > 0 {
			all = append(all, o)
		}
	}
}

// checkHTTP returns an error unless a GET of url returns 200.
func checkHTTP(ctx context.Context, url string) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s", url, res.Status)
	}
	return nil
}
