// Package kubetest is the fixture for tests that need an API server. Its functions fail the test
// on error and stop what they started when the test ends.
//
// It imports internal/app, so packages that app depends on can use it only in external tests.
package kubetest

import (
	"context"
	"fmt"
	"os"
	"sync"
	"testing"
	"time"

	"fairlead.dev/fairlead/test/framework/fleet"
	"fairlead.dev/fairlead/test/framework/testkit"
)

// starting lets only one control plane start at a time. Startup is CPU-bound, so parallel starts
// could all time out.
var starting sync.Mutex

// Start starts a control plane that runs until the test ends. If the test fails, it prints the tail
// of each process's log.
func Start(t testing.TB, o testkit.Options) *testkit.ControlPlane {
	t.Helper()
	starting.Lock()
	defer starting.Unlock()
	began := time.Now()
	c, err := testkit.Start(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("control plane %s ready after %s", c.Name(), time.Since(began).Round(time.Millisecond))
	t.Cleanup(func() {
		if t.Failed() {
			for _, p := range c.Processes() {
				t.Logf("log tail of %s:\n%s", p.Name(), p.LogTail())
			}
		}
		if err := c.Stop(context.Background()); err != nil {
			t.Error(err)
		}
	})
	return c
}

// StartNodes starts simulated nodes with the given names.
func StartNodes(t testing.TB, c *testkit.ControlPlane, names ...string) {
	t.Helper()
	specs := []testkit.NodeSpec{}
	for _, n := range names {
		specs = append(specs, testkit.NodeSpec{Name: n})
	}
	if _, err := c.StartNodes(t.Context(), specs); err != nil {
		t.Fatal(err)
	}
}

// StartProcess starts a command and kills it when the test ends. c.Log defaults to a temporary
// file. If the test fails, the tail of the log is printed.
func StartProcess(t testing.TB, c testkit.Command) *testkit.Process {
	t.Helper()
	if c.Log == "" {
		f, err := os.CreateTemp(t.TempDir(), "*.log")
		if err != nil {
			t.Fatal(err)
		}
		c.Log = f.Name()
		if err := f.Close(); err != nil {
			t.Fatal(err)
		}
	}
	p, err := testkit.StartProcess(c)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("log tail of %s:\n%s", p.Name(), p.LogTail())
		}
		if err := p.Kill(); err != nil {
			t.Error(err)
		}
	})
	return p
}

// Build compiles the command in pkg if needed and returns the path of the binary. See
// testkit.Build.
func Build(t testing.TB, pkg string) string {
	t.Helper()
	path, err := testkit.Build(t.Context(), pkg)
	if err != nil {
		t.Fatal(err)
	}
	return path
}

// Must fails the test if err is not nil.
func Must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Run runs a component in a goroutine until the test ends or stop is called. The test fails if the
// component returns an error.
func Run(t testing.TB, name string, run func(context.Context) error) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- run(ctx) }()
	stop = sync.OnceFunc(func() {
		cancel()
		if err := <-done; err != nil {
			t.Errorf("%s: %v", name, err)
		}
	})
	t.Cleanup(stop)
	return stop
}

// Supervise restarts a process one second after each exit, until the test ends or stop is called.
func Supervise(t testing.TB, p *testkit.Process) (stop func()) {
	return Run(t, "restarting "+p.Name(), func(ctx context.Context) error {
		for {
			select {
			case <-ctx.Done():
				return nil
			case <-p.Done():
			}
			select {
			case <-ctx.Done():
				return nil
			case <-time.After(time.Second):
			}
			if err := p.Start(); err != nil {
				return err
			}
		}
	})
}

// StartFleet runs a complete Fairlead installation until the test ends. If the test fails, its logs
// and a dump of its objects stay on disk.
func StartFleet(t testing.TB, o fleet.Options) *fleet.Fleet {
	t.Helper()
	o.Logf = func(format string, args ...any) { fmt.Fprintf(t.Output(), format+"\n", args...) }
	f, err := fleet.Start(t.Context(), o)
	t.Cleanup(func() {
		if t.Failed() && f.Hub != nil {
			ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
			defer cancel()
			if err := f.Dump(ctx); err != nil {
				t.Log(err)
			}
		}
		if err := f.Stop(); err != nil {
			t.Error(err)
		}
		if t.Failed() {
			t.Logf("logs and objects are in %s", f.Dir)
		} else if err := f.Remove(); err != nil {
			t.Error(err)
		}
	})
	Must(t, err)
	return f
}
