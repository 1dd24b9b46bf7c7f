package layer7

import "fairlead.dev/fairlead/internal/lb"

// External is a data plane that Fairlead configures through another controller, such as Contour.
// Its methods let the manager apply the same routing rules as a proxy.
type External struct {
	// Name identifies the data plane in messages.
	Name     string
	Features Features
}

// Restrict returns r if the data plane supports it. Otherwise, it returns a Route that refuses the
// same requests, and the reason.
func (e External) Restrict(tenant lb.TenantID, r *lb.Route) (*lb.Route, *lb.Problem) {
	served := restrict(r, e.Features)
	if served.missing == 0 {
		return r, nil
	}
	return served.route, new((&compiler{dialect: e.Name}).unsupported(tenant, r, served.missing))
}

// Hosts merges one tenant's Routes into hosts, sorted by name. Each host has the rules of an HTTP
// listener, and the certificate or passthrough backend of an HTTPS listener. certificates holds the
// names of the tenant's usable certificates.
func (External) Hosts(tenant lb.TenantID, routes []*lb.Route, certificates map[string]bool) []*Host {
	var attached []attachment
	for _, r := range routes {
		attached = append(attached, attachment{tenant, r})
	}
	usable := map[CertificateID]*Certificate{}
	for name := range certificates {
		usable[CertificateID{tenant, name}] = &Certificate{}
	}
	hosts := merge(attached, false, usable)
	for i, secure := range merge(attached, true, usable) {
		hosts[i].Certificate, hosts[i].Passthrough = secure.Certificate, secure.Passthrough
	}
	return hosts
}
