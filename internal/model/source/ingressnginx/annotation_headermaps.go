package ingressnginx

// These annotations name a ConfigMap with headers.
import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	v1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/apimachinery/pkg/types"
)

const (
	customHeaders    = "custom-headers"
	authProxyHeaders = "auth-proxy-set-headers"
)

// ConfigMaps holds ConfigMaps by their keys. The value is nil for one that does not exist.
type ConfigMaps map[types.NamespacedName]*v1.ConfigMap

// headerMap is an annotation that names a ConfigMap.
type headerMap struct {
	annotation string
	key        types.NamespacedName
	// foreign is true if the ConfigMap is not in the namespace of the Ingress. key is invalid then.
	foreign bool
}

// headerMapsOf returns the ConfigMaps with headers that ing names in custom-headers and auth-proxy-set-headers. The
// latter counts only together with auth-url.
func headerMapsOf(ing *networkingv1.Ingress) []headerMap {
	annotations := []string{customHeaders}
	if annotationValue(ing, "auth-url") != "" {
		annotations = append(annotations, authProxyHeaders)
	}

	var found []headerMap
	for _, annotation := range annotations {
		if reference := annotationValue(ing, annotation); reference != "" {
			key, local := LocalReference(ing.Namespace, reference)
			found = append(found, headerMap{annotation: annotation, key: key, foreign: !local})
		}
	}
	return found
}

// ConfigMapsOf returns the keys of the ConfigMaps that the agent reads for ing.
func ConfigMapsOf(ing *networkingv1.Ingress) []types.NamespacedName {
	var keys []types.NamespacedName
	for _, m := range headerMapsOf(ing) {
		if !m.foreign {
			keys = append(keys, m.key)
		}
	}
	return keys
}

// RefuseConfigMap refuses the annotations of ing that name a ConfigMap.
func (p *Prepared) RefuseConfigMap(ing *networkingv1.Ingress, key types.NamespacedName, why string) {
	for _, m := range headerMapsOf(ing) {
		if !m.foreign && m.key == key {
			p.Refusals[m.annotation] = why
		}
	}
}

// PreviewConfigMaps returns the problems that configMaps add to the Preview of ing.
func PreviewConfigMaps(ing *networkingv1.Ingress, configMaps ConfigMaps) []diagnostic.Problem {
	s := parseAnnotations(ing.Annotations)
	s.problems = nil
	for _, m := range headerMapsOf(ing) {
		s.useHeaderMap(m, configMaps)
	}
	return []diagnostic.Problem(s.problems)
}

// parseHeaderMaps leaves the values to useHeaderMaps, which knows the namespace.
func (p *parser) parseHeaderMaps() {
	p.take(customHeaders)
	p.take(authProxyHeaders)
}

// useHeaderMaps adds the headers of the ConfigMaps of ing. It rejects the Ingress if that fails, because
// headers can be a protection. It must run before any rule is copied from s.rule.
func (s *settings) useHeaderMaps(ing *networkingv1.Ingress, configMaps ConfigMaps) {
	for _, m := range headerMapsOf(ing) {
		if m.foreign {
			s.reject(m.annotation, "does not name a ConfigMap in the namespace of the Ingress; copy the ConfigMap there")
			continue
		}
		s.useHeaderMap(m, configMaps)
	}
}

// useHeaderMap adds the headers in one ConfigMap to the responses, or to the requests to the authenticator. A missing
// ConfigMap or an invalid header rejects the Ingress. It does nothing if the ConfigMap has not been read.
func (s *settings) useHeaderMap(m headerMap, configMaps ConfigMaps) {
	configMap, read := configMaps[m.key]
	if !read {
		return
	}
	if configMap == nil {
		s.reject(m.annotation, fmt.Sprintf("names ConfigMap %.253s, which does not exist; create it", m.key.Name))
		return
	}

	set := s.setCustomHeader
	if m.annotation == authProxyHeaders {
		set = s.setAuthHeader
	}
	for _, name := range slices.Sorted(maps.Keys(configMap.Data)) {
		if err := set(name, strings.TrimSpace(configMap.Data[name])); err != nil {
			s.reject(m.annotation, fmt.Sprintf("names ConfigMap %s, whose key %.60s %v", m.key.Name, name, err))
			return
		}
	}
}

// setCustomHeader applies one entry of the ConfigMap in the annotation custom-headers. It sets that response
// header to the literal value, or removes it if value is empty.
func (s *settings) setCustomHeader(name, value string) error {
	if len(value) > maxHeaderValueLength {
		return errLongHeaderValue
	}
	return s.editHeaders(&s.rule.ResponseHeaders, func(changes *v1alpha1.HeaderChanges) {
		changes.Set = headersExcept(changes.Set, name)
		if value == "" {
			changes.Remove = append(changes.Remove, strings.ToLower(name))
		} else {
			changes.Set = append(changes.Set, v1alpha1.Header{Name: name, Value: value})
		}
	})
}

// setAuthHeader sets a header of the request to the authenticator. value can have nginx variables.
func (s *settings) setAuthHeader(name, value string) error {
	auth := s.rule.ExternalAuth
	switch {
	case auth == nil: // An invalid auth-url has rejected the Ingress.
		return nil
	case strings.EqualFold(name, "content-length"):
		return nil // The authenticator never gets a body.
	case value == "":
		return errors.New("has no value; set one, or remove the header")
	}

	header, err := snippetHeader(name, value, nginxTemplate)
	if err != nil {
		return err
	}
	others := headersExcept(auth.SetHeaders, name)
	if len(others) >= maxAuthHeaders {
		return errTooManyHeaderChanges
	}
	auth.SetHeaders = append(others, header)
	return nil
}
