// Package envoy is the HTTP data plane that configures a separate Envoy process with delta xDS over a
// unix socket. Envoy keeps serving while the proxy restarts.
//
// The package has its own xDS server, because Apply must decide what each response contains and wait
// for its acknowledgment. The caches of go-control-plane hide both.
//
// Start reading at Server.Apply, and then at session.sync, which orders the updates for one Envoy process. The
// rule_*.go files each render one feature of a rule. Supervisor runs Envoy, and replacement.go describes how a new
// Envoy takes over from an old one.
package envoy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"fairlead.dev/fairlead/internal/util/wake"
	logservicev3 "github.com/envoyproxy/go-control-plane/envoy/service/accesslog/v3"
	discoveryv3 "github.com/envoyproxy/go-control-plane/envoy/service/discovery/v3"
	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/dataplane/layer7/access"
	"fairlead.dev/fairlead/internal/model/lb"
)

const (
	// reconnectTime is how long a running Envoy may need to connect.
	reconnectTime = 3 * time.Second
	// syncTimeout limits one update. After that the stream ends, and Envoy opens a new one.
	syncTimeout = 2 * time.Minute
	// applyTimeout is long enough to find out whether Envoy reconnects after syncTimeout.
	applyTimeout = syncTimeout + 2*reconnectTime
)

// Options configures a Server.
type Options struct {
	Logger     *slog.Logger
	Registerer prometheus.Registerer
	// SocketDir is shared with Envoy. Access to its sockets grants access to all private keys.
	// The Server also keeps a file beside it.
	SocketDir string
	// AccessLog makes Envoy write a line of JSON per request to its standard output.
	AccessLog bool
	// DisableCounters stops Envoy from counting the requests of each Route. It is the benchmark's baseline.
	DisableCounters bool

	Collector CollectorOptions
	// Proxy is the name of the proxy, for the collector.
	Proxy string
}

// Server implements layer7.Server. It requires Envoy 1.40 or later, started with Bootstrap.
type Server struct {
	log       *slog.Logger
	grpc      *grpcServer
	newAdmin  func(socket string) *admin
	access    *access.Checker
	reserved  reservations
	dir       string
	reporting reporting
	logged    atomic.Pointer[layer7.LogSelection]
	draining  atomic.Bool
	changed   chan struct{}

	compressors  compressors
	longRequests longRequests
	// progress is signaled when a session starts, ends or completes an update.
	progress chan struct{}
	// runningUpdates counts the sessions that are in the middle of an update.
	runningUpdates atomic.Int32

	// reading serializes readStatistics, and guards leftovers.
	reading   sync.Mutex
	leftovers *leftovers
	dials     dialTotals
	requests  *requestTotals
	ejections *ejections

	mu        sync.Mutex
	listening bool
	// connectBy is the time until which Envoy counts as running although it is not connected.
	connectBy time.Time
	// timedOut is true if the last session ended because Envoy took too long to answer.
	timedOut bool
	desired  *update
	// sessions has several entries while Envoy is replaced.
	sessions []*session
	applying bool
	// unconfirmed is true if the last Apply timed out.
	unconfirmed bool
}

// update is one call of Apply. Applying the same Config again retries what failed.
type update struct {
	config *layer7.Config
	// routes caches config.Routes.
	routes func() map[lb.ObjectRef]bool
}

// New returns a Server that listens for Envoy from the first Apply on. Until then, Envoy keeps
// its configuration.
func New(o Options) (*Server, error) {
	if o.SocketDir == "" {
		return nil, errors.New("the Envoy data plane needs a socket directory")
	}
	collector, err := newCollector(o.Collector, o.Proxy)
	if err != nil {
		return nil, err
	}

	s := &Server{
		log:       cmp.Or(o.Logger, slog.New(slog.DiscardHandler)),
		newAdmin:  newAdmin,
		dir:       o.SocketDir,
		reporting: reporting{counters: !o.DisableCounters, stdout: o.AccessLog, collector: collector},
		leftovers: loadLeftovers(filepath.Clean(o.SocketDir) + leftoversSuffix),
		ejections: newEjections(),
		changed:   make(chan struct{}, 1),
		progress:  make(chan struct{}, 1),
	}
	s.requests = newRequestTotals(func() { s.refreshStatistics() })
	if o.Registerer != nil {
		if err := o.Registerer.Register(s.requests); err != nil {
			return nil, err
		}
	}
	s.grpc = newGRPCServer()
	discoveryv3.RegisterAggregatedDiscoveryServiceServer(s.grpc, service{server: s})
	logservicev3.RegisterAccessLogServiceServer(s.grpc, service{server: s})
	s.access = access.NewChecker(s.log)
	s.compressors.heap.measure = s.largestHeap
	accessService{checker: s.access, reservations: &s.reserved, compressors: &s.compressors, server: s.grpc}.register()
	return s, nil
}

