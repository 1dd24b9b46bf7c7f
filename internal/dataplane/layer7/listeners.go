package layer7

import (
	"maps"
	"slices"

	"fairlead.dev/fairlead/internal/lb"
)

// mergeListeners returns the sorted hosts of a port, or nil if it has no RouteListeners.
func mergeListeners(routes []attachment, port uint16, tls bool, certificates map[CertificateID]*Certificate) (out []*Host) {
	if !slices.ContainsFunc(routes, func(a attachment) bool { return len(a.route.Listeners) > 0 }) {
		return nil
	}
	routes = byPrecedence(routes)
	own := map[string]*Host{}
	for _, a := range routes {
		for i, l := range a.route.Listeners {
			if l.Port == port && own[l.Hostname] == nil {
				own[l.Hostname] = &Host{Name: l.Hostname, Tenant: a.tenant, Listener: &a.route.Listeners[i]}
			}
		}
	}
	listeners := maps.Clone(own)
	for _, a := range routes {
		for _, v := range a.route.Hosts {
			patterns := lb.HostPatterns(v.Name)
			i := slices.IndexFunc(patterns, func(p string) bool { return listeners[p] != nil })
			if i < 0 || listeners[patterns[i]].Listener.ListenerID != v.Listener || listeners[patterns[i]].Tenant != a.tenant {
				continue
			}
			if own[v.Name] == nil {
				own[v.Name] = &Host{Name: v.Name, Tenant: a.tenant, Listener: listeners[patterns[i]].Listener}
			}
			h := own[v.Name]
			if h.Rules = append(h.Rules, v.Rules...); h.Passthrough == nil {
				h.Passthrough = v.Passthrough
			}
		}
	}
	for _, h := range own {
		slices.SortStableFunc(h.Rules, compareRules)
	}
	for _, name := range slices.Sorted(maps.Keys(own)) {
		out = append(out, finishListenerHost(own, name, tls, certificates))
	}
	return out
}

// finishListenerHost adds the rules that a host inherits from the wildcards of its listener, and the
// listener's certificate.
func finishListenerHost(own map[string]*Host, name string, tls bool, certificates map[CertificateID]*Certificate) *Host {
	h := *own[name]
	l, certificate := h.Listener, CertificateID{h.Tenant, h.Listener.Certificate}
	usable := certificates[certificate] != nil
	if tls && l.Passthrough {
		switch h.Rules = nil; {
		case l.Certificate == "":
		case usable && len(h.Passthrough) > 0:
			h.Certificate = certificate
		default:
			h.Passthrough = nil
		}
		return &h
	}
	h.Rules, h.Passthrough = nil, nil
	for _, pattern := range lb.HostPatterns(name) {
		if from := own[pattern]; from != nil && from.Listener == l {
			h.Rules = append(h.Rules, from.Rules...)
		}
	}
	if tls && usable && !h.Nested() {
		h.Certificate = certificate
	}
	return &h
}

// missingCertificate reports whether a listener or backend of r names an unavailable certificate.
func missingCertificate(tenant lb.TenantID, r *lb.Route, certificates map[CertificateID]*Certificate) bool {
	missing := func(name string) bool { return name != "" && certificates[CertificateID{tenant, name}] == nil }
	for _, b := range r.Backends {
		if b.Verify != nil && missing(b.Verify.ClientCertificate) {
			return true
		}
	}
	return slices.ContainsFunc(r.Listeners, func(l lb.RouteListener) bool { return missing(l.Certificate) })
}
