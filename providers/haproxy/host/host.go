// Package host implements provider.Provider for the HAProxy on the local machine.
//
// Each load balancer is one file in a directory that HAProxy loads after its own configuration. The
// file includes the servers, so HAProxy can restart on its own. A change of targets is written to
// the file and then applied through the runtime API. Any other change takes a reload, which keeps
// open connections. No other file, frontend or backend is modified.
//
// Source ranges fail closed: while HAProxy cannot load narrower ones, the load balancer has no servers.
//
// A reload starts a new HAProxy worker process. The old workers keep running until their connections end. Start
// reading at Host.Ensure and Host.SetTargets.
package host

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"fairlead.dev/fairlead/sdk/provider"
	"k8s.io/apimachinery/pkg/util/wait"
)

// changeTimeout limits a change, which continues if its caller disconnects.
const changeTimeout = time.Minute

// Options describes the local HAProxy.
type Options struct {
	// Binary is the haproxy program, which checks configurations.
	Binary string
	// Configs lists the files and directories that HAProxy loads before Dir.
	Configs []string
	// Dir holds the files of the load balancers.
	Dir string
	// MasterSocket is the path in HAProxy's option -S.
	MasterSocket string
	// Addresses lists the ranges that load balancers may listen on.
	Addresses []netip.Prefix
	// FallbackAddresses, if valid, serves the load balancers that have no address. They share an
	// address if their ports differ.
	FallbackAddresses netip.Prefix
	// AllowedTargets lists the ranges that can be targets although they are on this machine, are
	// link-local or belong to a cloud's metadata service.
	AllowedTargets []netip.Prefix
}

// Host manages the load balancers of one HAProxy. It is safe for concurrent use.
type Host struct {
	Options
	master master
	// mu serializes all calls, because a reload replaces the worker of every load balancer.
	mu sync.Mutex
}

var _ provider.Provider = (*Host)(nil)

// New returns a Host. HAProxy does not have to be running.
func New(o Options) *Host { return &Host{Options: o, master: master(o.MasterSocket)} }

// exclusively runs a change to completion, unless the caller gave up while waiting for its turn.
func (h *Host) exclusively(ctx context.Context, change func(context.Context) error) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if err := ctx.Err(); err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), changeTimeout)
	defer cancel()
	return change(ctx)
}

// Describe implements provider.Provider.
func (h *Host) Describe(ctx context.Context, ref provider.Ref) (provider.State, error) {
	h.mu.Lock()
	defer h.mu.Unlock()

	b, err := h.read(idOf(ref))
	if err != nil {
		return provider.State{}, err
	}
	return h.describe(ctx, b)
}

// describe reports the state of b in the running HAProxy. While a target drains, it also asks the old worker
// processes from before a reload, because they may still have connections to that target.
func (h *Host) describe(ctx context.Context, b *balancer) (provider.State, error) {
	workers, current, err := h.observe(ctx, b.ID)
	if err != nil {
		return provider.State{}, err
	}
	own, err := interfaceAddresses()
	if err != nil {
		return provider.State{}, err
	}

	var old []row
	if slices.ContainsFunc(b.Targets, func(t target) bool { return t.Draining }) {
		for _, worker := range workers.old {
			rows, err := h.master.oldRows(ctx, worker, sectionPrefix(b.ID))
			if err != nil {
				return provider.State{}, err
			}
			old = append(old, rows...)
		}
	}

	state := b.state(current, old)
	state.HostAddresses = h.refusedAddresses(own)
	return state, nil
}

// observe returns HAProxy's workers, and the sections of a load balancer in the current one.
func (h *Host) observe(ctx context.Context, id string) (processes, []row, error) {
	workers, err := h.master.processes(ctx)
	if err != nil {
		return processes{}, nil, err
	}
	rows, err := h.master.rows(ctx, workers.current, sectionPrefix(id))
	return workers, rows, err
}

