package host

import (
	"context"
	"errors"
	"net/netip"
	"slices"
)

// admitsMoreThan reports whether replacing the source ranges of s with ranges may take access away from a client.
// Such a change must be enforced even if HAProxy cannot reload. An empty list admits all clients.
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

// mustClose reports whether b must serve no clients, because its source ranges were narrowed and HAProxy still
// runs a configuration that admits more. rows holds what the running worker reports for b.
func (b *balancer) mustClose(rows []row) bool { return b.Narrowed && !b.isLoaded(rows) }

// narrow saves new source ranges in b and its file if they refuse a client that b still admits. Otherwise it
// does nothing.
//
// It runs before the rest of a change, which can fail, for example because of an invalid port. Without this
// step, the file would keep the previous ranges, and a restarted HAProxy would admit the refused clients. If
// the file cannot be written, narrow stops the load balancer from serving any client.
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

// closeRefusedSessions closes the connections of clients outside b's source ranges. A reload applies new ranges
// only to new connections, because HAProxy's old worker processes keep the open ones.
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
