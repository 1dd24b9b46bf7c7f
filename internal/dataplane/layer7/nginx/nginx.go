// Package nginx is the HTTP data plane that runs nginx as a child process. Every change, including one
// of endpoints, rewrites the configuration file and reloads nginx.
//
// Start reading at Server.Apply. render.go writes the configuration, and process.go starts and reloads nginx.
package nginx

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/dataplane/layer7/bind"
	"fairlead.dev/fairlead/internal/model/lb"
)

// applyTimeout limits one Apply.
const applyTimeout = 2 * time.Minute

// Options configures a Server.
type Options struct {
	Logger *slog.Logger
	// Dir receives the configuration and the private keys, so it should be on a tmpfs. Its path may have
	// at most 60 characters, because it also holds sockets.
	Dir string
	// Binary is nginx 1.20 or later. The default is "nginx" in PATH.
	Binary string
	// AccessLog, if set, receives one line of JSON per request.
	AccessLog io.Writer
}

// Server implements layer7.Server.
type Server struct {
	options Options
	// dir is this Server's directory in Options.Dir, and is locked while the Server is open.
	dir     *os.File
	changed chan struct{}
	// workers is fixed, because a reload with fewer workers closes sockets with waiting connections.
	workers   int
	openFiles uint64

	process *process
	// loaded is the configuration that process serves, or nil if that is unknown.
	loaded *file
	// tested holds the hosts of the last valid configuration, and rejected the reason for each host that
	// nginx cannot load.
	tested   map[hostVersion]bool
	rejected map[hostVersion]string
}

// hostVersion changes whenever the configuration of a host does.
type hostVersion struct {
	host        *lb.Host
	certificate *layer7.Certificate
}

// New returns a Server. nginx starts with the first listener.
func New(o Options) (*Server, error) {
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	binary, err := exec.LookPath(cmp.Or(o.Binary, "nginx"))
	if err != nil {
		return nil, fmt.Errorf("the nginx data plane needs nginx: %w", err)
	}
	o.Binary = binary

	if !filepath.IsAbs(o.Dir) || len(o.Dir) > 60 || strings.ContainsAny(o.Dir, "\"'\\$;{}# \t\n") {
		return nil, fmt.Errorf("the directory for nginx must be an absolute path of at most 60 ordinary characters, not %q", o.Dir)
	}
	var files unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &files); err != nil {
		return nil, err
	}
	dir, err := claimDirectory(o.Dir)
	if err != nil {
		return nil, fmt.Errorf("failed to create a directory for nginx: %w", err)
	}
	return &Server{
		options:   o,
		dir:       dir,
		changed:   make(chan struct{}, 1),
		rejected:  map[hostVersion]string{},
		workers:   runtime.GOMAXPROCS(0),
		openFiles: min(files.Max, 1<<20),
	}, nil
}

