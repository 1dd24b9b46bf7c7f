package ingress

import (
	"cmp"
	"slices"

	"fairlead.dev/fairlead/internal/agent/syncer"
	networkingv1 "k8s.io/api/networking/v1"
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

// ruleHosts returns the hosts that the rules of ing name, in order and without duplicates.
func ruleHosts(ing *networkingv1.Ingress) []string {
	var hosts []string
	for _, rule := range ing.Spec.Rules {
		if rule.Host != "" && !slices.Contains(hosts, rule.Host) {
			hosts = append(hosts, rule.Host)
		}
	}
	return hosts
}

// secretsOf returns the TLS Secrets of ing, without duplicates.
func secretsOf(ing *networkingv1.Ingress) []syncer.Key {
	var keys []syncer.Key
	for _, tls := range ing.Spec.TLS {
		key := syncer.Key{Namespace: ing.Namespace, Name: tls.SecretName}
		if key.Name != "" && !slices.Contains(keys, key) {
			keys = append(keys, key)
		}
	}
	return keys
}

// mainIngress returns the oldest candidate that has a host and path of canary, or nil.
func mainIngress(canary *networkingv1.Ingress, candidates []*networkingv1.Ingress) *networkingv1.Ingress {
	own := entries(canary)
	if len(own) > 1 {
		// Unrelated Ingresses may both have a default backend.
		own = slices.DeleteFunc(own, entry.isDefaultBackend)
	}

	for _, candidate := range slices.SortedFunc(slices.Values(candidates), byAge) {
		if isCanary(candidate) {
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
