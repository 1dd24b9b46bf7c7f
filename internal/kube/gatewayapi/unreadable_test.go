package gatewayapi_test

import (
	"encoding/json"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"fairlead.dev/fairlead/internal/kube/gatewayapi"
	"fairlead.dev/fairlead/internal/model/skew"
	apiextensionsv1 "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
	"sigs.k8s.io/yaml"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// experimentalCRDs returns the CRDs of the release of the Go types. They have all fields of the standard ones.
func experimentalCRDs(t *testing.T) (crds []apiextensionsv1.CustomResourceDefinition) {
	module, err := exec.CommandContext(t.Context(), "go", "list", "-m", "-f", "{{.Dir}}", "sigs.k8s.io/gateway-api").Output()
	must(t, err)
	files, err := filepath.Glob(filepath.Join(strings.TrimSpace(string(module)), "config/crd/experimental", gwv1.GroupName+"_*s.yaml"))
	must(t, err)

	for _, file := range files {
		text, err := os.ReadFile(file)
		must(t, err)
		var crd apiextensionsv1.CustomResourceDefinition
		must(t, yaml.Unmarshal(text, &crd))
		if crd.Kind == gatewayapi.CRDKind().Kind {
			crds = append(crds, crd)
		}
	}
	return crds
}

// sample is a value that has one field set, at path.
type sample struct {
	path  string
	value any
}

// samplesOf returns extreme values for every field of a schema. It ignores bounds and adds values of other types,
// because another release of the CRDs may allow them.
func samplesOf(path string, schema apiextensionsv1.JSONSchemaProps) []sample {
	samples := []sample{{path, true}, {path, "text"}}
	switch {
	case schema.Type == "integer":
		for _, number := range []json.Number{"1", "-1", "65536", "2147483648", "-2147483649", "9223372036854775808", "1e+30"} {
			samples = append(samples, sample{path, number})
		}
	case schema.Format == "date-time":
		for _, time := range []string{"2026-01-02T03:04:05Z", "2026-01-02t03:04:05z", "2026-01-02T03:04:05+99:99", "2026-01-02T03:04:05x1Z"} {
			samples = append(samples, sample{path, time})
		}
	case schema.Items != nil:
		for _, entry := range samplesOf(path+"[0]", *schema.Items.Schema) {
			samples = append(samples, sample{entry.path, []any{entry.value}})
		}
	}

	fields := schema.Properties
	if schema.AdditionalProperties != nil {
		fields = map[string]apiextensionsv1.JSONSchemaProps{"key": *schema.AdditionalProperties.Schema}
	}
	for name, field := range fields {
		for _, child := range samplesOf(path+"."+name, field) {
			samples = append(samples, sample{child.path, map[string]any{name: child.value}})
		}
	}
	return samples
}

// sampleObjects returns an object for each sample of a CRD. want holds the expected result of skew.UnreadableField.
func sampleObjects(t *testing.T, crd apiextensionsv1.CustomResourceDefinition, decoder runtime.Decoder) (objects []json.RawMessage, want []string) {
	for _, part := range []string{"spec", "status"} {
		for _, s := range samplesOf(part, crd.Spec.Versions[0].Schema.OpenAPIV3Schema.Properties[part]) {
			encoded, err := json.Marshal(map[string]any{
				"apiVersion": gwv1.GroupVersion.String(),
				"kind":       crd.Spec.Names.Kind,
				"metadata":   map[string]any{"name": strconv.Itoa(len(objects))},
				part:         s.value,
			})
			must(t, err)

			unreadable := ""
			if _, err := runtime.Decode(decoder, encoded); err != nil && part == "spec" {
				unreadable = s.path
			}
			objects = append(objects, encoded)
			want = append(want, unreadable)
		}
	}
	return objects, want
}

// relay returns the documents as a client receives them from an API server.
func relay(t *testing.T, resource string, documents ...any) *json.Decoder {
	response := get(t, "v1/"+resource, "v1/"+resource, func(w http.ResponseWriter, _ *http.Request) {
		for _, document := range documents {
			_ = json.NewEncoder(w).Encode(document)
		}
	})
	return json.NewDecoder(response.Body)
}

func listThroughClient(t *testing.T, names apiextensionsv1.CustomResourceDefinitionNames, objects []json.RawMessage) []json.RawMessage {
	var list struct {
		Metadata metav1.ListMeta
		Items    []json.RawMessage
	}
	must(t, relay(t, names.Plural, map[string]any{
		"apiVersion": gwv1.GroupVersion.String(),
		"kind":       names.ListKind,
		"metadata":   metav1.ListMeta{ResourceVersion: "7"},
		"items":      objects,
	}).Decode(&list))

	if list.Metadata.ResourceVersion != "7" {
		t.Errorf("got the list metadata %+v, want resource version 7", list.Metadata)
	}
	return list.Items
}

func watchThroughClient(t *testing.T, names apiextensionsv1.CustomResourceDefinitionNames, objects []json.RawMessage) (received []json.RawMessage) {
	var events []any
	for _, o := range objects {
		events = append(events, metav1.WatchEvent{Type: "ADDED", Object: runtime.RawExtension{Raw: o}})
	}

	for stream := relay(t, names.Plural, events...); stream.More(); {
		var event metav1.WatchEvent
		must(t, stream.Decode(&event))
		if event.Type == "ADDED" {
			received = append(received, event.Object.Raw)
		}
	}
	return received
}

func TestEveryValueOfEveryFieldDecodes(t *testing.T) {
	scheme := runtime.NewScheme()
	must(t, gwv1.Install(scheme))
	decoder := serializer.NewCodecFactory(scheme).UniversalDeserializer()
	crds := experimentalCRDs(t)
	if len(crds) < 10 {
		t.Fatalf("got %d CRDs, want at least 10", len(crds))
	}

	for _, crd := range crds {
		objects, want := sampleObjects(t, crd, decoder)
		for request, received := range map[string][]json.RawMessage{
			"list":  listThroughClient(t, crd.Spec.Names, objects),
			"watch": watchThroughClient(t, crd.Spec.Names, objects),
		} {
			if len(received) != len(objects) {
				t.Fatalf("%s of %s: got %d objects, want %d", request, crd.Name, len(received), len(objects))
			}
			for i, encoded := range received {
				o, err := runtime.Decode(decoder, encoded)
				if err != nil {
					t.Fatalf("%s with %s: %v", request, objects[i], err)
				}
				if got := skew.UnreadableField(o.(metav1.Object)); got != want[i] {
					t.Errorf("%s with %s: got the unreadable field %q, want %q", request, objects[i], got, want[i])
				}
			}
		}
	}
}

func TestUnreadableValueLeavesOtherFieldsIntact(t *testing.T) {
	const path = "v1/namespaces/shop/httproutes/web"
	response := get(t, path, path, func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, `{"apiVersion": "gateway.networking.k8s.io/v1", "kind": "HTTPRoute",
			"metadata": {"annotations": {"team": "shop"}},
			"spec": {"rules": [{}, {"matches": [{"path": {"value": "/admin"}}], "filters": [{"cors": {"maxAge": 2147483648}}]}]},
			"status": {"parents": [{"conditions": [{"type": "Accepted", "lastTransitionTime": "2026-01-02t03:04:05z"}]}]}}`)
	})

	var route gwv1.HTTPRoute
	must(t, json.NewDecoder(response.Body).Decode(&route))
	if got := skew.UnreadableField(&route); got != "spec.rules[1].filters[0].cors.maxAge" {
		t.Errorf("got the unreadable field %q", got)
	}
	if route.Annotations["team"] != "shop" || *route.Spec.Rules[1].Matches[0].Path.Value != "/admin" {
		t.Errorf("got %+v, want the annotation and the match", route)
	}
	if got := route.Status.Parents[0].Conditions[0]; got.Type != "Accepted" || got.LastTransitionTime.IsZero() {
		t.Errorf("got the condition %+v, want one that can be written back", got)
	}
}
