package migrate

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"strings"

	yamlv3 "go.yaml.in/yaml/v3"
	utiljson "k8s.io/apimachinery/pkg/util/json"
	"sigs.k8s.io/yaml"
)

// maxAliasBytes limits what aliases add to all documents, beyond doubling the size of each.
const maxAliasBytes = 4 << 20

var routingKind = regexp.MustCompile(`^(Ingress|Gateway)(Class)?$|Route$|^Service$|(Security|Traffic)Policy$|^Middleware$`)

// tree is a decoded YAML value of unknown shape. A part that is missing or has another type reads as
// empty.
type tree struct{ value any }

func (t tree) fields() map[string]any {
	fields, _ := t.value.(map[string]any)
	return fields
}

// at follows keys that are separated by dots.
func (t tree) at(path string) tree {
	for key := range strings.SplitSeq(path, ".") {
		t = tree{t.fields()[key]}
	}
	return t
}

func (t tree) has(path string) bool { return t.at(path).value != nil }

func (t tree) text(path string) string { return t.at(path).String() }

func (t tree) list(path string) []tree {
	values, _ := t.at(path).value.([]any)
	var items []tree
	for _, value := range values {
		items = append(items, tree{value})
	}
	return items
}

func (t tree) stringMap(path string) map[string]string {
	texts := map[string]string{}
	for key, value := range t.at(path).fields() {
		texts[key] = tree{value}.String()
	}
	return texts
}

func (t tree) String() string {
	if t.value == nil {
		return ""
	}
	return fmt.Sprint(t.value)
}

func (t tree) encode() []byte {
	data, _ := json.Marshal(t.value) // The value was decoded from JSON.
	return data
}

// parseTree parses one JSON or YAML document. YAML aliases can expand a small file enough to exhaust memory, so it
// fails if they add more than the document's size plus aliasBudget, and deducts what they use of that budget.
func parseTree(data []byte, aliasBudget *int) (tree, error) {
	var t tree
	if utiljson.Unmarshal(data, &t.value) == nil {
		return t, nil
	}

	// The YAML library limits the number of aliases, but not their size.
	if bytes.ContainsRune(data, '&') && bytes.ContainsRune(data, '*') {
		var root yamlv3.Node
		if err := yamlv3.Unmarshal(data, &root); err != nil {
			return tree{}, err
		}
		limit := 2*len(data) + *aliasBudget
		size := expandedSize(&root, limit, map[*yamlv3.Node]int{})
		if size >= limit {
			return tree{}, errors.New("its aliases are too large")
		}
		*aliasBudget = min(*aliasBudget, limit-size)
	}

	data, err := yaml.YAMLToJSON(data)
	if err != nil {
		return tree{}, err
	}
	err = utiljson.Unmarshal(data, &t.value)
	return t, err
}

// expandedSize returns the size of node with its YAML aliases resolved, up to limit, without expanding them.
// parseTree uses it to refuse a small document that would exhaust memory. anchors collects the sizes of the
// anchored nodes seen so far.
func expandedSize(node *yamlv3.Node, limit int, anchors map[*yamlv3.Node]int) int {
	size := 1 + len(node.Value) + anchors[node.Alias]
	for _, child := range node.Content {
		size = min(limit, size+expandedSize(child, limit, anchors))
	}
	if node.Anchor != "" {
		anchors[node] = size
	}
	return size
}

// document is a manifest, or other YAML such as chart values.
type document struct {
	tree
	path string
}

func (d document) kind() string      { return d.text("kind") }
func (d document) name() string      { return d.text("metadata.name") }
func (d document) namespace() string { return d.text("metadata.namespace") }
func (d document) title() string     { return strings.TrimSpace(d.kind() + " " + d.name()) }

func (d document) affectsRouting() bool {
	return routingKind.MatchString(d.kind()) || strings.Contains(d.name(), "nginx") || strings.Contains(d.name(), "ingress")
}
