package main

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"fairlead.dev/fairlead/test/framework/poll"
	"fairlead.dev/fairlead/test/framework/testkit"
)

// writes counts the write requests to all API servers. Keys have the form "<verb> <resource> by
// <user>".
type writes map[string]int

func (w writes) total() (n int) {
	for _, c := range w {
		n += c
	}
	return n
}

// withPrefix returns the sum of the counts whose key starts with prefix.
func (w writes) withPrefix(prefix string) (n int) {
	for k, c := range w {
		if strings.HasPrefix(k, prefix) {
			n += c
		}
	}
	return n
}

// formatPer lists the counts in descending order, each divided by n.
func (w writes) formatPer(n int) string {
	keys := slices.SortedFunc(maps.Keys(w), func(a, b string) int { return cmp.Or(w[b]-w[a], strings.Compare(a, b)) })
	parts := []string{}
	for _, k := range keys {
		parts = append(parts, fmt.Sprintf("%.3g %s", float64(w[k])/float64(n), k))
	}
	return strings.Join(parts, ", ")
}

// offsets holds a position in the audit log of each API server.
type offsets []int64

func (b *bench) controlPlanes() []*testkit.ControlPlane {
	planes := []*testkit.ControlPlane{b.Hub.ControlPlane}
	for _, t := range b.Tenants {
		planes = append(planes, t.ControlPlane)
	}
	return planes
}

// auditOffsets returns the current end of each audit log.
func (b *bench) auditOffsets() (offsets, error) {
	_, end, err := b.writesSince(b.auditEnd)
	if err != nil {
		return nil, err
	}
	b.auditEnd = end
	return end, nil
}

// writesSince counts Fairlead's write requests after the given offsets, including failed ones. It
// ignores Leases, which are renewed even when nothing changes, and tokens, which are not stored.
func (b *bench) writesSince(from offsets) (writes, offsets, error) {
	ignored := []string{"leases", "serviceaccounts/token", "tokenreviews"}
	w, end := writes{}, make(offsets, len(from))
	for i, p := range b.controlPlanes() {
		lines, next, err := p.Writes(from[i])
		if err != nil {
			return nil, nil, err
		}
		end[i] = next
		for _, l := range lines {
			// Count only Fairlead's writes. It uses ServiceAccounts, whereas the Kubernetes components
			// use client certificates.
			if !strings.HasPrefix(l.User, "system:serviceaccount:") || slices.Contains(ignored, l.Resource) {
				continue
			}
			key := l.Verb + " " + l.Resource + " by " + l.User[strings.LastIndexByte(l.User, ':')+1:]
			if l.StatusCode >= 400 {
				key += fmt.Sprintf(" (%d)", l.StatusCode)
			}
			w[key]++
		}
	}
	return w, end, nil
}

// settle waits until Fairlead has made no API writes for the duration quiet.
func (b *bench) settle(ctx context.Context, quiet time.Duration) error {
	from, err := b.auditOffsets()
	if err != nil {
		return err
	}
	last := time.Now()
	ctx, cancel := context.WithTimeout(ctx, waitTimeout)
	defer cancel()
	return poll.Until(ctx, 100*time.Millisecond, "API writes to stop", func(context.Context) error {
		w, end, err := b.writesSince(from)
		if err != nil {
			return err
		}
		from = end
		if w.total() > 0 {
			last = time.Now()
		}
		if time.Since(last) < quiet {
			return fmt.Errorf("the last write was %s ago", time.Since(last))
		}
		return nil
	})
}
