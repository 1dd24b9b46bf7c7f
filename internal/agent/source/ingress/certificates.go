package ingress

import (
	"context"
	"crypto/x509"
	"slices"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/internal/model/source/hubname"
	"fairlead.dev/fairlead/internal/model/source/ingressnginx"
	"fairlead.dev/fairlead/internal/model/source/routespec"
	"fairlead.dev/fairlead/internal/model/source/secretcopy"
	"fairlead.dev/fairlead/internal/model/tenancy"
	v1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/apimachinery/pkg/util/sets"
)

// addCertificates copies the TLS Secrets of ing. It returns the names of the usable copies by Secret.
func (b *builder) addCertificates(ctx context.Context, ing *networkingv1.Ingress) (map[string]string, error) {
	names := map[string]string{}
	for _, key := range ingressnginx.TLSSecretsOf(ing) {
		name, err := b.addCertificate(ctx, key)
		if err != nil {
			return nil, err
		}
		if name != "" {
			names[key.Name] = name
		}
	}
	return names, nil
}

// addCertificate adds a copy of a TLS Secret to the objects to write to the hub, and returns the copy's name. If the
// Secret is missing or invalid, it warns and returns the previous copy, so that HTTPS keeps working, or "" if there
// is none.
func (b *builder) addCertificate(ctx context.Context, key syncer.Key) (string, error) {
	name := hubname.IngressCertificate(key)
	origin := hubname.OriginFor(kindSecret, key)

	secret, err := b.readSecret(ctx, key)
	if err != nil {
		return "", err
	}
	current, err := syncer.Get[*v1alpha1.RouteCertificate](ctx, b.hub, b.HubKey(name))
	if err != nil {
		return "", err
	}

	desired, invalid := secretcopy.Certificate(name, origin, secret, current)
	if invalid == nil {
		b.set.Dependencies = append(b.set.Dependencies, syncer.Change{Desired: desired, Current: current})
		return name, nil
	}

	shown := strings.TrimPrefix(key.String(), b.key.Namespace+"/")
	for _, candidate := range append([]string{name}, sets.List(routespec.Certificates(b.route))...) {
		previous, err := syncer.Get[*v1alpha1.RouteCertificate](ctx, b.hub, b.HubKey(candidate))
		if err != nil {
			return "", err
		}
		if secretcopy.Previous(previous, origin) != nil {
			b.problems.Add(feedback.ReasonInvalidCertificate, "HTTPS uses the previous certificate because Secret %s %v", shown, invalid)
			return candidate, nil
		}
	}
	b.problems.Add(feedback.ReasonInvalidCertificate, "HTTPS uses a default certificate, if there is one, because Secret %s %v", shown, invalid)
	return "", nil
}

// keepLoadedCopies handles RouteCertificates whose name has changed while their data has not: next keeps the old name
// until the proxies have had time to load the new copy. Call it after all RouteCertificates of next were added to the
// dependencies.
func (b *builder) keepLoadedCopies(ctx context.Context, next *v1alpha1.Route) error {
	wanted := map[string]*v1alpha1.RouteCertificate{}
	for _, change := range b.set.Dependencies {
		if copied, ok := change.Desired.(*v1alpha1.RouteCertificate); ok {
			wanted[copied.Name] = copied
		}
	}

	wait, err := b.resolver.KeepLoadedCopies(ctx, b.route, next, wanted)
	b.set.RequeueAfter = syncer.Soonest(b.set.RequeueAfter, wait)
	return err
}

// fallbackCertificate is the copy of a class's default certificate. It is the zero value if none is usable.
type fallbackCertificate struct {
	name string
	// certified holds its DNS names.
	certified sets.Set[string]
}

// addDefaultCertificate plans the copy of the IngressClass's default certificate in the hub, for the hosts that
// have none of their own. The result includes the certificate's DNS names, which decide whether it also serves
// the hostname that Fairlead generates. If the Secret is unusable, it returns the previous copy, if any.
func (b *builder) addDefaultCertificate(ctx context.Context) (fallbackCertificate, error) {
	key, ok := b.class.defaultCertificate()
	if !ok {
		return fallbackCertificate{}, nil
	}
	name, err := b.addCertificate(ctx, key)
	if err != nil || name == "" {
		return fallbackCertificate{}, err
	}

	for _, change := range b.set.Dependencies {
		if copied, ok := change.Desired.(*v1alpha1.RouteCertificate); ok && copied.Name == name {
			return fallbackCertificate{name: name, certified: certifiedNames([]byte(copied.Spec.Certificate))}, nil
		}
	}
	previous, err := syncer.Get[*v1alpha1.RouteCertificate](ctx, b.hub, b.HubKey(name))
	if err != nil || previous == nil {
		return fallbackCertificate{}, err
	}
	return fallbackCertificate{name: name, certified: certifiedNames([]byte(previous.Spec.Certificate))}, nil
}

// apply gives c, the default certificate of the IngressClass, to the hosts without a certificate. The hostname
// that Fairlead generates for the Ingress keeps the hub's default certificate, unless c is valid for it.
func (c fallbackCertificate) apply(hosts []v1alpha1.VirtualHost, in ingressnginx.Input) {
	if c.name == "" {
		return
	}
	coversGenerated := c.certified.HasAny(in.Hostname, routespec.WildcardOver(in.Hostname))
	for i := range hosts {
		host := &hosts[i]
		if host.Certificate == "" && (coversGenerated || !slices.Contains(host.Hostnames, in.Hostname)) {
			host.Certificate = c.name
			host.CertificateIsFallback = true
			host.ExpectsDefaultCertificate = false
		}
	}
}

