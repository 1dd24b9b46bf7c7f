package lb

import (
	"reflect"
	"regexp"
	"strings"
	"testing"
)

func isAliasFor(rule *Rule, name string) bool {
	return regexp.MustCompile("^(?:" + rule.HeaderAliases() + ")$").MatchString(name)
}

func TestRuleRemovesOnlyTheAliasesOfItsHeaders(t *testing.T) {
	const name = "x-auth-request-user"
	rule := &Rule{RequestHeaders: HeaderChanges{Remove: []string{name, "x-role"}}}
	for _, alias := range (ProxyHeader{Name: name}).Aliases(HyphenSubstitutes) {
		if !isAliasFor(rule, alias) {
			t.Errorf("%s is kept", alias)
		}
	}
	for _, other := range []string{name, "x-role", "x_roles", "x_auth", "api_key"} {
		if isAliasFor(rule, other) {
			t.Errorf("%s is removed", other)
		}
	}
}

func TestHeadersWithoutRemainingAliasesNeedNoExpression(t *testing.T) {
	rule := &Rule{RequestHeaders: HeaderChanges{Remove: []string{"authorization", "x-forwarded-prefix"}}}
	if got := rule.HeaderAliases(); got != "" {
		t.Errorf("got %q, want no expression", got)
	}
}

func TestAliasesOfLongNamesHaveAShortExpression(t *testing.T) {
	name := strings.Repeat("a-", 127) + "a"
	rule := &Rule{RequestHeaders: HeaderChanges{Remove: []string{name, "x-role"}}}
	if got := rule.HeaderAliases(); len(got) > maxAliasInstructions || !isAliasFor(rule, "x_role") || isAliasFor(rule, name) {
		t.Errorf("got %.100q, want a short expression for all aliases", got)
	}
}

// visitHeaders calls visit for each Header within a value that setNonzero has filled.
func visitHeaders(v reflect.Value, path string, visit func(path string, h *Header)) {
	switch {
	case !v.CanSet():
	case v.Type() == reflect.TypeFor[Header]():
		visit(path, v.Addr().Interface().(*Header))
	case v.Kind() == reflect.Pointer:
		visitHeaders(v.Elem(), path, visit)
	case v.Kind() == reflect.Slice:
		visitHeaders(v.Index(0), path, visit)
	case v.Kind() == reflect.Struct:
		for i := range v.NumField() {
			visitHeaders(v.Field(i), path+"."+v.Type().Field(i).Name, visit)
		}
	}
}

func TestEveryFieldThatSetsARequestHeaderCoversItsAliases(t *testing.T) {
	// Add keeps the client's value anyway. Mirrors have no headers, and package access covers ExternalAuth.
	exempt := regexp.MustCompile(`\.(Add|Response|ResponseHeaders|Mirrors|ExternalAuth)\b`)

	rule := &Rule{}
	value := reflect.ValueOf(rule).Elem()
	setNonzero(value)
	visitHeaders(value, "Rule", func(path string, h *Header) {
		h.Name = "x-user"
		if !exempt.MatchString(path) && !isAliasFor(rule, "x_user") {
			t.Errorf("clients can forge the headers of %s; add them to replacedRequestHeaders", path)
		}
		h.Name = "a"
	})
}
