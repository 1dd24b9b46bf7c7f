package golden

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"flag"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	utilyaml "k8s.io/apimachinery/pkg/util/yaml"
	"sigs.k8s.io/yaml"
)

// These are the files of a case. Only Input is written by hand.
const (
	// Input holds the objects in the tenant cluster.
	Input = "input.yaml"
	// Hub holds the objects that the agent writes to the hub.
	Hub = "hub.yaml"
	// Status holds the status and events that the agent writes to the tenant cluster.
	Status = "status.yaml"
	// Envoy holds the xDS resources for the objects in Hub.
	Envoy = "envoy.yaml"
	// Nginx holds the nginx configuration for the objects in Hub.
	Nginx = "nginx.conf"
)

// The agent of every case belongs to this Tenant, and its Tenant's default class is Class.
const (
	Tenant = "prod"
	Class  = "default"
)

var update = flag.Bool("update", false, "write the expected output instead of comparing it")

// Updating reports whether the test runs with -update.
func Updating() bool { return *update }

// Case is a directory with an input file and the expected output of each stage.
type Case struct {
	Name string
	dir  string
}

// Run runs a subtest for each case whose name starts with prefix.
func Run(t *testing.T, prefix string, test func(*testing.T, Case)) {
	t.Helper()
	inputs, err := filepath.Glob(filepath.Join(casesDir(t), prefix+"*", Input))
	if err != nil || len(inputs) == 0 {
		t.Fatalf("found no cases named %s*: %v", prefix, err)
	}
	for _, input := range inputs {
		dir := filepath.Dir(input)
		c := Case{Name: filepath.Base(dir), dir: dir}
		t.Run(c.Name, func(t *testing.T) { test(t, c) })
	}
}

func casesDir(t *testing.T) string {
	dir, err := os.Getwd()
	if err != nil {
		t.Fatal(err)
	}
	for ; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		cases := filepath.Join(dir, "test", "golden", "cases")
		if _, err := os.Stat(cases); err == nil {
			return cases
		}
	}
	t.Fatal("the test does not run inside the repository")
	return ""
}

// Objects decodes a file of the case strictly, and expands the placeholders for keys. Like an API
// server, it moves the stringData of a Secret to data. It applies no other defaults.
func (c Case) Objects(t *testing.T, file string, scheme *runtime.Scheme) []runtime.Object {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(c.dir, file))
	if err != nil {
		t.Fatal(err)
	}

	decoder := serializer.NewCodecFactory(scheme, serializer.EnableStrict).UniversalDeserializer()
	documents := utilyaml.NewYAMLReader(bufio.NewReader(bytes.NewReader(text)))
	var objects []runtime.Object
	for {
		document, err := documents.Read()
		if errors.Is(err, io.EOF) {
			return objects
		}
		if err != nil {
			t.Fatalf("%s: %v", file, err)
		}
		if object := decode(t, decoder, document); object != nil {
			objects = append(objects, object)
		}
	}
}

// decode returns nil for a document that has only comments.
func decode(t *testing.T, decoder runtime.Decoder, document []byte) runtime.Object {
	t.Helper()
	var tree any
	if err := yaml.Unmarshal(document, &tree); err != nil {
		t.Fatalf("%v in:\n%s", err, document)
	}
	if tree == nil {
		return nil
	}
	expanded, err := json.Marshal(replaceStrings(tree, expandKeys))
	if err != nil {
		t.Fatal(err)
	}
	object, _, err := decoder.Decode(expanded, nil, nil)
	if err != nil {
		t.Fatalf("%v in:\n%s", err, document)
	}

	if secret, ok := object.(*corev1.Secret); ok && secret.Data == nil {
		secret.Data = map[string][]byte{}
		for key, value := range secret.StringData {
			secret.Data[key] = []byte(value)
		}
		secret.StringData = nil
	}
	return object
}

// YAML returns one document for each value, with placeholders instead of keys.
func YAML(t *testing.T, values ...any) []byte {
	t.Helper()
	var documents [][]byte
	for _, value := range values {
		encoded, err := json.Marshal(value)
		if err != nil {
			t.Fatal(err)
		}
		var tree any
		if err := json.Unmarshal(encoded, &tree); err != nil {
			t.Fatal(err)
		}
		document, err := yaml.Marshal(replaceStrings(tree, hideKeys))
		if err != nil {
			t.Fatal(err)
		}
		documents = append(documents, document)
	}
	return bytes.Join(documents, []byte("---\n"))
}

// replaceStrings applies replace to the string values of a decoded JSON tree, in place.
func replaceStrings(tree any, replace func(string) string) any {
	switch node := tree.(type) {
	case string:
		return replace(node)
	case []any:
		for i := range node {
			node[i] = replaceStrings(node[i], replace)
		}
	case map[string]any:
		for key := range node {
			node[key] = replaceStrings(node[key], replace)
		}
	}
	return tree
}

// Check compares got with a file of the case. With -update, it writes the file instead.
func (c Case) Check(t *testing.T, file string, got []byte) {
	t.Helper()
	path := filepath.Join(c.dir, file)
	if *update {
		if err := os.WriteFile(path, got, 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}

	want, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		t.Fatalf("%s/%s does not exist; run make golden and review the result", c.Name, file)
	}
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(string(want), string(got)); diff != "" {
		t.Errorf("%s/%s differs (-want +got); if that is intended, run make golden:\n%s", c.Name, file, diff)
	}
}
