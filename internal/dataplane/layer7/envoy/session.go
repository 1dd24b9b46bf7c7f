package envoy

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/dataplane/layer7/bind"
	"fairlead.dev/fairlead/internal/model/lb"
)

// session configures one Envoy process for as long as it is connected.
type session struct {
	stream    *stream
	admin     *admin
	wake      chan struct{}
	reporting reporting
	// logged is the selection that sync applies.
	logged *layer7.LogSelection

	pacer *pacer
	// paced holds the tenants that are paced during the current update.
	paced map[lb.TenantID]bool
	// delayedListeners lists the new listeners of those tenants.
	delayedListeners []*layer7.Listener

	// These hold the resources of the last update, by the pointer that they were built from.
	backends     map[backendUse]*backend
	certificates map[lb.CertificateID]*certificate
	listeners    map[string]*listener
	// clientCAs holds Envoy's objection to each trustKey in use, or "".
	clientCAs map[lb.CertificateID]string
	// rejectedWith holds the secretVersions with which Envoy has rejected each filter chain, by its name.
	rejectedWith map[string][]string
	// generated is the generatedCertificate, once a listener has needed it.
	generated *certificate
	// selfSigned generates its result on the first call.
	selfSigned func() (keyPair, error)
	// collectorRejection is Envoy's objection to the collector's cluster, or "".
	collectorRejection string
	// tunnelRefusal says why this Envoy cannot use tunnels, or is "".
	tunnelRefusal string

	connected  time.Time
	supervised bool
	// updating is held during sync.
	updating sync.Mutex

	// These are written under Server.mu. Until Envoy's phase is known, it counts as serving. completed
	// is nil until the session's first update has finished.
	phase     phase
	completed *update
	problems  []lb.Problem
}

// newSession returns the state with which the proxy configures one Envoy process, for as long as that process
// stays connected to the xDS stream.
func newSession(stream *stream, admin *admin, reporting reporting) *session {
	return &session{
		stream:       stream,
		admin:        admin,
		wake:         make(chan struct{}, 1),
		reporting:    reporting,
		pacer:        newPacer(),
		connected:    time.Now(),
		phase:        phaseServing,
		rejectedWith: map[string][]string{},
		selfSigned:   sync.OnceValues(generateSelfSigned),
	}
}

// sync makes one Envoy process serve c, and returns the problems of the listeners and Routes that it rejects or
// that must wait. It sends backends, then certificates, routes and listeners, and removes unused resources
// last, so that no resource ever refers to a missing one.
func (s *session) sync(ctx context.Context, c *layer7.Config) ([]lb.Problem, error) {
	s.paced = s.pacer.advance(time.Now())
	c = s.withoutDelayedListeners(c)
	s.buildBackends(c)
	if err := s.addClusters(ctx); err != nil {
		return nil, err
	}
	if err := s.addCollector(ctx); err != nil {
		return nil, err
	}
	if err := s.checkClientCAs(ctx, c); err != nil {
		return nil, err
	}

	// Envoy sees a new certificate only when a listener uses it. If it rejects one, the listeners are
	// built again without it.
	s.buildSecrets(c)
	if err := s.addGeneratedCertificate(c); err != nil {
		return nil, err
	}
	for {
		if err := s.updateListeners(ctx, c); err != nil {
			return nil, err
		}
		newlyRejected, err := s.replaceRejectedSecrets(ctx)
		if err != nil {
			return nil, err
		}
		if newlyRejected == 0 {
			break
		}
	}

	if err := s.removeUnused(ctx); err != nil {
		return nil, err
	}
	if s.completed == nil {
		runtime, _ := s.admin.runtime(ctx) // After an error, the default limit applies.
		s.pacer.memoryLimit = memoryLimit(runtime)
	}
	return s.collectProblems(c), nil
}

// buildBackends encodes only the backends that have changed. It stores their Envoy clusters and endpoints in
// s.backends, from which addClusters sends them.
func (s *session) buildBackends(c *layer7.Config) {
	previous := s.backends
	s.backends = make(map[backendUse]*backend, len(c.Backends))
	for _, use := range backendUses(c) {
		b := previous[use]
		if b == nil || b.source != c.Backends[use.id] {
			b = newBackend(use, c.Backends[use.id])
		}
		s.backends[use] = b
	}
}

