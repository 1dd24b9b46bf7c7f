package naming

import (
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	apiextensionsv1 "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
	"k8s.io/apimachinery/pkg/util/sets"
	"sigs.k8s.io/yaml"
)

var (
	repo = os.DirFS("../../..")

	kebabCase  = regexp.MustCompile(`^[a-z0-9]+(-[a-z0-9]+)*$`)
	camelCase  = regexp.MustCompile(`^[a-z][A-Za-z0-9]*$`)
	switchName = regexp.MustCompile(`^(enable|disable)`)
)

// sources returns the content of the shipped files in dirs that have the extension, by path.
func sources(t *testing.T, extension string, dirs ...string) map[string]string {
	t.Helper()
	files := map[string]string{}
	visit := func(name string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && (strings.HasSuffix(name, "test") || d.Name() == "testdata"):
			return fs.SkipDir
		case path.Ext(name) != extension || strings.HasSuffix(name, "_test.go"):
			return nil
		}
		text, err := fs.ReadFile(repo, name)
		files[name] = string(text)
		return err
	}
	for _, dir := range dirs {
		if err := fs.WalkDir(repo, dir, visit); err != nil {
			t.Fatal(err)
		}
	}
	return files
}

// flagDefinition matches the type, the name and the other arguments in a call to package flag or pflag.
var flagDefinition = regexp.MustCompile(`\b(?:f|flags?|\w*Flags\(\))\.((?:String|Bool|Duration|Int|Uint|Float)\w*?)(?:Var|Func)?P?` +
	`\((?:[^,"\n]+, )?"([^"]+)",((?:.*,\n)*.*)`)

func TestFlagsFollowConventions(t *testing.T) {
	for _, program := range [][]string{{"cmd", "internal/cli"}, {"bootstrap"}, {"providers"}} {
		types := map[string]string{}
		for file, text := range sources(t, ".go", program...) {
			for _, m := range flagDefinition.FindAllStringSubmatch(text, -1) {
				valueType, name, arguments := m[1], m[2], m[3]
				if problem := flagProblem(valueType, name, arguments); problem != "" {
					t.Errorf("%s: --%s %s", file, name, problem)
				}
				if other, found := types[name]; found && other != valueType {
					t.Errorf("%s: --%s is a %s, but a %s in another command", file, name, valueType, other)
				}
				types[name] = valueType
			}
		}
		if len(types) == 0 {
			t.Errorf("found no flags in %s", program)
		}
	}
}

func flagProblem(valueType, name, arguments string) string {
	endsIn := func(words ...string) bool { return slices.Contains(words, name[strings.LastIndex(name, "-")+1:]) }
	helpStartsWith := func(word string) bool { return strings.Contains(strings.ReplaceAll(arguments, "`", `"`), `"`+word+" ") }

	switch {
	case !kebabCase.MatchString(name):
		return "must be in kebab-case"
	case switchName.MatchString(name):
		return "must name the feature, without enable or disable"
	// The last three are in names that Kubernetes uses.
	case valueType == "Duration" && !endsIn("timeout", "interval", "period", "lifetime", "duration", "deadline", "ttl"):
		return "must end in -timeout, -interval, -period or -lifetime"
	case valueType != "Duration" && endsIn("timeout", "interval", "period", "lifetime"):
		return "must be a duration"
	case helpStartsWith("listen") && !endsIn("address"):
		return "must end in -address"
	case helpStartsWith("directory") && !endsIn("dir"):
		return "must end in -dir"
	case helpStartsWith("file") && !endsIn("file", "filename") && !strings.HasPrefix(name, "write-"):
		return "must end in -file"
	}
	return ""
}

// keyPattern matches a key, or the prefix of a family of keys.
const keyPattern = `((?:[a-z-]+\.)*fairlead\.dev/[\w-]*|loadbalancer\.cluster\.x-k8s\.io/[\w-]+)`

// otherNames look like the keys of annotations or labels, but are not.
var otherNames = sets.New(
	// Controllers, classes and API versions
	"fairlead.dev/", "fairlead.dev/agent", "fairlead.dev/gateway", "fairlead.dev/edge", "probe.fairlead.dev/none",
	"fairlead.dev/v1alpha1",
	// Conditions and TLS options
	"fairlead.dev/Programmed", "fairlead.dev/SettingsIgnored",
	// Token audiences
	"traffic.fairlead.dev/", "traffic.fairlead.dev/proxies", "traffic.fairlead.dev/tenants",
	// Cache indexes
	"fairlead.dev/hostname", "fairlead.dev/shared-class", "fairlead.dev/subdomain", "fairlead.dev/target-range",
	"fairlead.dev/tunnel", "provider.fairlead.dev/id",
)

