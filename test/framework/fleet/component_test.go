package fleet

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"fairlead.dev/fairlead/test/framework/poll"
	"fairlead.dev/fairlead/test/framework/testkit"
)

func TestComponentRestartsAfterCrash(t *testing.T) {
	t.Parallel()
	crashes := make(chan string, 10)
	process, err := testkit.StartProcess(testkit.Command{Name: "sleeper", Path: "/bin/sleep", Args: []string{"60"}})
	if err != nil {
		t.Fatal(err)
	}
	p := superviseProcess(process, func(p *Component, err error) {
		crashes <- p.Name + ": " + err.Error()
	})
	defer func() {
		if err := p.kill(); err != nil {
			t.Error(err)
		}
	}()
	first := p.Process.PID()
	if err := p.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	if got := <-crashes; !strings.HasPrefix(got, "sleeper: ") {
		t.Errorf("got crash report %q, want one for sleeper", got)
	}
	err = poll.Until(t.Context(), 10*time.Millisecond, "the restart", func(ctx context.Context) error {
		if !p.Process.Running() || p.Process.PID() == first {
			return errors.New("process has not restarted")
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	// A requested stop must not be reported as a crash.
	if err := p.Stop(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := p.Start(); err != nil {
		t.Fatal(err)
	}
	select {
	case description := <-crashes:
		t.Errorf("Stop was reported as a crash: %s", description)
	default:
	}
}

// Calling Stop and Start while a restart is pending must cancel that restart and supervise the new
// process.
func TestManualRestartCancelsPendingRestart(t *testing.T) {
	t.Parallel()
	crashes := make(chan string, 10)
	process, err := testkit.StartProcess(testkit.Command{Name: "sleeper", Path: "/bin/sleep", Args: []string{"60"}})
	if err != nil {
		t.Fatal(err)
	}
	p := superviseProcess(process, func(p *Component, err error) {
		crashes <- err.Error()
	})
	defer func() {
		if err := p.kill(); err != nil {
			t.Error(err)
		}
	}()
	if err := p.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	<-crashes
	if err := p.Stop(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := p.Start(); err != nil {
		t.Fatal(err)
	}
	started := p.Process.PID()
	// Wait until the canceled restart would have happened.
	select {
	case description := <-crashes:
		t.Errorf("the new process was reported as crashed: %s", description)
	case <-time.After(restartDelay + 300*time.Millisecond):
	}
	if !p.Process.Running() || p.Process.PID() != started {
		t.Errorf("got running=%v with PID %d, want a running process with PID %d", p.Process.Running(), p.Process.PID(), started)
	}
	if err := p.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	<-crashes
	err = poll.Until(t.Context(), 10*time.Millisecond, "the restart", func(context.Context) error {
		if !p.Process.Running() || p.Process.PID() == started {
			return errors.New("process has not restarted")
		}
		return nil
	})
	if err != nil {
		t.Error(err)
	}
}
