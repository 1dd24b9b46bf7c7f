package ingressnginx

import (
	"cmp"
	"regexp"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/apimachinery/pkg/types"
)

const (
	// MirrorBackend names the backend for the annotation mirror-target.
	MirrorBackend = "mirror"
	// mirrorBytes is the largest encoded size of a rule's mirror.
	mirrorBytes = 320
)

var mirrorTargetPattern = regexp.MustCompile(`^(https?)://([^/?#@$]+)/?\$(?:request_uri|\{request_uri\})$`)

// mirror is the server that gets copies of the requests. Its host is "" if there is none.
type mirror struct {
	Server
	// hostHeader is "" to keep the Host header.
	hostHeader string
}

// parseMirror reads the mirror annotations, which send a copy of each request to another server. Unsupported values
// only disable the copies.
func (p *parser) parseMirror() {
	target := p.take("mirror-target")
	hostHeader := p.take("mirror-host")
	body := p.take("mirror-request-body")
	if target == "" {
		return
	}

	var server Server
	parts := mirrorTargetPattern.FindStringSubmatch(target)
	if parts == nil || !server.parse(parts[1], parts[2]) {
		p.ignore("mirror-target", "a server followed by $request_uri, such as https://test.example.com$request_uri")
		return
	}
	if body == "off" {
		p.problems.Add(feedback.ReasonSettingIgnored,
			"Requests are not mirrored because the copies would include the body; remove the annotation %smirror-request-body", Prefix)
		return
	}

	hostHeader = strings.ToLower(cmp.Or(hostHeader, server.Host))
	if requestHostPattern.MatchString(hostHeader) {
		hostHeader = ""
	}
	if err := checkActions(v1alpha1.RouteRule{MirrorHostname: hostHeader}); err != nil {
		p.ignore("mirror-target", "a DNS name in it or in mirror-host")
		return
	}
	p.mirror = mirror{Server: server, hostHeader: hostHeader}
}

// mirrorService returns the Service that the annotation mirror-target may name, if any.
func mirrorService(ing *networkingv1.Ingress) types.NamespacedName {
	p := newParser(ing.Annotations, "mirror-target")
	p.parseMirror()
	key, _ := ServiceNamedBy(p.mirror.Host)
	return key
}

// ruleBytes estimates what the mirror adds to the encoded size of each rule.
func (m mirror) ruleBytes() int {
	if m.Host == "" {
		return 0
	}
	return mirrorBytes
}

func (t *translation) addMirror(in Input, rule *v1alpha1.RouteRule) {
	if !t.rejected && in.Prepared.Has(MirrorBackend) {
		rule.Mirrors = []v1alpha1.Mirror{{Backend: MirrorBackend}}
		rule.MirrorHostname = t.mirror.hostHeader
	}
}
