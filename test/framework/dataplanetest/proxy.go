package dataplanetest

import (
	"errors"
	"net"
	"net/rpc"
	"os"
	"os/exec"
	"runtime"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/telemetry"
)

// proxy controls a child process that runs a data plane.
type proxy struct {
	w         *testEnv
	host      *host
	cmd       *exec.Cmd
	rpcClient *rpc.Client
	exited    chan struct{}
}

// start starts the data plane under test on h, without configuring it. The data plane runs in a copy of the
// test binary, so that a scenario can kill it as in a crash. The result controls that process by RPC.
func (w *testEnv) start(h *host) *proxy {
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
	w.must(h.startWithProxyCapabilities(cmd))
	p := &proxy{w: w, host: h, cmd: cmd, rpcClient: rpc.NewClient(conn), exited: make(chan struct{})}
	go func() {
		_ = cmd.Wait()
		close(p.exited)
	}()
	w.Cleanup(p.kill)
	return p
}

// startWithProxyCapabilities starts a process that has only the capabilities of an installed proxy.
func (h *host) startWithProxyCapabilities(cmd *exec.Cmd) error {
	started := make(chan error)
	go func() {
		runtime.LockOSThread() // The thread stays locked so that it exits with the goroutine.
		if err := errors.Join(h.ns.Enter(), limitCapabilities()); err != nil {
			started <- err
			return
		}
		started <- cmd.Start()
	}()
	return <-started
}

// limitCapabilities drops all capabilities that an installed proxy lacks, so that scenarios fail if a data
// plane needs more. It affects the processes that the calling thread starts.
func limitCapabilities() error {
	for c := range uintptr(unix.CAP_LAST_CAP + 1) {
		if c == unix.CAP_NET_ADMIN || c == unix.CAP_NET_RAW || c == unix.CAP_NET_BIND_SERVICE {
			continue
		}
		if err := unix.Prctl(unix.PR_CAPBSET_DROP, c, 0, 0, 0); err != nil {
			return err
		}
	}
	return nil
}

// kill sends SIGKILL to the process and waits for it to exit.
func (p *proxy) kill() {
	p.rpcClient.Close()
	_ = p.cmd.Process.Kill()
	<-p.exited
}

func (p *proxy) invoke(method string, args, out any) {
	p.w.Helper()
	if err := p.rpcClient.Call("Host."+method, args, out); err != nil {
		p.w.Fatalf("%s: %v", method, err)
	}
}

// recover calls Recover with the previous process's last configuration, which is nil on the first
// start.
func (p *proxy) recover(checkpoint *lb.Config) dataplane.Drift {
	p.w.Helper()
	var d dataplane.Drift
	p.invoke("Recover", ConfigArgs{checkpoint}, &d)
	return d
}

func (p *proxy) capabilities() dataplane.Capabilities {
	p.w.Helper()
	var c dataplane.Capabilities
	p.invoke("Capabilities", Empty{}, &c)
	return c
}

// apply replaces the configuration with the given services. It fails the test if any are rejected.
func (p *proxy) apply(services ...service) {
	p.w.Helper()
	if out := p.applyConfig(buildConfig(services...)); len(out.Outcome.Rejected) > 0 {
		p.w.Fatalf("rejected frontends: %v", out.Outcome.Rejected)
	}
}

func (p *proxy) applyConfig(next *lb.Config) ApplyReply {
	p.w.Helper()
	var out ApplyReply
	p.invoke("Apply", ConfigArgs{next}, &out)
	return out
}

func (p *proxy) check(next *lb.Config) []lb.Problem {
	p.w.Helper()
	var out CheckReply
	p.invoke("Check", ConfigArgs{next}, &out)
	return out.Problems
}

func (p *proxy) observe() dataplane.Observation {
	p.w.Helper()
	return p.observed().Observation
}

func (p *proxy) observed() ObserveReply {
	p.w.Helper()
	var out ObserveReply
	p.invoke("Observe", Empty{}, &out)
	return out
}

func (p *proxy) counters() (samples []telemetry.Sample) {
	p.w.Helper()
	p.invoke("ReadCounters", Empty{}, &samples)
	return samples
}

// draining returns the number of open connections to a draining target across all pools of the
// tenant.
func (p *proxy) draining(tenant lb.TenantID, m lb.Target) int64 {
	p.w.Helper()
	return p.observe().Draining[tenant][m.Key()]
}

// healthStatus returns the result of health check c for target m.
func (p *proxy) healthStatus(c lb.Check, m lb.Target) lb.HealthStatus {
	p.w.Helper()
	var out lb.Health
	p.invoke("Health", Empty{}, &out)
	return out.Status(c, m.Address)
}

func (p *proxy) close(timeout time.Duration) {
	p.w.Helper()
	p.invoke("Close", CloseArgs{timeout}, &Empty{})
}
