package ingress

import (
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
)

func (p *parser) parseBackendProtocol() {
	text := p.take("backend-protocol")
	if text == "" {
		return
	}

	switch strings.ToUpper(text) {
	case "HTTP":
		p.protocol = v1alpha1.BackendHTTP
	case "HTTPS":
		p.protocol = v1alpha1.BackendHTTPS
	case "GRPC":
		p.protocol = v1alpha1.BackendHTTP2
	case "GRPCS":
		p.protocol = v1alpha1.BackendHTTP2TLS
	default:
		p.ignore("backend-protocol", "HTTP, HTTPS, GRPC or GRPCS")
	}
}
