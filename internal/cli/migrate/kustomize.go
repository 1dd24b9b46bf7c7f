package migrate

// Unlike kustomize itself, this file builds what it can of an incomplete tree, and downloads and runs nothing.

import (
	"cmp"
	"encoding/json"
	"errors"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"fairlead.dev/fairlead/internal/model/regex"
	jsonpatch "github.com/evanphx/json-patch/v5"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/apimachinery/pkg/util/strategicpatch"
	"k8s.io/client-go/kubernetes/scheme"
)

const (
	// maxInclusions stops kustomizations that include each other many times.
	maxInclusions = 200_000

	fluxKustomizeGroup = "kustomize.toolkit.fluxcd.io"
	argoGroup          = "argoproj.io"
)

var crdPath = regexp.MustCompile(`\bcrds?\b`)

func (r *fileReader) kustomizationIn(dir string) (document, bool) {
	for _, name := range []string{"kustomization.yaml", "kustomization.yml"} {
		if found := r.files[filepath.Join(dir, name)]; len(found) > 0 && !found[0].has("spec") {
			return found[0], true
		}
	}
	return document{}, false
}

func resourcesOf(k document) []tree {
	return slices.Concat(k.list("bases"), k.list("resources"), k.list("components"))
}

// kustomize returns the output of the outermost kustomizations, and then the files that none includes.
func (r *fileReader) kustomize() []document {
	var all []document
	inner := sets.New[string]()
	for _, dir := range sets.List(r.dirs) {
		if k, ok := r.kustomizationIn(dir); ok {
			all = append(all, k)
			for _, resource := range resourcesOf(k) {
				inner.Insert(k.beside(resource.String()))
			}
		}
	}

	var documents []document
	for _, k := range all {
		if inner.Has(filepath.Dir(k.path)) {
			continue
		}
		for _, d := range r.build(k, nil, nil) {
			d.entry = k.path
			documents = append(documents, d)
		}
	}
	for _, path := range r.paths {
		if r.included.Has(path) {
			continue
		}
		documents = append(documents, r.files[path]...)
		if k, ok := r.kustomizationIn(filepath.Dir(path)); ok && k.path == path {
			r.skip(skipKustomize, path, "it includes itself, or its directory was not passed", true)
		}
	}
	return documents
}

// build returns the output of k. A component also gets, and modifies, the documents of its parent.
func (r *fileReader) build(k document, documents []document, parents []string) []document {
	r.include(k.path)
	parents = append(slices.Clone(parents), k.path)
	for _, resource := range resourcesOf(k) {
		path := k.beside(resource.String())
		_, isFile := r.files[path]
		child, isDir := r.kustomizationIn(path)
		r.inclusions++
		switch {
		case r.inclusions > maxInclusions || slices.Contains(parents, child.path):
			r.skip(skipKustomize, k.path, "it includes itself, or too much", true)
		case isFile:
			documents = append(documents, r.include(path)...)
		case !isDir:
			r.skip(skipKustomize, k.path, resource.String()+" is not in the files", !crdPath.MatchString(resource.String()))
		case child.kind() == "Component":
			documents = r.build(child, documents, parents)
		default:
			documents = append(documents, r.build(child, nil, parents)...)
		}
	}

	for _, generator := range k.list("configMapGenerator") {
		documents = r.generateConfigMap(k, generator, documents)
	}
	for _, chart := range k.list("helmCharts") {
		documents = append(documents, r.render(r.kustomizeRelease(k, chart))...)
	}
	for _, field := range []string{"namePrefix", "nameSuffix", "replacements", "vars", "transformers", "generators"} {
		if k.has(field) {
			r.skip(skipKustomize, k.path, field+" was not applied", slices.ContainsFunc(documents, document.affectsRouting))
		}
	}

	patches := r.patchesOf(k)
	for i := range documents {
		r.transform(&documents[i], patches, k.text("namespace"), k.at("commonAnnotations"))
	}
	return documents
}