// checkRedirects warns about the hosts that redirect to HTTPS but have no certificate. The agent cannot see the hub's
// default certificate, so it sets ExpectsDefaultCertificate on the hosts that may use it, and the hub reports the
// problem.
func (b *builder) checkRedirects(ctx context.Context, hosts []v1alpha1.VirtualHost, in ingressnginx.Input, a arbiter) error {
	hubDecides := hubReportsCertificate(in, a.tenant, a.at.domain)

	var names []string
	for i, host := range hosts {
		if host.Certificate != "" || !in.RedirectsWithoutTLS(host) {
			continue
		}
		name := host.Hostnames[0]
		if hubDecides(name) {
			hosts[i].ExpectsDefaultCertificate = true
			continue
		}

		inherits, err := b.inheritsCertificate(ctx, name, a)
		if err != nil {
			return err
		}
		if !inherits {
			names = append(names, host.Hostnames...)
		}
	}
	if len(names) > 0 {
		b.problems.Add(v1alpha1.ReasonNoCertificate, "Requests for %s are redirected to HTTPS, but there is no certificate; "+
			"add spec.tls, or set defaultCertificate in the parameters of the IngressClass", diagnostic.List(names, 3))
	}
	return nil
}

// inheritsCertificate reports whether a wildcard such as *.example.com, with the same address and owning
// namespace, has a certificate that covers host. host then needs no warning although it redirects to HTTPS
// without a certificate of its own.
func (b *builder) inheritsCertificate(ctx context.Context, host string, a arbiter) (bool, error) {
	wildcard := routespec.WildcardOver(host)
	if wildcard == "" {
		return false, nil
	}
	b.refreshHostsLater() // No watch reports a change of the wildcard's certificate.

	served, err := a.virtualHostsNamed(ctx, wildcard)
	owner := b.hostDecisions[host].owner.namespace
	return slices.ContainsFunc(served, func(v v1alpha1.VirtualHost) bool { return v.Certificate != "" && v.Owner == owner }), err
}

// hubReportsCertificate returns a test for the hosts that may use the hub's default certificate, which the agent
// cannot see. On a shared address, the hub also reports that the other hosts are not served.
func hubReportsCertificate(in ingressnginx.Input, tenant *v1alpha1.Tenant, domain string) func(host string) bool {
	delegated := tenancy.Delegations{}
	for _, name := range tenancy.RequestedHostnames(tenant) {
		delegated[name] = tenant.Name
	}
	return func(host string) bool {
		inDomain := domain != "" && strings.HasSuffix("."+host, "."+domain)
		return in.SharedByTenants || tenant.Spec.DefaultCertificateForAllHosts || inDomain || delegated.Owner(host) != ""
	}
}

// reportHostsWithoutCertificate reports the hosts in spec.tls that have no usable Secret and do not
// get the default certificate either. domain is that of the generated names, or "".
func (b *builder) reportHostsWithoutCertificate(in ingressnginx.Input, tenant *v1alpha1.Tenant, domain string) {
	hubDecides := hubReportsCertificate(in, tenant, domain)

	var hosts []string
	for _, tls := range in.Main.Spec.TLS {
		for _, host := range tls.Hosts {
			if !hubDecides(host) && in.LacksCertificate(host) {
				hosts = append(hosts, host)
			}
		}
	}
	if len(hosts) == 0 {
		return
	}

	b.problems.Add(feedback.ReasonInvalidCertificate, "HTTPS for %s does not use the default certificate because the name is not delegated "+
		"to this cluster; set spec.tls[].secretName to a valid TLS Secret, "+
		"or ask the hub administrator to add the name to the Tenant's spec.hostnames",
		diagnostic.List(hosts, 3))
}

// readCertifiedNames returns the DNS names in the server certificates of spec.tls, by Secret. With
// them, a host that spec.tls does not list can still get a certificate that is valid for it.
func (b *builder) readCertifiedNames(ctx context.Context, ing *networkingv1.Ingress) (map[string]sets.Set[string], error) {
	names := map[string]sets.Set[string]{}
	for _, key := range ingressnginx.TLSSecretsOf(ing) {
		secret, err := b.readSecret(ctx, key)
		if err != nil {
			return nil, err
		}
		if secret != nil {
			names[key.Name] = certifiedNames(secret.Data[v1.TLSCertKey])
		}
	}
	return names, nil
}

// certifiedNames returns the DNS names in the first certificate of a PEM chain. It can have thousands.
func certifiedNames(chain []byte) sets.Set[string] {
	certificates, _ := lb.DecodePEM(chain, "CERTIFICATE")
	if len(certificates) == 0 {
		return nil
	}
	leaf, err := x509.ParseCertificate(certificates[0])
	if err != nil {
		return nil
	}

	names := sets.New[string]()
	for _, name := range leaf.DNSNames {
		names.Insert(strings.ToLower(name))
	}
	return names.Delete("")
}
