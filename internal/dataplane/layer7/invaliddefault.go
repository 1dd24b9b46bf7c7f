package layer7

import (
	"fmt"
	"slices"

	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/util/wake"
)

// SetInvalidDefaults replaces the causes for the default certificates whose Secrets are invalid. A cause is a clause
// that names the Secret. The map must not be modified afterwards.
func (d *Dataplane) SetInvalidDefaults(causes map[lb.CertificateID]string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.invalidDefaults = causes
	wake.Signal(d.stale)
}

func (d *Dataplane) currentInvalidDefaults() map[lb.CertificateID]string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.invalidDefaults
}

// invalidDefaultProblem returns a problem for the first host of a that would use a default certificate whose Secret is
// invalid, or nil. hosts are those of a listener with TLS.
func invalidDefaultProblem(a lb.Attachment, hosts []*lb.Host, causes map[lb.CertificateID]string) *lb.Problem {
	tenantDefault, hubDefault := lb.DefaultCertificateOf(a.Tenant), lb.DefaultCertificate()
	if causes[tenantDefault] == "" && causes[hubDefault] == "" {
		return nil
	}

	scope := a.Route.DefaultCertificate
	for _, v := range a.Route.Hosts {
		isAllowed := scope.AllHosts || slices.Contains(scope.Hosts, v.Name)
		belongsToGateway := v.Listener != (lb.ListenerID{})
		h := lb.FindHost(hosts, v.Name)
		if !isAllowed || belongsToGateway || h == nil || h.Name != v.Name || h.Tenant != a.Tenant || len(h.Passthrough) > 0 {
			continue
		}

		used := h.Certificate
		hasNone := used == lb.CertificateID{}
		invalid := tenantDefault
		if causes[tenantDefault] == "" {
			invalid = hubDefault
		}

		problem := &lb.Problem{Object: RouteRef(a.Tenant, a.Route.Name), Effect: lb.Degraded, Reason: "InvalidCertificate"}
		var effect string
		switch {
		case hasNone:
			problem.Reason = "NoCertificate"
			effect = "fails"
		case used == invalid:
			effect = "uses the previous certificate, which a proxy loses when its host restarts,"
		case used == hubDefault:
			effect = "uses the hub's default certificate instead of the Tenant's"
		default:
			continue
		}
		problem.Message = fmt.Sprintf("HTTPS for %s %s because %s; ask the hub administrator to correct it",
			describeHost(v.Name), effect, causes[invalid])
		return problem
	}
	return nil
}