func (r *fileReader) generateConfigMap(k document, generator tree, documents []document) []document {
	data := map[string]any{}
	for _, literal := range generator.list("literals") {
		key, value, _ := strings.Cut(literal.String(), "=")
		data[key] = strings.Trim(value, `"'`)
	}
	complete := !generator.has("envs")
	for _, file := range generator.list("files") {
		key, path, hasKey := strings.Cut(file.String(), "=")
		if !hasKey {
			key, path = filepath.Base(key), key
		}
		if found := r.include(k.beside(path)); len(found) > 0 {
			data[key] = string(found[0].encode())
		} else if _, isEmpty := r.files[k.beside(path)]; isEmpty {
			data[key] = ""
		} else {
			complete = false
		}
	}

	d := k.manifest("v1", "ConfigMap", generator.text("namespace"), generator.text("name"))
	d.tree = d.with(data, "data")
	if !complete {
		r.skip(skipKustomize, k.path, "a file of "+d.title()+" was not read", d.affectsRouting())
	}

	i := slices.IndexFunc(documents, func(other document) bool { return other.title() == d.title() })
	if i < 0 || !generator.has("behavior") {
		return append(documents, d)
	}
	if generator.text("behavior") == "replace" {
		documents[i].tree = documents[i].with(nil, "data")
	}
	documents[i].tree = documents[i].with(data, "data")
	return documents
}

// manifest returns an empty object that originates from d.
func (d document) manifest(version, kind, namespace, name string) document {
	d.value = map[string]any{"apiVersion": version, "kind": kind, "metadata": map[string]any{"namespace": namespace, "name": name}}
	return d
}

// kustomizePatch is a JSON patch or a strategic merge patch.
type kustomizePatch struct {
	document
	target tree
}

func (r *fileReader) patchesOf(k document) []kustomizePatch {
	var patches []kustomizePatch
	for _, entry := range slices.Concat(k.list("patchesStrategicMerge"), k.list("patches"), k.list("patchesJson6902")) {
		source := cmp.Or(entry.text("path"), entry.text("patch"), entry.String())
		bodies := r.include(k.beside(source))
		if len(bodies) == 0 {
			for _, text := range splitDocuments([]byte(source)) {
				body, err := parseTree([]byte(text))
				if _, isPath := body.value.(string); err != nil || isPath {
					r.skip(skipKustomize, k.path, "a patch is missing or invalid", true)
				} else if body.value != nil {
					bodies = append(bodies, document{tree: body, path: k.path})
				}
			}
		}

		for _, body := range bodies {
			target := entry.at("target")
			if target.value == nil {
				target = body.at("metadata").with(body.kind(), "kind")
			}
			patches = append(patches, kustomizePatch{document: body, target: target})
		}
	}
	return patches
}

func (p kustomizePatch) selects(d document) bool {
	matchesText := func(field, text string) bool {
		expression, err := new(regex.Set).Embed("^(?:", cmp.Or(p.target.text(field), ".*"), ")$")
		return err == nil && expression.Find(text) != nil
	}
	matchesMap := func(field, path string) bool {
		selector, err := labels.Parse(p.target.text(field))
		return err == nil && selector.Matches(labels.Set(d.stringMap(path)))
	}
	return matchesText("kind", d.kind()) && matchesText("name", d.name()) &&
		(d.namespace() == "" || matchesText("namespace", d.namespace())) &&
		matchesMap("labelSelector", "metadata.labels") && matchesMap("annotationSelector", "metadata.annotations")
}

// apply returns the patched object as JSON.
func (p kustomizePatch) apply(d document) ([]byte, error) {
	if p.fields() == nil {
		operations, err := jsonpatch.DecodePatch(p.encode())
		if err != nil {
			return nil, err
		}
		options := jsonpatch.NewApplyOptions()
		options.AccumulatedCopySizeLimit = maxAliasBytes
		return operations.ApplyWithOptions(d.encode(), options)
	}
	if p.text("$patch") == "delete" {
		return []byte("null"), nil
	}

	// A patch does not change the identity of its target.
	body := p.merge(d.manifest(d.text("apiVersion"), d.kind(), d.namespace(), d.name()).tree)
	typed, err := scheme.Scheme.New(schema.FromAPIVersionAndKind(d.text("apiVersion"), d.kind()))
	if err != nil {
		return d.merge(body).encode(), nil
	}
	// The library panics on merge keys of the wrong type.
	if err := errors.Join(json.Unmarshal(d.encode(), typed), json.Unmarshal(body.encode(), typed)); err != nil {
		return nil, err
	}
	return strategicpatch.StrategicMergePatch(d.encode(), body.encode(), typed)
}

func (r *fileReader) transform(d *document, patches []kustomizePatch, namespace string, annotations tree) {
	for _, p := range patches {
		if d.kind() == "" || !p.selects(*d) {
			continue
		}
		var patched tree
		data, err := p.apply(*d)
		if err == nil {
			patched, err = parseTree(data)
		}
		if err != nil {
			r.skip(skipKustomize, p.path, "patching "+d.title()+": "+err.Error(), d.affectsRouting())
			continue
		}
		d.tree = patched
	}

	if d.kind() == "" {
		return
	}
	if namespace != "" {
		d.tree = d.with(namespace, "metadata", "namespace")
	}
	if annotations.value != nil {
		d.tree = d.with(annotations.value, "metadata", "annotations")
	}
}

