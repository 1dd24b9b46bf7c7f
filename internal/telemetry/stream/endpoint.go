package stream

import (
	"cmp"
	"strings"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/telemetry"
	"k8s.io/apimachinery/pkg/util/validation"
)

// Endpoint is a server of streams. Its value names both its Service and the ServiceAccount of its
// clients' tokens, in the namespace fairlead-system.
type Endpoint string

const (
	// Manager serves all tenants in the hub.
	Manager Endpoint = "fairlead-manager-traffic"
	// Agent serves the users of one tenant cluster.
	Agent Endpoint = "fairlead-agent-traffic"
)

const (
	path     = "/v1/stream"
	portName = "traffic"

	audiencePrefix = "traffic.fairlead.dev/"
	// tokenLifetime is the shortest that Kubernetes allows. A stream ends at most this long after the
	// server has last verified a token.
	tokenLifetime = 10 * time.Minute
)

// Limits on concurrent streams.
const (
	maxStreamsPerComponent = 4 // A proxy or agent can reconnect before its old stream has timed out.
	maxStreamsPerTenant    = 64
	maxStreamsPerNamespace = 8
	// These limit the streams that are not authorized yet. A peer is usually an API server.
	maxHandshakesPerClient = 32
	maxHandshakesPerPeer   = 256
)

// access describes what a Request needs.
type access struct {
	// audience is that of the client's token, without the nonce. The admission policies parse it.
	audience string
	// At most maxStreams requests with the same quota are served at once.
	quota      string
	maxStreams int
}

// accessFor validates a request, and returns the token audience that authorizes it and the limit on concurrent
// streams that it counts toward. Client and server both call it, so they agree on the audience.
func (e Endpoint) accessFor(r Request) (access, error) {
	if err := r.validate(); err != nil {
		return access{}, err
	}

	s := r.Selector
	forUser := r.Type == TypeRates || r.Type == TypeLogs
	switch {
	case e == Agent && s.Namespace == v1alpha1.SystemNamespace && s.Name == string(Agent):
		// Every user may read this Service in order to find the agent. That must not open a stream.
		return access{}, Refuse("Service %s is not a load balancer", s.Name)
	case e == Agent && forUser:
		// Permission for Services stands for all kinds.
		kind, _ := telemetry.LookupKind(cmp.Or(s.Kind, "Service"))
		return access{audienceOf(kind.Group, kind.Resource, s.Namespace, s.Name), s.Namespace, maxStreamsPerNamespace}, nil
	case e == Manager && forUser:
		return access{audienceOf("tenants", s.Tenant), "users/" + s.Tenant, maxStreamsPerTenant}, nil
	case e == Manager && r.Type == TypeCounters:
		return access{audienceOf("tenants", s.Tenant), "agents/" + s.Tenant, maxStreamsPerComponent}, nil
	case e == Manager && r.Type == TypeProxy:
		return access{audienceOf("proxies", r.Proxy), "proxies/" + r.Proxy, maxStreamsPerComponent}, nil
	}
	return access{}, Refuse("unsupported type of stream %q", r.Type)
}

func (a access) audienceWith(nonce string) string { return a.audience + "/" + nonce }

func audienceOf(parts ...string) string { return audiencePrefix + strings.Join(parts, "/") }

// validate checks a request for a stream of traffic data. Its names become parts of the token audience that
// authorizes the stream, separated by slashes, so they must be valid Kubernetes names.
func (r Request) validate() error {
	s := r.Selector
	for _, name := range []string{r.Proxy, s.Tenant, s.Namespace, s.Name} {
		if name != "" && len(validation.IsDNS1123Subdomain(name)) > 0 {
			return Refuse("%q is not a valid name", name)
		}
	}
	kind, known := telemetry.LookupKind(s.Kind)
	if !known && s.Kind+s.Name != "" {
		return Refuse("unsupported kind %q", s.Kind)
	}
	if r.Type == TypeLogs && (!kind.HTTP || s.Name == "") {
		return Refuse("access logs need the name of an Ingress, HTTPRoute or GRPCRoute, such as ingress/shop")
	}
	if err := r.Filter.Validate(); err != nil {
		return Refuse("%v", err)
	}
	return nil
}
