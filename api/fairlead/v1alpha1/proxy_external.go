package v1alpha1

const (
	// AnnotationExternalTraffic on a Proxy holds its ExternalTraffic. The manager sets it.
	AnnotationExternalTraffic = "fairlead.dev/external-traffic"
	// AnnotationNodeExcluded on a Proxy means that its Node has the label
	// node.kubernetes.io/exclude-from-external-load-balancers. The proxy sets it.
	AnnotationNodeExcluded = "fairlead.dev/node-excluded"
)

// ExternalTraffic says whether external load balancers send new connections to a proxy.
type ExternalTraffic string

const (
	// ExternalNone means that they send none.
	ExternalNone ExternalTraffic = ""
	// ExternalJoining means that the proxy is a ready endpoint, but they may not have noticed yet.
	ExternalJoining ExternalTraffic = "Joining"
	// ExternalReceiving means that the proxy is a ready endpoint.
	ExternalReceiving ExternalTraffic = "Receiving"
	// ExternalRequired means that a draining proxy stays ready, because no other can replace it.
	ExternalRequired ExternalTraffic = "Required"
	// ExternalLeaving means that the proxy is no longer ready, but they may not have noticed yet.
	ExternalLeaving ExternalTraffic = "Leaving"
)

// IsReady reports whether the proxy is a ready endpoint.
func (t ExternalTraffic) IsReady() bool {
	return t == ExternalJoining || t == ExternalReceiving || t == ExternalRequired
}

// ExternalTraffic returns the value of AnnotationExternalTraffic.
func (p *Proxy) ExternalTraffic() ExternalTraffic {
	return ExternalTraffic(p.Annotations[AnnotationExternalTraffic])
}

// IsNodeExcluded reports whether the Proxy has AnnotationNodeExcluded.
func (p *Proxy) IsNodeExcluded() bool { return p.Annotations[AnnotationNodeExcluded] != "" }