// Ensure implements provider.Provider. If HAProxy rejects a change, the previous settings stay, except
// for source ranges that admit more clients than the desired ones.
func (h *Host) Ensure(ctx context.Context, desired provider.Desired) (provider.State, error) {
	var state provider.State
	err := h.exclusively(ctx, func(ctx context.Context) error {
		b, err := h.ensure(ctx, desired)
		if err != nil {
			return err
		}
		state, err = h.describe(ctx, b)
		return err
	})
	return state, err
}

// ensure creates or updates a load balancer's file and makes HAProxy load it. For an existing load balancer, it
// saves narrower source ranges first and enforces them afterward, so that refused clients lose access even if the
// rest of the change fails. The caller must hold h.mu.
func (h *Host) ensure(ctx context.Context, desired provider.Desired) (*balancer, error) {
	id := idOf(desired.Ref)
	previous, err := h.read(id)
	mayCreate := desired.ID == "" || desired.Replicate && isValidID(id)
	isNew := errors.Is(err, provider.ErrNotFound) && mayCreate
	if err != nil && !isNew {
		return nil, err
	}

	next := &balancer{ID: id, Name: desired.Name}
	next.Settings, err = settingsOf(desired)
	if err != nil {
		return nil, err
	}
	if isNew {
		return next, h.apply(ctx, desired, next, nil)
	}

	if err := h.narrow(ctx, previous, next.Settings.SourceRanges); err != nil {
		return nil, err
	}
	applyErr := h.apply(ctx, desired, next, previous)
	return next, errors.Join(applyErr, h.enforceSourceRanges(ctx, id))
}

// apply makes HAProxy run the load balancer next, after choosing its address and copying the targets of previous,
// which is nil for a new load balancer. It reloads HAProxy only if HAProxy does not run these settings yet.
func (h *Host) apply(ctx context.Context, desired provider.Desired, next, previous *balancer) error {
	var err error
	next.Settings.Address, err = h.chooseAddress(desired, next.Settings.Ports, previous)
	if err != nil {
		return err
	}
	next.EndpointPort = cmp.Or(desired.Endpoint.Port, desired.Ports[0].Port)
	if previous != nil {
		next.Targets = previous.Targets
	}
	if len(next.Settings.Ports)*len(next.Targets) > maxServers {
		return tooManyServers()
	}

	_, running, err := h.observe(ctx, next.ID)
	if err != nil {
		return err
	}
	if next.isLoaded(running) {
		return h.write(next)
	}
	if err := checkPorts(next.Settings, previous); err != nil {
		return err
	}
	next.Narrowed = previous != nil && previous.mustClose(running)
	return h.load(ctx, next, previous)
}

// load checks and installs the file of next, and reloads HAProxy. If HAProxy does not accept it, load
// restores previous, which may be nil, so that HAProxy can still restart.
func (h *Host) load(ctx context.Context, next, previous *balancer) error {
	staged, err := h.stage(next)
	if err != nil {
		return err
	}
	defer os.Remove(staged)
	if err := h.checkConfig(ctx, staged); err != nil {
		return err
	}
	if err := os.Rename(staged, h.path(next.ID)); err != nil {
		return err
	}

	err = h.reload(ctx)
	if err == nil {
		err = h.checkLoaded(ctx, next)
	}
	if !provider.IsTerminal(err) {
		return err // Success, or the outcome is unknown and the next call finds out.
	}
	if previous == nil {
		return errors.Join(err, os.Remove(h.path(next.ID)))
	}
	return errors.Join(err, h.write(previous))
}

func (h *Host) checkLoaded(ctx context.Context, b *balancer) error {
	_, running, err := h.observe(ctx, b.ID)
	if err != nil || b.isLoaded(running) {
		return err
	}
	return provider.Terminal("HAProxy does not load the directory %s; add \"-f %[1]s\" to the end of its options and restart it", h.Dir)
}

