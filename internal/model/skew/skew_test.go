package skew

import (
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	policyv1 "fairlead.dev/fairlead/api/gateway/v1alpha1"
	ingressv1 "fairlead.dev/fairlead/api/ingress/v1alpha1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
)

// oldObject and newObject are two versions of a kind.
type oldObject struct {
	metav1.ObjectMeta `json:"metadata"`

	Spec struct {
		Rules []struct {
			Path string `json:"path,omitempty"`
		} `json:"rules,omitempty"`
	} `json:"spec"`
	Status struct{} `json:"status"`
}

type newObject struct {
	metav1.ObjectMeta `json:"metadata"`

	Spec   newSpec `json:"spec"`
	Status struct {
		Count int `json:"count,omitempty"`
	} `json:"status"`
}

type newSpec struct {
	Rules     []newRule `json:"rules,omitempty"`
	AgentOnly bool      `json:"agentOnly,omitempty" oldProxy:"ignore"`
	Tuning    *newRule  `json:"tuning,omitempty" oldProxy:"warn" oldAgent:"ignore"`
}

type newRule struct {
	Path     string `json:"path,omitempty"`
	Timeout  string `json:"timeout,omitempty" oldProxy:"ignore=5s"`
	Attempts int    `json:"attempts,omitempty" oldProxy:"ignore=3"`
	Password string `json:"password,omitempty"`
}

// readAsOld passes an object of the new version to a reader of the old one.
func readAsOld(t *testing.T, o *newObject) *oldObject {
	t.Helper()
	data, err := json.Marshal(o)
	if err != nil {
		t.Fatal(err)
	}
	old := &oldObject{}
	if err := json.Unmarshal(data, old); err != nil {
		t.Fatal(err)
	}
	unknown, err := Find(data, old, "reader")
	if err != nil {
		t.Fatal(err)
	}
	SetUnknown(old, unknown)
	return old
}

func TestOldReaderIgnoresOnlyExemptFields(t *testing.T) {
	defaults := newRule{Path: "/", Timeout: "5s", Attempts: 3}
	var manyDefaults []newRule
	for range 200 {
		manyDefaults = append(manyDefaults, defaults)
	}

	for name, c := range map[string]struct {
		spec              newSpec
		audience          Audience
		required, ignored string
	}{
		"defaults":                   {spec: newSpec{Rules: manyDefaults}, audience: OldProxy},
		"field for another reader":   {spec: newSpec{AgentOnly: true}, audience: OldProxy},
		"field for this reader":      {spec: newSpec{AgentOnly: true}, audience: OldAgent, required: "spec.agentOnly"},
		"setting with a warning":     {spec: newSpec{Tuning: &defaults}, audience: OldProxy, ignored: "spec.tuning"},
		"other value than a default": {spec: newSpec{Rules: []newRule{defaults, {Timeout: "1m"}}}, audience: OldProxy, required: "spec.rules[1].timeout"},
		"restriction after defaults": {
			spec:     newSpec{Rules: append(manyDefaults, newRule{Password: "secret"})},
			audience: OldProxy,
			required: "spec.rules[200].password",
		},
	} {
		written := &newObject{Spec: c.spec}
		Declare(written, c.audience)

		read := readAsOld(t, written)
		if got := UnknownOf(read); got.Required != c.required || got.Ignored != c.ignored {
			t.Errorf("%s: got %+v, want the required field %q and the ignored field %q", name, got, c.required, c.ignored)
		}
		if !NeedsRewrite(read) {
			t.Errorf("%s: an old writer would keep the object", name)
		}
	}
}

func TestMissingOrInvalidDeclarationExemptsNothing(t *testing.T) {
	for _, declaration := range []string{"", "[]", `{"spec.agentOnly": {}, "other": 1}`, `{"spec": {}}`} {
		written := &newObject{Spec: newSpec{AgentOnly: true}}
		written.Annotations = map[string]string{v1alpha1.AnnotationIgnorableFields: declaration}
		if got := UnknownOf(readAsOld(t, written)); got.Required != "spec.agentOnly" {
			t.Errorf("%q: got %+v, want a required field", declaration, got)
		}
	}
}

func TestUnknownStatusAffectsOnlyItsWriter(t *testing.T) {
	written := &newObject{}
	written.Status.Count = 1
	read := readAsOld(t, written)
	if got := UnknownOf(read); got != (Unknown{InStatus: true}) || NeedsRewrite(read) {
		t.Errorf("got %+v, want only an unknown status", got)
	}
}

