package ingressnginx

import (
	"cmp"
	"slices"

	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/utils/ptr"
)

// defaultPath stands for the default backend. A real path is empty or starts with a slash.
const defaultPath = "default"

// entry is a path of an Ingress, or its default backend.
type entry struct {
	host     string
	path     string
	pathType networkingv1.PathType
	backend  networkingv1.IngressBackend
}

func (e entry) isDefaultBackend() bool { return e.path == defaultPath }

func (e entry) sameLocation(other entry) bool { return e.host == other.host && e.path == other.path }

// entries returns the paths of ing in order, followed by its default backend.
func entries(ing *networkingv1.Ingress) []entry {
	var all []entry
	for _, rule := range ing.Spec.Rules {
		if rule.HTTP == nil {
			continue
		}
		for _, path := range rule.HTTP.Paths {
			all = append(all, entry{
				host:     rule.Host,
				path:     cmp.Or(path.Path, "/"),
				pathType: ptr.Deref(path.PathType, networkingv1.PathTypeImplementationSpecific),
				backend:  path.Backend,
			})
		}
	}

	if ing.Spec.DefaultBackend != nil {
		all = append(all, entry{path: defaultPath, backend: *ing.Spec.DefaultBackend})
	}
	return all
}

// RuleHosts returns the hosts that the rules of ing name, in order and without duplicates.
func RuleHosts(ing *networkingv1.Ingress) []string {
	var hosts []string
	for _, rule := range ing.Spec.Rules {
		if rule.Host != "" && !slices.Contains(hosts, rule.Host) {
			hosts = append(hosts, rule.Host)
		}
	}
	return hosts
}

// TLSSecretsOf returns the TLS Secrets of ing, without duplicates.
func TLSSecretsOf(ing *networkingv1.Ingress) []types.NamespacedName {
	var keys []types.NamespacedName
	for _, tls := range ing.Spec.TLS {
		key := types.NamespacedName{Namespace: ing.Namespace, Name: tls.SecretName}
		if key.Name != "" && !slices.Contains(keys, key) {
			keys = append(keys, key)
		}
	}
	return keys
}

// MainIngress returns the first candidate that has a host and path of canary, or nil.
func MainIngress(canary *networkingv1.Ingress, candidates []*networkingv1.Ingress) *networkingv1.Ingress {
	own := entries(canary)
	if len(own) > 1 {
		// Unrelated Ingresses may both have a default backend.
		own = slices.DeleteFunc(own, entry.isDefaultBackend)
	}

	for _, candidate := range candidates {
		if IsCanary(candidate) {
			continue
		}
		for _, e := range entries(candidate) {
			if slices.ContainsFunc(own, e.sameLocation) {
				return candidate
			}
		}
	}
	return nil
}

// ServiceBackends maps the names of the backends of ing to their Services.
func ServiceBackends(ing *networkingv1.Ingress) map[string]string {
	services := map[string]string{}
	for _, e := range entries(ing) {
		if e.backend.Service != nil {
			services[backendName(e.backend.Service)] = e.backend.Service.Name
		}
	}
	return services
}

// WithOtherPaths returns the names of the foreign Ingresses that have a path on host that no served one has.
func WithOtherPaths(foreign, served []*networkingv1.Ingress, host string) []string {
	if len(foreign) == 0 {
		return nil
	}

	paths := sets.New[string]()
	for _, ing := range served {
		for _, e := range entries(ing) {
			if e.host == host {
				paths.Insert(e.path)
			}
		}
	}

	var names []string
	for _, ing := range foreign {
		if slices.ContainsFunc(entries(ing), func(e entry) bool { return e.host == host && !paths.Has(e.path) }) {
			names = append(names, ing.Namespace+"/"+ing.Name)
		}
	}
	return names
}
