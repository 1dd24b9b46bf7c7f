package host

import (
	"context"
	"errors"
	"net/netip"
	"slices"
)

// admitsMoreThan reports whether s may admit a client that ranges refuse. No ranges admit all clients.
func (s *settings) admitsMoreThan(ranges []netip.Prefix) bool {
	if len(ranges) == 0 {
		return false
	}
	admitted := s.SourceRanges
	if len(admitted) == 0 {
		admitted = []netip.Prefix{netip.PrefixFrom(s.Address, 0)}
	}

	for _, p := range admitted {
		covers := func(r netip.Prefix) bool { return r.Bits() <= p.Bits() && r.Contains(p.Addr()) }
		if !slices.ContainsFunc(ranges, covers) {
			return true
		}
	}
	return false
}

// mustClose reports whether a worker, of which rows lists the sections of b, admits more clients than b.
func (b *balancer) mustClose(rows []row) bool { return b.Narrowed && !b.isLoaded(rows) }

// narrow puts ranges into b and its file, if they refuse a client that b admits. It runs before the
// rest of a change, so that HAProxy cannot restart with the previous ranges if that fails.
func (h *Host) narrow(ctx context.Context, b *balancer, ranges []netip.Prefix) error {
	if !b.Settings.admitsMoreThan(ranges) {
		return nil
	}

	b.Settings.SourceRanges = ranges
	b.Narrowed = true
	if err := h.write(b); err != nil {
		return errors.Join(err, h.syncServers(ctx, b))
	}
	return nil
}

// enforceSourceRanges stops serving the clients that the file of a load balancer refuses. If HAProxy
// cannot load that file, it stops serving all clients, because only a reload changes source ranges.
func (h *Host) enforceSourceRanges(ctx context.Context, id string) error {
	b, err := h.read(id)
	if err != nil || len(b.Settings.SourceRanges) == 0 {
		return err
	}
	_, running, err := h.observe(ctx, id)
	if err != nil {
		return err
	}

	if b.mustClose(running) {
		// The caller reports why HAProxy rejects the whole change.
		if err := h.load(ctx, b, b); err != nil {
			return h.syncServers(ctx, b)
		}
	}
	return h.closeRefusedSessions(ctx, b)
}

// closeRefusedSessions closes the connections that old workers have from clients that b refuses.
func (h *Host) closeRefusedSessions(ctx context.Context, b *balancer) error {
	workers, err := h.master.processes(ctx)
	if err != nil {
		return err
	}

	for _, worker := range workers.old {
		rows, err := h.master.oldRows(ctx, worker, sectionPrefix(b.ID))
		if err != nil {
			return err
		}

		busy := slices.DeleteFunc(rows, func(r row) bool { return r.isFrontend() || r.connections == 0 })
		if err := h.master.closeSessions(ctx, worker, busy, b.Settings.SourceRanges); err != nil {
			return err
		}
	}
	return nil
}