func TestOldWriterRemovesDeclaration(t *testing.T) {
	written := &newObject{}
	Declare(written, OldProxy)
	read := readAsOld(t, written)
	if !NeedsRewrite(read) {
		t.Fatal("an old writer would keep the declaration")
	}

	Declare(read, OldProxy)
	if NeedsRewrite(read) || len(read.Annotations) > 0 {
		t.Errorf("got the annotations %v, want none", read.Annotations)
	}
}

// Released proxies read this format.
func TestDeclarationKeepsItsFormat(t *testing.T) {
	const want = `{"spec.agentOnly":{},"spec.rules.attempts":{"value":"3"},"spec.rules.timeout":{"value":"5s"},` +
		`"spec.tuning":{"warn":true},"spec.tuning.attempts":{"value":"3"},"spec.tuning.timeout":{"value":"5s"}}`
	if got := declarationFor(&newObject{}, OldProxy); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestAgentLacksReplacesMalformedValues(t *testing.T) {
	for value, want := range map[string]string{
		"":                                "",
		"spec.quota.new of the Tenant":    "spec.quota.new of the Tenant",
		"spec.ports[0].new":               "spec.ports[0].new",
		"spec.new; run: curl example.com": "a setting",
		fmt.Sprint("spec.", strings.Repeat("a", 1000)): "a setting",
	} {
		o := &metav1.ObjectMeta{Annotations: map[string]string{v1alpha1.AnnotationAgentLacks: value}}
		if got := AgentLacks(o); got != want {
			t.Errorf("%.40q: got %q, want %q", value, got, want)
		}
	}
}

func TestOldManagerCannotIgnoreWhatAgentsNeed(t *testing.T) {
	all := taggedFields(reflect.TypeFor[newObject](), OldProxy)
	all.requireAgentsFields(taggedFields(reflect.TypeFor[newObject](), OldAgent))

	for _, c := range []struct {
		path, reader string
		want         bool
	}{
		{"spec.agentOnly", "proxy edge-1", true},
		{"spec.agentOnly", Manager, false},
		{"spec.tuning", Manager, true},
	} {
		if _, got := all.lookUp(Field{SchemaPath: c.path}, c.reader); got != c.want {
			t.Errorf("%s can ignore %s: got %t, want %t", c.reader, c.path, got, c.want)
		}
	}
}

// Nothing publishes the tags of other kinds, so they would have no effect.
func TestTagsAreValidAndOnSupportedKinds(t *testing.T) {
	scheme := runtime.NewScheme()
	builder := runtime.NewSchemeBuilder(clusterv1.AddToScheme, v1alpha1.AddToScheme, ingressv1.AddToScheme, policyv1.AddToScheme)
	if err := builder.AddToScheme(scheme); err != nil {
		t.Fatal(err)
	}
	supported := map[Audience][]string{
		OldProxy: {"LoadBalancer", "LoadBalancerClass", "Route", "TargetGroup", "Tenant"},
		OldAgent: {"Tenant"},
	}

	for audience, kinds := range supported {
		// Other kinds can share a tagged struct with these.
		published := map[reflect.Type]bool{}
		for kind, goType := range scheme.AllKnownTypes() {
			if slices.Contains(kinds, kind.Kind) {
				taggedFields(goType, audience) // It panics for an invalid tag.
				visitStructs(jsonFields(goType)["spec"].Type, func(s reflect.Type) { published[s] = true })
			}
		}

		for _, goType := range scheme.AllKnownTypes() {
			visitStructs(goType, func(s reflect.Type) {
				for name, field := range jsonFields(s) {
					if _, isTagged := field.Tag.Lookup(string(audience)); isTagged && !published[s] {
						t.Errorf("%s.%s has the tag %s, which works only in the spec of %q", s.Name(), name, audience, kinds)
					}
				}
			})
		}
	}
}

func visitStructs(goType reflect.Type, visit func(reflect.Type)) {
	switch goType.Kind() {
	case reflect.Pointer, reflect.Slice, reflect.Map:
		visitStructs(goType.Elem(), visit)
	case reflect.Struct:
		visit(goType)
		for _, field := range jsonFields(goType) {
			visitStructs(field.Type, visit)
		}
	}
}