func (h *Host) reload(ctx context.Context) error {
	err := h.master.reload(ctx)
	if errors.Is(err, errReloadFailed) {
		return provider.Terminal("%w and keeps the previous one; fix the error in HAProxy's log", err)
	}
	return err
}

// checkConfig makes HAProxy check its own configuration together with the given files. The files of
// other load balancers do not affect the result, and are left out to keep the check short.
func (h *Host) checkConfig(ctx context.Context, files ...string) error {
	args := []string{"-c"}
	for _, file := range slices.Concat(h.Configs, files) {
		args = append(args, "-f", file)
	}

	output, err := exec.CommandContext(ctx, h.Binary, args...).CombinedOutput()
	var exit *exec.ExitError
	if errors.As(err, &exit) && exit.Exited() {
		return provider.Terminal("HAProxy rejects the configuration: %s", causeFirst(firstAlert(string(output))))
	}
	if err != nil {
		return fmt.Errorf("running %s: %w; check --haproxy of fairlead-haproxy host", h.Binary, err)
	}
	return nil
}

// firstAlert returns the first error in HAProxy's output. It omits the PID, which would change the
// condition's message in every attempt.
func firstAlert(output string) string {
	for line := range strings.Lines(output) {
		_, text, found := strings.Cut(line, ") : ")
		if found && strings.HasPrefix(line, "[ALERT]") {
			return strings.TrimSpace(text)
		}
	}
	return fmt.Sprintf("%.500s", strings.TrimSpace(output))
}

// SetTargets implements provider.Provider. It closes the connections to removed targets, and never
// reloads HAProxy. If it refuses some targets, it applies the others and returns a terminal error.
func (h *Host) SetTargets(ctx context.Context, ref provider.Ref, targets []provider.Target) error {
	return h.exclusively(ctx, func(ctx context.Context) error {
		b, err := h.read(idOf(ref))
		if err != nil {
			return err
		}
		requested, err := targetsOf(targets)
		if err != nil {
			return err
		}
		own, err := interfaceAddresses()
		if err != nil {
			return err
		}

		admitted, refusal := h.admit(b, requested, own)
		b.Targets = admitted
		if err := h.write(b); err != nil {
			return err
		}
		return cmp.Or(h.syncServers(ctx, b), refusal)
	})
}

// syncServers adds, updates and removes HAProxy's servers through the runtime API, without a reload, until they
// match the targets of b. If HAProxy has not loaded b's narrower source ranges yet, syncServers removes all servers
// instead, so that refused clients cannot get through.
func (h *Host) syncServers(ctx context.Context, b *balancer) error {
	workers, running, err := h.observe(ctx, b.ID)
	if err != nil {
		return err
	}

	if b.mustClose(running) {
		b = &balancer{ID: b.ID}
	}

	// A backend that HAProxy refuses to change must not keep a removed target in another one.
	var errs []error
	for _, command := range b.serverCommands(running) {
		errs = append(errs, h.master.change(ctx, workers.current, command))
	}
	for _, server := range strayServers(b.Targets, running) {
		errs = append(errs, h.removeServer(ctx, workers.current, server))
	}
	errs = append(errs, h.closeOldSessions(ctx, workers, b))
	return cmp.Or(errs...)
}

// removeServer deletes a server from a running HAProxy worker. HAProxy requires that the server is in maintenance
// and has no connections, so removeServer disables it and closes them first.
func (h *Host) removeServer(ctx context.Context, worker string, server row) error {
	for _, command := range []string{"set server " + server.path() + " state maint", "shutdown sessions server " + server.path()} {
		if err := h.master.change(ctx, worker, command); err != nil {
			return err
		}
	}

	// HAProxy refuses the deletion until the sessions have ended, which takes a moment.
	var refused error
	err := wait.PollUntilContextTimeout(ctx, pollInterval, time.Second, true, func(ctx context.Context) (bool, error) {
		refused = h.master.change(ctx, worker, "del server "+server.path())
		return refused == nil, nil
	})
	return cmp.Or(refused, err)
}

