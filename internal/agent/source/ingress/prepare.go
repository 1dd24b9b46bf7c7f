package ingress

// Some annotations refer to Secrets, ConfigMaps and Services. The builder reads those before the
// translation, so that a missing object rejects the Ingress like an invalid annotation. The step for each
// feature is in its annotation_*.go.

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/hubname"
	"fairlead.dev/fairlead/internal/agent/routing"
	"fairlead.dev/fairlead/internal/agent/syncer"
	v1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/apimachinery/pkg/util/sets"
)

// prepared holds what the annotations of an Ingress need from other objects.
type prepared struct {
	// credentials names the RouteCertificate with the passwords, or is "".
	credentials string
	// authByRule is true if an Ingress serves the authenticator. Otherwise, backends may hold it.
	authByRule bool
	backends   []v1alpha1.RouteBackend
	backendTLS *v1alpha1.BackendTLS
	// clientAuth is nil unless clients can be verified.
	clientAuth *v1alpha1.ClientAuth
	// refusals maps annotations to the reason why they reject the Ingress.
	refusals map[string]string

	configMaps ConfigMaps
	fallback   preparedFallback
}

func (p *prepared) has(backend string) bool {
	return slices.ContainsFunc(p.backends, func(b v1alpha1.RouteBackend) bool { return b.Name == backend })
}

// borrow gives a canary the named backend of mainRoute, if that is not nil and has it.
func (p *prepared) borrow(mainRoute *v1alpha1.Route, name string) {
	if mainRoute == nil {
		return
	}
	for _, backend := range mainRoute.Spec.Backends {
		if backend.Name == name {
			p.backends = append(p.backends, *backend.DeepCopy())
		}
	}
}

// usePrepared completes the settings. It must run before any rule is copied from s.rule.
func (s *settings) usePrepared(p prepared) {
	if s.rule.BasicAuth != nil && p.credentials != "" {
		s.rule.BasicAuth.Credentials = p.credentials
	}
	if s.rule.ExternalAuth != nil && p.authByRule {
		s.rule.ExternalAuth.Backend = ""
	}
	s.backendTLS = p.backendTLS
	for _, name := range slices.Sorted(maps.Keys(p.refusals)) {
		s.reject(name, p.refusals[name])
	}
}

// prepare reads the objects that the annotations of main refer to. mainRoute may be nil.
func (b *builder) prepare(ctx context.Context, main *networkingv1.Ingress, mainRoute *v1alpha1.Route) (prepared, error) {
	s := parseAnnotations(main.Annotations)
	p := prepared{refusals: map[string]string{}}
	if err := b.preparePasswords(ctx, &p, main.Namespace, s.auth); err != nil {
		return p, err
	}
	if err := b.prepareClientAuth(ctx, &p, main.Namespace, s.clientAuth); err != nil {
		return p, err
	}
	if s.rejected {
		return p, nil
	}

	if err := b.prepareBackendTLS(ctx, &p, main.Namespace, s.proxySSL); err != nil {
		return p, err
	}
	if err := b.checkAffinity(ctx, &p, s.rule.Affinity); err != nil {
		return p, err
	}
	if err := b.prepareFallback(ctx, &p, main, mainRoute, s.fallback.service); err != nil {
		return p, err
	}
	if err := b.prepareMirror(ctx, &p, mainRoute, s.mirror); err != nil {
		return p, err
	}
	if err := b.prepareConfigMaps(ctx, &p, main); err != nil {
		return p, err
	}
	err := b.prepareExternalAuth(ctx, &p, mainRoute, &s)
	return p, err
}

// localReference parses NAME or NAMESPACE/NAME. It returns false unless the object is in namespace.
func localReference(namespace, reference string) (syncer.Key, bool) {
	name := strings.TrimPrefix(reference, namespace+"/")
	return syncer.Key{Namespace: namespace, Name: name}, name != "" && !strings.Contains(name, "/")
}

// annotationReferences returns the keys in referenceIndex for the annotations of ing, and the names of
// the RouteCertificates that they may need.
func annotationReferences(ing *networkingv1.Ingress) (references, copies []string) {
	if key, ok := localReference(ing.Namespace, annotationValue(ing, "auth-secret")); ok {
		references = append(references, routing.OriginOf(kindSecret, key))
		copies = append(copies, hubname.IngressPasswords(key.Namespace, key.Name, false), hubname.IngressPasswords(key.Namespace, key.Name, true))
	}
	if key, ok := localReference(ing.Namespace, annotationValue(ing, "proxy-ssl-secret")); ok {
		references = append(references, routing.OriginOf(kindSecret, key))
		copies = append(copies, hubname.IngressClientCertificate(key))
	}
	if key, ok := localReference(ing.Namespace, annotationValue(ing, clientCAAnnotation)); ok {
		references = append(references, routing.OriginOf(kindSecret, key))
	}
	if key, ok := localReference(ing.Namespace, authCASecret(ing.Annotations)); ok {
		references = append(references, routing.OriginOf(kindSecret, key))
	}

	p := newParser(ing.Annotations, "auth-url")
	p.parseExternalAuth()
	if key, _ := serviceNamedBy(p.auth.host); key.Name != "" {
		references = append(references, routing.OriginOf(kindService, key))
	}
	return references, copies
}

// copiesUsedBy returns the RouteCertificates of the passwords and client certificates in spec.
func copiesUsedBy(spec *v1alpha1.RouteSpec) []string {
	names := sets.New[string]()
	for _, host := range spec.VirtualHosts {
		for i := range host.Rules {
			if auth := host.Rules[i].BasicAuth; auth != nil {
				names.Insert(auth.Credentials)
			}
		}
	}
	for _, backend := range spec.Backends {
		if backend.TLS != nil {
			names.Insert(backend.TLS.ClientCertificate)
		}
	}
	return names.UnsortedList()
}

const otherNamespace = "does not name a Secret in the namespace of the Ingress; copy the Secret there"

// serviceBackends maps the names of the backends of ing to their Services.
func serviceBackends(ing *networkingv1.Ingress) map[string]string {
	services := map[string]string{}
	for _, e := range entries(ing) {
		if e.backend.Service != nil {
			services[backendName(e.backend.Service)] = e.backend.Service.Name
		}
	}
	return services
}

// readCASecret returns the Secret that an annotation names. If it is missing or in another namespace, the
// result is nil and p records the refusal.
func (b *builder) readCASecret(ctx context.Context, p *prepared, annotation, namespace, reference string) (*v1.Secret, error) {
	key, ok := localReference(namespace, reference)
	if !ok {
		p.refusals[annotation] = otherNamespace
		return nil, nil
	}

	secret, err := syncer.Get[*v1.Secret](ctx, b.Tenant, key)
	if err != nil {
		return nil, err
	}
	if secret == nil {
		p.refusals[annotation] = fmt.Sprintf("names Secret %s, which does not exist; create it with the key ca.crt", key.Name)
	}
	return secret, nil
}
