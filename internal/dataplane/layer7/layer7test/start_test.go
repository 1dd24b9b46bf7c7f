//go:build e2e || long

package layer7test

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/dataplane/layer7/builtin"
	"fairlead.dev/fairlead/internal/dataplane/layer7/envoy"
	"fairlead.dev/fairlead/internal/dataplane/layer7/nginx"
)

// dataplane is a running Server. To test another one, add its constructor to TestHTTPDataplanes.
type dataplane struct {
	layer7.Server
	name string
	// metrics is nil if the Server exports none.
	metrics *prometheus.Registry
	// accessLog is the path of the access log.
	accessLog string
	// crash kills the external process, if there is one. recover does what a supervisor would do.
	crash, recover func()
	// restart replaces the Server while its process keeps running. It is nil if the Server owns that.
	restart func()
}

// output returns the writer for logs. A testing.F must not be used while its fuzz target runs.
func output(t testing.TB) io.Writer {
	if _, fuzzing := t.(*testing.F); fuzzing {
		return os.Stderr
	}
	return t.Output()
}

func logger(t testing.TB) *slog.Logger {
	return slog.New(slog.NewTextHandler(output(t), &slog.HandlerOptions{Level: slog.LevelWarn}))
}

// newDataplane also returns a directory whose path is short enough for unix sockets.
func newDataplane(t testing.TB, name string) (d *dataplane, dir string, accessLog *os.File) {
	dir, err := os.MkdirTemp("", name)
	check(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	accessLog, err = os.OpenFile(filepath.Join(dir, "access.log"), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	check(t, err)
	d = &dataplane{name: name, accessLog: accessLog.Name()}
	t.Cleanup(func() {
		defer accessLog.Close()
		if d.Server != nil {
			ctx, cancel := context.WithTimeout(context.Background(), timeout)
			defer cancel()
			check(t, d.Close(ctx))
		}
	})
	return d, dir, accessLog
}

func startBuiltin(t testing.TB) *dataplane {
	d, _, accessLog := newDataplane(t, "builtin")
	d.metrics = prometheus.NewRegistry()
	server, err := builtin.New(builtin.Options{Logger: logger(t), Registerer: d.metrics, AccessLog: accessLog})
	check(t, err)
	d.Server = server
	return d
}

func startEnvoy(t testing.TB) *dataplane { return startExportingEnvoy(t, envoy.CollectorOptions{}) }

func startExportingEnvoy(t testing.TB, collector envoy.CollectorOptions, args ...string) *dataplane {
	d, dir, accessLog := newDataplane(t, "envoy")
	dir = filepath.Join(dir, "envoy") // The Server also writes a file beside its directory.
	check(t, os.Mkdir(dir, 0o700))
	d.restart = func() {
		if d.Server != nil {
			check(t, d.Close(t.Context()))
		}
		d.metrics = prometheus.NewRegistry()
		server, err := envoy.New(envoy.Options{Logger: logger(t), Registerer: d.metrics, SocketDir: dir, AccessLog: true, Collector: collector})
		check(t, err)
		d.Server = server
	}
	d.restart()

	binary, bootstrap := program(t, "make envoy", "../../../../bin/envoy", "envoy"), filepath.Join(dir, "envoy.json")
	check(t, os.WriteFile(bootstrap, envoy.Bootstrap(dir), 0o600))
	var command *exec.Cmd
	d.recover = func() {
		command = exec.Command(binary, "--config-path", bootstrap, "--disable-hot-restart", "--concurrency", "2",
			"--file-flush-interval-msec", "50")
		if !slices.Contains(args, "--log-level") {
			command.Args = append(command.Args, "--log-level", "error")
		}
		command.Args = append(command.Args, args...)
		command.Stdout, command.Stderr = accessLog, output(t)
		command.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
		check(t, command.Start())
	}
	d.crash = func() {
		_ = command.Process.Kill()
		_ = command.Wait()
	}
	d.recover()
	t.Cleanup(d.crash)
	return d
}

func startNginx(t testing.TB) *dataplane {
	d, dir, accessLog := newDataplane(t, "nginx")
	binary := program(t, "hack/deps.sh nginx", "nginx", "/usr/sbin/nginx")
	server, err := nginx.New(nginx.Options{Logger: logger(t), Dir: dir, Binary: binary, AccessLog: accessLog})
	check(t, err)
	d.Server, d.recover = server, func() {}
	d.crash = func() {
		paths, _ := filepath.Glob(filepath.Join(dir, "*", "nginx.pid"))
		for _, path := range paths {
			text, err := os.ReadFile(path)
			check(t, err)
			var pid int
			_, err = fmt.Sscan(string(text), &pid)
			check(t, err)
			check(t, syscall.Kill(pid, syscall.SIGKILL))
		}
	}
	return d
}

func program(t testing.TB, install string, candidates ...string) string {
	for _, name := range candidates {
		if path, err := exec.LookPath(name); err == nil {
			return path
		}
	}
	t.Fatalf("found none of %q; run: %s", candidates, install)
	return ""
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// timeout is generous, because only a failing test reaches it.
const timeout = time.Minute
