package main

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"
)

// helper is a child process that runs this program in one role, such as server or load generator,
// in a network namespace. It reads JSON requests from stdin, writes JSON responses to stdout, and
// exits when stdin is closed.
type helper struct {
	name    string
	cmd     *exec.Cmd
	in      io.WriteCloser
	mu      sync.Mutex // serializes calls
	encoder *json.Encoder
	decoder *json.Decoder
}

// start starts a helper with the given role on the host.
func (h *host) start(role string) (*helper, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	p := &helper{name: role + " on " + h.Name()}
	p.cmd = exec.Command(self, roleArg, role)
	p.cmd.Stderr = os.Stderr
	if p.in, err = p.cmd.StdinPipe(); err != nil {
		return nil, err
	}
	out, err := p.cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := h.spawn(p.cmd); err != nil {
		return nil, err
	}
	p.encoder, p.decoder = json.NewEncoder(p.in), json.NewDecoder(bufio.NewReader(out))
	return p, nil
}

// spawn starts a command on the host. The command gets its own process group, so that terminal
// signals do not reach it, and is killed when this process exits.
func (h *host) spawn(cmd *exec.Cmd) error {
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	started := make(chan error)
	go func() {
		// The kernel sends the signal when the parent thread exits, so keep that thread until the command does.
		runtime.LockOSThread()
		err := h.Enter()
		if err == nil {
			err = cmd.Start()
		}
		if err != nil {
			started <- err
			return
		}

		pid := cmd.Process.Pid
		close(started)
		for errors.Is(unix.Waitid(unix.P_PID, pid, nil, unix.WEXITED|unix.WNOWAIT, nil), unix.EINTR) {
			continue
		}
	}()
	if err := <-started; err != nil {
		return fmt.Errorf("starting %s on %s: %w", cmd.Path, h.Name(), err)
	}
	return nil
}

// call sends a request to the helper and waits for the response. It kills the helper if ctx is done
// first.
func (p *helper) call(ctx context.Context, op string, params, result any) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := ctx.Err(); err != nil {
		return err
	}
	defer context.AfterFunc(ctx, func() { p.cmd.Process.Kill() })()
	raw, err := json.Marshal(params)
	if err != nil {
		return err
	}
	if err := p.encoder.Encode(helperRequest{op, raw}); err != nil {
		return fmt.Errorf("sending a request to %s: %w", p.name, cmp.Or(context.Cause(ctx), err))
	}
	var a helperResponse
	if err := p.decoder.Decode(&a); err != nil {
		return fmt.Errorf("operation %s of %s: reading the response: %w", op, p.name, cmp.Or(context.Cause(ctx), err))
	}
	if a.Error != "" {
		return fmt.Errorf("operation %s of %s: %s", op, p.name, a.Error)
	}
	if result == nil {
		return nil
	}
	return json.Unmarshal(a.Result, result)
}

// stop kills the helper. Its network configuration remains until the namespace is removed.
func (p *helper) stop() {
	p.in.Close()
	p.cmd.Process.Kill()
	p.cmd.Wait()
}

const roleArg = "as"

type helperRequest struct {
	Op     string          `json:"op"`
	Params json.RawMessage `json:"params"`
}

type helperResponse struct {
	Error  string          `json:"error,omitempty"`
	Result json.RawMessage `json:"result,omitempty"`
}

// ops maps the names of the operations that a helper process supports to their handlers.
type ops map[string]func(json.RawMessage) (any, error)

// op adapts a typed function to a handler that takes JSON parameters.
func op[P, R any](f func(P) (R, error)) func(json.RawMessage) (any, error) {
	return func(raw json.RawMessage) (any, error) {
		var p P
		if err := json.Unmarshal(raw, &p); err != nil {
			return nil, err
		}
		return f(p)
	}
}

// empty is the parameter or result type of an operation that has none.
type empty struct{}

// runHelper handles requests for the given role until stdin is closed.
func runHelper(role string) error {
	known := map[string]func() ops{"server": serverOps, "generator": generatorOps, "probe": probeOps, "plane": planeOps, "holder": holderOps, "sender": senderOps}
	newOps, ok := known[role]
	if !ok {
		return fmt.Errorf("unknown role: %s", role)
	}
	handlers := newOps()
	in, out := json.NewDecoder(bufio.NewReader(os.Stdin)), json.NewEncoder(os.Stdout)
	for {
		var q helperRequest
		if err := in.Decode(&q); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		var a helperResponse
		f, ok := handlers[q.Op]
		if !ok {
			return fmt.Errorf("role %s does not support operation %s", role, q.Op)
		}
		if r, err := f(q.Params); err != nil {
			a.Error = err.Error()
		} else if a.Result, err = json.Marshal(r); err != nil {
			a.Error = err.Error()
		}
		if err := out.Encode(a); err != nil {
			return err
		}
	}
}