// claimDirectory creates and locks a directory, so that several proxies can share parent. It deletes
// those of crashed processes, which contain keys.
func claimDirectory(parent string) (*os.File, error) {
	if err := os.MkdirAll(parent, 0o700); err != nil {
		return nil, err
	}
	lock := func(path string) (*os.File, error) {
		dir, err := os.Open(path)
		if err != nil {
			return nil, err
		}
		if err := unix.Flock(int(dir.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
			dir.Close()
			return nil, err
		}
		return dir, nil
	}
	others, _ := filepath.Glob(filepath.Join(parent, "nginx-[0-9]*"))
	for _, path := range others {
		if dir, err := lock(path); err == nil {
			os.RemoveAll(path)
			dir.Close()
		}
	}
	path, err := os.MkdirTemp(parent, "nginx-")
	if err != nil {
		return nil, err
	}
	return lock(path)
}

func (s *Server) path(name string) string { return filepath.Join(s.dir.Name(), name) }

// Features implements layer7.Server.
func (*Server) Features() lb.Features {
	return lb.FeatureSourceRanges | lb.FeatureBodyLimit | lb.FeatureIdleTimeout | lb.FeatureTLSBackends
}

// Changed implements layer7.Server.
func (s *Server) Changed() <-chan struct{} { return s.changed }

// Apply implements layer7.Server. It starts or reloads nginx with c. A failed reload of an nginx that has been
// serving is an error. If nginx does not start at all, each listener gets a problem instead.
func (s *Server) Apply(ctx context.Context, c *layer7.Config) ([]lb.Problem, error) {
	ctx, cancel := context.WithTimeout(ctx, applyTimeout)
	defer cancel()
	if s.process != nil && s.process.hasExited() {
		s.process, s.loaded = nil, nil
	}
	if s.process == nil && len(c.Listeners) == 0 {
		return nil, nil
	}

	usable, problems := s.withoutUnbindable(c)
	f, err := s.load(ctx, usable)
	if err == nil {
		return append(problems, f.problems...), nil
	}
	if s.process != nil && s.process.served && !s.process.hasExited() {
		return nil, fmt.Errorf("nginx did not reload its configuration: %w", err)
	}

	s.options.Logger.Error("failed to start nginx", "error", err)
	for _, l := range usable.Listeners {
		problem := l.Problem("DataplaneUnavailable", "nginx did not load its configuration; check the proxy's logs")
		problem.OfHost = true
		problems = append(problems, problem)
	}
	return problems, nil
}

// withoutUnbindable removes the listeners whose address nginx cannot bind, because one of them would
// fail the whole reload. It returns a problem for each.
func (s *Server) withoutUnbindable(c *layer7.Config) (*layer7.Config, []lb.Problem) {
	usable := &layer7.Config{Backends: c.Backends, Certificates: c.Certificates}
	var problems []lb.Problem
	for _, l := range c.Listeners {
		if s.loaded == nil || !s.loaded.addresses[l.Bind] {
			if err := bind.Probe(l.Bind); err != nil {
				problems = append(problems, bind.Problem(l, err))
				continue
			}
		}
		usable.Listeners = append(usable.Listeners, l)
	}
	return usable, problems
}

// hostVersions returns the hosts of c, and those among them that nginx has not checked yet.
func (s *Server) hostVersions(c *layer7.Config) (all map[hostVersion]bool, unchecked []hostVersion) {
	all = map[hostVersion]bool{}
	for _, l := range c.Listeners {
		for _, h := range l.Hosts {
			v := hostVersion{h, c.Certificates[h.Certificate]}
			if !all[v] && !s.tested[v] && s.rejected[v] == "" {
				unchecked = append(unchecked, v)
			}
			all[v] = true
		}
	}
	return all, unchecked
}

// load makes nginx serve c, without the hosts that it rejects. One such host, for example with a weak key,
// would fail the whole configuration, so load finds those hosts and omits them until they change.
func (s *Server) load(ctx context.Context, c *layer7.Config) (*file, error) {
	hosts, suspects := s.hostVersions(c)
	maps.DeleteFunc(s.rejected, func(v hostVersion, _ string) bool { return !hosts[v] })

	f := s.render(c, s.rejected)
	if !s.serves(f) && s.test(ctx, f) != nil {
		if err := s.isolate(ctx, c, suspects); err != nil {
			return nil, err
		}
		f = s.render(c, s.rejected)
		if err := s.test(ctx, f); err != nil {
			s.tested = nil
			return nil, err
		}
	}
	s.tested = hosts

	if s.serves(f) {
		return f, nil
	}
	return f, s.activate(ctx, f)
}

func (s *Server) serves(f *file) bool { return s.loaded != nil && s.loaded.version == f.version }

// isolate adds the hosts that nginx cannot load, for example because of a weak key, to s.rejected. It
// finds them by bisection.
func (s *Server) isolate(ctx context.Context, c *layer7.Config, hosts []hostVersion) error {
	if err := s.testOnly(ctx, c, nil); err != nil || len(hosts) == 0 {
		return err
	}

	queue := [][]hostVersion{hosts}
	for len(queue) > 0 {
		candidates := queue[0]
		queue = queue[1:]

		invalid, ok := errors.AsType[*invalidError](s.testOnly(ctx, c, candidates))
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case !ok:
		case len(candidates) == 1:
			s.options.Logger.Warn("nginx rejected a host", "tenant", candidates[0].host.Tenant, "host", candidates[0].host.Name, "error", invalid)
			s.rejected[candidates[0]] = "nginx cannot load its certificate or rules; check that the key has at least 2048 bits (RSA) or 256 bits (ECDSA)"
		default:
			queue = slices.AppendSeq(queue, slices.Chunk(candidates, (len(candidates)+1)/2))
		}
	}
	return nil
}

