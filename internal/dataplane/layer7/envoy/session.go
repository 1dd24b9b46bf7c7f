package envoy

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/dataplane/layer7/bind"
	"fairlead.dev/fairlead/internal/lb"
)

// session configures one Envoy process for as long as it is connected.
type session struct {
	stream    *stream
	admin     *admin
	wake      chan struct{}
	accessLog bool

	// These hold the resources of the last update, by the pointer that they were built from.
	backends     map[backendUse]*backend
	certificates map[layer7.CertificateID]*certificate
	listeners    map[string]*listener

	// completed and problems are written under Server.mu.
	completed *update
	problems  []lb.Problem
}

func newSession(stream *stream, admin *admin, accessLog bool) *session {
	return &session{stream: stream, admin: admin, accessLog: accessLog, wake: make(chan struct{}, 1)}
}

// sync updates Envoy in an order in which no resource ever refers to a missing one.
func (s *session) sync(ctx context.Context, c *layer7.Config) ([]lb.Problem, error) {
	clusters, endpoints, err := s.addClusters(ctx, c)
	if err != nil {
		return nil, err
	}
	s.buildSecrets(c)
	// Envoy sees a new certificate only when a listener uses it. If it rejects one, the listeners are
	// built again without it.
	for again := true; again; again = s.noteRejectedSecrets() {
		s.stream.offer(s.stream.secrets, s.usableSecrets()...)
		if err := s.stream.settle(ctx); err != nil {
			return nil, err
		}
		s.noteRejectedSecrets()
		if err := s.buildListeners(ctx, c); err != nil {
			return nil, err
		}
		if err := s.replaceListeners(ctx, c); err != nil {
			return nil, err
		}
	}
	s.stream.retain(s.stream.secrets, s.usableSecrets())
	s.stream.retain(s.stream.clusters, clusters)
	s.stream.retain(s.stream.endpoints, endpoints)
	if err := s.stream.settle(ctx); err != nil {
		return nil, err
	}
	return s.collectProblems(c), nil
}

// addClusters returns once the clusters are ready for requests.
func (s *session) addClusters(ctx context.Context, c *layer7.Config) (clusters, endpoints []*resource, err error) {
	previous := s.backends
	s.backends = make(map[backendUse]*backend, len(c.Backends))
	var verified []*backend
	add := func(use backendUse) {
		if s.backends[use] != nil {
			return
		}
		b := previous[use]
		if b == nil || b.source != c.Backends[use.id] {
			b = newBackend(use, c.Backends[use.id])
		}
		if s.backends[use], endpoints = b, append(endpoints, b.endpoints); b.source.Verify == nil {
			clusters = append(clusters, b.cluster)
		} else {
			verified = append(verified, b)
		}
	}
	for id := range c.Backends {
		add(backendUse{id: id})
	}
	for _, l := range c.Listeners {
		for _, h := range l.Hosts {
			for _, share := range h.Passthrough {
				if c.Backends[share.Backend] != nil {
					add(backendUse{id: share.Backend, passthrough: true})
				}
			}
		}
	}

	x := s.stream
	if err := x.settle(ctx, func() bool { return x.clusters.requested }); err != nil {
		return nil, nil, err
	}
	sent := x.offer(x.clusters, clusters...)
	// A tenant's certificates can make a cluster invalid, so those get a response of their own.
	for _, b := range verified {
		sent = append(sent, x.offer(x.clusters, b.cluster)...)
	}
	for _, changed := range sent {
		// A changed cluster waits for its endpoints, but does not request them again.
		delete(x.endpoints.held, changed.Name)
	}
	x.greet(x.clusters)
	x.offer(x.endpoints, endpoints...)
	if err := x.settle(ctx); err != nil {
		return nil, nil, err
	}
	for _, b := range verified {
		if _, ok := x.clusters.rejected[b.cluster.Name]; ok {
			b.reject()
			x.offer(x.clusters, b.cluster)
		}
		clusters = append(clusters, b.cluster)
	}
	return clusters, endpoints, x.settle(ctx)
}

