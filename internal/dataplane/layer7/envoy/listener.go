package envoy

import (
	"fmt"
	"slices"

	listenerv3 "github.com/envoyproxy/go-control-plane/envoy/config/listener/v3"
	inspectorv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/listener/tls_inspector/v3"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/model/lb"
)

// listenerFeatures holds the features that listeners and their tables implement.
const listenerFeatures = lb.FeatureListeners | lb.FeaturePassthrough | lb.FeatureDeepWildcards | lb.FeatureTrustedProxies | lb.FeatureClientAuth |
	lb.FeatureTLSPolicy

// listener holds the resources of a Listener. Without TLS, it has one route table. With TLS, each host
// uses a filter chain, and a table of its own or that of its tenant.
type listener struct {
	source *layer7.Listener
	// unusable says why Envoy cannot use some of the listener's certificates.
	unusable  map[lb.CertificateID]string
	hosts     map[*lb.Host]*host
	reporting reporting
	logged    *layer7.LogSelection

	// assemble sets these.
	resource *resource
	tables   []*resource
	chains   map[string]*filterChain
	problems []lb.Problem
	// gate is the result of newGate for resource. It is nil without TLS.
	gate *filterChain
	// selection describes resource.
	selection selection
	// changedBy holds the tenants whose changes to the selection are applied, and delayed the other ones.
	changedBy, delayed map[lb.TenantID]bool
}

// host caches the encoded pieces of a Host.
type host struct {
	parts []*routePart
	// logged is the result of loggedRoutes.
	logged []string
	// chain is nil if the host has no filter chain.
	chain *filterChain
	// virtualHost is the result of ownVirtualHost, or nil.
	virtualHost []byte
	// onlyRedirects is set together with virtualHost.
	onlyRedirects bool
	// table is the result of tlsTable if that does not depend on other hosts, or nil.
	table *resource
}

func listenerName(l *layer7.Listener) string { return l.Bind.String() }

// encodeHosts converts each host of the listener to Envoy's routes and TLS filter chain, and takes the
// unchanged hosts from previous, which may be nil. It returns the newly encoded rules. The caller must have
// Envoy validate those, so that an invalid rule cannot block a whole route table, and then call assemble.
func (l *listener) encodeHosts(previous *listener) (added []*routePart) {
	var reusable map[*lb.Host]*host
	if previous != nil && previous.source.TLS == l.source.TLS && slices.Equal(previous.source.Sources, l.source.Sources) &&
		previous.source.ReadsRequestsLike(l.source) {
		reusable = previous.hosts
	}
	l.hosts = make(map[*lb.Host]*host, len(l.source.Hosts))
	for _, h := range l.source.Hosts {
		encoded := reusable[h]
		if encoded == nil {
			encoded = &host{parts: slices.Concat(blockParts(h), clientAuthParts(h), routeParts(l.source, h)), chain: l.chain(h)}
			added = append(added, encoded.parts...)
		}
		if logged := loggedRoutes(h, l.logged); !slices.Equal(logged, encoded.logged) {
			encoded = &host{parts: encoded.parts, chain: encoded.chain, logged: logged}
		}
		l.hosts[h] = encoded
	}
	return added
}

// assemble builds the Envoy listener and its route tables from the results of encodeHosts, and records the
// problems of its Routes. previous is the TLS listener that it replaces, or an empty one. paced holds the
// tenants whose TLS changes must wait, because they have made too many recently.
func (l *listener) assemble(previous *listener, paced map[lb.TenantID]bool) {
	if l.source.TLS {
		l.assembleTLS(previous, paced)
	} else {
		l.assemblePlain()
	}
	for _, h := range l.source.Hosts {
		l.addProblems(h)
	}
}

// assemblePlain builds the Envoy listener and the single route table for a port without TLS.
func (l *listener) assemblePlain() {
	name := listenerName(l.source)
	l.tables = []*resource{table(name, tableHeader(l.source), l.plainVirtualHosts())}
	l.resource = newResource(listenerType, name, l.encodeBehindProxies(&listenerv3.Listener{
		Name:    name,
		Address: socketAddress(l.source.Bind),
		// Without this filter, only the much longer idle timeout would apply to a client that sends nothing.
		// It lets any other first bytes pass. Unlike the HTTP inspector, it is hardened against untrusted clients.
		ListenerFilters: []*listenerv3.ListenerFilter{{
			Name:       "first-request",
			ConfigType: &listenerv3.ListenerFilter_TypedConfig{TypedConfig: pack(&inspectorv3.TlsInspector{})},
		}},
		FilterChains: []*listenerv3.FilterChain{{Filters: []*listenerv3.Filter{
			quotaFilter(l.source.ID.Tenant),
			l.connectionManager(name, defaultStatPrefix),
		}}},

		ListenerFiltersTimeout:        durationpb.New(layer7.HandshakeTimeout),
		PerConnectionBufferLimitBytes: wrapperspb.UInt32(layer7.BufferBytes),
		SocketOptions:                 socketOptions(),
		TcpKeepalive:                  keepalive(),
	}))
}

// hostChains holds nil for the hosts that have no filter chain.
type hostChains map[*lb.Host]*filterChain

// wantedChains returns the TLS filter chain that each host should have if no change is delayed. A host without a
// usable certificate gets none.
func (l *listener) wantedChains() hostChains {
	chains := make(hostChains, len(l.hosts))
	for h, encoded := range l.hosts {
		if l.handshakeProblem(h) == "" {
			chains[h] = encoded.chain
		} else if len(h.AlternativeCertificates) > 0 {
			chains[h] = l.chainWithUsableCertificates(h)
		}
	}
	return chains
}