// start opens the xDS socket to which Envoy connects, unless it is already open. The caller must hold s.mu.
func (s *Server) start() error {
	if s.listening {
		return nil
	}
	socket, err := listen(filepath.Join(s.dir, xdsSocket))
	if err != nil {
		return err
	}
	s.listening = true
	s.connectBy = time.Now().Add(reconnectTime)
	go func() {
		if err := s.grpc.Serve(socket); err != nil && !errors.Is(err, grpc.ErrServerStopped) {
			s.log.Error("failed to accept connections from Envoy", "err", err)
		}
	}()
	return nil
}

// Changed implements layer7.Server.
func (s *Server) Changed() <-chan struct{} { return s.changed }

var _ layer7.ExternalServer = (*Server)(nil)

// Close implements layer7.Server. Envoy keeps serving.
func (s *Server) Close(ctx context.Context) error {
	s.grpc.shutDown(ctx)
	return nil
}

// Apply implements layer7.Server. It hands c to the session of each connected Envoy, and waits until they have
// applied it. If no Envoy is connected, it reports all listeners as unavailable. If ctx ends first, the update
// continues, and Changed is signaled when it is complete.
func (s *Server) Apply(ctx context.Context, c *layer7.Config) ([]lb.Problem, error) {
	ctx, cancel := context.WithTimeout(ctx, applyTimeout)
	defer cancel()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.access.Update(c)
	if err := s.start(); err != nil {
		return unavailable(c, fmt.Sprintf("the proxy failed to listen for Envoy: %v; check --runtime-dir", err)), nil
	}

	s.desired = &update{config: c, routes: sync.OnceValue(c.Routes)}
	s.applying = true
	s.unconfirmed = false
	defer func() { s.applying = false }()
	for _, session := range s.sessions {
		wake.Signal(session.wake)
	}

	for {
		session := s.newest()
		switch {
		case session != nil && s.allCompleted() && !s.awaitsOtherEnvoys(ctx):
			return session.problems, nil
		case session == nil && s.allCompleted() && !s.awaitsConnection(c):
			return unavailable(c, "Envoy is not connected to the proxy; start it and check its logs"), nil
		case ctx.Err() != nil:
			s.unconfirmed = true
			return nil, fmt.Errorf("waiting for Envoy to confirm its configuration: %w", ctx.Err())
		}
		s.waitForProgress(ctx)
	}
}

// allCompleted reports whether every Envoy that may have clients has applied the desired update.
func (s *Server) allCompleted() bool {
	for _, session := range s.sessions {
		isOverdue := session.phase == phaseStarting && session.completed == nil && time.Since(session.connected) > startTime
		if session.completed != s.desired && (!isOverdue || session == s.newest()) {
			return false
		}
	}
	return true
}

// awaitsOtherEnvoys reports whether a running Envoy has yet to reconnect after the proxy's start.
func (s *Server) awaitsOtherEnvoys(ctx context.Context) bool {
	return time.Now().Before(s.connectBy) && countRunning(ctx, s.dir) > len(s.sessions)
}

// awaitsConnection reports whether to wait for Envoy to connect. A proxy without listeners waits only
// for an Envoy that it knows to be running.
func (s *Server) awaitsConnection(c *layer7.Config) bool {
	return time.Now().Before(s.connectBy) && (len(c.Listeners) > 0 || s.timedOut)
}

// waitForProgress releases s.mu until a session changes, a time limit may have ended, or ctx is done.
func (s *Server) waitForProgress(ctx context.Context) {
	recheck := time.After(time.Second)
	if time.Now().Before(s.connectBy) {
		recheck = wake.At(s.connectBy)
	}

	s.mu.Unlock()
	defer s.mu.Lock()
	select {
	case <-s.progress:
	case <-recheck:
	case <-ctx.Done():
	}
}

