package ingress

// As in ingress-nginx, TLS and regular expressions are properties of a host. This file finds what the
// other Ingresses of a host contribute, and derives the HSTS header of the host.

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/feedback"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/diag"
	"fairlead.dev/fairlead/internal/lb"
	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/apimachinery/pkg/util/sets"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// hostSettings holds the hosts of an Ingress for which its neighbors enable something.
type hostSettings struct {
	tls, regex sets.Set[string]
	// withSecret is the part of tls for which a neighbor names a Secret.
	withSecret sets.Set[string]
	// clientAuth holds the settings of the neighbors that ask for client certificates.
	clientAuth map[string][]clientAuthSettings
}

func newHostSettings() hostSettings {
	return hostSettings{
		tls:        sets.New[string](),
		regex:      sets.New[string](),
		withSecret: sets.New[string](),
		clientAuth: map[string][]clientAuthSettings{},
	}
}

// tlsEntries returns the entries of spec.tls that apply to a host of the rules of ing.
func tlsEntries(ing *networkingv1.Ingress, host string) []networkingv1.IngressTLS {
	coversHost := func(pattern string) bool { return lb.HostCovers(pattern, lb.OneLabel, host) }

	var found []networkingv1.IngressTLS
	for _, tls := range ing.Spec.TLS {
		if len(tls.Hosts) == 0 || slices.ContainsFunc(tls.Hosts, coversHost) {
			found = append(found, tls)
		}
	}
	return found
}

// usesTLS reports whether a host is meant to be served over HTTPS, even if it has no certificate yet.
func (in input) usesTLS(host string) bool {
	if in.neighbors.tls.Has(host) || certificateFor(in, host) != "" {
		return true
	}
	if host == "" {
		return false
	}

	// An entry without hosts does not apply to the generated name.
	return slices.ContainsFunc(tlsEntries(in.main, host), func(tls networkingv1.IngressTLS) bool {
		return len(tls.Hosts) > 0 || host != in.hostname
	})
}

// enablesRegex is a cheap equivalent of settings.regex.
func enablesRegex(ing *networkingv1.Ingress) bool {
	return annotationIsTrue(ing, "use-regex") || annotationValue(ing, "rewrite-target") != ""
}

func hasHostSettings(ing *networkingv1.Ingress) bool {
	return len(ing.Spec.TLS) > 0 || enablesRegex(ing) || clientAuthOf(ing).enabled
}

// readNeighbors sets in.neighbors, and reports the paths that only another controller serves.
func (b *builder) readNeighbors(ctx context.Context, in *input, a arbiter) error {
	classes, err := b.ingressClasses(ctx)
	if err != nil {
		return err
	}

	in.neighbors = newHostSettings()
	leftBehind := sets.New[string]()
	hosts := slices.DeleteFunc(ruleHosts(in.main), in.access.denies)
	for _, host := range hosts[:min(len(hosts), maxItems)] { // The others are not served.
		served, foreign, err := b.ingressesOfHost(ctx, host, classes)
		if err != nil {
			return err
		}
		leftBehind.Insert(withOtherPaths(foreign, served, host)...)

		neighbors, err := a.contributors(ctx, *in, host, served)
		if err != nil {
			return err
		}
		for _, neighbor := range neighbors {
			in.neighbors.add(neighbor, host)
		}
	}

	if leftBehind.Len() > 0 && in.canary == nil {
		b.problems.add(feedback.ReasonHostSplit, "Requests to this address bypass the paths and access restrictions of Ingress %s, "+
			"which has the same host and another IngressClass; move all Ingresses of a host together", diag.List(sets.List(leftBehind), 3))
	}
	return nil
}

func (s hostSettings) add(neighbor *networkingv1.Ingress, host string) {
	if enablesRegex(neighbor) {
		s.regex.Insert(host)
	}
	if auth := clientAuthOf(neighbor); auth.enabled {
		s.clientAuth[host] = append(s.clientAuth[host], auth)
	}
	for _, tls := range tlsEntries(neighbor, host) {
		s.tls.Insert(host)
		if tls.SecretName != "" {
			s.withSecret.Insert(host)
		}
	}
}