// testOnly has nginx check c with only the given hosts, so that isolate can find by bisection the hosts that
// make a configuration invalid. It does not affect the running nginx.
func (s *Server) testOnly(ctx context.Context, c *layer7.Config, candidates []hostVersion) error {
	wanted := map[hostVersion]bool{}
	for _, v := range candidates {
		wanted[v] = true
	}
	subset := &layer7.Config{Backends: c.Backends, Certificates: c.Certificates}
	for _, l := range c.Listeners {
		smaller := *l
		smaller.Hosts = slices.DeleteFunc(slices.Clone(l.Hosts), func(h *lb.Host) bool {
			return !wanted[hostVersion{h, c.Certificates[h.Certificate]}]
		})
		subset.Listeners = append(subset.Listeners, &smaller)
	}
	return s.test(ctx, s.render(subset, nil))
}

// invalidError is the output of nginx for a configuration that it cannot load.
type invalidError struct{ output []byte }

func (e *invalidError) Error() string { return fmt.Sprintf("%.500s", e.output) }

// test writes f as the candidate file and has nginx check it. A failed reload would be silent.
func (s *Server) test(ctx context.Context, f *file) error {
	for name, content := range f.keys {
		if old, err := os.Stat(s.path(name)); err != nil || old.Size() != int64(len(content)) {
			if err := os.WriteFile(s.path(name), content, 0o600); err != nil {
				return err
			}
		}
	}
	if err := os.WriteFile(s.path(candidateFile), f.text, 0o600); err != nil {
		return err
	}
	output, err := exec.CommandContext(ctx, s.options.Binary, append(s.arguments(candidateFile), "-t", "-q")...).CombinedOutput()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.Exited() {
		return &invalidError{output}
	}
	return err
}

func (s *Server) arguments(config string) []string {
	return []string{"-p", s.dir.Name(), "-e", "stderr", "-c", s.path(config)}
}

// activate starts or reloads nginx with f, which test has written as the candidate file, and which must differ
// from the loaded one. A reload gives no result, so activate waits for an answer on a socket that only f
// defines. It then deletes the key files that are no longer used.
func (s *Server) activate(ctx context.Context, f *file) error {
	if err := os.Rename(s.path(candidateFile), s.path(configFile)); err != nil {
		return err
	}
	previous := s.loaded
	s.loaded = nil
	if s.process == nil {
		if err := s.start(f); err != nil {
			return err
		}
	} else if err := s.reload(ctx, previous); err != nil {
		return err
	}
	if err := s.process.await(ctx, func() bool { return answers(ctx, s.path(f.socket())) }); err != nil {
		return err
	}
	s.loaded = f
	s.process.served = true

	keys, _ := filepath.Glob(s.path("*.pem"))
	for _, path := range keys {
		if f.keys[filepath.Base(path)] == nil {
			os.Remove(path)
		}
	}
	return nil
}

// Close implements layer7.Server.
func (s *Server) Close(ctx context.Context) error {
	var err error
	if s.process != nil {
		err = s.process.stop(ctx)
	}
	return errors.Join(err, os.RemoveAll(s.dir.Name()), s.dir.Close())
}

// file is a rendered configuration.
type file struct {
	text    []byte
	version string
	// keys holds the certificate files by name. The names are hashes of the content.
	keys      map[string][]byte
	addresses map[netip.AddrPort]bool
	problems  []lb.Problem
}

// socket names a unix socket that only the workers with this configuration listen on.
func (f *file) socket() string { return f.version + ".sock" }
