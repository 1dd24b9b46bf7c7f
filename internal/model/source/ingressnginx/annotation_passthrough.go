package ingressnginx

import (
	"slices"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/internal/model/translate"
)

func (p *parser) parsePassthrough() {
	p.passthrough = p.takeBool("ssl-passthrough", false)
}

// checkPassthrough rejects an Ingress that combines ssl-passthrough with restrictions such as a password or an
// allow list. The proxies forward its TLS connections undecrypted, so those would bypass the rules. It must run
// after all other annotations are parsed.
func (p *parser) checkPassthrough() {
	// This is how an Ingress opts out of the default allow list of its class.
	if p.passthrough && !p.rule.SatisfyAny && slices.Equal(p.rule.SourceRanges, []string{"0.0.0.0/0", "::/0"}) {
		p.rule.SourceRanges = nil
	}
	if p.passthrough && !p.rejected && translate.Restricted(p.intendedRule()) {
		p.reject("ssl-passthrough", "bypasses access restrictions such as source ranges; remove it or them, or override those of the class")
		p.rule = v1alpha1.RouteRule{} // All clients get the same answer.
	}
}

// reportBypassedSettings warns if ssl-passthrough, which forwards TLS connections undecrypted, disables the
// Ingress's certificates or rewrite-target. ingress-nginx ignores the annotation by default, so some charts set
// it together with settings that need decryption.
func (t *translation) reportBypassedSettings(in Input) {
	if !t.passthrough || t.rejected || in.Canary != nil {
		return
	}

	var bypassed []string
	if len(in.Certificates) > 0 {
		bypassed = append(bypassed, "the certificates in spec.tls")
	}
	if t.rewrite != "" {
		bypassed = append(bypassed, "rewrite-target")
	}
	if len(bypassed) > 0 {
		t.problems.Add(feedback.ReasonSettingIgnored, "HTTPS does not use %s because the annotation %sssl-passthrough "+
			"forwards connections undecrypted; remove the annotation unless clients must see the backend's certificate",
			strings.Join(bypassed, " or "), Prefix)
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
