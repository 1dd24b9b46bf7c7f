package ingress

import (
	"cmp"
	"context"
	"regexp"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/feedback"
	"fairlead.dev/fairlead/internal/agent/syncer"
	networkingv1 "k8s.io/api/networking/v1"
)

const (
	// mirrorBackend names the backend for the annotation mirror-target.
	mirrorBackend = "mirror"
	// mirrorBytes is the largest encoded size of a rule's mirror.
	mirrorBytes = 320
)

var mirrorTargetPattern = regexp.MustCompile(`^(https?)://([^/?#@$]+)/?\$(?:request_uri|\{request_uri\})$`)

// mirror is the server that gets copies of the requests. Its host is "" if there is none.
type mirror struct {
	urlServer
	// hostHeader is "" to keep the Host header.
	hostHeader string
}

func (p *parser) parseMirror() {
	target := p.take("mirror-target")
	hostHeader := p.take("mirror-host")
	body := p.take("mirror-request-body")
	if target == "" {
		return
	}

	var server urlServer
	parts := mirrorTargetPattern.FindStringSubmatch(target)
	if parts == nil || !server.parse(parts[1], parts[2]) {
		p.ignore("mirror-target", "a server followed by $request_uri, such as https://test.example.com$request_uri")
		return
	}
	if body == "off" {
		p.problems.add(feedback.ReasonSettingIgnored,
			"Requests are not mirrored because the copies would include the body; remove the annotation %smirror-request-body", nginxPrefix)
		return
	}

	hostHeader = strings.ToLower(cmp.Or(hostHeader, server.host))
	if requestHostPattern.MatchString(hostHeader) {
		hostHeader = ""
	}
	if err := checkActions(v1alpha1.RouteRule{MirrorHostname: hostHeader}); err != nil {
		p.ignore("mirror-target", "a DNS name in it or in mirror-host")
		return
	}
	p.mirror = mirror{urlServer: server, hostHeader: hostHeader}
}

// mirrorService returns the Service that the annotation mirror-target may name, if any.
func mirrorService(ing *networkingv1.Ingress) syncer.Key {
	p := newParser(ing.Annotations, "mirror-target")
	p.parseMirror()
	key, _ := serviceNamedBy(p.mirror.host)
	return key
}

// ruleBytes estimates what the mirror adds to the encoded size of each rule.
func (m mirror) ruleBytes() int {
	if m.host == "" {
		return 0
	}
	return mirrorBytes
}

func (t *translation) addMirror(in input, rule *v1alpha1.RouteRule) {
	if !t.rejected && in.prepared.has(mirrorBackend) {
		rule.Mirrors = []v1alpha1.Mirror{{Backend: mirrorBackend}}
		rule.MirrorHostname = t.mirror.hostHeader
	}
}

// prepareMirror resolves the server of m. mainRoute may be nil.
func (b *builder) prepareMirror(ctx context.Context, p *prepared, mainRoute *v1alpha1.Route, m mirror) error {
	if m.host == "" {
		return nil
	}
	if isCanary(b.ingress) {
		p.borrow(mainRoute, mirrorBackend)
		return nil
	}

	b.refreshHostsLater()
	backend, problem, err := b.resolveHost(ctx, mirrorBackend, m.host, m.port)
	if err != nil {
		return err
	}
	if problem != "" {
		b.problems.add(feedback.ReasonInvalidBackend, "Requests are not mirrored to the server in %smirror-target because %s", nginxPrefix, problem)
		return nil
	}

	backend.Name = mirrorBackend
	backend.Protocol = m.protocol()
	p.backends = append(p.backends, backend)
	return nil
}
