package testkit

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"fairlead.dev/fairlead/test/framework/poll"
	"github.com/go-logr/logr"
	ctrllog "sigs.k8s.io/controller-runtime/pkg/log"
)

// parentEnv names an environment variable. If it is set, the test binary starts a child process and
// waits to be killed.
const parentEnv = "TESTKIT_RUN_AS_PARENT"

func TestMain(m *testing.M) {
	if log := os.Getenv(parentEnv); log != "" {
		runAsParent(log)
	}
	ctrllog.SetLogger(logr.Discard()) // controller-runtime prints a stack trace if no logger is set.
	os.Exit(m.Run())
}

func runAsParent(log string) {
	p, err := StartProcess(Command{Path: "sleep", Args: []string{"600"}, Log: log})
	if err != nil {
		fmt.Println(err)
		os.Exit(1)
	}
	if err := p.Pause(); err != nil {
		fmt.Println(err)
		os.Exit(1)
	}
	fmt.Println(p.PID())
	select {}
}

func startShell(t *testing.T, script string) *Process {
	t.Helper()
	p, err := StartProcess(Command{Name: "shell", Path: "/bin/sh", Args: []string{"-c", script}, Log: filepath.Join(t.TempDir(), "log")})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := p.Kill(); err != nil {
			t.Error(err)
		}
	})
	return p
}

func TestWaitErrorIncludesLogTail(t *testing.T) {
	p := startShell(t, "echo no such luck; exit 3")
	err := p.Wait(t.Context())
	var exit *exec.ExitError
	if !errors.As(err, &exit) || exit.ExitCode() != 3 || !strings.Contains(err.Error(), "no such luck") {
		t.Fatalf("got %v, want exit status 3 and the log tail", err)
	}
	if p.Running() {
		t.Error("process is still running")
	}
	if err := p.Signal(syscall.SIGTERM); !errors.Is(err, os.ErrProcessDone) {
		t.Errorf("Signal after exit: got %v, want os.ErrProcessDone", err)
	}
}

func TestStopKillsProcessThatIgnoresSIGTERM(t *testing.T) {
	p := startShell(t, "trap '' TERM; echo up; while :; do sleep 0.01; done")
	poll.Eventually(t, 10*time.Second, "the shell to ignore SIGTERM", func(context.Context) error {
		if !strings.Contains(p.LogTail(), "up") {
			return errors.New("trap is not installed yet")
		}
		return nil
	})
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if err := p.Stop(ctx); err != nil {
		t.Fatal(err)
	}
	if p.Running() {
		t.Error("process is still running")
	}
}

func TestStopPausedProcess(t *testing.T) {
	p := startShell(t, "exec sleep 600")
	if err := p.Pause(); err != nil {
		t.Fatal(err)
	}
	poll.Eventually(t, 10*time.Second, "the process to pause", func(context.Context) error {
		if s := state(p.PID()); s != "T" {
			return fmt.Errorf("state %s", s)
		}
		return nil
	})
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if err := p.Stop(ctx); err != nil || ctx.Err() != nil {
		t.Fatal(err, ctx.Err())
	}
}

func TestRestartAppendsToLog(t *testing.T) {
	p := startShell(t, "echo run; exec sleep 600")
	first := p.PID()
	if err := p.Start(); err == nil {
		t.Error("Start succeeded for a running process")
	}
	poll.Eventually(t, 10*time.Second, "the first line", func(context.Context) error { return logLines(p, 1) })
	if err := p.Restart(t.Context()); err != nil {
		t.Fatal(err)
	}
	if p.PID() == first || !p.Running() {
		t.Error("Restart did not start a new process")
	}
	poll.Eventually(t, 10*time.Second, "the second line", func(context.Context) error { return logLines(p, 2) })
}

func logLines(p *Process, want int) error {
	if n := strings.Count(p.LogTail(), "run\n"); n != want {
		return fmt.Errorf("got %d log lines, want %d", n, want)
	}
	return nil
}

// A child process must die when its parent is killed. The test pauses the child, so that it cannot
// exit on its own.
func TestChildDiesWithAKilledParent(t *testing.T) {
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	parent := exec.Command(self)
	parent.Env = append(os.Environ(), parentEnv+"="+filepath.Join(t.TempDir(), "log"))
	out, err := parent.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := parent.Start(); err != nil {
		t.Fatal(err)
	}
	var child int
	if _, err := fmt.Fscan(bufio.NewReader(out), &child); err != nil {
		t.Fatal(err)
	}
	if s := state(child); s == "" || s == "Z" {
		t.Fatalf("child %d is not running", child)
	}
	if err := parent.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	_ = parent.Wait() // The expected error is "signal: killed".
	poll.Eventually(t, 10*time.Second, "the child to exit", func(context.Context) error {
		if s := state(child); s != "" && s != "Z" {
			return fmt.Errorf("state %s", s)
		}
		return nil
	})
}

// state returns a process's state letter from /proc, or "" if the process does not exist.
func state(pid int) string {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return ""
	}
	_, rest, _ := strings.Cut(string(stat), ") ")
	return rest[:1]
}
