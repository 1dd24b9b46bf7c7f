package envoy

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	clusterv3 "github.com/envoyproxy/go-control-plane/envoy/config/cluster/v3"
	listenerv3 "github.com/envoyproxy/go-control-plane/envoy/config/listener/v3"
	tlsv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/transport_sockets/tls/v3"

	"fairlead.dev/fairlead/internal/model/lb"
)

// The filter chains of a TLS listener are separate resources, so that Envoy reads only the new ones when the
// listener changes. The name of a chain ends with a hash of its content. A changed chain therefore changes
// the listener, and Envoy reports when that is ready.
//
// Envoy 1.40 never requests the secret of such a chain, but all users of a secret share one subscription.
// A temporary cluster starts it, and the chain keeps it.

// chainsPerBatch limits the memory of the temporary clusters.
const chainsPerBatch = 200

// filterChain is a filter chain of a TLS listener.
type filterChain struct {
	*resource
	tenant lb.TenantID
	// certificates is empty if the chain does not decrypt.
	certificates []lb.CertificateID
	// shared is true if the chain uses the shared table of its tenant.
	shared bool
	policy lb.TLSPolicy
}

// newGate returns an empty filter chain for which a listener with the given chains waits, and which no host uses.
//
// Envoy 1.40 activates a listener when its last chain is ready, but passes chains to its worker threads only
// afterward. The workers meanwhile close the connections that select those chains. The gate is sent after all
// other chains, so that only it is late.
func newGate(listenerName string, chains map[string]*filterChain) *filterChain {
	names := strings.Join(slices.Sorted(maps.Keys(chains)), "\n")
	name := listenerName + "/_gate/" + contentHash([]byte(names))
	return &filterChain{resource: newResource(chainType, name, encode(&listenerv3.FilterChain{Name: name}))}
}

// sendRequestedChains sends the TLS filter chains that Envoy's listeners are waiting for, and returns once
// Envoy has accepted or rejected them. A chain holds the TLS settings of a host, and is a separate xDS
// resource. They go in batches, because Envoy needs temporary memory to load their certificates.
func (s *session) sendRequestedChains(ctx context.Context) error {
	var chains, gates []*filterChain
	for _, l := range s.listeners {
		for _, chain := range l.chains {
			if s.needsChain(chain) {
				chains = append(chains, chain)
			}
		}
		if l.gate != nil && s.needsChain(l.gate) {
			gates = append(gates, l.gate)
		}
	}

	for batch := range slices.Chunk(chains, chainsPerBatch) {
		if err := s.sendChains(ctx, batch); err != nil {
			return err
		}
	}
	if len(gates) == 0 {
		return nil
	}
	// All gates share a batch, so that the listeners of a new Envoy open together.
	return s.sendChains(ctx, gates)
}

// needsChain omits a rejected chain until Envoy requests it again or one of its certificates changes.
// Otherwise, one tenant's invalid chains would delay every update.
func (s *session) needsChain(chain *filterChain) bool {
	chains := s.stream.chains
	held, answered := chains.held[chain.Name]
	if !chains.subscribed[chain.Name] || held == chain.Version {
		return false
	}

	versions, rejected := s.rejectedWith[chain.Name]
	return !answered || !rejected || !slices.Equal(versions, s.secretVersions(chain))
}

func (s *session) secretVersions(chain *filterChain) (versions []string) {
	for _, id := range chain.certificates {
		if cert := s.certificates[id]; cert != nil {
			versions = append(versions, cert.secret.Version)
		}
	}
	return versions
}

// sendChains sends TLS filter chains to Envoy, and records which it rejects. Envoy does not request the certificates
// of such chains by itself, so temporary clusters that refer to them (see secretLoader) go first.
func (s *session) sendChains(ctx context.Context, chains []*filterChain) error {
	loaders := map[string]*resource{}
	for _, chain := range chains {
		for _, id := range chain.certificates {
			loader := secretLoader(id)
			loaders[loader.Name] = loader
		}
	}

	xds := s.stream
	xds.offer(xds.clusters, slices.Collect(maps.Values(loaders))...)
	for _, chain := range chains {
		// Envoy does not request a secret again if a listener of an earlier release uses it with other settings.
		for _, id := range chain.certificates {
			xds.resend(xds.secrets, secretName(id))
		}
	}
	if err := xds.settle(ctx); err != nil {
		return err
	}

	for _, chain := range chains {
		xds.offer(xds.chains, chain.resource)
	}
	xds.remove(xds.clusters, slices.Collect(maps.Keys(loaders)))
	if err := xds.settle(ctx); err != nil {
		return err
	}

	for _, chain := range chains {
		if _, rejected := xds.chains.rejected[chain.Name]; rejected {
			s.rejectedWith[chain.Name] = s.secretVersions(chain)
		} else {
			delete(s.rejectedWith, chain.Name)
		}
	}
	return nil
}

// secretLoader returns a cluster that makes Envoy request a certificate. No route refers to it.
func secretLoader(id lb.CertificateID) *resource {
	name := "secret/" + secretName(id)
	tls := &tlsv3.UpstreamTlsContext{CommonTlsContext: usingCertificates(id)}
	return newResource(clusterType, name, encode(&clusterv3.Cluster{Name: name, TransportSocket: tlsSocket(tls)}))
}

// usingCertificates returns TLS settings that refer to certificates by name. Envoy fetches the certificates
// and their keys separately, as secrets on the proxy's xDS stream.
func usingCertificates(ids ...lb.CertificateID) *tlsv3.CommonTlsContext {
	source := fromStream()
	// If the proxy stops between a secretLoader and its secret, the default timeout unblocks Envoy.
	source.InitialFetchTimeout = nil

	var secrets []*tlsv3.SdsSecretConfig
	for _, id := range ids {
		secrets = append(secrets, &tlsv3.SdsSecretConfig{Name: secretName(id), SdsConfig: source})
	}
	return &tlsv3.CommonTlsContext{TlsCertificateSdsSecretConfigs: secrets}
}

// chainProblems reports the Routes of the hosts whose filter chain Envoy has rejected. Envoy closes the
// connections to those hosts, and serves the others.
func (s *session) chainProblems(l *listener) (problems []lb.Problem) {
	rejections := s.stream.chains.rejected
	if len(rejections) == 0 {
		return nil
	}

	for _, h := range l.source.Hosts {
		chain := l.hosts[h].chain
		if chain == nil {
			continue
		}
		if cause, rejected := rejections[chain.Name]; rejected {
			message := fmt.Sprintf("Envoy rejected the TLS settings for host %q: %.300s", h.Name, cause)
			problems = append(problems, l.hostProblems(h, message)...)
		}
	}
	return problems
}
