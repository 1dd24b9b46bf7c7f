package lb

import (
	"fmt"
	"slices"
)

// Compression selects the encodings that a Rule offers for its responses.
type Compression struct{ Gzip, Brotli, Zstd bool }

// omitCompression returns a copy of r that does not compress, and a warning. It is for a data plane that
// supports everything in r except compression. Other missing features make a Route refuse its requests, but
// clients can do without this one.
func (s HTTPSupport) omitCompression(tenant TenantID, r *Route) (*Route, *Problem) {
	plain := *r
	plain.Hosts = slices.Clone(r.Hosts)
	for i, host := range r.Hosts {
		plain.Hosts[i].Rules = nil
		for _, rule := range host.Rules {
			uncompressed := *rule
			uncompressed.Compression = Compression{}
			plain.Hosts[i].Rules = append(plain.Hosts[i].Rules, &uncompressed)
		}
	}

	return &plain, &Problem{
		Object: ObjectRef{Kind: KindRoute, Namespace: string(tenant), Name: r.Name},
		Effect: Degraded,
		Reason: "NotSupported",
		Message: fmt.Sprintf("responses are not compressed because the %s data plane does not support that; turn compression off, "+
			"or ask the hub administrator for a class that uses Envoy (Helm value envoy.enabled)", s.Dataplane),
	}
}
