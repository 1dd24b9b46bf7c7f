package dataplanetest

import (
	"net"
	"net/rpc"
	"os"
	"os/exec"
	"syscall"
	"time"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/lb"
)

// proxy controls a child process that runs a data plane.
type proxy struct {
	w    *world
	on   *host
	cmd  *exec.Cmd
	call *rpc.Client
	dead chan struct{}
}

// start starts a data plane process on h without configuring it.
func (w *world) start(h *host) *proxy {
	w.Helper()
	fds, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	w.must(err)
	ours, theirs := os.NewFile(uintptr(fds[0]), "ours"), os.NewFile(uintptr(fds[1]), "theirs")
	defer theirs.Close()
	conn, err := net.FileConn(ours)
	ours.Close()
	w.must(err)

	self, err := os.Executable()
	w.must(err)
	cmd := exec.Command(self)
	cmd.Env = append(os.Environ(), hostEnv+"="+w.factory.Name)
	cmd.Stderr = os.Stderr
	cmd.ExtraFiles = []*os.File{theirs}
	w.must(h.ns.Start(cmd))
	p := &proxy{w: w, on: h, cmd: cmd, call: rpc.NewClient(conn), dead: make(chan struct{})}
	go func() {
		_ = cmd.Wait()
		close(p.dead)
	}()
	w.Cleanup(p.kill)
	return p
}

// kill sends SIGKILL to the process and waits for it to exit.
func (p *proxy) kill() {
	p.call.Close()
	_ = p.cmd.Process.Kill()
	<-p.dead
}

func (p *proxy) ask(method string, args, out any) {
	p.w.Helper()
	if err := p.call.Call("Host."+method, args, out); err != nil {
		p.w.Fatalf("%s: %v", method, err)
	}
}

// recover calls Recover with the previous process's last configuration, which is nil on the first
// start.
func (p *proxy) recover(lastGood *lb.Program) dataplane.Drift {
	p.w.Helper()
	var d dataplane.Drift
	p.ask("Recover", Programs{lastGood}, &d)
	return d
}

// apply replaces the configuration with the given services. It fails the test if any are rejected.
func (p *proxy) apply(services ...service) {
	p.w.Helper()
	if out := p.applyProgram(program(services...)); len(out.Outcome.Refused) > 0 {
		p.w.Fatalf("rejected frontends: %v", out.Outcome.Refused)
	}
}

func (p *proxy) applyProgram(next *lb.Program) Applied {
	p.w.Helper()
	var out Applied
	p.ask("Apply", Programs{next}, &out)
	return out
}

func (p *proxy) check(next *lb.Program) []lb.Problem {
	p.w.Helper()
	var out Problems
	p.ask("Check", Programs{next}, &out)
	return out.Problems
}

func (p *proxy) observe() dataplane.Observation {
	p.w.Helper()
	return p.observed().Observation
}

func (p *proxy) observed() Observed {
	p.w.Helper()
	var out Observed
	p.ask("Observe", Nothing{}, &out)
	return out
}

// draining returns the number of open connections to a draining target across all pools of the
// tenant.
func (p *proxy) draining(tenant lb.TenantID, m lb.Member) int64 {
	p.w.Helper()
	return p.observe().Draining[tenant][m.Key()]
}

// healthStatus returns the result of health check c for target m.
func (p *proxy) verdict(c lb.Check, m lb.Member) lb.Verdict {
	p.w.Helper()
	var out lb.Health
	p.ask("Health", Nothing{}, &out)
	return out.Of(c, m.Address)
}

// close shuts down the data plane gracefully.
func (p *proxy) close(patience time.Duration) {
	p.w.Helper()
	p.ask("Close", Farewell{patience}, &Nothing{})
}
