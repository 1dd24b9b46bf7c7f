package dataplanetest

import (
	"errors"
	"fmt"

	"fairlead.dev/fairlead/internal/dataplane"
	"golang.org/x/sys/unix"
)

// This file passes sockets from an old data plane process to a new one (a hot restart). It follows
// the same steps as the proxy, but transfers file descriptors with pidfd_getfd.

// Files lists the files passed on in a hot restart. The descriptor numbers are valid in process
// PID.
type Files struct {
	PID   int
	Files []dataplane.SocketFile
}

var errNoHotRestart = errors.New("the data plane does not support hot restart")

func (h *Host) hotRestarter() (dataplane.HotRestarter, error) {
	if dp, ok := h.dp.(dataplane.HotRestarter); ok {
		return dp, nil
	}
	return nil, errNoHotRestart
}

// withHotRestarter calls do while holding the lock that serializes Apply calls.
func (h *Host) withHotRestarter(do func(dataplane.HotRestarter)) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	dp, err := h.hotRestarter()
	if err == nil {
		do(dp)
	}
	return err
}

// SupportsHotRestart reports whether the data plane can pass its sockets to a new process.
func (h *Host) SupportsHotRestart(_ Empty, out *bool) error {
	_, err := h.hotRestarter()
	*out = err == nil
	return nil
}

// Listeners returns the data plane's listening sockets.
func (h *Host) Listeners(_ Empty, out *Files) error {
	return h.withHotRestarter(func(dp dataplane.HotRestarter) { out.Files = dp.Listeners() })
}

// Suspend stops reading datagrams and returns the sockets of the active UDP flows.
func (h *Host) Suspend(_ Empty, out *Files) error {
	return h.withHotRestarter(func(dp dataplane.HotRestarter) { out.Files = dp.Suspend() })
}

// Yield closes the listeners, so that the new process receives all new connections.
func (h *Host) Yield(Empty, *Empty) error { return h.withHotRestarter(dataplane.HotRestarter.Yield) }

// Open returns the data plane's open connection counts.
func (h *Host) Open(_ Empty, out *dataplane.OpenConnections) error {
	return h.withHotRestarter(func(dp dataplane.HotRestarter) { *out = dp.OpenConnections() })
}

// Remain passes the old process's open connection counts to the data plane.
func (h *Host) Remain(open dataplane.OpenConnections, _ *Empty) error {
	return h.withHotRestarter(func(dp dataplane.HotRestarter) { dp.SetPredecessorConnections(open) })
}

// Inherit passes the old process's listening sockets to the data plane.
func (h *Host) Inherit(p Files, _ *Empty) error {
	parts, err := p.fetch()
	if err != nil {
		return err
	}
	return h.withHotRestarter(func(dp dataplane.HotRestarter) { dp.Inherit(parts) })
}

// Adopt passes the old process's suspended UDP flows to the data plane.
func (h *Host) Adopt(p Files, _ *Empty) error {
	parts, err := p.fetch()
	if err != nil {
		return err
	}
	return h.withHotRestarter(func(dp dataplane.HotRestarter) { dp.Adopt(parts) })
}

// fetch duplicates the file descriptors into this process.
func (p Files) fetch() ([]dataplane.SocketFile, error) {
	pidfd, err := unix.PidfdOpen(p.PID, 0)
	if err != nil {
		return nil, fmt.Errorf("opening process %d: %w", p.PID, err)
	}
	defer unix.Close(pidfd)
	out := make([]dataplane.SocketFile, len(p.Files))
	for i, part := range p.Files {
		if part.FD, err = unix.PidfdGetfd(pidfd, part.FD, 0); err != nil {
			return nil, fmt.Errorf("copying %s: %w", part.Metadata, err)
		}
		out[i] = part
	}
	return out, nil
}

func (p *proxy) supportsHotRestart() (yes bool) {
	p.w.Helper()
	p.invoke("SupportsHotRestart", Empty{}, &yes)
	return yes
}

func (p *proxy) open() dataplane.OpenConnections {
	p.w.Helper()
	var out dataplane.OpenConnections
	p.invoke("Open", Empty{}, &out)
	return out
}

// restart performs a planned restart and returns the new process. If the data plane supports hot
// restart, p keeps running to serve its open connections.
func (p *proxy) restart(services ...service) *proxy {
	p.w.Helper()
	last := buildConfig(services...)
	if !p.supportsHotRestart() {
		p.close(waitTimeout)
		p.kill()
		next := p.w.start(p.host)
		next.recover(last)
		next.apply(services...)
		return next
	}
	next := p.w.start(p.host)
	next.recover(last)
	next.transferFiles("Inherit", p, "Listeners")
	next.apply(services...)
	next.transferFiles("Adopt", p, "Suspend")
	p.invoke("Yield", Empty{}, &Empty{})
	next.invoke("Remain", p.open(), &Empty{})
	return next
}

// transferFiles calls exportMethod on the old process and passes the returned files to importMethod
// on p.
func (p *proxy) transferFiles(importMethod string, old *proxy, exportMethod string) {
	p.w.Helper()
	parts := Files{PID: old.cmd.Process.Pid}
	old.invoke(exportMethod, Empty{}, &parts)
	parts.PID = old.cmd.Process.Pid
	p.invoke(importMethod, parts, &Empty{})
}