// desiredUpdate returns nil before the first Apply.
func (s *Server) desiredUpdate() *update {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.desired
}

// newest returns the session whose problems Apply reports when several Envoys run during a replacement: the
// last to connect among those that serve, or else among those that are starting. It returns nil if no Envoy can
// accept connections.
func (s *Server) newest() *session {
	for _, wanted := range []phase{phaseServing, phaseStarting} {
		for _, session := range slices.Backward(s.sessions) {
			if session.phase == wanted {
				return session
			}
		}
	}
	return nil
}

// unavailable rejects all listeners. Envoy is the default, so the message also says how to do without it.
func unavailable(c *layer7.Config, message string) []lb.Problem {
	message += ", or use --http-dataplane=builtin"
	var problems []lb.Problem
	for _, l := range c.Listeners {
		problem := l.Problem("DataplaneUnavailable", message)
		problem.OfHost = true
		problems = append(problems, problem)
	}
	return problems
}

func (s *Server) addSession(current *session) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sessions = append(s.sessions, current)
	wake.Signal(s.progress)
}

// removeSession forgets an Envoy whose xDS stream has ended. If the cause was a timeout, Apply gives it time to
// reconnect before it reports the listeners as unavailable.
func (s *Server) removeSession(current *session, cause error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.notify(current)
	s.sessions = slices.DeleteFunc(s.sessions, func(other *session) bool { return other == current })

	// A slow Envoy keeps serving while it reconnects.
	s.timedOut = errors.Is(cause, context.DeadlineExceeded)
	if s.timedOut {
		s.connectBy = time.Now().Add(reconnectTime)
	}
}

func (s *Server) completeUpdate(current *session, completed *update, problems []lb.Problem) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if completed == current.completed && slices.Equal(problems, current.problems) {
		return
	}
	current.completed, current.problems = completed, problems
	s.notify(current)
}

// notify reports the change of a session to the running Apply. If there is none, it asks for one,
// unless a newer session determines the result. The caller must hold s.mu.
func (s *Server) notify(changed *session) {
	if (changed == s.newest() || s.unconfirmed) && !s.applying {
		wake.Signal(s.changed)
	}
	wake.Signal(s.progress)
}

type service struct {
	discoveryv3.UnimplementedAggregatedDiscoveryServiceServer
	server *Server
}

// DeltaAggregatedResources keeps one Envoy process at the desired configuration.
func (v service) DeltaAggregatedResources(grpcStream discoveryv3.AggregatedDiscoveryService_DeltaAggregatedResourcesServer) error {
	s := v.server
	current := newSession(newStream(grpcStream), nil, s.reporting)
	s.log.Info("Envoy connected")
	s.addSession(current)

	ctx := grpcStream.Context()
	err := s.identify(ctx, current)
	if err == nil {
		s.checkGroup(ctx, current)
		go s.followDraining(ctx, current)
		err = s.followUntilHung(ctx, current)
	}
	s.log.Info("Envoy disconnected", "cause", err)
	s.removeSession(current, err)
	return err
}

// follow keeps one connected Envoy process (a session) configured, until its xDS stream fails. It syncs that
// Envoy whenever the desired configuration or the selection of Routes with live access logs changes.
func (s *Server) follow(ctx context.Context, current *session) error {
	retry := time.AfterFunc(pacingInterval, func() { wake.Signal(s.changed) })
	retry.Stop()
	defer retry.Stop()

	for {
		desired := s.desiredUpdate()
		logged := s.logged.Load()
		if desired == current.completed && logged == current.logged {
			if err := s.awaitWork(ctx, current); err != nil {
				return err
			}
			continue
		}

		current.logged = logged
		syncCtx, cancel := context.WithTimeout(ctx, syncTimeout)
		s.runningUpdates.Add(1)
		current.updating.Lock()
		problems, err := current.sync(syncCtx, desired.config)
		current.updating.Unlock()
		s.runningUpdates.Add(-1)
		cancel()
		if err != nil {
			return err
		}
		if current.hasDelayedChanges() {
			retry.Reset(pacingInterval)
		}
		s.completeUpdate(current, desired, problems)
	}
}
