package migrate

import (
	"cmp"
	"encoding/base64"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

const (
	nginxChart = "ingress-nginx"
	rke2Chart  = "rke2-ingress-nginx"
)

// routingValues matches chart values and Helmfiles in JSON.
var routingValues = regexp.MustCompile(`(?i)"(ingress(es)?|(http)?route|releases)":[{\[]`)

// release is an installation of a Helm chart.
type release struct {
	source                 document
	chart, name, namespace string
	values                 tree
	// missing names the values that could not be read.
	missing []string
}

func (rel *release) mergeText(name, text string) {
	values, err := parseTree([]byte(text))
	if err != nil || (values.value != nil && values.fields() == nil) {
		rel.missing = append(rel.missing, name)
		return
	}
	rel.values = rel.values.merge(values)
}

// set is like Helm's --set, without lists.
func (rel *release) set(name, value string) {
	keys := strings.SplitN(strings.ReplaceAll(name, `\.`, "\x00"), ".", 32)
	for i := range keys {
		keys[i] = strings.ReplaceAll(keys[i], "\x00", ".")
	}
	if strings.HasPrefix(name, "controller.service.") && (strings.Contains(name, "[") || strings.HasPrefix(value, "{")) {
		rel.missing = append(rel.missing, name)
	}
	rel.values = rel.values.with(value, keys...)
}

func (r *fileReader) mergeFile(rel *release, name, file string) {
	found := r.include(file)
	if len(found) == 0 {
		rel.missing = append(rel.missing, name)
	}
	for _, d := range found {
		rel.values = rel.values.merge(d.tree)
	}
}

// renderReleases returns the objects of the releases of ingress-nginx, and skips other releases.
func (r *fileReader) renderReleases(documents []document) []document {
	var releases []release
	for _, d := range documents {
		switch {
		case d.is("helm.toolkit.fluxcd.io", "HelmRelease"):
			releases = append(releases, fluxRelease(d, documents))
		case d.is("helm.cattle.io", "HelmChart"), d.is("helm.cattle.io", "HelmChartConfig"):
			releases = append(releases, rancherRelease(d, documents))
		case d.is(argoGroup, "ApplicationSet"):
			r.skip(skipTemplate, d.path, d.title(), true)
		case filepath.Base(d.path) == "Chart.yaml":
			releases = append(releases, r.dependencies(d)...)
		}
		for _, source := range argoSources(d) {
			if source.has("chart") || source.has("helm") {
				releases = append(releases, r.argoRelease(d, source))
			}
		}
	}
	for _, d := range documents {
		if d.fields() != nil && !d.has("apiVersion") && !r.included.Has(d.path) {
			releases = append(releases, r.guessRelease(d)...)
		}
	}

	var rendered []document
	for _, rel := range releases {
		rendered = append(rendered, r.render(rel)...)
	}
	return rendered
}

func (r *fileReader) render(rel release) []document {
	rel.chart = path.Base(rel.chart)
	if rel.chart != nginxChart && rel.chart != rke2Chart {
		important := len(rel.missing) > 0 || routingWords.MatchString(rel.chart+" "+rel.values.String())
		r.skip(skipRelease, rel.source.path, "release "+rel.name, important)
		return nil
	}
	for _, name := range rel.missing {
		r.skip(skipRelease, rel.source.path, "release "+rel.name+" lacks the values of "+name, true)
	}
	return renderNginxChart(rel)
}

// referenced returns the object that owner names in ref, or an empty document. It prefers the same overlay.
func referenced(owner document, ref tree, documents []document) document {
	kind, name := ref.text("kind"), ref.text("name")
	namespace := cmp.Or(ref.text("namespace"), owner.namespace())

	var found document
	for _, d := range documents {
		if d.kind() != kind || d.name() != name || cmp.Or(d.namespace(), namespace) != cmp.Or(namespace, d.namespace()) {
			continue
		}
		if found.value == nil || d.entry == owner.entry {
			found = d
		}
	}
	return found
}

// referencedData returns the contents of a ConfigMap or a Secret.
func referencedData(owner document, ref tree, documents []document) map[string]string {
	d := referenced(owner, ref, documents)
	if d.kind() != "Secret" {
		return d.stringMap("data")
	}

	data := d.stringMap("stringData")
	for key, encoded := range d.stringMap("data") {
		if value, err := base64.StdEncoding.DecodeString(encoded); err == nil {
			data[key] = cmp.Or(data[key], string(value))
		}
	}
	return data
}

func fluxRelease(d document, documents []document) release {
	target := d.text("spec.targetNamespace")
	rel := release{
		source:    d,
		chart:     d.text("spec.chart.spec.chart"),
		name:      cmp.Or(d.text("spec.releaseName"), strings.TrimPrefix(target+"-"+d.name(), "-")),
		namespace: cmp.Or(target, d.namespace()),
	}
	if ref := d.at("spec.chartRef"); ref.value != nil {
		source := referenced(d, ref, documents)
		rel.chart = cmp.Or(source.text("spec.url"), source.text("spec.chart"), ref.text("name"))
	}
	if strings.Contains(d.text("spec.postRenderers"), "ConfigMap") {
		rel.missing = append(rel.missing, "spec.postRenderers")
	}

	fields := map[string]string{}
	for _, ref := range d.list("spec.valuesFrom") {
		name := ref.text("kind") + " " + ref.text("name")
		field := ref.text("targetPath")
		text, found := referencedData(d, ref, documents)[cmp.Or(ref.text("valuesKey"), "values.yaml")]
		switch {
		case field == "controller.maxmindLicenseKey":
		case !found && strings.HasPrefix(field, "controller.config."):
			fields[field] = "{{ " + name + " }}" // Like a variable, it matters only for some keys.
		case !found:
			rel.missing = append(rel.missing, name)
		case field != "":
			fields[field] = text
		default:
			rel.mergeText(name, text)
		}
	}
	rel.values = rel.values.merge(d.at("spec.values"))
	for field, text := range fields {
		rel.set(field, text)
	}
	return rel
}

// rancherRelease combines a HelmChart and its HelmChartConfig. d is either of them.
func rancherRelease(d document, documents []document) release {
	chart := referenced(d, d.at("metadata").with("HelmChart", "kind"), documents)
	config := referenced(d, d.at("metadata").with("HelmChartConfig", "kind"), documents)
	rel := release{
		source:    d,
		chart:     cmp.Or(chart.text("spec.chart"), d.name()),
		name:      d.name(),
		namespace: cmp.Or(chart.text("spec.targetNamespace"), d.namespace()),
	}
	for _, part := range []document{chart, config} {
		rel.mergeText("spec.valuesContent", part.text("spec.valuesContent"))
		rel.values = rel.values.merge(part.at("spec.values"))
		if part.has("spec.valuesSecrets") {
			rel.missing = append(rel.missing, "spec.valuesSecrets")
		}
	}
	for name, value := range chart.stringMap("spec.set") {
		rel.set(name, value)
	}
	return rel
}

func (r *fileReader) argoRelease(d document, source tree) release {
	rel := release{
		source:    d,
		chart:     source.text("chart"),
		name:      cmp.Or(source.text("helm.releaseName"), d.name()),
		namespace: d.text("spec.destination.namespace"),
	}
	for _, file := range source.list("helm.valueFiles") {
		if ref, relative, _ := strings.Cut(file.String(), "/"); strings.HasPrefix(ref, "$") {
			r.mergeFile(&rel, file.String(), r.locate(d, relative))
		} else if file.String() != "values.yaml" {
			rel.missing = append(rel.missing, file.String())
		}
	}

	if source.has("helm.valuesObject") {
		rel.values = rel.values.merge(source.at("helm.valuesObject"))
	} else {
		rel.mergeText("helm.values", source.text("helm.values"))
	}
	for _, parameter := range source.list("helm.parameters") {
		rel.set(parameter.text("name"), parameter.text("value"))
	}
	return rel
}

func (r *fileReader) kustomizeRelease(k document, chart tree) release {
	rel := release{
		source:    k,
		chart:     chart.text("name"),
		name:      cmp.Or(chart.text("releaseName"), chart.text("name")),
		namespace: cmp.Or(chart.text("namespace"), k.text("namespace")),
	}
	if file := chart.text("valuesFile"); file != "" {
		r.mergeFile(&rel, file, k.beside(file))
	}
	rel.values = rel.values.merge(chart.at("valuesInline"))
	for _, file := range chart.list("additionalValuesFiles") {
		r.mergeFile(&rel, file.String(), k.beside(file.String()))
	}
	return rel
}

// dependencies returns the releases of an umbrella chart.
func (r *fileReader) dependencies(chart document) []release {
	var releases []release
	for _, dependency := range chart.list("dependencies") {
		rel := release{source: chart, chart: dependency.text("name")}
		rel.name = cmp.Or(dependency.text("alias"), rel.chart)
		r.mergeFile(&rel, "values.yaml", chart.beside("values.yaml"))
		rel.values = rel.values.at(rel.name)
		releases = append(releases, rel)
	}
	return releases
}

// guessRelease recognizes values of ingress-nginx in a file that no release refers to.
func (r *fileReader) guessRelease(d document) []release {
	place := filepath.Base(filepath.Dir(d.path)) + "/" + filepath.Base(d.path)
	typical := []string{"controller.ingressClassResource", "controller.allowSnippetAnnotations", "controller.config"}
	mentionsNginx := strings.Contains(place, "nginx") || strings.Contains(d.text("controller"), "nginx")

	rel := release{source: d, chart: nginxChart, name: nginxChart}
	rest := d.tree
	switch {
	case d.has(nginxChart + ".controller"):
		rel.values = d.at(nginxChart)
		rest = d.with(nil, nginxChart)
	case mentionsNginx && slices.ContainsFunc(typical, d.has), strings.Contains(place, nginxChart) && d.has("controller"):
		rel.values = d.tree
		rest = tree{}
	}

	if routingValues.Match(rest.encode()) || slices.ContainsFunc(typical, rest.has) {
		r.skip(skipRelease, d.path, "possibly the values of a chart", true)
	}
	if rel.values.value == nil {
		return nil
	}
	if class := rel.values.text("controller.ingressClassResource.name"); class != "" && class != "nginx" {
		rel.name += "-" + class
	}
	return []release{rel}
}
