package budget

import "fairlead.dev/fairlead/internal/model/lb"

// tlsContextBytes is a filter chain's copy of a certificate.
const tlsContextBytes = 20 << 10

// alternativeCertificatesBytes is what a listener's certificates after the first add to one filter chain.
// Each counts as a chain of its own, which also limits CPU time: Envoy reloads all of them when one is renewed.
func alternativeCertificatesBytes(listener lb.RouteListener) int64 {
	alternatives := int64(max(len(listener.Certificates)-1, 0))
	return alternatives * (TLSChainBytes + parsedCopies*textBytes(listener.ClientCABundle))
}

// passthroughBytes is what a Route needs once if it forwards connections: the statistics of that filter, and
// a second cluster for each backend.
func passthroughBytes(route *lb.Route) int64 {
	const statisticsBytes = 20 << 10
	for _, v := range route.Hosts {
		if len(v.Passthrough) > 0 {
			return statisticsBytes + int64(len(route.Backends))*backendBytes
		}
	}
	return 0
}

// listenerKey identifies a listener on a LoadBalancer.
type listenerKey struct {
	parent
	lb.ListenerID
}

// termination is the cost of a listener that decrypts connections and then forwards them. Each of its
// hosts has a copy of its TLS settings. The listener and the hosts usually belong to different Routes.
type termination struct {
	hosts, bytesPerHost int64
}

func (t termination) bytes() int64 { return t.hosts * t.bytesPerHost }

// terminationsOf collects the cost of listeners that decrypt TLS and pass the connection on without parsing HTTP.
// Each host on such a listener needs its own TLS context. The listener and its hosts can come from different Routes,
// so the number of hosts and the bytes per host are returned separately, for the tracker to multiply.
func terminationsOf(route *lb.Route, ports Ports) map[listenerKey]termination {
	terminations := map[listenerKey]termination{}
	loadBalancer := keyOf(route, "").parent.Value()
	for _, listener := range route.Listeners {
		if listener.Passthrough && len(listener.Certificates) > 0 {
			_, tls := ports.copies(listener.ListenerID)
			key := listenerKey{loadBalancer, listener.ListenerID}
			t := terminations[key]
			t.bytesPerHost += tls * (tlsContextBytes + parsedCopies*textBytes(listener.ClientCABundle))
			t.bytesPerHost += tls * alternativeCertificatesBytes(listener)
			terminations[key] = t
		}
	}

	for _, v := range route.Hosts {
		if len(v.Passthrough) > 0 {
			key := listenerKey{loadBalancer, v.Listener}
			t := terminations[key]
			t.hosts++
			terminations[key] = t
		}
	}
	return terminations
}

// addTermination adds (sign 1) or removes (sign -1) one Route's contribution to a listener that decrypts TLS for
// passthrough hosts, and updates the total memory. See terminationsOf.
func (tr *tracker) addTermination(key listenerKey, change termination, sign int) {
	previous := tr.terminations[key]
	next := termination{
		hosts:        previous.hosts + int64(sign)*change.hosts,
		bytesPerHost: previous.bytesPerHost + int64(sign)*change.bytesPerHost,
	}
	tr.bytes += next.bytes() - previous.bytes()

	if next == (termination{}) {
		delete(tr.terminations, key)
	} else {
		tr.terminations[key] = next
	}
}
