//go:build e2e || long

package capi_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"

	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	"fairlead.dev/fairlead/test/framework/testkit"
	admissionv1 "k8s.io/api/admissionregistration/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	utilyaml "k8s.io/apimachinery/pkg/util/yaml"
	"k8s.io/utils/ptr"
)

// provider is a Cluster API controller binary and its ports.
type provider struct {
	name                         string
	webhook, health, diagnostics int
	args                         []string
}

var providers = []provider{
	{name: "core", webhook: 9443, health: 9453, diagnostics: 9463, args: []string{"--feature-gates=ClusterTopology=true"}}, // Enables ClusterClass.
	{name: "bootstrap", webhook: 9444, health: 9454, diagnostics: 9464},
	{name: "controlplane", webhook: 9445, health: 9455, diagnostics: 9465},
	{name: "infrastructure", webhook: 9446, health: 9456, diagnostics: 9466},
}

// startProviders installs and starts Cluster API, with its webhooks.
func (h *hub) startProviders() {
	h.t.Helper()
	h.startSelectedProviders(providers)
}

// startSelectedProviders is like startProviders for a part of Cluster API.
func (h *hub) startSelectedProviders(providers []provider) {
	h.t.Helper()
	built := filepath.Join(root(h.t), "bin", "capi")
	certs := h.t.TempDir()
	cert, key, err := newServingCert(nil, "127.0.0.1")
	if err == nil {
		err = errors.Join(os.WriteFile(filepath.Join(certs, "tls.crt"), cert, 0o600), os.WriteFile(filepath.Join(certs, "tls.key"), key, 0o600))
	}
	kubetest.Must(h.t, err)
	running := map[string]*testkit.Process{}
	for _, p := range providers {
		running[p.name] = kubetest.StartProcess(h.t, testkit.Command{
			Name: p.name, Path: filepath.Join(built, p.name),
			Env: []string{"KUBECONFIG=" + h.Kubeconfig(), "POD_IP=127.0.0.1"}, // The in-memory API servers advertise POD_IP.
			Args: append([]string{
				"--webhook-cert-dir=" + certs, fmt.Sprintf("--webhook-port=%d", p.webhook),
				fmt.Sprintf("--health-addr=127.0.0.1:%d", p.health),
				"--insecure-diagnostics", fmt.Sprintf("--diagnostics-address=127.0.0.1:%d", p.diagnostics),
				"--skip-crd-migration-phases=StorageVersionMigration,CleanupManagedFields", // A new cluster has nothing to migrate.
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
		h.installWebhooks(filepath.Join(built, "webhook", p.name+".yaml"), p, cert)
	}
}

// installCRDs creates the Cluster API CRDs and adds the contract version labels to provider CRDs.
func (h *hub) installCRDs(dir string) {
	h.t.Helper()
	files, err := filepath.Glob(filepath.Join(dir, "*.yaml"))
	if err != nil || len(files) == 0 {
		h.t.Fatalf("Cluster API is not built; run `make capi clusterctl` (%v)", err)
	}
	var kinds []schema.GroupKind
	for _, file := range files {
		for _, o := range readManifests(h, file) {
			crd := &unstructured.Unstructured{Object: o}
			group, _, _ := unstructured.NestedString(o, "spec", "group")
			kind, _, _ := unstructured.NestedString(o, "spec", "names", "kind")
			kinds = append(kinds, schema.GroupKind{Group: group, Kind: kind})
			for _, group := range []string{"bootstrap", "controlplane", "infrastructure"} {
				if strings.HasSuffix(crd.GetName(), "."+group+".cluster.x-k8s.io") {
					crd.SetLabels(map[string]string{"cluster.x-k8s.io/v1beta1": "v1beta1", "cluster.x-k8s.io/v1beta2": "v1beta2"})
				}
			}
			h.Ensure(h.t, crd)
		}
	}
	for _, kind := range kinds { // The controllers exit if a CRD is missing.
		poll.Eventually(h.t, waitTimeout, kind.String()+" to be served", func(context.Context) error {
			_, err := h.API.RESTMapper().RESTMapping(kind, "v1beta2")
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