// closeOldSessions closes the connections to removed targets of b in HAProxy's old worker processes. Those keep the
// connections from before a reload, so removing a server from the current worker does not end them.
func (h *Host) closeOldSessions(ctx context.Context, workers processes, b *balancer) error {
	for _, worker := range workers.old {
		rows, err := h.master.oldRows(ctx, worker, sectionPrefix(b.ID))
		if err != nil {
			return err
		}

		busy := slices.DeleteFunc(strayServers(b.Targets, rows), func(r row) bool { return r.connections == 0 })
		if err := h.master.closeSessions(ctx, worker, busy, nil); err != nil {
			return err
		}
	}
	return nil
}

// Delete implements provider.Provider. It returns ErrNotFound only once the file is gone, HAProxy
// has stopped listening, and the connections are closed, because the address may then be reused.
func (h *Host) Delete(ctx context.Context, ref provider.Ref) error {
	id := idOf(ref)
	if !isValidID(id) {
		return provider.ErrNotFound
	}

	return h.exclusively(ctx, func(ctx context.Context) error {
		if err := os.Remove(h.path(id)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}

		workers, running, err := h.observe(ctx, id)
		if err != nil {
			return err
		}
		if len(running) > 0 {
			return h.unload(ctx, id) // The next call confirms the result.
		}

		if err := h.closeOldSessions(ctx, workers, &balancer{ID: id}); err != nil {
			return err
		}
		return provider.ErrNotFound
	})
}

// unload makes HAProxy drop a load balancer whose file is gone. If HAProxy cannot reload, unload
// removes the servers, so that the listeners serve no clients meanwhile.
func (h *Host) unload(ctx context.Context, id string) error {
	err := h.checkConfig(ctx)
	if err == nil {
		err = h.reload(ctx)
	}
	if err != nil {
		return errors.Join(err, h.syncServers(ctx, &balancer{ID: id}))
	}
	return nil
}

func (h *Host) path(id string) string { return filepath.Join(h.Dir, namePrefix+id+".cfg") }

// read returns a load balancer, or ErrNotFound if it has no file.
func (h *Host) read(id string) (*balancer, error) {
	if !isValidID(id) {
		return nil, provider.ErrNotFound
	}
	file, err := os.ReadFile(h.path(id))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, provider.ErrNotFound
	}
	if err != nil {
		return nil, err
	}

	b, err := parseConfig(file)
	if err != nil || b.ID != id || len(b.Settings.Ports) == 0 {
		return nil, provider.Terminal("%s on the HAProxy host was modified; delete it and reload HAProxy, so that it is written again", h.path(id))
	}
	return b, nil
}

// write replaces the file of b atomically.
func (h *Host) write(b *balancer) error {
	staged, err := h.stage(b)
	if err != nil {
		return err
	}
	return os.Rename(staged, h.path(b.ID))
}

// stage writes the configuration of b to a hidden file that HAProxy ignores, and returns its path. The caller can
// check the file and then rename it, so HAProxy never loads a partial one.
func (h *Host) stage(b *balancer) (string, error) {
	text, err := b.render()
	if err != nil {
		return "", err
	}

	path := filepath.Join(h.Dir, "."+namePrefix+"staged")
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o644)
	if err != nil {
		return "", fmt.Errorf("%w; make the directory writable for fairlead-haproxy host", err)
	}
	_, err = file.Write(text)
	return path, errors.Join(err, file.Sync(), file.Close())
}

// causeFirst moves the file and line of a parsing error behind its cause, because a long condition is shortened.
func causeFirst(alert string) string {
	location, cause, found := strings.Cut(alert, "] : ")
	if !found {
		return alert
	}
	return cause + " at " + strings.TrimPrefix(location, "config : parsing [")
}
