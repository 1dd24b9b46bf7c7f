package nftables

import (
	"errors"
	"maps"
	"net/netip"
	"runtime"
	"time"

	"fairlead.dev/fairlead/internal/dataplane/netfilter/nl"
	"fairlead.dev/fairlead/internal/model/lb"
	"golang.org/x/sys/unix"
	"golang.org/x/time/rate"
)

const (
	sentinelInterval = time.Second
	// sentinelPauseFactor is the minimum pause between two checks, as a multiple of their CPU time.
	sentinelPauseFactor = 100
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

// sentinels holds the time at which each sentinel was last renewed.
type sentinels map[sentinel]time.Time

// watchSentinels runs until the data plane is closed.
func (d *Dataplane) watchSentinels() {
	runtime.LockOSThread() // CPU time is measured per thread.
	defer runtime.UnlockOSThread()
	known := sentinels{}
	errorLog := rate.Sometimes{Interval: time.Minute}
	pause := sentinelInterval
	for {
		select {
		case <-d.done:
			return
		case <-time.After(pause):
		}

		began := threadCPUTime()
		if err := d.checkSentinels(known); err != nil {
			errorLog.Do(func() { d.log.Warn("failed to check the UDP flows to local node ports", "err", err) })
		}
		pause = max(sentinelInterval, sentinelPauseFactor*(threadCPUTime()-began))
		pause = min(pause, sentinelTimeout/4)
	}
}

func (d *Dataplane) checkSentinels(known sentinels) error {
	inUse, err := d.flowsBySentinel()
	if err != nil {
		return err
	}
	maps.DeleteFunc(known, func(_ sentinel, renewed time.Time) bool { return time.Since(renewed) >= sentinelTimeout })

	var errs []error
	for s, flows := range inUse {
		now := time.Now()
		_, created := known[s]
		err := s.renew(d.evictions)
		if errors.Is(err, unix.ENOENT) {
			if created {
				for _, f := range flows {
					errs = append(errs, f.delete(d.evictions))
				}
				delete(known, s)
				continue
			}
			err = s.create(d.evictions)
		}
		if err != nil {
			errs = append(errs, err)
			continue
		}
		known[s] = now
	}
	return errors.Join(errs...)
}

// flowsBySentinel returns the UDP flows that kube-proxy on this host has bound to a Pod.
func (d *Dataplane) flowsBySentinel() (map[sentinel][]flow, error) {
	filter := protocolFilter(unix.IPPROTO_UDP)
	filter.U32(ctaMark, uint32(markBase|markDelegated))
	filter.U32(ctaMarkMask, uint32(markMask|markDelegated))

	flows := map[sentinel][]flow{}
	targets := &scan{d: d}
	visit := func(f *flow) {
		d.mu.Lock()
		defer d.mu.Unlock()
		if sp := d.byMark[f.mark.withoutState()]; sp != nil {
			s := sentinel{nodePort: targets.delegatedTarget(f, sp), pod: f.replySource}
			flows[s] = append(flows[s], f.clone())
		}
	}
	for f := range d.familiesWithUDP() {
		err := dumpFiltered(d.flows, f.Family, filter, visit)
		if err != nil && !errors.Is(err, nl.ErrInterrupted) {
			return nil, err
		}
	}
	return flows, nil
}

func (d *Dataplane) familiesWithUDP() map[*family]bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	families := map[*family]bool{}
	for at := range d.sockets {
		if at.Protocol == lb.UDP {
			families[d.layout.familyOf(at.Address)] = true
		}
	}
	return families
}

// client returns a source that makes both directions of the entry unique.
func (s sentinel) client() netip.AddrPort { return netip.AddrPortFrom(s.pod.Addr(), s.nodePort.Port()) }

func (s sentinel) create(c *nl.Conn) error {
	var a nl.Attrs
	a.Bytes(ctaTupleReply|unix.NLA_F_NESTED, nl.Tuple(unix.IPPROTO_UDP, s.pod, s.client()))
	return s.write(c, unix.NLM_F_CREATE, a)
}

// renew returns ENOENT if the entry does not exist.
func (s sentinel) renew(c *nl.Conn) error {
	var a nl.Attrs
	a.U32(ctaStatus, statusConfirmed|statusAssured) // A full table evicts the entries that are not assured.
	return s.write(c, 0, a)
}

func (s sentinel) write(c *nl.Conn, flags uint16, a nl.Attrs) error {
	family := byte(unix.AF_INET6)
	if s.pod.Addr().Is4() {
		family = unix.AF_INET
	}
	a.Bytes(ctaTupleOrig|unix.NLA_F_NESTED, nl.Tuple(unix.IPPROTO_UDP, s.client(), s.nodePort))
	a.U32(ctaTimeout, uint32(sentinelTimeout/time.Second))
	return c.Do(nl.Conntrack<<8|ctNew, flags, nl.Header(family, 0), a)
}
