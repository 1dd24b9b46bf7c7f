package migrate

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"fairlead.dev/fairlead/internal/model/diagnostic"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/sets"
)

const (
	// maxFoundBytes limits a file in a directory, and maxNamedBytes one that the user names.
	maxFoundBytes = 8 << 20
	maxNamedBytes = 256 << 20

	stdinPath = "standard input"
)

var (
	manifestFile      = regexp.MustCompile(`(?i)\.(ya?ml|json)$`)
	templateFile      = regexp.MustCompile(`\.(j2|jinja2?|tpl|tftpl|tmpl|gotmpl|template|erb|jsonnet|libsonnet|cue|tf)$`)
	documentSeparator = regexp.MustCompile(`(?m)^---(\s|#.*|$)`)
	routingWords      = regexp.MustCompile(`(?i)ingress|nginx|gateway|route\b|loadbalancer|middleware`)
)

// fileReader reads rendered manifests, and records the input that it cannot use.
type fileReader struct {
	documents []document
	// visited holds the paths that were read, because the user's paths can overlap.
	visited sets.Set[string]
	skipped map[skipReason][]SkippedInput
	// aliasBudget is the rest of maxAliasBytes.
	aliasBudget int
}

// ReadFiles reads rendered YAML and JSON manifests. A path is a file, a directory tree, or "-" for stdin. It fails
// only if a path does not exist. Objects.Skipped lists what it cannot use, including input that needs rendering.
func ReadFiles(paths []string, stdin io.Reader) (*Objects, error) {
	r := &fileReader{
		visited:     sets.New[string](),
		skipped:     map[skipReason][]SkippedInput{},
		aliasBudget: maxAliasBytes,
	}
	for _, path := range paths {
		if path == "-" {
			r.read(stdinPath, stdin, maxNamedBytes)
			continue
		}
		if err := r.readPath(filepath.Clean(path)); err != nil {
			return nil, err
		}
	}
	return r.collect(), nil
}

func (r *fileReader) skip(reason skipReason, path, detail string, important bool) {
	input := SkippedInput{Path: path, Detail: diagnostic.Truncate(detail, 200), Important: important}
	r.skipped[reason] = append(r.skipped[reason], input)
}

// readPath reads one --filename argument, which is a file or a directory tree. It records kustomizations and Helm
// charts as skipped, because their manifests must be rendered first.
func (r *fileReader) readPath(root string) error {
	info, err := os.Stat(root)
	if err != nil {
		return err
	}
	if reason, ok := unrenderedFile(root); ok {
		r.skip(reason, filepath.Dir(root), "", true)
		return nil
	}
	if !info.IsDir() {
		r.readFile(root, maxNamedBytes)
		return nil
	}

	// The separator makes WalkDir follow a root that is a symbolic link.
	return filepath.WalkDir(root+string(filepath.Separator), func(path string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			r.skip(skipUnreadable, path, err.Error(), true)
		case !entry.IsDir():
			r.readEntry(path)
		case entry.Name() == ".git":
			return fs.SkipDir
		default:
			// Patches and values can change any manifest below this directory, so none of them is checked.
			if reason, ok := unrenderedDirectory(path); ok {
				r.skip(reason, filepath.Clean(path), "", true)
				return fs.SkipDir
			}
		}
		return nil
	})
}

// readEntry reads a file that was found in a directory, if its extension suggests a manifest or a template. Links to
// directories and special files are recorded as skipped.
func (r *fileReader) readEntry(path string) {
	info, err := os.Stat(path)
	switch {
	case err == nil && info.IsDir():
		r.skip(skipUnreadable, path, "a link to a directory", true)
	case !manifestFile.MatchString(path) && !templateFile.MatchString(path):
	case err == nil && !info.Mode().IsRegular():
		r.skip(skipUnreadable, path, "not a regular file", false)
	default:
		r.readFile(path, maxFoundBytes)
	}
}

func (r *fileReader) readFile(path string, limit int64) {
	file, err := os.Open(path)
	if err != nil {
		r.skip(skipUnreadable, path, err.Error(), true)
		return
	}
	defer file.Close()
	r.read(path, file, limit)
}

