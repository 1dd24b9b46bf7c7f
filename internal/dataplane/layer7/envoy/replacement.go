package envoy

import (
	"context"
	"fmt"
	"net/http"
	"net/netip"
	"slices"
	"time"

	"fairlead.dev/fairlead/internal/dataplane/host/hostports"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/util/backoff"
)

// A new Envoy replaces an old one on the same ports, which they share with SO_REUSEPORT:
//
//	proxy           configures the new Envoy, and marks it as serving
//	kubelet         sees that its Pod is ready, and later stops the old Pod
//	old supervisor  marks its Envoy as terminating
//	proxy           retires the old Envoy: closes its listeners, and asks its clients to reconnect
//	old supervisor  stops its Envoy after the last connection, or after the drain time
//
// The marks are runtime keys of each Envoy, so they outlast a restart of the proxy. A retired Envoy
// ignores changes to listeners, but still applies those to routes, endpoints and certificates.

const (
	phaseKey       = "fairlead.phase"
	terminatingKey = "fairlead.terminating"
)

// phase is a value of phaseKey.
type phase string

const (
	phaseStarting phase = ""
	phaseServing  phase = "serving"
	phaseRetired  phase = "retired"
)

const (
	// startTime is how long a starting Envoy can delay the confirmation of what another one serves.
	startTime = 10 * time.Second
	// New connections wait for handshakeTime before the listeners close, and for closeTime afterwards. The sum
	// is below the second after which a client repeats its SYN. maxPause applies if Envoy is slow.
	handshakeTime = 600 * time.Millisecond
	closeTime     = 200 * time.Millisecond
	maxPause      = 2500 * time.Millisecond
)

// identify waits for the first request of a newly connected Envoy, whose ID names its admin socket. It then
// reads from Envoy whether that is starting, serving or retired (its phase), so that a restarted proxy
// continues a replacement of Envoy where the previous process left it.
func (s *Server) identify(ctx context.Context, current *session) error {
	ctx, cancel := context.WithTimeout(ctx, syncTimeout)
	defer cancel()
	if _, err := current.stream.step(ctx, nil); err != nil {
		return err
	}
	socket, err := adminSocketOf(s.dir, current.stream.envoyID)
	if err != nil {
		return err
	}
	current.admin = s.newAdmin(socket)
	current.supervised = current.stream.envoyID != ""

	runtime, err := current.admin.runtime(ctx)
	if err != nil {
		return err
	}
	reported := phase(runtime[phaseKey])
	if current.supervised || reported == phaseRetired {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.setPhase(current, reported)
	}
	return nil
}

// setPhase requires s.mu.
func (s *Server) setPhase(current *session, next phase) {
	s.notify(current) // It may determine the result only before the change, or only after it.
	current.phase = next
	s.notify(current)
}

// advancePhase decides the next step in replacing one Envoy with another, and returns the phase that current should
// be in. A starting Envoy begins to serve once it is configured. A terminating one is retired once another can take
// over.
func (s *Server) advancePhase(ctx context.Context, current *session) phase {
	mustRetire := s.hasSuccessor(current) && current.isTerminating(ctx)

	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case current.phase == phaseStarting:
		s.admit(ctx, current)
	case mustRetire && slices.ContainsFunc(s.sessions, current.canHandOverTo):
		s.log.Info("draining an Envoy that has been replaced", "socket", current.admin.socket)
		s.setPhase(current, phaseRetired)
	}
	return current.phase
}

func (s *Server) hasSuccessor(current *session) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return current.phase == phaseServing && slices.ContainsFunc(s.sessions, current.canHandOverTo)
}

func (s *session) canHandOverTo(other *session) bool {
	return other != s && other.phase == phaseServing && other.completed != nil && other.supervised
}

// isTerminating is always true without a supervisor, because SIGTERM then ends Envoy without notice.
func (s *session) isTerminating(ctx context.Context) bool {
	if !s.supervised {
		return true
	}
	runtime, _ := s.admin.runtime(ctx) // The caller polls.
	return runtime[terminatingKey] != ""
}

// admit decides whether a starting Envoy may replace the running one, for example in an upgrade. Once it is
// configured, admit marks it as serving, which makes its Pod ready. If it rejects something that its
// predecessor serves, admit retires it instead, so that the predecessor stays. The caller must hold s.mu.
func (s *Server) admit(ctx context.Context, candidate *session) {
	if candidate.completed == nil || s.awaitsOtherEnvoys(ctx) {
		return
	}

	predecessor := s.newest()
	failing := map[lb.ObjectRef]bool{}
	for _, p := range predecessor.problems {
		failing[p.Object] = true
	}
	regression := slices.IndexFunc(candidate.problems, func(p lb.Problem) bool { return !failing[p.Object] && p.Reason != "Pending" })

	switch {
	case regression < 0:
		s.setPhase(candidate, phaseServing)
	case predecessor.completed == candidate.completed:
		s.log.Error("keeping the previous Envoy, because the new one rejects its configuration; check the new image and Pod settings",
			"err", candidate.problems[regression].Message)
		s.setPhase(candidate, phaseRetired)
	}
}

// enterPhase stores the new phase in Envoy's runtime keys, where its supervisor reads it, and closes the listeners of
// a retired Envoy. It can be repeated after an error.
func (s *Server) enterPhase(ctx context.Context, current *session, next phase) error {
	if err := current.admin.modifyRuntime(ctx, map[string]string{phaseKey: string(next)}); err != nil {
		return err
	}
	if next == phaseRetired {
		return s.closeListeners(ctx, current)
	}
	return nil
}

// closeListeners makes a retired Envoy stop accepting connections, so that its successor gets them all. It briefly
// drops new SYNs meanwhile. The kernel would otherwise reset the connections that it has assigned to this Envoy, and
// that Envoy has yet to accept.
func (s *Server) closeListeners(ctx context.Context, current *session) error {
	// An update would wait forever for a listener that is closed while it starts.
	current.updating.Lock()
	defer current.updating.Unlock()

	var sockets []netip.AddrPort
	for _, l := range current.listeners {
		sockets = append(sockets, l.source.Bind)
	}
	pause, resume := context.WithTimeout(ctx, maxPause)
	defer resume()
	if err := hostports.PauseConnections(pause, sockets); err != nil {
		s.log.Warn("failed to hold back new connections while Envoy is replaced; set net.ipv4.tcp_migrate_req=1", "err", err)
	}

	backoff.Sleep(pause, handshakeTime)
	if _, err := current.admin.call(ctx, http.MethodPost, "/drain_listeners", nil); err != nil {
		return fmt.Errorf("closing Envoy's listeners: %w", err)
	}
	backoff.Sleep(pause, closeTime)
	return nil
}
