package ingress

import (
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/translate"
)

func (p *parser) parsePassthrough() {
	p.passthrough = p.takeBool("ssl-passthrough", false)
}

// checkPassthrough rejects an Ingress whose restrictions its TLS connections would bypass. It must run
// after all features.
func (p *parser) checkPassthrough() {
	if p.passthrough && !p.rejected && translate.Restricted(p.intendedRule()) {
		p.reject("ssl-passthrough", "bypasses access restrictions such as source ranges; remove it or them")
		p.rule = v1alpha1.RouteRule{} // All clients get the same answer.
	}
}

// passthroughEntry returns the entry whose backend gets the TLS connections of a host, because the
// proxy cannot see their paths. paths must not be empty.
func passthroughEntry(paths []entry) entry {
	for _, e := range paths {
		if e.path == "/" {
			return e
		}
	}
	return paths[0]
}