// read parses the documents of one file or of standard input. Input that it cannot check, such as encrypted files,
// templates or more than limit bytes, is recorded as skipped so that the report shows the gap.
func (r *fileReader) read(path string, in io.Reader, limit int64) {
	if r.visited.Has(path) {
		return
	}
	r.visited.Insert(path)

	data, err := io.ReadAll(io.LimitReader(in, limit+1))
	switch {
	case err != nil:
		r.skip(skipUnreadable, path, err.Error(), true)
	case path == stdinPath && len(bytes.TrimSpace(data)) == 0:
		// A shell ignores the exit code of a renderer that fails at the start of a pipeline.
		r.skip(skipEmpty, path, "", true)
	case int64(len(data)) > limit:
		r.skip(skipUnreadable, path, fmt.Sprintf("larger than %d MiB", limit>>20), true)
	case bytes.HasPrefix(data, []byte("\x00GITCRYPT")):
		r.skip(skipEncrypted, path, "", !strings.Contains(filepath.Base(path), "secret"))
	case strings.HasSuffix(path, ".tgz"):
		r.skip(skipChart, path, "", true)
	case !utf8.Valid(data) || bytes.ContainsRune(data, 0):
		r.skip(skipUnreadable, path, "not UTF-8 text", true)
	case templateFile.MatchString(path):
		r.skip(skipTemplate, path, "", routingWords.Match(data))
	default:
		for i, text := range splitDocuments(strings.TrimPrefix(string(data), "\ufeff")) {
			r.parse(path, fmt.Sprintf("document %d", i+1), text)
		}
	}
}

// splitDocuments splits a stream of JSON or YAML, so that an error affects only one document.
func splitDocuments(stream string) []string {
	var texts []string
	for _, text := range documentSeparator.Split(stream, -1) {
		// JSON objects can follow each other without a separator.
		for strings.HasPrefix(strings.TrimSpace(text), "{") {
			decoder := json.NewDecoder(strings.NewReader(text))
			var value json.RawMessage
			if decoder.Decode(&value) != nil {
				break
			}
			texts = append(texts, string(value))
			text = strings.TrimSpace(text[decoder.InputOffset():])
		}
		if text != "" {
			texts = append(texts, text)
		}
	}
	return texts
}

// parse adds one YAML or JSON document to r.documents, expanding lists. It records templates, invalid documents and
// those encrypted with SOPS as skipped. place locates the document in its file, such as "document 2".
func (r *fileReader) parse(path, place, text string) {
	t, err := parseTree([]byte(text), &r.aliasBudget)
	d := document{tree: t, path: path}

	// A template whose actions are quoted is valid YAML.
	identity := d.name() + d.namespace()
	if routingKind.MatchString(d.kind()) {
		identity += d.text("spec")
	}
	inChart := d.kind() != "" && strings.Contains(filepath.ToSlash(path), "templates/")

	switch {
	case strings.Contains(identity, "{{"), strings.Contains(text, "{{") && (err != nil || inChart):
		r.skip(skipTemplate, path, place, routingWords.MatchString(text))
	case err != nil:
		r.skip(skipInvalid, path, place+": "+err.Error(), routingWords.MatchString(text))
	case d.has("sops.mac"):
		r.skip(skipEncrypted, path, place, routingWords.MatchString(text))
	case strings.HasSuffix(d.kind(), "List") && len(d.list("items")) == 0:
		r.documents = append(r.documents, d) // An empty list is valid output of kubectl.
	case d.value != nil:
		r.documents = append(r.documents, flattenList(d)...)
	}
}

// flattenList returns the items of a list kind or of an array of manifests, and otherwise d itself.
func flattenList(d document) []document {
	if array, _ := d.value.([]any); len(array) > 0 && (tree{array[0]}).has("apiVersion") {
		d.value = map[string]any{"kind": "List", "items": array}
	}
	kind, isList := strings.CutSuffix(d.kind(), "List")
	if !isList || !d.has("items") && d.name() != "" {
		return []document{d}
	}

	var items []document
	for _, item := range d.list("items") {
		// The items of a typed list, such as a ServiceList, can omit their type.
		fields := map[string]any{"apiVersion": d.text("apiVersion"), "kind": kind}
		maps.Copy(fields, item.fields())
		items = append(items, flattenList(document{tree: tree{fields}, path: d.path})...)
	}
	return items
}