// addClusters sends the clusters and their endpoints, and returns once Envoy has accepted or rejected
// each one. collectProblems reports the rejections.
func (s *session) addClusters(ctx context.Context) error {
	xds := s.stream
	if err := xds.settle(ctx, func() bool { return xds.clusters.requested }); err != nil {
		return err
	}

	// Envoy rejects a response as a whole. A tenant's certificates can make a cluster invalid, so each
	// cluster with certificates gets a response of its own.
	var batch, endpoints []*resource
	for _, b := range s.backends {
		endpoints = append(endpoints, b.endpoints)
		if b.source.Verify == nil {
			batch = append(batch, b.cluster)
		}
	}
	sent := xds.offer(xds.clusters, batch...)
	for _, b := range s.backends {
		if b.source.Verify != nil {
			sent = append(sent, xds.offer(xds.clusters, b.cluster)...)
		}
	}
	xds.ensureFirstResponse(xds.clusters)

	for _, cluster := range sent {
		// A changed cluster waits for its endpoints, but does not request them again. After a reconnect, Envoy
		// may not even have said yet which endpoints it has.
		xds.endpoints.awaited[cluster.Name] = true
	}
	xds.offer(xds.endpoints, endpoints...)
	if err := xds.settle(ctx); err != nil {
		return err
	}
	return s.disableClustersWithRejectedTLS(ctx)
}

// disableClustersWithRejectedTLS replaces each cluster whose CA bundle or client certificate Envoy has rejected with
// an empty one. Envoy would otherwise keep using the previous TLS settings.
func (s *session) disableClustersWithRejectedTLS(ctx context.Context) error {
	xds := s.stream
	for _, b := range s.backends {
		if _, rejected := xds.clusters.rejected[b.cluster.Name]; rejected && b.source.Verify != nil {
			b.reject()
			xds.offer(xds.clusters, b.cluster)
		}
	}
	return xds.settle(ctx)
}

// updateListeners sends the usable certificates, and then the listeners that refer to them.
func (s *session) updateListeners(ctx context.Context, c *layer7.Config) error {
	s.stream.offer(s.stream.secrets, s.usableSecrets()...)
	if err := s.stream.settle(ctx); err != nil {
		return err
	}
	if _, err := s.replaceRejectedSecrets(ctx); err != nil {
		return err
	}
	if err := s.buildListeners(ctx, c); err != nil {
		return err
	}
	return s.replaceListeners(ctx, c)
}

// removeUnused withdraws the secrets, clusters and endpoints that no listener refers to anymore.
func (s *session) removeUnused(ctx context.Context) error {
	var clusters, endpoints []*resource
	for _, b := range s.backends {
		clusters = append(clusters, b.cluster)
		endpoints = append(endpoints, b.endpoints)
	}
	if c := s.reporting.collector; c != nil {
		clusters = append(clusters, c.cluster)
	}

	xds := s.stream
	xds.retain(xds.secrets, s.usableSecrets())
	xds.retain(xds.clusters, clusters)
	xds.retain(xds.endpoints, endpoints)
	return xds.settle(ctx)
}

// buildSecrets encodes the new and changed certificates of c as Envoy secrets in s.certificates. A changed
// certificate gets another try if Envoy has rejected its previous version.
func (s *session) buildSecrets(c *layer7.Config) {
	previous := s.certificates
	s.certificates = make(map[lb.CertificateID]*certificate, len(c.Certificates))
	for id, source := range c.Certificates {
		cert := previous[id]
		if cert == nil || cert.source != source {
			cert = newCertificate(id, source)
			delete(s.stream.secrets.rejected, secretName(id))
		}
		s.certificates[id] = cert
	}
}

func (s *session) usableSecrets() (secrets []*resource) {
	for _, cert := range s.certificates {
		if cert.problem == "" {
			secrets = append(secrets, cert.secret)
		}
	}
	return secrets
}

