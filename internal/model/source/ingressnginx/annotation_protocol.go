package ingressnginx

import (
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
)

// parseBackendProtocol reads the annotation that says whether the backends expect HTTP, HTTPS or gRPC.
func (p *parser) parseBackendProtocol() {
	text := p.take("backend-protocol")
	if text == "" {
		return
	}

	switch strings.ToUpper(text) {
	case "HTTP":
		p.backend.Protocol = v1alpha1.BackendHTTP
	case "HTTPS":
		p.backend.Protocol = v1alpha1.BackendHTTPS
	case "GRPC":
		p.backend.Protocol = v1alpha1.BackendHTTP2
	case "GRPCS":
		p.backend.Protocol = v1alpha1.BackendHTTP2TLS
	case "FCGI", "AJP":
		p.problems.Add(clusterv1.ReasonInvalid, "The backends get HTTP because the annotation %sbackend-protocol names an "+
			"unsupported protocol; put a web server in front of them", Prefix)
	default:
		p.ignore("backend-protocol", "HTTP, HTTPS, GRPC or GRPCS")
	}
}
