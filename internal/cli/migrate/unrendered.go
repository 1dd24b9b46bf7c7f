package migrate

// This file recognizes input that another tool must render first.

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

var (
	topLevelSpec = regexp.MustCompile(`(?m)^spec:`)
	// routingValues matches chart values and Helmfiles in JSON.
	routingValues = regexp.MustCompile(`(?i)"(ingress(es)?|ingress-nginx|(http)?route|releases)":[{\[]`)
	// variableReference includes Flux's escape $${name}, which also changes when it is rendered.
	variableReference = regexp.MustCompile(`\$?\$\{[A-Za-z_][^}]*\}`)
	nginxVariable     = regexp.MustCompile(`^\$\{[a-z0-9_]+\}$`)
)

// unrenderedDirectory reports whether dir is a kustomization or a Helm chart.
func unrenderedDirectory(dir string) (skipReason, bool) {
	for _, name := range []string{"kustomization.yaml", "kustomization.yml", "Kustomization", "Chart.yaml"} {
		if reason, ok := unrenderedFile(filepath.Join(dir, name)); ok {
			return reason, true
		}
	}
	return skipReason{}, false
}

// unrenderedFile reports whether the file at path defines a kustomization or a Helm chart. The caller skips
// such input, because patches and values can still change its manifests.
func unrenderedFile(path string) (skipReason, bool) {
	info, err := os.Stat(path)
	if err != nil || !info.Mode().IsRegular() || info.Size() > maxFoundBytes {
		return skipReason{}, false
	}

	switch filepath.Base(path) {
	case "Chart.yaml":
		return skipChart, true
	case "kustomization.yaml", "kustomization.yml", "Kustomization":
		// A Flux Kustomization can have the same file name. Only Flux's kind has a spec.
		data, err := os.ReadFile(path)
		if err != nil || !topLevelSpec.Match(data) {
			return skipKustomize, true
		}
	}
	return skipReason{}, false
}

// unrenderedObject reports whether d describes manifests that another tool generates, such as a Flux
// HelmRelease. The check cannot see those manifests, so the result is the reason under which the report lists d
// as skipped.
func unrenderedObject(d document) (skipReason, bool) {
	group, _, _ := strings.Cut(d.text("apiVersion"), "/")
	switch group + " " + d.kind() {
	case "kustomize.config.k8s.io Kustomization", "kustomize.config.k8s.io Component":
		return skipKustomize, true
	case "kustomize.toolkit.fluxcd.io Kustomization":
		return skipFlux, true
	case "helm.toolkit.fluxcd.io HelmRelease", "helm.cattle.io HelmChart", "helm.cattle.io HelmChartConfig":
		return skipRelease, true
	case "argoproj.io Application", "argoproj.io ApplicationSet":
		return skipArgoCD, true
	}
	return skipReason{}, false
}

// looksLikeValues reports whether d may hold the Helm values of ingress-nginx, or of a chart with an Ingress or
// a route. The report lists such a document as skipped, because the chart must be rendered before it can be
// checked.
func looksLikeValues(d document) bool {
	if d.fields() == nil || d.has("apiVersion") {
		return false
	}
	if d.has("controller") && strings.Contains(d.path+d.text("controller"), "nginx") {
		return true
	}

	controllerKeys := []string{"controller.ingressClassResource", "controller.allowSnippetAnnotations", "controller.config"}
	return slices.ContainsFunc(controllerKeys, d.has) || routingValues.Match(d.encode())
}

// unsubstitutedVariables returns the references to variables in d, if they may affect routing.
func unsubstitutedVariables(d document) []string {
	if !d.affectsRouting() || d.stringMap("metadata.annotations")["kustomize.toolkit.fluxcd.io/substitute"] == "disabled" {
		return nil
	}
	return variablesIn("", d.value)
}

// variablesIn searches a decoded manifest value recursively for placeholders such as ${DOMAIN}, which Flux or
// envsubst should have replaced. field is the key that holds value, and helps to tell them from nginx's own
// variables.
func variablesIn(field string, value any) []string {
	var found []string
	switch value := value.(type) {
	case string:
		for _, reference := range variableReference.FindAllString(value, -1) {
			// nginx has the same syntax, as in ${request_uri}, but does not expand it in hosts.
			mayBeHost := strings.HasPrefix(field, "host") || strings.Contains(reference, "domain")
			if mayBeHost || !nginxVariable.MatchString(reference) {
				found = append(found, reference)
			}
		}
	case []any:
		for _, item := range value {
			found = append(found, variablesIn(field, item)...)
		}
	case map[string]any:
		for key, item := range value {
			found = append(found, variablesIn(key, item)...)
		}
	}
	return found
}