// replaceRejectedSecrets makes the certificates unusable that Envoy has rejected since the last call, and
// returns their number.
//
// Envoy remembers a rejected secret. It would accept it unchecked if it were sent again, and would reject
// updates to the other secrets of its filter chain, even while that drains. A valid secret overwrites it.
func (s *session) replaceRejectedSecrets(ctx context.Context) (count int, err error) {
	var rejected []*certificate
	for _, cert := range s.certificates {
		if _, isRejected := s.stream.secrets.rejected[cert.secret.Name]; isRejected && cert.problem == "" {
			rejected = append(rejected, cert)
		}
	}
	for _, cert := range rejected {
		if err := s.replaceSecret(cert); err != nil {
			return 0, err
		}
	}

	for _, cert := range rejected {
		// One of the others may have been the cause.
		if len(rejected) > 1 && s.stream.secrets.subscribed[cert.secret.Name] {
			if err := s.retrySecret(ctx, cert); err != nil {
				return 0, err
			}
		}
		if cert.problem != "" {
			count++
		}
	}
	return count, nil
}

// replaceSecret records why Envoy has rejected cert, and sends a placeholder.
func (s *session) replaceSecret(cert *certificate) error {
	placeholder, err := s.selfSignedSecret(cert.secret.Name)
	if err != nil {
		return err
	}
	cert.problem = "Envoy rejected it: " + s.stream.secrets.rejected[cert.secret.Name]
	s.stream.offer(s.stream.secrets, placeholder)
	return nil
}

// retrySecret sends a rejected certificate again on its own, and makes it usable if Envoy accepts it. When Envoy
// rejects several certificates at once, a valid one may have failed only because of another.
func (s *session) retrySecret(ctx context.Context, cert *certificate) error {
	xds := s.stream
	xds.offer(xds.secrets, cert.secret)
	if err := xds.settle(ctx); err != nil {
		return err
	}

	if _, rejected := xds.secrets.rejected[cert.secret.Name]; rejected {
		return s.replaceSecret(cert)
	}
	cert.problem = ""
	return nil
}

// buildListeners builds the Envoy resources of c's listeners in s.listeners, from which replaceListeners sends
// them. It encodes only the hosts that have changed. Envoy first validates their rules in a table without
// traffic, so that an invalid rule can be left out instead of blocking the rules of other tenants.
func (s *session) buildListeners(ctx context.Context, c *layer7.Config) error {
	listeners := make(map[string]*listener, len(c.Listeners))
	var changed []*listener
	var newParts []*routePart
	for _, source := range c.Listeners {
		name := listenerName(source)
		previous := s.listeners[name]
		unusable := unusableCertificates(source, s.certificates)
		s.addRejectedClientCAs(source, unusable)
		unchanged := previous != nil && previous.source == source && maps.Equal(previous.unusable, unusable)
		if unchanged && previous.logsMatch(s.logged) && !previous.canCatchUp(s.paced) {
			previous.logged = s.logged
			listeners[name] = previous
			continue
		}
		l := &listener{source: source, unusable: unusable, reporting: s.reporting, logged: s.logged}
		newParts = append(newParts, l.encodeHosts(previous)...)
		changed = append(changed, l)
		listeners[name] = l
	}

	xds := s.stream
	envoyIsReady := func() bool { return xds.routes.subscribed[validationTable] && xds.listeners.requested }
	if err := xds.settle(ctx, envoyIsReady); err != nil {
		return err
	}
	// A starting Envoy waits for the table, even if there is nothing to validate.
	if len(newParts) > 0 || xds.routes.held[validationTable] == "" {
		if err := s.validate(ctx, newParts); err != nil {
			return err
		}
	}
	if last := xds.routes.offered[validationTable]; len(last.GetResource().GetValue()) > maxKeptValidationBytes {
		if err := s.validate(ctx, nil); err != nil {
			return err
		}
	}

	for _, l := range changed {
		s.assemblePaced(l)
	}
	s.chargeUpdates(listeners)
	s.listeners = listeners
	return nil
}

// maxKeptValidationBytes is the size above which the validation table is emptied after use. It holds a copy
// of rules for which no budget pays, but a small change is not worth another exchange with Envoy.
const maxKeptValidationBytes = 4 << 10

