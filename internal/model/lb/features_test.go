package lb

import (
	"net/netip"
	"reflect"
	"slices"
	"testing"
)

// setNonzero sets v, and the exported fields and first elements within it, to values other than zero.
func setNonzero(v reflect.Value) {
	switch {
	case !v.CanSet():
	case v.CanInt():
		v.SetInt(1)
	case v.CanUint():
		v.SetUint(1)
	case v.Kind() == reflect.Bool:
		v.SetBool(true)
	case v.Kind() == reflect.String:
		v.SetString("a")
	case v.Kind() == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		setNonzero(v.Elem())
	case v.Kind() == reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		setNonzero(v.Index(0))
	case v.Kind() == reflect.Struct:
		for i := range v.NumField() {
			setNonzero(v.Field(i))
		}
	}
}

// checkFieldsNeedFeatures fails for each field of base's type that needs no feature and is not universal.
func checkFieldsNeedFeatures[T any](t *testing.T, base T, features func(*T) Features, universal ...string) {
	t.Helper()
	for _, field := range reflect.VisibleFields(reflect.TypeFor[T]()) {
		if field.Anonymous || slices.Contains(universal, field.Name) {
			continue
		}
		value := base
		setNonzero(reflect.ValueOf(&value).Elem().FieldByIndex(field.Index))
		if features(&value) == 0 {
			t.Errorf("%T.%s needs no feature, so data planes would ignore it; add a row to featureTable", base, field.Name)
		}
	}
}

// The lists hold the fields that every data plane implements, or that only the merger reads.
func TestEveryOptionalFieldNeedsAFeature(t *testing.T) {
	checkFieldsNeedFeatures(t, Rule{}, (*Rule).Features,
		"Tenant", "Route", "PathType", "Path", "RedirectToSlash", "Rank", "TieBreaker", "Fallback", "LastResort", "First", "Canary", "ToMain",
		"Style", "WrittenAs", "YieldsToRestrictions", "RedirectToHTTPS", "Backend", "BufferBody", "GRPCWeb", "HTTP1Upgrades")
	checkFieldsNeedFeatures(t, VirtualHost{Name: "*.example.com"}, (*VirtualHost).Features,
		"Name", "Certificate", "CertificateIsFallback", "AliasOf", "Owner", "HSTS", "Inherited", "PathsAreExpressions", "Rejected")
	checkFieldsNeedFeatures(t, Backend{}, (*Backend).Features, "NodePort", "ConnectTimeout", "RoundRobin", "HTTP1Upgrades")
}

func TestFeatureTableListsEveryFeature(t *testing.T) {
	var listed Features
	for _, f := range featureTable {
		listed |= f.id
	}
	if listed != AllFeatures {
		t.Errorf("featureTable lacks the features %b", AllFeatures&^listed)
	}
}

// Rules that differ only in an access feature that the guards do not compare would get no guards, so
// another spelling of a path would bypass the feature.
func TestGuardsCompareEveryAccessFeature(t *testing.T) {
	const compared = FeatureSourceRanges | FeatureDeniedSources | FeatureAuthentication | FeatureClientAuth
	for _, f := range featureTable {
		if f.kind == accessFeature && f.rule != nil && !compared.Has(f.id) {
			t.Errorf("guards ignore the access feature %q; compare it in allowsMore and budget.audienceOf, then list it here", f.name)
		}
	}
}

func TestGuardsCompareEveryClientLimit(t *testing.T) {
	for _, field := range reflect.VisibleFields(reflect.TypeFor[ClientLimits]()) {
		a := &Rule{Backend: BackendID{Pool: "web"}, ClientLimits: &ClientLimits{}}
		b := &Rule{Backend: a.Backend, ClientLimits: &ClientLimits{}}
		setNonzero(reflect.ValueOf(b.ClientLimits).Elem().FieldByIndex(field.Index))
		if !restrictionsDiffer([]*Rule{a, b}) || a.Audience() == b.Audience() {
			t.Errorf("guards ignore ClientLimits.%s; compare it in exceedsLimits", field.Name)
		}
	}
}

func TestDeniedRuleKeepsOnlyItsMatch(t *testing.T) {
	var rule Rule
	setNonzero(reflect.ValueOf(&rule).Elem())
	denied := rule.Denied()
	if denied.Features() != rule.features(matchFeature) || !denied.Restricted() {
		t.Errorf("got %+v", denied)
	}
}

func TestUnmatchableDeniesTheHostForRestrictedRules(t *testing.T) {
	web := BackendID{Tenant: "a", Pool: "web"}
	office := []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24")}
	for name, test := range map[string]struct {
		rule   Rule
		denies bool
	}{
		"backend":                  {Rule{Backend: web}, false},
		"split":                    {Rule{Split: []Share{{Weight: 1}, {Backend: web, Weight: 1}}}, false},
		"redirect":                 {Rule{Redirect: &Redirect{}}, false},
		"source ranges":            {Rule{Backend: web, Sources: office}, true},
		"no destination":           {Rule{}, true},
		"split without a backend":  {Rule{Split: []Share{{Weight: 1}}}, true},
		"restricted header match":  {Rule{Match: Match{Headers: []HeaderMatch{{Name: "a"}}}, Backend: web, Sources: office}, true},
		"canary of a guarded rule": {Rule{Match: Match{Canary: true}, Backend: web, Sources: office}, false},
	} {
		var want *Rule
		if test.denies {
			want = DenyHost("", "")
		}
		if got := test.rule.Unmatchable(); !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got %+v, want %+v", name, got, want)
		}
	}
}
