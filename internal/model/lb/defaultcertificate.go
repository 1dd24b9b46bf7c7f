package lb

import (
	"cmp"
	"crypto/x509"
	"fmt"
	"slices"
	"strings"
)

// tenantDefaultPrefix precedes the tenant in the name of its default certificate.
const tenantDefaultPrefix = "default."

// DefaultCertificateOf identifies the certificate that replaces DefaultCertificate for one tenant. The hub holds
// it on the tenant's behalf. The ID has no Tenant, so that no Route can name it, for example as a client certificate.
func DefaultCertificateOf(tenant TenantID) CertificateID {
	return CertificateID{Name: tenantDefaultPrefix + string(tenant)}
}

// IsDefault reports whether id is DefaultCertificate, or a result of DefaultCertificateOf.
func (id CertificateID) IsDefault() bool { return id.Tenant == "" && id.Name != "" }

// Namespace returns the tenant whose namespace holds the certificate, or "" for DefaultCertificate.
func (id CertificateID) Namespace() TenantID {
	if tenant, found := strings.CutPrefix(id.Name, tenantDefaultPrefix); found && id.IsDefault() {
		return TenantID(tenant)
	}
	return id.Tenant
}

// DefaultCertificateScope selects the hosts of a Route that can use the hub's default certificate. That
// certificate covers the names of all tenants, so a tenant that serves it for another's name can
// impersonate the owner.
type DefaultCertificateScope struct {
	// AllHosts includes the host for unlisted names, and the clients without SNI.
	AllHosts bool
	// Hosts lists names. A wildcard counts only with the depth OneLabel.
	Hosts []string
	// Expected lists the hosts in the scope whose owner relies on the default certificate.
	Expected []string
}

// MissingCertificate returns a problem for the first host of a that expects the default certificate and
// has no valid one, or nil. hosts is the result of MergeHosts for a port with TLS. leafOf returns
// a certificate, or nil if that is unknown.
func MissingCertificate(a Attachment, hosts []*Host, leafOf func(CertificateID) *x509.Certificate) *Problem {
	for _, name := range a.Route.DefaultCertificate.Expected {
		i, found := slices.BinarySearchFunc(hosts, name, func(h *Host, name string) int { return cmp.Compare(h.Name, name) })
		if !found || len(hosts[i].Passthrough) > 0 || hosts[i].TLS.Invalid {
			continue
		}

		id := hosts[i].Certificate
		leaf := leafOf(id)
		var cause string
		switch {
		case id == CertificateID{}:
			cause = "no default certificate"
		case id.IsDefault() && leaf != nil && leaf.VerifyHostname(name) != nil:
			cause = "the default certificate is for other names"
		default:
			continue
		}

		return &Problem{
			Object: ObjectRef{Kind: KindRoute, Namespace: string(a.Tenant), Name: a.Route.Name},
			Effect: Degraded,
			Reason: "NoCertificate",
			Message: fmt.Sprintf("HTTPS for %s fails because it has no TLS Secret and %s; "+
				"set spec.tls[].secretName, or ask the hub administrator for a default certificate with this name", name, cause),
		}
	}
	return nil
}

// defaultCertificateIndex holds the scopes of all Routes of a port.
type defaultCertificateIndex struct {
	tenants map[TenantID]bool
	hosts   map[tenantHost]bool
}

// indexDefaultCertificate collects the hosts that the Routes of one port allow to use the hub's default
// certificate. That certificate covers the names of all tenants, so a tenant that served it for any name
// could impersonate another.
func indexDefaultCertificate(routes []Attachment) defaultCertificateIndex {
	index := defaultCertificateIndex{tenants: map[TenantID]bool{}, hosts: map[tenantHost]bool{}}
	for _, a := range routes {
		if a.Route.DefaultCertificate.AllHosts {
			index.tenants[a.Tenant] = true
		}
		for _, name := range a.Route.DefaultCertificate.Hosts {
			index.hosts[tenantHost{a.Tenant, name}] = true
		}
	}
	return index
}

func (index defaultCertificateIndex) allows(h *Host) bool {
	if index.tenants[h.Tenant] {
		return true
	}
	// Route.Reserved does not keep the longer names of other tenants out of a deep wildcard.
	isDeepWildcard := IsWildcard(h.Name) && h.Depth == AnyLabels
	return index.hosts[tenantHost{h.Tenant, h.Name}] && !isDeepWildcard
}