// validate finds the parts (encoded rules) that Envoy rejects, and stores its error in each. Envoy rejects a route
// table as a whole, so one invalid rule would block the updates of all others. validate therefore tries the parts in
// a table that serves no traffic, and bisects them after a rejection.
func (s *session) validate(ctx context.Context, parts []*routePart) error {
	xds := s.stream
	xds.offer(xds.routes, validationResource(parts))
	if err := xds.settle(ctx); err != nil {
		return err
	}
	message, rejected := xds.routes.rejected[validationTable]
	switch {
	case !rejected || len(parts) == 0:
		return nil
	case len(parts) == 1:
		parts[0].rejection = message
		return nil
	}
	if err := s.validate(ctx, parts[:len(parts)/2]); err != nil {
		return err
	}
	return s.validate(ctx, parts[len(parts)/2:])
}

// clientHelloTime is how long a new proxy keeps the filter chains of its predecessor, because an upgrade can replace
// those of all hosts. A connection that the previous listener has accepted selects one of them when its ClientHello
// arrives, and Envoy closes it if that chain is gone.
const clientHelloTime = time.Second

// replaceListeners sends the route tables and listeners, and removes the other listeners. It returns
// once Envoy has rejected each one or serves it. The tables of removed hosts then answer with status 421.
func (s *session) replaceListeners(ctx context.Context, c *layer7.Config) error {
	xds := s.stream
	var listeners, chains, tables []*resource
	for _, source := range c.Listeners {
		l := s.listeners[listenerName(source)]
		listeners = append(listeners, l.resource)
		tables = append(tables, l.tables...)
		for _, chain := range l.chains {
			chains = append(chains, chain.resource)
		}
		if l.gate != nil {
			chains = append(chains, l.gate.resource)
		}
	}

	// The tables go first, so that a new listener finds its table at once.
	xds.offer(xds.routes, tables...)
	if err := xds.settle(ctx); err != nil {
		return err
	}
	// Envoy normally holds a changed listener back until it has its filter chains (the TLS settings of
	// its hosts). It does not wait for a chain that a draining version of the listener has requested,
	// so send those chains before the listener.
	if err := s.sendRequestedChains(ctx); err != nil {
		return err
	}

	// A new Envoy starts its worker threads only after a first listener response, even an empty one. It
	// needs them to free the temporary clusters that load certificates (see sendChains).
	xds.ensureFirstResponse(xds.listeners)
	// An Envoy that a Supervisor has just started may be replacing one that still serves. It must not
	// take that one's plain HTTP clients during the slow loading of certificates.
	if s.supervised && s.completed == nil && len(xds.listeners.held) == 0 {
		if err := s.startTLSListeners(ctx); err != nil {
			return err
		}
	}
	sent := xds.offer(xds.listeners, listeners...)
	removed := xds.retain(xds.listeners, listeners)
	if err := xds.settle(ctx); err != nil {
		return err
	}
	isFirstUpdate := s.completed == nil
	if len(sent) > 0 || len(removed) > 0 || isFirstUpdate {
		if err := s.awaitListening(ctx); err != nil {
			return err
		}
	}

	if isFirstUpdate && xds.holdsOthers(xds.chains, chains) {
		if err := xds.serveFor(ctx, clientHelloTime); err != nil {
			return err
		}
	}

	// Open connections keep using the table of a removed host or listener until they are drained. Such a
	// table must no longer route to its backends.
	xds.retain(xds.chains, chains)
	maps.DeleteFunc(s.rejectedWith, func(name string, _ []string) bool { return xds.chains.offered[name] == nil })
	xds.retain(xds.routes, tables)
	for name := range xds.routes.subscribed {
		if xds.routes.offered[name] == nil && name != validationTable {
			xds.offer(xds.routes, closedTable(name))
		}
	}
	return xds.settle(ctx)
}

