package schema_test

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"

	"fairlead.dev/fairlead/config/crd"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/testkit"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/util/yaml"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// hub is an API server with the Fairlead CRDs.
type hub struct {
	*kubetest.Cluster
	config *rest.Config
	raw    dynamic.Interface
	mapper meta.RESTMapper
}

// TestOnServer runs its subtests against one shared API server.
func TestOnServer(t *testing.T) { testHub(t, startHub(t)) }

func testHub(t *testing.T, h *hub) {
	for _, test := range []struct {
		name string
		run  func(*testing.T, *hub)
	}{
		{"examples", testExamples},
		{"proposal fields", testProposalFields},
		{"nulls", testNulls},
		{"every field", testFullObjects},
		{"invalid specs", testInvalidSpecs},
		{"names", testNames},
		{"size limits", testSizeLimits},
		{"costliest ports", testCostliestPorts},
		{"generated Services", testGeneratedServices},
		{"immutability", testImmutability},
		{"defaults", testDefaults},
		{"health", testHealth},
		{"default quota", testDefaultQuota},
		{"unknown fields", testUnknownFields},
		{"write paths", testWritePaths},
		{"tables", testTables},
		{"short names", testShortNames},
		{"docs", testDocs},
		{"status and explain", testCLI},
		{"user roles", testUserRoles},
		{"provider roles", testProviderRoles},
		{"proxy identities", testProxyIdentities},
		{"proxy fields", testProxyFields},
		{"proxy Pod identity", testProxyPodIdentity},
		{"token lifetime", testTokenLifetime},
		{"join token fixes the pool", testJoinTokenFixesPool},
		{"join token works once", testJoinTokenWorksOnce},
		{"agent replicas share a join token", testReplicasShareJoinToken},
		{"traffic permissions", testTrafficPermissions},
		{"forged traffic requests", testForgedTrafficRequests},
		{"revoked tokens", testRevokedTokens},
		{"deletion protection", testDeletionProtection},
		{"external IPs", testExternalIPs},
		{"manager confinement", testManagerConfinement},
		{"agent confinement", testAgentConfinement},
		{"protection of parameters", testParametersProtection},
		{"host policy", testHostPolicy},
	} {
		t.Run(test.name, func(t *testing.T) { test.run(t, h) })
	}
}

func startHub(t *testing.T) *hub {
	t.Helper()
	// Install the CRDs twice, as an upgrade does.
	return newHub(t, kubetest.StartCluster(t, testkit.Options{Name: "hub"}, crd.Install, crd.Install))
}

func newHub(t *testing.T, c *kubetest.Cluster) *hub {
	t.Helper()
	mapper, err := crd.Mapper()
	kubetest.Must(t, err)
	return &hub{Cluster: c, config: c.RESTConfig(), raw: dynamic.NewForConfigOrDie(c.RESTConfig()), mapper: mapper}
}

// cleanupContext returns a context for cleanup functions, which run after t.Context is canceled.
func cleanupContext(t *testing.T) context.Context { return context.WithoutCancel(t.Context()) }

func (h *hub) namespace(t *testing.T) string {
	t.Helper()
	n := &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{GenerateName: "test-"}}
	h.Create(t, n)
	return n.Name
}

// resource returns a client for u's kind. It ignores namespace for cluster-scoped kinds.
func (h *hub) resource(t *testing.T, u *unstructured.Unstructured, namespace string) dynamic.ResourceInterface {
	t.Helper()
	gvk := u.GroupVersionKind()
	m, err := h.mapper.RESTMapping(gvk.GroupKind(), gvk.Version)
	kubetest.Must(t, err)
	if m.Scope.Name() == meta.RESTScopeNameRoot {
		return h.raw.Resource(m.Resource)
	}
	return h.raw.Resource(m.Resource).Namespace(namespace)
}

func (h *hub) get(t *testing.T, namespace, name string, into client.Object) {
	t.Helper()
	kubetest.Must(t, h.API.Get(t.Context(), client.ObjectKey{Namespace: namespace, Name: name}, into))
}

func parseAll(t *testing.T, text string) []*unstructured.Unstructured {
	t.Helper()
	var out []*unstructured.Unstructured
	for part := range strings.SplitSeq(text, "\n---\n") {
		out = append(out, kubetest.Parse(t, part))
	}
	return out
}

// decodeManifests returns the objects in a YAML stream, including the items of Lists.
func decodeManifests(t *testing.T, text string) []unstructured.Unstructured {
	t.Helper()
	var objects []unstructured.Unstructured
	decoder := yaml.NewYAMLToJSONDecoder(strings.NewReader(text))
	for {
		var u unstructured.Unstructured
		err := decoder.Decode(&u.Object)
		if errors.Is(err, io.EOF) {
			return objects
		}
		kubetest.Must(t, err)

		if u.IsList() {
			list, err := u.ToList()
			kubetest.Must(t, err)
			objects = append(objects, list.Items...)
		} else if len(u.Object) > 0 {
			objects = append(objects, u)
		}
	}
}
