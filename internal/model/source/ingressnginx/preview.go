package ingressnginx

import (
	"slices"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	ingressv1 "fairlead.dev/fairlead/api/ingress/v1alpha1"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/apimachinery/pkg/util/sets"
)

// Preview is what the agent would make of an Ingress, if its Secrets and Services are usable.
type Preview struct {
	// Hosts lists the hostnames that the Ingress would serve.
	Hosts []string
	// DeniedHosts lists the hosts that would refuse all requests, with "" for the unlisted hosts.
	DeniedHosts []string
	// Rejected is true if no request would reach a backend.
	Rejected bool
	// SelectsClients is as in Result.
	SelectsClients bool
	// NeedsPodTargets is true if a rule has affinity, which cannot work through a node port.
	NeedsPodTargets bool
	// NeedsDefaultCertificate is true if a host is in spec.tls or redirects to HTTPS, but neither an Ingress
	// nor the class names a Secret for it.
	NeedsDefaultCertificate bool
	// Secrets lists the Secrets without which it is rejected, as NAMESPACE/NAME if they are in another namespace.
	Secrets []string
	// AuthHost and MirrorHost are the hosts in auth-url and mirror-target.
	AuthHost, MirrorHost string
	// Problems omits those that the Ingress also has with ingress-nginx.
	Problems []diagnostic.Problem
	// Differences lists the deliberate differences that the annotations cause. See also HostDifferences.
	Differences []DifferenceID
	// Route holds the virtual hosts, and a placeholder for each of their backends.
	Route v1alpha1.RouteSpec
}

// PreviewIngress predicts for "migrate check" how the agent would translate main, or its canary unless that is
// nil. It needs no cluster, and assumes that the Secrets and Services are usable. byHost holds the Ingresses
// that list each host, except canaries. All Ingresses already have the default annotations of their class.
func PreviewIngress(
	main, canary *networkingv1.Ingress, byHost map[string][]*networkingv1.Ingress, class ingressv1.IngressClassParametersSpec,
) Preview {
	in := previewInput(main, canary, byHost)
	in.Class = class
	preview := Preview{NeedsDefaultCertificate: class.DefaultCertificate == nil && needsDefaultCertificate(in)}

	s := parseAnnotations(main.Annotations)
	secrets := map[string]string{
		"auth-secret":      s.auth.secret,
		"proxy-ssl-secret": s.proxySSL.secret,
		clientCAAnnotation: s.clientAuth.secret,
	}
	if ClientCANamespace(main.Namespace, s.clientAuth.secret, class) != main.Namespace {
		preview.Secrets = append(preview.Secrets, s.clientAuth.secret)
		delete(secrets, clientCAAnnotation)
	}
	for annotation, reference := range secrets {
		if key, ok := LocalReference(main.Namespace, reference); ok {
			preview.Secrets = append(preview.Secrets, key.Name)
		} else if reference != "" {
			in.Prepared.Refusals[annotation] = OtherNamespace(annotation)
		}
	}
	if key, ok := LocalReference(AuthCANamespace(main), s.auth.caSecret); ok {
		preview.Secrets = append(preview.Secrets, strings.TrimPrefix(key.String(), main.Namespace+"/"))
	} else if s.auth.caSecret != "" {
		in.Prepared.Refusals["auth-url"] = Unverifiable + OtherNamespace("auth-url")
	}
	slices.Sort(preview.Secrets)

	preview.AuthHost = s.auth.Host
	preview.MirrorHost = s.mirror.Host

	t := Translate(in)
	preview.Route = v1alpha1.RouteSpec{VirtualHosts: t.Hosts, Backends: placeholderBackends(t)}
	preview.Rejected = t.Rejected
	if !t.Rejected {
		preview.Differences = t.translation.ingressDifferences(in)
	}
	preview.SelectsClients = in.SelectsClients() && len(t.Services) > 0
	for _, problem := range t.Problems {
		if !slices.Contains(t.translation.notes, problem) {
			preview.Problems = append(preview.Problems, problem)
		}
	}
	for _, host := range t.Hosts {
		preview.Hosts = append(preview.Hosts, host.Hostnames...)
		if in.RedirectsWithoutTLS(host) && class.DefaultCertificate == nil {
			preview.NeedsDefaultCertificate = true
		}

		names := host.Hostnames
		if len(names) == 0 {
			names = []string{""}
		}
		for _, rule := range host.Rules {
			if rule.DenyHost {
				preview.DeniedHosts = append(preview.DeniedHosts, names...)
			}
			if rule.Affinity != nil {
				preview.NeedsPodTargets = true
			}
		}
	}
	return preview
}

// placeholderBackends returns a backend without targets for each name that the rules of t refer to. A preview
// resolves no Services, but "migrate check" needs a complete Route to run the proxies' validation and to
// estimate its budget.
func placeholderBackends(t *Result) (backends []v1alpha1.RouteBackend) {
	names := sets.KeySet(t.Services)
	for name := range t.translation.borrowed {
		names.Insert(borrowedPrefix + name)
	}
	if auth := t.translation.rule.ExternalAuth; auth != nil && auth.Backend != "" {
		names.Insert(auth.Backend)
	}

	for _, name := range sets.List(names) {
		backend := v1alpha1.RouteBackend{Name: name}
		backend = t.Backend(backend.Name, backend)
		backends = append(backends, backend)
	}
	return backends
}

// previewInput builds the Input for PreviewIngress without the agent's lookups. It assumes that the Secrets in
// spec.tls are usable, and that the other Ingresses in byHost may all use the hosts that they share with main.
func previewInput(main, canary *networkingv1.Ingress, byHost map[string][]*networkingv1.Ingress) Input {
	in := Input{
		Main:         main,
		Canary:       canary,
		Certificates: map[string]string{},
		Prepared:     Prepared{Refusals: map[string]string{}},
	}
	for _, secret := range TLSSecretsOf(main) {
		in.Certificates[secret.Name] = secret.Name
	}

	neighbors := map[string][]*networkingv1.Ingress{}
	for _, host := range append(RuleHosts(main), "") {
		for _, ing := range byHost[host] {
			if ing.Namespace != main.Namespace || ing.Name != main.Name {
				neighbors[host] = append(neighbors[host], ing)
			}
		}
	}
	in.Hosts = MergeHosts(main, neighbors)
	return in
}

func needsDefaultCertificate(in Input) bool {
	if !slices.ContainsFunc(in.Main.Spec.TLS, func(tls networkingv1.IngressTLS) bool { return tls.SecretName == "" }) {
		return false
	}
	return ServesUnlistedHosts(in.Main) || slices.ContainsFunc(RuleHosts(in.Main), func(host string) bool {
		return len(tlsEntries(in.Main, host)) > 0 && certificateFor(in, host) == "" && !in.Hosts[host].withSecret
	})
}
