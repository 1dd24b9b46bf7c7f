package dataplanetest

import (
	"errors"
	"fmt"

	"fairlead.dev/fairlead/internal/dataplane"
	"golang.org/x/sys/unix"
)

// This file performs a hot restart in the same steps as the proxy, except that it transfers file
// descriptors with pidfd_getfd.

// Files lists the files passed on in a hot restart. The descriptor numbers are valid in process
// PID.
type Parts struct {
	Of    int
	Parts []dataplane.Part
}

var errOutlives = errors.New("the data plane does not support hot restart")

func (h *Host) heritable() (dataplane.Heritable, error) {
	if dp, ok := h.dp.(dataplane.Heritable); ok {
		return dp, nil
	}
	return nil, errOutlives
}

// withHotRestarter calls do while holding the lock that serializes Apply calls.
func (h *Host) with(do func(dataplane.Heritable)) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	dp, err := h.heritable()
	if err == nil {
		do(dp)
	}
	return err
}

// SupportsHotRestart reports whether the data plane can pass its sockets to a new process.
func (h *Host) SupportsHotRestart(_ Nothing, out *bool) error {
	_, err := h.heritable()
	*out = err == nil
	return nil
}

// Listeners returns the data plane's listening sockets.
func (h *Host) Listeners(_ Nothing, out *Parts) error {
	return h.with(func(dp dataplane.Heritable) { out.Parts = dp.Listeners() })
}

// Suspend stops reading datagrams and returns the sockets of the active UDP flows.
func (h *Host) Suspend(_ Nothing, out *Parts) error {
	return h.with(func(dp dataplane.Heritable) { out.Parts = dp.Suspend() })
}

// Yield closes the listeners, so that the new process receives all new connections.
func (h *Host) Yield(Nothing, *Nothing) error { return h.with(dataplane.Heritable.Yield) }

// Open returns the data plane's open connection counts.
func (h *Host) Open(_ Nothing, out *dataplane.Open) error {
	return h.with(func(dp dataplane.Heritable) { *out = dp.Open() })
}

// Remain passes the old process's open connection counts to the data plane.
func (h *Host) Remain(open dataplane.Open, _ *Nothing) error {
	return h.with(func(dp dataplane.Heritable) { dp.Remain(open) })
}

// Inherit passes the old process's listening sockets to the data plane.
func (h *Host) Inherit(p Parts, _ *Nothing) error {
	parts, err := p.fetch()
	if err != nil {
		return err
	}
	return h.with(func(dp dataplane.Heritable) { dp.Inherit(parts) })
}

// Adopt passes the old process's suspended UDP flows to the data plane.
func (h *Host) Adopt(p Parts, _ *Nothing) error {
	parts, err := p.fetch()
	if err != nil {
		return err
	}
	return h.with(func(dp dataplane.Heritable) { dp.Adopt(parts) })
}

// fetch duplicates the file descriptors into this process.
func (p Parts) fetch() ([]dataplane.Part, error) {
	of, err := unix.PidfdOpen(p.Of, 0)
	if err != nil {
		return nil, fmt.Errorf("opening process %d: %w", p.Of, err)
	}
	defer unix.Close(of)
	out := make([]dataplane.Part, len(p.Parts))
	for i, part := range p.Parts {
		if part.FD, err = unix.PidfdGetfd(of, part.FD, 0); err != nil {
			return nil, fmt.Errorf("copying %s: %w", part.What, err)
		}
		out[i] = part
	}
	return out, nil
}

func (p *proxy) heritable() (yes bool) {
	p.w.Helper()
	p.ask("SupportsHotRestart", Nothing{}, &yes)
	return yes
}

func (p *proxy) open() dataplane.Open {
	p.w.Helper()
	var out dataplane.Open
	p.ask("Open", Nothing{}, &out)
	return out
}

// restart performs a planned restart and returns the new process. If the data plane supports hot
// restart, p keeps running to serve its open connections.
func (p *proxy) successor(services ...service) *proxy {
	p.w.Helper()
	last := program(services...)
	if !p.heritable() {
		p.close(patience)
		p.kill()
		next := p.w.start(p.on)
		next.recover(last)
		next.apply(services...)
		return next
	}
	next := p.w.start(p.on)
	next.recover(last)
	next.take("Inherit", p, "Listeners")
	next.apply(services...)
	next.take("Adopt", p, "Suspend")
	p.ask("Yield", Nothing{}, &Nothing{})
	next.ask("Remain", p.open(), &Nothing{})
	return next
}

// transferFiles calls exportMethod on the old process and passes the returned files to importMethod
// on p.
func (p *proxy) take(how string, former *proxy, what string) {
	p.w.Helper()
	parts := Parts{Of: former.cmd.Process.Pid}
	former.ask(what, Nothing{}, &parts)
	parts.Of = former.cmd.Process.Pid
	p.ask(how, parts, &Nothing{})
}