// ingressesOfHost returns the Ingresses that list host, except canaries: the agent's own, and the others.
func (r *adapter) ingressesOfHost(
	ctx context.Context, host string, classes []networkingv1.IngressClass,
) (served, foreign []*networkingv1.Ingress, err error) {
	list := &networkingv1.IngressList{}
	if err := r.Tenant.List(ctx, list, client.MatchingFields{referenceIndex: hostReference(host)}); err != nil {
		return nil, nil, fmt.Errorf("listing Ingresses: %w", err)
	}

	for i := range list.Items {
		ing := &list.Items[i]
		if isServed(ing, classes) {
			served = append(served, ing)
		} else if ing.DeletionTimestamp == nil {
			foreign = append(foreign, ing)
		}
	}
	return served, foreign, nil
}

// withOtherPaths returns the names of the foreign Ingresses that have a path on host that no served one has.
func withOtherPaths(foreign, served []*networkingv1.Ingress, host string) []string {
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
			names = append(names, client.ObjectKeyFromObject(ing).String())
		}
	}
	return names
}

// contributors returns the Ingresses whose settings for host apply to in.main. They may use the host, and
// have the same address. served holds all served Ingresses that list it.
func (a arbiter) contributors(ctx context.Context, in input, host string, served []*networkingv1.Ingress) ([]*networkingv1.Ingress, error) {
	owner := in.access[host].owner.namespace
	holders := slices.DeleteFunc(slices.Clone(served), func(ing *networkingv1.Ingress) bool { return ing.Namespace != owner })

	var found []*networkingv1.Ingress
	for _, ing := range served {
		if !hasHostSettings(ing) || client.ObjectKeyFromObject(ing) == client.ObjectKeyFromObject(in.main) {
			continue
		}
		mayUseHost := a.tenant.Spec.MergeIngressNamespaces || ing.Namespace == owner || consents(holders, ing.Namespace)
		if !mayUseHost {
			continue
		}

		route, err := a.routeOf(ctx, a.Hub, ing)
		if err != nil {
			return nil, err
		}
		if place(ing.Annotations, route, a.tenant, a.Defaults).class == a.at.class {
			found = append(found, ing)
		}
	}
	return found, nil
}

// affectedByNeighbor returns the Ingresses and canaries that share a host with a changed Ingress, if that
// can change their rules or warnings.
func (r *adapter) affectedByNeighbor(ctx context.Context, e syncer.WatchEvent[*networkingv1.Ingress]) []syncer.Key {
	if e.Type == syncer.Listed || keepsClaims(e) {
		return nil
	}
	// After an error, no Ingress counts as served, which only causes more reconciles.
	classes, _ := r.ingressClasses(ctx)

	var keys []syncer.Key
	for _, ing := range []*networkingv1.Ingress{e.Old, e.Object} {
		if ing == nil {
			continue
		}
		shares := ing.Annotations[v1alpha1.AnnotationSharingNamespaces] != ""
		if isServed(ing, classes) && !hasHostSettings(ing) && !shares {
			continue
		}

		hosts := slices.DeleteFunc(listedHosts(ing, ""), func(host string) bool { return host == "" })
		hosts = hosts[:min(len(hosts), maxItems)]
		for _, host := range hosts {
			keys = append(keys, r.referring(ctx, hostReference(host))...)
		}
		keys = append(keys, r.canariesOf(ctx, hosts)...)
	}
	return keys
}

// defaultHSTS is also the default of ingress-nginx.
const defaultHSTS = "max-age=31536000; includeSubDomains"

var hstsPattern = regexp.MustCompile(`^max-age=[0-9]{1,10}(; includeSubDomains)?(; preload)?$`)

// hsts returns the Strict-Transport-Security header for a host, or "".
func (t *translation) hsts(in input, host string) string {
	value := strings.TrimSpace(in.main.Annotations[v1alpha1.AnnotationHSTS])
	switch {
	case value == "false" || !in.usesTLS(host):
		return ""
	case value == "" || value == "true":
		return defaultHSTS
	case hstsPattern.MatchString(value):
		return value
	}

	// Browsers remember the header, so the default is not a safe replacement.
	t.problems.add(feedback.ReasonSettingIgnored, "Responses get no HSTS header because the annotation %s is invalid; use %q or a value such as %q",
		v1alpha1.AnnotationHSTS, "false", defaultHSTS)
	return ""
}
