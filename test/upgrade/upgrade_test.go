//go:build long

package upgrade

import (
	"cmp"
	"context"
	"fmt"
	"testing"
	"time"

	"fairlead.dev/fairlead/test/framework/fleet"
)

// component is a unit that is upgraded independently. All proxies count as one component.
type part string

const (
	manager part = "manager"
	agent   part = "agent"
	proxies part = "proxies"
)

// maxAttempts limits how often the sequence runs if the machine is too busy to reach the request
// rate.
const tries = 3

// sequence lists which component switches versions at each step. It visits all eight combinations
// of old and new, and ends where it started. Proxies switch one at a time, so their pool briefly
// runs both versions.
var walk = []part{manager, agent, manager, proxies, manager, agent, manager, proxies}

func TestTheWalkVisitsEachMixture(t *testing.T) {
	now, seen := map[part]bool{}, map[[3]bool]bool{}
	for _, p := range walk {
		now[p] = !now[p]
		seen[[3]bool{now[manager], now[agent], now[proxies]}] = true
	}
	if len(seen) != 8 || now[manager] || now[agent] || now[proxies] {
		t.Errorf("got %d combinations and final state %v, want 8 and all components rolled back", len(seen), now)
	}
}

// TestUpgradeBuiltin upgrades CRDs and RBAC roles first, and keeps them when components roll back.
func TestUpgradeAndBack(t *testing.T) { upgrade(t, "builtin") }

// TestUpgradeNftables is like TestUpgradeBuiltin, but stops and starts proxies instead of hot
// restarting them.
func TestUpgradeAndBackInKernel(t *testing.T) { upgrade(t, "nftables") }

func upgrade(t *testing.T, dataplane string) {
	s := start(t, dataplane)
	report := s.judge(s.walk)
	for try := 1; try < tries && report.Wrong() == "" && cmp.Or(report.Busy(), s.busy) != ""; try++ {
		t.Logf("repeating an inconclusive measurement: %s", cmp.Or(report.Busy(), s.busy))
		report = s.judge(s.walk)
	}
	if why := cmp.Or(report.Verdict(), s.busy); why != "" {
		t.Error(why)
	}
	if report.Sent < fewest || report.Held != held {
		t.Errorf("measured only %d requests and %d connections", report.Sent, report.Held)
	}
	if dataplane == "builtin" {
		s.files(t.Context())
	}
	s.control()
	s.leave()
}

// runSequence upgrades the CRDs and RBAC roles, then tests every combination of versions.
func (s *site) walk(ctx context.Context) error {
	if err := s.works(ctx); err != nil {
		return fmt.Errorf("old version: %w", err)
	}
	if err := s.installNow(ctx); err != nil {
		return fmt.Errorf("installing CRDs and RBAC roles: %w", err)
	}
	if err := s.works(ctx); err != nil {
		return fmt.Errorf("old version with new CRDs and RBAC roles: %w", err)
	}
	is := map[part]string{manager: s.before, agent: s.before, proxies: s.before}
	return s.withPools(ctx, func(ctx context.Context) error {
		if err := s.works(ctx); err != nil {
			return fmt.Errorf("old version with port pools: %w", err)
		}
		for _, p := range walk {
			if err := s.step(ctx, is, p); err != nil {
				return err
			}
		}
		return nil
	})
}

// step switches a component to its other version and tests the resulting combination.
func (s *site) step(ctx context.Context, is map[part]string, p part) error {
	is[p] = s.other(is[p])
	began := time.Now()
	if err := s.change(ctx, p, is[p]); err != nil {
		return fmt.Errorf("changing %s: %w", p, err)
	}
	mixture := fmt.Sprintf("manager %s, agent %s, proxies %s", s.word(is[manager]), s.word(is[agent]), s.word(is[proxies]))
	if err := s.works(ctx); err != nil {
		return fmt.Errorf("%s: %w", mixture, err)
	}
	s.t.Logf("%s: passed after %s", mixture, time.Since(began).Round(10*time.Millisecond))
	return nil
}

func (s *site) other(binary string) string {
	if binary == s.before {
		return s.now
	}
	return s.before
}

func (s *site) word(binary string) string {
	if binary == s.before {
		return "old"
	}
	return "new"
}

func (s *site) change(ctx context.Context, p part, binary string) error {
	switch p {
	case manager:
		return s.Manager.Replace(ctx, binary)
	case agent:
		return s.tenant.Agent.Replace(ctx, binary)
	}
	for _, proxy := range s.Proxies {
		if err := s.changeProxy(ctx, proxy, binary); err != nil {
			return err
		}
	}
	return nil
}

// changeProxy switches a proxy's binary, with a hot restart for builtin and a plain restart for
// nftables.
func (s *site) changeProxy(ctx context.Context, p *fleet.Proxy, binary string) error {
	o, err := s.proxy(ctx, p)
	if err != nil {
		return err
	}
	if s.dataplane == "builtin" {
		err = p.HandOver(binary)
	} else {
		err = p.Replace(ctx, binary)
	}
	if err != nil {
		return err
	}
	return s.next(ctx, p, o.Status.Boot)
}

// testDisruptionIsDetected checks that the measurement detects a disruptive restart. It restarts a
// builtin proxy without a hot restart, or deletes an nftables proxy's rules.
func (s *site) control() {
	s.t.Helper()
	p := s.Proxies[1]
	report := s.judge(func(ctx context.Context) error {
		o, err := s.proxy(ctx, p)
		if err != nil {
			return err
		}
		if err := p.Stop(ctx); err != nil {
			return err
		}
		if s.dataplane != "builtin" {
			if err := s.run(ctx, p, "cleanup", "proxy", "cleanup", "--dataplane="+s.dataplane); err != nil {
				return err
			}
			if err := s.refusesFor(ctx, p, time.Second); err != nil {
				return err
			}
		}
		if err := p.Replace(ctx, s.now); err != nil {
			return err
		}
		return s.next(ctx, p, o.Status.Boot)
	})
	if report.Failed == 0 || len(report.Lost) == 0 {
		s.t.Errorf("the measurement did not detect a disruptive restart: %s", report.String())
	}
}
