package nftables

import (
	"errors"
	"log/slog"
	"maps"
	"net/netip"
	"runtime"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/netfilter/nl"
	"golang.org/x/sys/unix"
	"golang.org/x/time/rate"
)

const (
	sentinelInterval = time.Second
	// sentinelPauseFactor is the minimum pause between two checks, as a multiple of their CPU time.
	sentinelPauseFactor = 100
	// hostListInterval spaces out the lists of the host's addresses, which can include thousands of Fairlead's own.
	hostListInterval = 15 * time.Second
	// sentinelTimeout is the lifetime of a sentinel that is not renewed.
	sentinelTimeout = 2 * time.Minute
)

// sentinel is a conntrack entry that carries no traffic, and looks like a UDP flow through a node port of
// this host to a Pod.
//
// When a Pod leaves a Service, kube-proxy deletes the UDP flows from the node port to that Pod. It misses
// Fairlead's, whose original destination is a load balancer, and the proxy does not know the Pods. So the
// data plane creates a sentinel for each Pod in use, and deletes the Pod's flows when the sentinel disappears.
type sentinel struct{ nodePort, pod netip.AddrPort }

// sentinelWatcher owns the sentinels that this process has created. It runs on a goroutine of its own,
// and shares no state.
type sentinelWatcher struct {
	log  *slog.Logger
	conn conntrackWriter
	// known holds the time at which each sentinel was last renewed.
	known map[sentinel]time.Time
}

func newSentinelWatcher(log *slog.Logger, conn conntrackWriter) *sentinelWatcher {
	return &sentinelWatcher{log: log, conn: conn, known: map[sentinel]time.Time{}}
}

// run deletes the UDP flows to Pods that have left their Service, for flows that pass through a node port of
// this host. kube-proxy misses those flows, but it does delete a sentinel: a dummy conntrack entry that the
// watcher keeps for each such Pod. run checks the sentinels periodically, until done is closed.
func (w *sentinelWatcher) run(done <-chan struct{}, listFlows func(*hostList) (map[sentinel][]flow, error)) {
	runtime.LockOSThread() // CPU time is measured per thread.
	defer runtime.UnlockOSThread()
	errorLog := rate.Sometimes{Interval: time.Minute}
	var host hostList
	pause := sentinelInterval
	for {
		select {
		case <-done:
			return
		case <-time.After(pause):
		}

		began := threadCPUTime()
		inUse, err := listFlows(&host)
		if err == nil {
			err = w.check(inUse)
		}
		if err != nil {
			errorLog.Do(func() { w.log.Warn("failed to check the UDP flows to local node ports", "err", err) })
		}
		pause = max(sentinelInterval, sentinelPauseFactor*(threadCPUTime()-began))
		pause = min(pause, sentinelTimeout/4)
	}
}

// check moves UDP flows away from the Pods that kube-proxy on this host has removed from a Service. inUse holds the
// flows by the sentinel entry that stands for their Pod. If a sentinel that this process created is gone, kube-proxy
// has deleted it, so check deletes its flows too. It creates or renews the other sentinels.
func (w *sentinelWatcher) check(inUse map[sentinel][]flow) error {
	maps.DeleteFunc(w.known, func(_ sentinel, renewed time.Time) bool { return time.Since(renewed) >= sentinelTimeout })

	var errs []error
	for s, flows := range inUse {
		now := time.Now()
		_, created := w.known[s]
		err := s.renew(w.conn)
		if errors.Is(err, unix.ENOENT) {
			if created {
				for _, f := range flows {
					errs = append(errs, f.delete(w.conn))
				}
				delete(w.known, s)
				continue
			}
			err = s.create(w.conn)
		}
		if err != nil {
			errs = append(errs, err)
			continue
		}
		w.known[s] = now
	}
	return errors.Join(errs...)
}