// collect converts the parsed documents into the input of Check. It records as skipped what is not a usable manifest,
// such as patches, chart values and removed API versions. Of several definitions of an object, it keeps the first.
func (r *fileReader) collect() *Objects {
	o := &Objects{}
	seen := map[string]document{}
	for _, d := range r.documents {
		if reason, ok := unrenderedObject(d); ok {
			r.skip(reason, d.path, d.title(), true)
			continue
		}

		version := d.text("apiVersion")
		group, _, _ := strings.Cut(version, "/")
		key := group + " " + d.title()
		if !strings.HasSuffix(d.kind(), "Class") {
			key += " " + cmp.Or(d.namespace(), metav1.NamespaceDefault)
		}
		first, isDuplicate := seen[key]
		operations, _ := d.value.([]any)

		switch {
		case len(operations) > 0 && (tree{operations[0]}).has("op"):
			r.skip(skipKustomize, d.path, "a JSON patch without a target", routingWords.MatchString(d.String()))
		case !routingKind.MatchString(d.kind()) && looksLikeValues(d):
			r.skip(skipChart, d.path, "possibly the values of a chart", true)
		case version == "" || d.kind() == "" || d.name() == "":
			if routingKind.MatchString(d.kind()) {
				r.skip(skipInvalid, d.path, d.title()+" lacks apiVersion or metadata.name", true)
			}
		case d.kind() == "Secret":
		case slices.Contains([]string{"extensions/v1beta1", "networking.k8s.io/v1beta1", "apps/v1beta1", "apps/v1beta2"}, version):
			r.skip(skipRemovedAPI, d.path, d.title()+" has the version "+version, d.affectsRouting())
		case d.kind() == "Ingress" && !d.has("spec.rules") && !d.has("spec.defaultBackend"):
			r.skip(skipKustomize, d.path, d.title()+" has no rules, so it may be a patch", true)
		case isDuplicate:
			if !reflect.DeepEqual(first.value, d.value) {
				r.skip(skipDuplicate, d.path, d.title()+" was taken from "+first.path, d.affectsRouting())
			}
		default:
			for _, variable := range unsubstitutedVariables(d) {
				r.skip(skipVariable, d.path, variable+" is not substituted", true)
			}
			if err := o.addDocument(d.encode(), metav1.TypeMeta{APIVersion: version, Kind: d.kind()}); err != nil {
				r.skip(skipInvalid, d.path, d.title()+": "+err.Error(), d.affectsRouting())
				continue
			}
			seen[key] = d
		}
	}
	r.noteMissingNamespaces()
	r.noteInputWithoutManifests()
	o.Skipped = groupSkipped(r.skipped)
	return o
}

// noteMissingNamespaces reports the Ingresses and routes of several Helm releases that have no namespace. Helm adds
// that only when it installs a release. Until then, conflicts between namespaces cannot be seen.
func (r *fileReader) noteMissingNamespaces() {
	var affected []document
	releases := sets.New[string]()
	for _, d := range r.documents {
		labels := d.stringMap("metadata.labels")
		hasHosts := d.kind() == "Ingress" || strings.HasSuffix(d.kind(), "Route")
		if hasHosts && d.namespace() == "" && labels["app.kubernetes.io/managed-by"] == "Helm" {
			affected = append(affected, d)
			releases.Insert(d.path + " " + labels["app.kubernetes.io/instance"])
		}
	}

	if releases.Len() > 1 {
		for _, d := range affected {
			r.skip(skipNamespace, d.path, d.title()+" was checked as if it were in default", true)
		}
	}
}

// noteInputWithoutManifests records standard input as skipped if it has text but no manifest, such as the error
// message of a failed "helm template". The check would otherwise pass without having checked anything.
func (r *fileReader) noteInputWithoutManifests() {
	isManifest := func(d document) bool { return d.path == stdinPath && d.kind() != "" }
	if !r.visited.Has(stdinPath) || slices.ContainsFunc(r.documents, isManifest) {
		return
	}
	for _, inputs := range r.skipped {
		if slices.ContainsFunc(inputs, func(in SkippedInput) bool { return in.Path == stdinPath && in.Important }) {
			return
		}
	}
	r.skip(skipEmpty, stdinPath, "no manifest found", true)
}