// startTLSListeners starts the TLS listeners of a new Envoy before its other ones, and waits until they listen. Envoy
// gets no updates while its certificates load, so the other listeners must not yet take clients from the previous
// Envoy.
func (s *session) startTLSListeners(ctx context.Context) error {
	var listeners []*resource
	for _, l := range s.listeners {
		if len(l.chains) > 0 {
			listeners = append(listeners, l.resource)
		}
	}
	s.stream.offer(s.stream.listeners, listeners...)
	if err := s.stream.settle(ctx); err != nil {
		return err
	}
	return s.awaitListening(ctx)
}

// awaitListening polls Envoy until its new listeners accept connections, and sends the filter chains and route
// tables that they request meanwhile. Envoy acknowledges a listener before that, so the proxy would otherwise
// confirm a change too early.
func (s *session) awaitListening(ctx context.Context) error {
	listening := s.admin.warmed
	if s.completed == nil {
		listening = s.admin.listening
	}

	for delay := time.Millisecond; ; delay = min(2*delay, 200*time.Millisecond) {
		if err := s.sendRequestedChains(ctx); err != nil {
			return err
		}
		if ok, err := listening(ctx); ok || err != nil {
			return err
		}
		// Envoy requests the tables and chains of new listeners in the meantime.
		if err := s.stream.serveFor(ctx, delay); err != nil {
			return err
		}
		if err := s.stream.settle(ctx); err != nil {
			return err
		}
	}
}

// collectProblems returns what Envoy does not serve after a sync, such as rejected or delayed listeners and
// rejected backends. It returns at most one problem for each listener and each Route.
func (s *session) collectProblems(c *layer7.Config) (problems []lb.Problem) {
	reported := map[lb.ObjectRef]bool{}
	report := func(p lb.Problem) {
		if !reported[p.Object] {
			reported[p.Object] = true
			problems = append(problems, p)
		}
	}
	for _, source := range c.Listeners {
		l := s.listeners[listenerName(source)]
		if p, ok := s.listenerProblem(l); ok {
			report(p)
		}
		for _, p := range slices.Concat(l.problems, s.chainProblems(l)) {
			report(p)
		}
	}
	for _, source := range s.delayedListeners {
		report(source.Problem("Pending", "the port is delayed, because the tenant's HTTP ports or TLS hosts have changed too often; "+
			"wait for up to ten minutes"))
	}
	for use, b := range s.backends {
		if b.rejected {
			report(lb.Problem{
				Object:  layer7.RouteRef(use.id.Tenant, b.source.Route),
				Reason:  "Invalid",
				Message: "Envoy rejected the CA bundle or the client certificate for a backend; replace it",
			})
		}
		if b.source.Tunneled && b.source.Route != "" && s.tunnelRefusal != "" {
			report(lb.Problem{
				Object:  layer7.RouteRef(use.id.Tenant, b.source.Route),
				Reason:  "DataplaneUnavailable",
				Message: s.tunnelRefusal,
			})
		}
	}
	return problems
}

// listenerProblem returns the problem to report on the LoadBalancer if Envoy has rejected the listener, one of its
// route tables, or a cluster.
func (s *session) listenerProblem(l *listener) (lb.Problem, bool) {
	message, rejected := s.stream.listeners.rejected[l.resource.Name]
	if rejected {
		// Envoy reports only text, so the proxy tries the address itself to find the reason.
		if err := bind.Probe(l.source.Bind); err != nil {
			return bind.Problem(l.source, err), true
		}
	} else {
		message, rejected = s.rejectedDependency(l)
	}
	if !rejected {
		return lb.Problem{}, false
	}
	message = fmt.Sprintf("Envoy rejected the configuration of %s: %.300s", l.source.Bind, message)
	return l.source.Problem("DataplaneUnavailable", message), true
}

// rejectedDependency returns Envoy's error if it has rejected a table of the listener, or any cluster.
func (s *session) rejectedDependency(l *listener) (message string, rejected bool) {
	for _, table := range l.tables {
		if message, ok := s.stream.routes.rejected[table.Name]; ok {
			return message, true
		}
	}
	clusters := slices.Sorted(maps.Keys(s.stream.clusters.rejected))
	if len(clusters) == 0 {
		return "", false
	}
	return s.stream.clusters.rejected[clusters[0]], true
}
