package budget

import (
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"fairlead.dev/fairlead/internal/model/lb"
)

// eachText fills v with one element in each list, and calls visit for each string. All headers are templates.
func eachText(v reflect.Value, path string, visit func(path string, text reflect.Value)) {
	switch v.Kind() {
	case reflect.String:
		visit(path, v)
	case reflect.Bool:
		v.SetBool(true)
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		eachText(v.Elem(), path, visit)
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		eachText(v.Index(0), path, visit)
	case reflect.Struct:
		for i := range v.NumField() {
			if field := v.Type().Field(i); field.IsExported() {
				eachText(v.Field(i), path+"."+field.Name, visit)
			}
		}
	case reflect.Map, reflect.Array, reflect.Interface:
		panic("eachText cannot fill " + path)
	}
}

func TestGrowthCountsEveryTextOfARule(t *testing.T) {
	exempt := regexp.MustCompile(strings.Join([]string{
		// These are compared, hashed or looked up, but never written.
		`^\.(Tenant|Route|Match\..*|CORS\.(AllowOrigins|OriginDepth)|BasicAuth\.Credentials|Affinity\.HashKey)$`,
		`\.(Backend\.(Tenant|Pool)|Remove|ResponseRewrites\.(Target|From)|ClientAuth\.(CABundle|CRL|Mode|Subject|Route|TrustID))$`,
		// These are short literals that are written once.
		`^\.(BasicAuth\.Realm|ClientAuth\.ErrorURL|Redirect\.Scheme|Affinity\.(Header|Cookie\.(Name|Path|Domain|SameSite)))$`,
		// Package access enforces lb.MaxAuthenticatorTemplateBytes.
		`^\.ExternalAuth\.(Host|Path|Method|AllowedHeaders|ResponseHeaders|SetHeaders\.(Name|Value)|SignInURL)$`,
		// Mirrors share their type with Split, but have no headers.
		`^\.Mirrors\.Headers\.`,
	}, "|"))

	rule, texts := &lb.Rule{}, map[string]reflect.Value{}
	eachText(reflect.ValueOf(rule).Elem(), "", func(path string, text reflect.Value) { texts[path] = text })
	rule.ResponseRewrites[0].Target = lb.RewriteLocation
	before := Growth(rule)

	for path, text := range texts {
		if exempt.MatchString(path) {
			continue
		}
		want := length("${uri}")
		if text.Type() == reflect.TypeFor[lb.Template]() || strings.HasSuffix(path, ".Value") {
			want = lb.MaxPathBytes
		}
		text.SetString("${uri}")
		if got := Growth(rule) - before; got < want {
			t.Errorf("%s adds %d bytes, want at least %d; count it in Growth, or exempt it here", path, got, want)
		}
		text.SetString("")
	}
}

func TestGrowthSeparatesOrdinaryRulesFromAmplifiers(t *testing.T) {
	// set takes pairs of names and templates.
	set := func(pairs ...string) (changes lb.HeaderChanges) {
		for pair := range slices.Chunk(pairs, 2) {
			changes.Set = append(changes.Set, lb.Header{Name: pair[0], Value: pair[1], Template: true})
		}
		return changes
	}
	copies := func(to, from string, n int) lb.HeaderChanges { return set(to, strings.Repeat("${"+from+"}", n)) }
	literal := set("a", strings.Repeat("a", 16<<10))

	for name, rule := range map[string]lb.Rule{
		"seven copies": {RequestHeaders: copies("b", "header.a", 7)},
		"many hosts":   {ResponseHeaders: copies("content-security-policy", "header.Host", 16)},
		"largest HTTPRoute": {
			RequestHeaders:  literal,
			ResponseHeaders: literal,
			Split:           []lb.Share{{Headers: &lb.ShareHeaders{Request: literal, Response: literal}}},
			Mirrors:         make([]lb.Share, 4),
		},
		"busy Ingress": {
			ExternalAuth: &lb.ExternalAuth{},
			CORS:         &lb.CORS{},
			RequestHeaders: set("x-request-id", "${header.x-request-id}", "x-trace", "${header.x-request-id}",
				"x-token", "${header.authorization}", "x-cert", "${header.ssl-client-cert}", "x-url", "${scheme}://${host}${uri}"),
			ResponseHeaders: set("x-request-id", "${header.x-request-id}"),
		},
	} {
		if got := Growth(&rule); got > MaxGrowthBytes {
			t.Errorf("%s: got %d bytes, want the rule to fit", name, got)
		}
	}

	for name, rule := range map[string]lb.Rule{
		"eight copies": {RequestHeaders: copies("b", "header.a", 8)},
		"chain":        {RequestHeaders: copies("b", "header.a", 3), ResponseHeaders: copies("c", "header.B", 2)},
		"mirrors":      {RequestHeaders: copies("b", "header.a", 2), Mirrors: make([]lb.Share, 4)},
		"certificate":  {RequestHeaders: copies("b", "header.a", 4), ResponseHeaders: copies("c", "header.ssl-client-cert", 4)},
		"long literal": {RequestHeaders: literal, ResponseHeaders: copies("c", "header.a", 6)},
		"rewrite":      {Match: lb.Match{PathType: lb.PathRegex}, RewritePath: "/$1$1$1$1", ResponseHeaders: copies("c", "uri", 8)},
	} {
		if got := Growth(&rule); got <= MaxGrowthBytes {
			t.Errorf("%s: got %d bytes, want the rule not to fit", name, got)
		}
	}
}

func TestOnlyAmplifiedRequestsCountMoreThanOnce(t *testing.T) {
	for value, want := range map[string]int{
		"text":                           0,
		"${scheme}://${host}${uri}":      0,
		"${header.x-request-id}":         0,
		strings.Repeat("${header.a}", 7): 9,
	} {
		rule := &lb.Rule{ExternalAuth: &lb.ExternalAuth{}}
		rule.RequestHeaders.Set = []lb.Header{{Name: "b", Value: value, Template: true}}
		if got := ExtraRequests(rule); got != want {
			t.Errorf("%s: got %d extra requests, want %d", value, got, want)
		}
	}
}

func TestSmallRequestsGrowLittle(t *testing.T) {
	for name, c := range map[string]struct {
		value   string
		mirrors int
		want    int64
	}{
		"two copies":    {value: strings.Repeat("${header.a}", 2), want: 19 << 10},
		"seven copies":  {value: strings.Repeat("${header.a}", 7), want: 5 << 10},
		"many URLs":     {value: strings.Repeat("${uri}", 30), want: 1 << 10},
		"mirrored text": {value: strings.Repeat("a", 10<<10), mirrors: 4, want: 0},
	} {
		rule := &lb.Rule{Mirrors: make([]lb.Share, c.mirrors)}
		rule.RequestHeaders.Set = []lb.Header{{Name: "b", Value: c.value, Template: true}}
		if got := SmallRequestBytes(rule); got != c.want {
			t.Errorf("%s: got %d bytes, want %d", name, got, c.want)
		}
	}
}
