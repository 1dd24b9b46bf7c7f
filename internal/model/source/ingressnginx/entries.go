package ingressnginx

import (
	"cmp"
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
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

	// locate sets form if this Ingress turns the paths of the host into expressions, and otherwise change,
	// which says what becomes of the path if another one does.
	form   pathForm
	change v1alpha1.PathChange
}

func (e entry) isDefaultBackend() bool { return e.path == defaultPath }

// hostPath is what a canary must have in common with its main Ingress.
type hostPath struct{ host, path string }

func (e entry) hostPath() hostPath { return hostPath{e.host, e.path} }

// backendsByPath returns the first backend for each host and path.
func backendsByPath(all []entry) map[hostPath]networkingv1.IngressBackend {
	backends := make(map[hostPath]networkingv1.IngressBackend, len(all))
	for _, e := range slices.Backward(all) {
		backends[e.hostPath()] = e.backend
	}
	return backends
}

// entries returns the paths of ing in order, followed by its default backend. An entry has one form for both,
// so that callers can treat them alike.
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
	seen := sets.New("")
	for _, rule := range ing.Spec.Rules {
		if !seen.Has(rule.Host) {
			seen.Insert(rule.Host)
			hosts = append(hosts, rule.Host)
		}
	}
	return hosts
}

// TLSSecretsOf returns the TLS Secrets of ing, without duplicates.
func TLSSecretsOf(ing *networkingv1.Ingress) []types.NamespacedName {
	var keys []types.NamespacedName
	for _, tls := range boundedTLS(ing) {
		key := types.NamespacedName{Namespace: ing.Namespace, Name: tls.SecretName}
		if key.Name != "" && !slices.Contains(keys, key) {
			keys = append(keys, key)
		}
	}
	return keys
}

// MainIngress returns the Ingress from which canary takes a part of the requests: the first candidate that is not a
// canary and shares a host and path with it. It returns nil if there is none.
func MainIngress(canary *networkingv1.Ingress, candidates []*networkingv1.Ingress) *networkingv1.Ingress {
	own := entries(canary)
	if len(own) > 1 {
		// Unrelated Ingresses may both have a default backend.
		own = slices.DeleteFunc(own, entry.isDefaultBackend)
	}

	diverted := backendsByPath(own)
	for _, candidate := range candidates {
		if IsCanary(candidate) {
			continue
		}
		for _, e := range entries(candidate) {
			if _, found := diverted[e.hostPath()]; found {
				return candidate
			}
		}
	}
	return nil
}

// ServiceBackends maps the names of the backends of ing to their Services.
func ServiceBackends(ing *networkingv1.Ingress) map[string]string {
	services := map[string]string{}
	for ref := range ServicePorts(ing) {
		services[backendName(&ref)] = ref.Name
	}
	return services
}

// ServicePorts returns the Service ports to which ing sends requests.
func ServicePorts(ing *networkingv1.Ingress) sets.Set[networkingv1.IngressServiceBackend] {
	refs := sets.New[networkingv1.IngressServiceBackend]()
	for _, e := range entries(ing) {
		if e.backend.Service != nil {
			refs.Insert(*e.backend.Service)
		}
	}
	return refs
}

// WithOtherPaths returns the names of the foreign Ingresses that have a path on host that no served one has. Foreign
// Ingresses are those of another IngressClass. Fairlead does not serve their paths, so a host that is split like this
// deserves a warning.
func WithOtherPaths(foreign, served []*networkingv1.Ingress, host string) []string {
	if len(foreign) == 0 {
		return nil
	}

	paths := sets.New[string]()
	for _, ing := range served {
		paths.Insert(pathsOn(ing, host)...)
	}

	var names []string
	for _, ing := range foreign {
		if !paths.HasAll(pathsOn(ing, host)...) {
			names = append(names, ing.Namespace+"/"+ing.Name)
		}
	}
	return names
}

// pathsOn returns the paths of a named host. Unlike entries, it copies nothing of the other hosts.
func pathsOn(ing *networkingv1.Ingress, host string) []string {
	var paths []string
	for _, rule := range ing.Spec.Rules {
		if rule.Host != host || rule.HTTP == nil {
			continue
		}
		for _, path := range rule.HTTP.Paths {
			paths = append(paths, cmp.Or(path.Path, "/"))
		}
	}
	return paths
}