func (s *session) buildSecrets(c *layer7.Config) {
	previous := s.certificates
	s.certificates = make(map[layer7.CertificateID]*certificate, len(c.Certificates))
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

// noteRejectedSecrets reports whether Envoy has rejected a certificate since the last call.
func (s *session) noteRejectedSecrets() (found bool) {
	for _, cert := range s.certificates {
		if message, ok := s.stream.secrets.rejected[cert.secret.Name]; ok && cert.problem == "" {
			cert.problem, found = "Envoy rejected it: "+message, true
			s.stream.offer(s.stream.secrets, invalidSecret(cert.secret.Name))
		}
	}
	return found
}

// buildListeners encodes and validates only the hosts that have changed.
func (s *session) buildListeners(ctx context.Context, c *layer7.Config) error {
	listeners := make(map[string]*listener, len(c.Listeners))
	var stale []*listener
	var parts []*routePart
	for _, source := range c.Listeners {
		name := listenerName(source)
		l, unusable := s.listeners[name], unusableCertificates(source, s.certificates)
		if l == nil || l.source != source || !maps.Equal(l.unusable, unusable) {
			var added []*routePart
			l, added = newListener(source, unusable, s.accessLog, l)
			stale, parts = append(stale, l), append(parts, added...)
		}
		listeners[name] = l
	}
	x := s.stream
	if err := x.settle(ctx, func() bool { return x.routes.subscribed[validationTable] && x.listeners.requested }); err != nil {
		return err
	}
	// A starting Envoy waits for the table, even if there is nothing to validate.
	if len(parts) > 0 || x.routes.held[validationTable] == "" {
		if err := s.validate(ctx, parts); err != nil {
			return err
		}
	}
	for _, l := range stale {
		l.assemble()
	}
	s.listeners = listeners
	return nil
}

// validate finds the parts that Envoy rejects, by bisection.
func (s *session) validate(ctx context.Context, parts []*routePart) error {
	x := s.stream
	x.offer(x.routes, validationResource(parts))
	if err := x.settle(ctx); err != nil {
		return err
	}
	message, rejected := x.routes.rejected[validationTable]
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

// replaceListeners returns once Envoy serves the route tables and listeners, and no others.
func (s *session) replaceListeners(ctx context.Context, c *layer7.Config) error {
	x := s.stream
	var listeners, tables []*resource
	for _, source := range c.Listeners {
		l := s.listeners[listenerName(source)]
		listeners, tables = append(listeners, l.resource), append(tables, l.tables...)
	}
	x.offer(x.routes, tables...)
	if err := x.settle(ctx); err != nil {
		return err
	}
	first := s.completed == nil
	changed := len(x.offer(x.listeners, listeners...)) + len(x.retain(x.listeners, listeners))
	x.greet(x.listeners)
	if err := x.settle(ctx); err != nil {
		return err
	}
	if changed > 0 || first {
		if err := s.awaitListening(ctx); err != nil {
			return err
		}
	}
	// Open connections keep using the table of a removed host or listener until they are drained.
	x.retain(x.routes, tables)
	for name := range x.routes.subscribed {
		if x.routes.offered[name] == nil && name != validationTable {
			x.offer(x.routes, closedTable(name))
		}
	}
	return x.settle(ctx)
}

func (s *session) awaitListening(ctx context.Context) error {
	for delay := time.Millisecond; ; delay = min(2*delay, 200*time.Millisecond) {
		if ok, err := s.admin.listening(ctx); ok || err != nil {
			return err
		}
		// Envoy requests the tables and secrets of new listeners in the meantime.
		elapsed := make(chan struct{})
		time.AfterFunc(delay, func() { close(elapsed) })
		if err := s.stream.serveUntil(ctx, elapsed); err != nil {
			return err
		}
		if err := s.stream.settle(ctx); err != nil {
			return err
		}
	}
}

func (s *session) collectProblems(c *layer7.Config) []lb.Problem {
	var problems []lb.Problem
	seen := map[lb.ObjectRef]bool{}
	for _, source := range c.Listeners {
		l := s.listeners[listenerName(source)]
		if p, ok := s.listenerProblem(l); ok {
			problems = append(problems, p)
		}
		for _, p := range l.problems {
			if !seen[p.Object] {
				seen[p.Object], problems = true, append(problems, p)
			}
		}
	}
	for use, b := range s.backends {
		if route := (lb.ObjectRef{Kind: lb.KindRoute, Namespace: string(use.id.Tenant), Name: b.source.Route}); b.rejected && !seen[route] {
			seen[route], problems = true, append(problems, lb.Problem{Object: route, Reason: "Invalid", Message: "Envoy rejected the CA bundle or the client certificate for a backend; replace it"})
		}
	}
	return problems
}

func (s *session) listenerProblem(l *listener) (lb.Problem, bool) {
	x := s.stream
	message, rejected := x.listeners.rejected[l.resource.Name]
	if rejected {
		// Envoy reports only text, so the proxy tries the address itself to find the reason.
		if err := bind.Probe(l.source.Bind); err != nil {
			return bind.Problem(l.source, err), true
		}
	} else if i := slices.IndexFunc(l.tables, func(r *resource) bool { return x.routes.rejected[r.Name] != "" }); i >= 0 {
		message = x.routes.rejected[l.tables[i].Name]
	} else if len(x.clusters.rejected) > 0 {
		message = x.clusters.rejected[slices.Min(slices.Collect(maps.Keys(x.clusters.rejected)))]
	} else {
		return lb.Problem{}, false
	}
	return l.source.Problem("DataplaneUnavailable", fmt.Sprintf("Envoy rejected the configuration of %s: %.300s", l.source.Bind, message)), true
}