// flowsBySentinel returns the UDP flows that kube-proxy on this host has bound to a Pod, grouped by node port
// and Pod. kube-proxy misses these flows when the Pod leaves its Service, so sentinelWatcher deletes them
// instead.
func (d *Dataplane) flowsBySentinel(host *hostList) (map[sentinel][]flow, error) {
	filter := protocolFilter(unix.IPPROTO_UDP)
	filter.U32(ctaMark, uint32(markBase|markDelegated))
	filter.U32(ctaMarkMask, uint32(markMask|markDelegated))

	flows := map[sentinel][]flow{}
	targets := newScan(time.Now(), d.model, d.drains, d.addresses, &d.silence)
	visit := func(f *flow) {
		d.mu.Lock()
		defer d.mu.Unlock()
		if sp := d.model.slotTables.byMark[f.mark.withoutState()]; sp != nil {
			s := sentinel{nodePort: targets.delegatedTarget(f, sp), pod: f.replySource}
			flows[s] = append(flows[s], f.clone())
		}
	}
	families, err := d.familiesWithLocalUDP(host)
	if err != nil {
		return nil, err
	}
	for f := range families {
		err := dumpFiltered(d.conns.flows, f.Family, filter, visit)
		if err != nil && !errors.Is(err, nl.ErrInterrupted) {
			return nil, err
		}
	}
	return flows, nil
}

// hostList caches the host's addresses, except those that Fairlead added.
type hostList struct {
	addresses []netip.Addr
	listed    time.Time
}

// update reads the host's addresses again, without the load balancer addresses that the data plane added.
func (h *hostList) update(source *hostAddresses) error {
	all, err := source.list()
	if err != nil {
		return err
	}

	*h = hostList{listed: time.Now()}
	for a, assigned := range all {
		if !assigned {
			h.addresses = append(h.addresses, a)
		}
	}
	return nil
}

// familiesWithLocalUDP returns the families that have a UDP port with a target on this host. No other port can have
// flows that need a sentinel, so most proxies never search the conntrack table for them.
func (d *Dataplane) familiesWithLocalUDP(host *hostList) (map[*family]bool, error) {
	d.mu.Lock()
	defer d.mu.Unlock()

	tags := map[tag]bool{}
	for at, s := range d.model.sockets {
		if at.Protocol == lb.UDP && s.have != nil {
			for _, b := range s.have.backends {
				tags[b.tag] = true
			}
		}
	}
	if len(tags) == 0 {
		return nil, nil
	}
	if time.Since(host.listed) >= hostListInterval {
		if err := host.update(d.addresses); err != nil {
			return nil, err
		}
	}

	families := map[*family]bool{}
	for _, sp := range d.model.slotTables.byMark {
		if !tags[sp.tag] || sp.group == nil {
			continue
		}
		delete(tags, sp.tag)
		for _, a := range host.addresses {
			_, isTarget := sp.group.addresses[a]
			_, isDraining := d.drains.targets[drainingTargetKey{sp.tag, a}]
			if isTarget || isDraining {
				families[d.layout.familyOf(a)] = true
			}
		}
	}
	return families, nil
}

// client returns a source that makes both directions of the entry unique.
func (s sentinel) client() netip.AddrPort { return netip.AddrPortFrom(s.pod.Addr(), s.nodePort.Port()) }

func (s sentinel) create(c conntrackWriter) error {
	var a nl.Attrs
	a.Bytes(ctaTupleReply|unix.NLA_F_NESTED, nl.Tuple(unix.IPPROTO_UDP, s.pod, s.client()))
	return s.write(c, unix.NLM_F_CREATE, a)
}

// renew returns ENOENT if the entry does not exist.
func (s sentinel) renew(c conntrackWriter) error {
	var a nl.Attrs
	a.U32(ctaStatus, statusConfirmed|statusAssured) // A full table evicts the entries that are not assured.
	return s.write(c, 0, a)
}

// write creates or updates the sentinel's conntrack entry, which carries no traffic and looks like a UDP flow
// from a node port to a Pod. kube-proxy deletes it when the Pod leaves the Service, which tells the proxy to
// delete the real flows. a holds further attributes.
func (s sentinel) write(c conntrackWriter, flags uint16, a nl.Attrs) error {
	family := byte(unix.AF_INET6)
	if s.pod.Addr().Is4() {
		family = unix.AF_INET
	}
	a.Bytes(ctaTupleOrig|unix.NLA_F_NESTED, nl.Tuple(unix.IPPROTO_UDP, s.client(), s.nodePort))
	a.U32(ctaTimeout, uint32(sentinelTimeout/time.Second))
	return c.Do(nl.Conntrack<<8|ctNew, flags, nl.Header(family, 0), a)
}
