package schema_test

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"golang.org/x/sync/errgroup"
	apiextensionsv1 "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/dynamic"
)

// violation is an invalid value and a substring of the expected error.
type violation struct {
	name    string
	value   any
	wantErr string
}

// absent represents an omitted field.
type absent struct{}

// violations returns one invalid value for each constraint of the schema s. good is a value that s
// accepts.
func violations(s *apiextensionsv1.JSONSchemaProps, good any) []violation {
	var out []violation
	add := func(name string, value any, wantErr string) { out = append(out, violation{name, value, wantErr}) }
	switch s.Type {
	case "string":
		add("a number", int64(5), "must be of type string")
		add("a list", []any{"a"}, "must be of type string")
	case "integer", "boolean":
		add("a string", "five", "must be of type "+s.Type)
		add("an object", map[string]any{}, "must be of type") // Do not match the type name, because the error may name the format instead, such as int32.
	case "object":
		add("a string", "x", "must be of type object")
	case "array":
		add("an object", map[string]any{}, "must be of type array")
	}
	if len(s.Enum) > 0 {
		first := strings.Trim(string(s.Enum[len(s.Enum)-1].Raw), `"`)
		add("unknown value", "Bogus", first)
		if lower := strings.ToLower(first); lower != first {
			add("wrong case", lower, first)
		}
		add("a letter that looks alike", strings.Replace(first, "e", "е", 1)+"е", first) // Cyrillic
	}
	if s.MaxLength != nil {
		add("too long", strings.Repeat("x", int(*s.MaxLength)+1), fmt.Sprint(*s.MaxLength))
		add("too long, not ASCII", strings.Repeat("ü", int(*s.MaxLength)+1), fmt.Sprint(*s.MaxLength))
	}
	if s.MinLength != nil {
		add("empty", "", fmt.Sprintf("at least %d", *s.MinLength))
	}
	if s.Pattern != "" {
		add("pattern mismatch", "not so", s.Pattern)
	}
	if s.Minimum != nil && *s.Minimum > math.MinInt64 {
		add("too small", int64(*s.Minimum)-1, fmt.Sprintf("greater than or equal to %d", int64(*s.Minimum)))
	}
	if s.Maximum != nil && *s.Maximum < math.MaxInt64 {
		add("too large", int64(*s.Maximum)+1, fmt.Sprintf("less than or equal to %d", int64(*s.Maximum)))
	}
	if items, ok := good.([]any); ok && s.MaxItems != nil {
		// A busy API server can time out while it validates hundreds of complete items.
		item := withoutOptionalFields(s.Items.Schema, items[0])
		add("too many", repeat(int(*s.MaxItems)+1, func(int) any { return item }), fmt.Sprintf("at most %d items", *s.MaxItems))
	}
	if s.MinItems != nil {
		add("none", []any{}, fmt.Sprintf("at least %d items", *s.MinItems))
	}
	if s.MaxProperties != nil {
		many := map[string]any{}
		for i := range int(*s.MaxProperties) + 1 {
			many[fmt.Sprintf("k%d", i)] = "v"
		}
		add("too many", many, fmt.Sprintf("at most %d", *s.MaxProperties))
	}
	return out
}

// withoutOptionalFields returns a copy of an object with only the fields that s requires. It returns
// other values unchanged.
func withoutOptionalFields(s *apiextensionsv1.JSONSchemaProps, value any) any {
	object, ok := value.(map[string]any)
	if !ok {
		return value
	}

	required := maps.Clone(object)
	maps.DeleteFunc(required, func(name string, _ any) bool { return !slices.Contains(s.Required, name) })
	return required
}

// testEveryBound violates every schema constraint and checks that the error names the field and the
// constraint.
func testEveryBound(t *testing.T, h *hub) {
	schemas := map[string]*apiextensionsv1.JSONSchemaProps{}
	eachSchema(t, func(path string, s *apiextensionsv1.JSONSchemaProps) {
		kind, rest, _ := strings.Cut(path, "/")
		_, field, _ := strings.Cut(rest, ":")
		schemas[kind+":"+field] = s
	})
	var tried atomic.Int64
	done := map[string]bool{}
	for _, u := range fullObjects(t) {
		t.Run(u.GetKind()+" "+u.GetName(), func(t *testing.T) {
			namespace := h.namespace(t)
			created := h.createWithStatus(t, namespace, u)
			r := h.resource(t, u, namespace)
			var all errgroup.Group
			all.SetLimit(8)
			values := nodes(u.Object)
			for _, path := range slices.Sorted(maps.Keys(values)) {
				s := schemas[u.GetKind()+":"+stripIndexes(path)]
				if s == nil || done[u.GetKind()+":"+stripIndexes(path)] {
					continue
				}
				done[u.GetKind()+":"+stripIndexes(path)] = true
				try := func(v violation) {
					all.Go(func() error {
						tried.Add(1)
						from, to := u.Object, created.Object
						if v.value == (absent{}) {
							from, to = without(from, path), without(to, path)
						} else {
							from, to = with(from, path, v.value), with(to, path, v.value)
						}
						_, err := dryRunWrite(t, r, to, from, path)
						if problem := checkViolationError(err, u, strings.TrimPrefix(path, "."), v); problem != nil {
							t.Errorf("%s, %s: %v", path, v.name, problem)
						}
						return nil
					})
				}
				for _, v := range violations(s, values[path]) {
					if !matches(s, v) {
						try(v)
					}
				}
				parent, name := path[:strings.LastIndexAny(path, ".")], path[strings.LastIndexAny(path, ".")+1:]
				if p := schemas[u.GetKind()+":"+stripIndexes(parent)]; p != nil && slices.Contains(p.Required, name) && parent != "" && p.Properties[name].Default == nil {
					try(violation{"omitted", absent{}, "Required value"})
				}
			}
			if err := all.Wait(); err != nil {
				t.Error(err)
			}
		})
	}
	if n := tried.Load(); n < 1000 {
		t.Errorf("tried %d values, want at least 1000", n)
	}
	t.Logf("tried %d values of %d fields", tried.Load(), len(done))
}