// usedKeys returns the keys in Go strings and manifests, each with a file that uses it.
func usedKeys(t *testing.T) map[string]string {
	keys := map[string]string{}
	comment := regexp.MustCompile(`(?m)^\s*(//|#).*`)
	collect := func(pattern *regexp.Regexp, files map[string]string) {
		for file, text := range files {
			if isCRD(text) {
				continue
			}
			for _, m := range pattern.FindAllStringSubmatch(comment.ReplaceAllString(text, ""), -1) {
				if !otherNames.Has(m[1]) {
					keys[m[1]] = file
				}
			}
		}
	}
	collect(regexp.MustCompile(`"`+keyPattern+`"`), sources(t, ".go", "api", "bootstrap", "cmd", "internal", "providers", "sdk"))
	collect(regexp.MustCompile(keyPattern), sources(t, ".yaml", "charts", "config"))
	return keys
}

func TestReferenceListsEveryKey(t *testing.T) {
	const page = "docs/reference/annotations.md"
	text, err := fs.ReadFile(repo, page)
	if err != nil {
		t.Fatal(err)
	}
	listed := sets.New[string]()
	keyInCell := regexp.MustCompile(keyPattern)
	for _, firstCell := range regexp.MustCompile(`(?m)^\|[^|]*`).FindAllString(string(text), -1) {
		for _, key := range keyInCell.FindAllString(firstCell, -1) {
			listed.Insert(strings.TrimSuffix(key, "NAME"))
		}
	}

	used := usedKeys(t)
	for key, file := range used {
		if !listed.Has(key) {
			t.Errorf("%s: add %s to %s, or to otherNames if it is no annotation, label or finalizer", file, key, page)
		}
		if _, name, _ := strings.Cut(key, "/"); name != "" && !kebabCase.MatchString(name) {
			t.Errorf("%s: %s must be in kebab-case", file, key)
		}
	}
	for key := range listed.Difference(sets.KeySet(used)) {
		t.Errorf("%s lists %s, which nothing uses", page, key)
	}
}

var (
	columnName = regexp.MustCompile(`^[A-Z][A-Za-z]*(-[A-Z][A-Za-z]*)*$`)
	enumValue  = regexp.MustCompile(`^("([A-Z][A-Za-z0-9]*)?"|\d+)$`)
	timeField  = regexp.MustCompile(`(?i)(timeout|interval|period|time|duration|delay)$`)

	// foreignEnums are the fields whose values a protocol or another API defines.
	foreignEnums = regexp.MustCompile(`\.(algorithm|encodings|group|m(in|ax)Version|scheme)$|^AWS|^ClusterEndpoint\.spec\.type$`)
)

func isCRD(text string) bool { return strings.Contains(text, "\nkind: CustomResourceDefinition\n") }

func TestCRDsFollowConventions(t *testing.T) {
	checked := 0
	for file, text := range sources(t, ".yaml", "config/crd", "providers") {
		if !isCRD(text) {
			continue
		}
		var crd apiextensionsv1.CustomResourceDefinition
		if err := yaml.Unmarshal([]byte(text), &crd); err != nil {
			t.Fatalf("%s: %v", file, err)
		}
		for _, version := range crd.Spec.Versions {
			checkColumns(t, crd.Spec.Names.Kind, version.AdditionalPrinterColumns)
			checkField(t, crd.Spec.Names.Kind, version.Schema.OpenAPIV3Schema)
			checked++
		}
	}
	if checked == 0 {
		t.Error("found no CRDs")
	}
}

func checkColumns(t *testing.T, kind string, columns []apiextensionsv1.CustomResourceColumnDefinition) {
	for _, column := range columns {
		if !columnName.MatchString(column.Name) {
			t.Errorf("%s: the column %q must consist of capitalized words, joined by hyphens", kind, column.Name)
		}
	}
	if len(columns) > 0 && columns[len(columns)-1].Name != "Age" {
		t.Errorf("%s: the last column must be Age", kind)
	}
}

func checkField(t *testing.T, field string, schema *apiextensionsv1.JSONSchemaProps) {
	if schema.Items != nil {
		checkField(t, field, schema.Items.Schema)
		return
	}

	for _, value := range schema.Enum {
		if !enumValue.Match(value.Raw) && !foreignEnums.MatchString(field) {
			t.Errorf("%s: the value %s must be in PascalCase", field, value.Raw)
		}
	}
	if schema.Type == "integer" && timeField.MatchString(field) {
		t.Errorf("%s must be a duration, or name its unit", field)
	}
	_, hasName := schema.Properties["name"]
	if !hasName && (strings.HasSuffix(field, "Ref") || strings.HasSuffix(field, "Refs")) {
		t.Errorf("%s must be an object with a name", field)
	}

	for name, child := range schema.Properties {
		if !camelCase.MatchString(name) || switchName.MatchString(name) {
			t.Errorf("%s.%s must be in camelCase, without enable or disable", field, name)
		}
		checkField(t, field+"."+name, &child)
	}
}