func (l *listener) isUnusable(id lb.CertificateID) bool { return l.unusable[id] != "" }

// chainWithUsableCertificates keeps one unusable certificate from closing a Gateway's whole listener. It
// returns nil if none is left.
func (l *listener) chainWithUsableCertificates(h *lb.Host) *filterChain {
	usable := slices.DeleteFunc(h.Certificates(), l.isUnusable)
	if len(usable) == 0 {
		return nil
	}

	reduced := *h
	reduced.Certificate = usable[0]
	reduced.AlternativeCertificates = usable[1:]
	return l.chain(&reduced)
}

// assembleTLS builds the Envoy listener, filter chains and route tables for a TLS port. If no tenant's change to the
// selection of chains is applied, it keeps the previous listener resource, because Envoy holds each replaced version
// in memory while it drains.
func (l *listener) assembleTLS(previous *listener, paced map[lb.TenantID]bool) {
	chains, withoutSNI := l.selectChains(previous, paced)
	l.chains = map[string]*filterChain{}
	header := tableHeader(l.source)
	for _, h := range l.source.Hosts {
		if chains[h] == nil {
			continue
		}
		chain := l.addChain(chains[h])
		if chain.Name == l.hosts[h].chain.Name {
			l.hosts[h].chain = chain
		}
		if !h.SharesConnections && len(h.Passthrough) == 0 {
			l.tables = append(l.tables, l.tlsTable(h, header))
		}
	}
	l.tables = append(l.tables, l.sharedTables(chains, withoutSNI, header)...)
	if withoutSNI != nil {
		l.addChain(withoutSNI)
	}

	if len(l.changedBy) == 0 && previous.resource != nil {
		// If this selects a chain that has been removed, Envoy closes the connection.
		l.selection = previous.selection
		l.resource = previous.resource
		l.gate = previous.gate
		return
	}

	l.selection = l.newSelection(chains, withoutSNI)
	name := listenerName(l.source)
	l.gate = newGate(name, l.chains)
	encoded := l.encodeBehindProxies(&listenerv3.Listener{
		Name:    name,
		Address: socketAddress(l.source.Bind),
		ListenerFilters: []*listenerv3.ListenerFilter{{
			Name:       "server-name",
			ConfigType: &listenerv3.ListenerFilter_TypedConfig{TypedConfig: pack(&inspectorv3.TlsInspector{})},
		}},
		FilterChains:       []*listenerv3.FilterChain{{Name: closeChain}},
		FilterChainMatcher: l.chainMatcher(chains, withoutSNI),
		FcdsConfig:         &listenerv3.Listener_FcdsConfig{ConfigSource: fromStream()},

		ListenerFiltersTimeout:        durationpb.New(layer7.HandshakeTimeout),
		PerConnectionBufferLimitBytes: wrapperspb.UInt32(layer7.BufferBytes),
		SocketOptions:                 socketOptions(),
		TcpKeepalive:                  keepalive(),
	})
	l.resource = newResource(listenerType, name, encoded)
}

// addChain returns the listener's only copy of a chain.
func (l *listener) addChain(chain *filterChain) *filterChain {
	if l.chains[chain.Name] == nil {
		l.chains[chain.Name] = chain
	}
	return l.chains[chain.Name]
}

// addProblems reports the Routes that are not served on a host.
func (l *listener) addProblems(h *lb.Host) {
	if cause := l.handshakeProblem(h); cause != "" {
		message := fmt.Sprintf("%s for host %q cannot be used, because %.300s; replace it", l.describeUnusableCertificate(h), h.Name, cause)
		l.problems = append(l.problems, l.hostProblems(h, message)...)
		return
	}

	for _, part := range l.hosts[h].parts {
		if part.rejection != "" {
			message := fmt.Sprintf("Envoy rejected a rule for host %q: %.300s", h.Name, part.rejection)
			l.problems = appendInvalid(l.problems, part.route, message)
		}
	}
}

// describeUnusableCertificate names the certificate if h has several. The name starts with that of its Secret.
func (l *listener) describeUnusableCertificate(h *lb.Host) string {
	for _, id := range h.Certificates() {
		if l.unusable[id] != "" && len(h.AlternativeCertificates) > 0 {
			return "the certificate " + id.Name
		}
	}
	return "the certificate"
}

// hostProblems returns a problem for each Route of a host.
func (l *listener) hostProblems(h *lb.Host, message string) (problems []lb.Problem) {
	for _, part := range l.hosts[h].parts {
		problems = appendInvalid(problems, part.route, message)
	}
	if h.Listener != nil {
		problems = appendInvalid(problems, layer7.RouteRef(h.Tenant, h.Listener.Route), message)
	}
	return appendInvalid(problems, layer7.RouteRef(h.Tenant, h.PassthroughRoute), message)
}

func appendInvalid(problems []lb.Problem, route lb.ObjectRef, message string) []lb.Problem {
	if route.Name == "" {
		return problems
	}
	return append(problems, lb.Problem{Object: route, Reason: "Invalid", Message: message})
}

// tableName returns the name of the Envoy route table that serves the TLS connections for h. A host has a
// table of its own, unless it may share connections with its tenant's other hosts.
func (l *listener) tableName(h *lb.Host) string {
	if h.SharesConnections {
		return l.sharedTableName(h.Tenant)
	}
	if h.ClientAuth != nil {
		// TrustID identifies the client CAs, so changing them renames the table. Open connections keep the old name,
		// whose table then tells their clients to connect again.
		return listenerName(l.source) + "/" + h.Name + "/" + h.ClientAuth.TrustID
	}
	return listenerName(l.source) + "/" + h.Name
}