// buildForFlux gives each Flux Kustomization its own copy of a kustomization's output, with its spec.components.
// Several can deploy the same files with different variables.
func (r *fileReader) buildForFlux(documents []document) []document {
	// A copy may be a Flux Kustomization itself, so all get their IDs first.
	originals := map[int][]*document{}
	for i, owner := range documents {
		path := filepath.Clean(owner.text("spec.path"))
		if !owner.is(fluxKustomizeGroup, "Kustomization") || path == "." {
			continue
		}
		dir := r.locate(owner, path)
		if _, ok := r.kustomizationIn(dir); dir != "" && (ok || owner.has("spec.components")) {
			originals[i] = r.deployedBy(owner, path, documents)
			documents[i].buildID = i + 1
		}
	}

	var built []document
	replaced := sets.New[string]()
	for i, owner := range documents {
		if owner.buildID == 0 {
			continue
		}
		r.inclusions += len(originals[i])
		if r.inclusions > maxInclusions {
			r.skip(skipKustomize, owner.path, owner.title()+" includes too much", true)
			continue
		}

		var copies []document
		for _, d := range originals[i] {
			copies = append(copies, *d)
			replaced.Insert(d.entry)
		}
		k := r.componentsOf(owner)
		for _, path := range k.list("components") {
			if component, ok := r.kustomizationIn(k.beside(path.String())); ok {
				replaced.Insert(component.path)
			}
		}
		for _, d := range r.build(k, copies, nil) {
			d.entry, d.builtFor = owner.path, owner.buildID
			built = append(built, d)
		}
	}
	return append(built, slices.DeleteFunc(documents, func(d document) bool { return replaced.Has(d.entry) })...)
}

// componentsOf returns a kustomization with the components that Flux adds to the directory of owner.
func (r *fileReader) componentsOf(owner document) document {
	dir := r.locate(owner, owner.text("spec.path"))
	base, _ := r.kustomizationIn(dir)
	fields := map[string]any{"components": owner.at("spec.components").value, "namespace": base.text("namespace")}
	return document{tree: tree{fields}, path: filepath.Join(dir, "kustomization.yaml")}
}

// applyGitOps makes the changes that Flux and Argo CD make to the directories that they deploy.
func (r *fileReader) applyGitOps(documents []document) {
	for _, owner := range documents {
		if owner.is(fluxKustomizeGroup, "Kustomization") {
			spec := document{tree: owner.at("spec"), path: owner.path}
			patches := r.patchesOf(spec)
			for _, d := range r.deployedBy(owner, spec.text("path"), documents) {
				namespace := cmp.Or(spec.text("targetNamespace"), d.namespace())
				if namespace == "" && d.builtFor != 0 {
					// Flux needs a namespace, so a replacement that was not applied must set it.
					namespace = owner.namespace()
				}
				r.transform(d, patches, namespace, spec.at("commonMetadata.annotations"))
			}
		}

		for _, source := range argoSources(owner) {
			if !source.has("path") {
				continue
			}
			k := document{tree: source.at("kustomize"), path: owner.path}
			patches := r.patchesOf(k)
			for _, d := range r.deployedBy(owner, source.text("path"), documents) {
				namespace := cmp.Or(k.text("namespace"), d.namespace(), owner.text("spec.destination.namespace"))
				r.transform(d, patches, namespace, k.at("commonAnnotations"))
			}
		}
	}
}

func argoSources(d document) []tree {
	if !d.is(argoGroup, "Application") {
		return nil
	}
	return append(d.list("spec.sources"), d.at("spec.source"))
}

// deployedBy returns the documents of a directory that owner names.
func (r *fileReader) deployedBy(owner document, path string, documents []document) []*document {
	dir := r.locate(owner, path)
	// The path "." could be the root of any repository.
	if dir == "" || filepath.Clean(path) == "." {
		r.skip(skipKustomize, owner.path, owner.title()+" deploys "+filepath.Clean(path)+", which was not found", true)
		return nil
	}
	prefix := dir + string(filepath.Separator)
	if k, ok := r.kustomizationIn(dir); ok {
		prefix = k.path
	}

	var found []*document
	for i, d := range documents {
		if d.builtFor == owner.buildID && (d.builtFor != 0 || strings.HasPrefix(d.entry, prefix)) {
			found = append(found, &documents[i])
		}
	}
	return found
}