// matches reports whether v was meant to violate the schema's pattern but happens to match it.
func matches(s *apiextensionsv1.JSONSchemaProps, v violation) bool {
	text, ok := v.value.(string)
	return ok && v.wantErr == s.Pattern && regexp.MustCompile(s.Pattern).MatchString(text)
}

// checkViolationError verifies that err is an Invalid error that names the kind, field and
// constraint.
func checkViolationError(err error, u *unstructured.Unstructured, path string, v violation) error {
	switch {
	case err == nil:
		return errors.New("invalid value was accepted")
	case !apierrors.IsInvalid(err):
		return fmt.Errorf("got %w, want an Invalid error", err)
	}
	for _, want := range []string{u.GetKind(), path, v.wantErr} {
		if !strings.Contains(err.Error(), want) {
			return fmt.Errorf("the message lacks %q: %w", want, err)
		}
	}
	return nil
}

// dryRunWrite validates a write without storing it. If path is a status field, it sends existing as
// a status update. Otherwise it sends fresh as a new object.
func dryRunWrite(t *testing.T, r dynamic.ResourceInterface, existing, fresh map[string]any, path string) (*unstructured.Unstructured, error) {
	if strings.HasPrefix(path, ".status") {
		return r.UpdateStatus(t.Context(), &unstructured.Unstructured{Object: existing}, metav1.UpdateOptions{DryRun: []string{metav1.DryRunAll}})
	}
	n := &unstructured.Unstructured{Object: fresh}
	n.SetName("another")
	return r.Create(t.Context(), n, metav1.CreateOptions{DryRun: []string{metav1.DryRunAll}})
}

// nodes returns all values in tree by path, including maps and lists but excluding metadata.
func nodes(tree map[string]any) map[string]any {
	out := map[string]any{}
	var walk func(string, any)
	walk = func(path string, v any) {
		if path != "" {
			out[path] = v
		}
		switch v := v.(type) {
		case map[string]any:
			for k, x := range v {
				if path != "" || k != "metadata" && k != "apiVersion" && k != "kind" {
					walk(path+"."+k, x)
				}
			}
		case []any:
			for i, x := range v {
				walk(fmt.Sprintf("%s[%d]", path, i), x)
			}
		}
	}
	walk("", tree)
	return out
}

// without returns a deep copy of tree that lacks the value at path.
func without(tree map[string]any, path string) map[string]any {
	at := strings.LastIndexByte(path, '.')
	if at == 0 {
		out := runtime.DeepCopyJSON(tree)
		delete(out, path[1:])
		return out
	}
	parent, ok := nodes(tree)[path[:at]].(map[string]any)
	if !ok {
		panic("no object holds " + path)
	}
	rest := maps.Clone(parent)
	delete(rest, path[at+1:])
	return with(tree, path[:at], rest)
}

func TestEveryCELRuleHasTestCase(t *testing.T) {
	const versionRule = "a Fairlead hub needs Kubernetes" // It refuses old API servers, but no object.
	wantErr := []string{notFencedYet, versionRule}
	for _, r := range invalidSpecs() {
		wantErr = append(wantErr, r.wantErr...)
	}
	for _, c := range changes() {
		wantErr = append(wantErr, c.wantErr)
	}
	wantErr = slices.AppendSeq(wantErr, maps.Values(invalidNames()))
	eachSchema(t, func(path string, s *apiextensionsv1.JSONSchemaProps) {
		for _, rule := range s.XValidations {
			if !slices.ContainsFunc(wantErr, func(substr string) bool { return len(substr) > 15 && strings.Contains(rule.Message, substr) }) {
				t.Errorf("%s: no test case violates the rule %q", path, rule.Message)
			}
		}
	})
}
