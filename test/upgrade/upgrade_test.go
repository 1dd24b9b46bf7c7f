//go:build long

package upgrade

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"fairlead.dev/fairlead/test/framework/fleet"
	"fairlead.dev/fairlead/test/framework/kubetest"
)

// component is a unit that is upgraded independently. All proxies count as one component.
type component string

const (
	manager component = "manager"
	agent   component = "agent"
	proxies component = "proxies"
)

// maxAttempts limits how often the test repeats the upgrades if the machine is too busy to reach
// the request rate.
const maxAttempts = 3

// sequence lists which component switches versions at each step. It visits all eight combinations
// of old and new, and ends where it started. Proxies switch one at a time, so their pool briefly
// runs both versions.
var sequence = []component{manager, agent, manager, proxies, manager, agent, manager, proxies}

func TestSequenceCoversAllCombinations(t *testing.T) {
	now, seen := map[component]bool{}, map[[3]bool]bool{}
	for _, p := range sequence {
		now[p] = !now[p]
		seen[[3]bool{now[manager], now[agent], now[proxies]}] = true
	}
	if len(seen) != 8 || now[manager] || now[agent] || now[proxies] {
		t.Errorf("got %d combinations and final state %v, want 8 and all components rolled back", len(seen), now)
	}
}

// TestUpgradeBuiltin upgrades and rolls back each component while proxies forward in user space.
// A restart closes the connections of such a proxy, so the traffic uses one that keeps its version,
// as if the others were drained. The sequence runs once for each version of that proxy.
// Envoy outlives a proxy, so the requests to the Ingress use all proxies.
func TestUpgradeBuiltin(t *testing.T) {
	s := start(t, "builtin")
	s.pinned = s.Proxies[0]
	s.ingress.ExpectNoDisruption(t, s.testSequence)
	kubetest.Must(t, s.changeProxy(t.Context(), s.pinned, s.newBinary))
	s.ingress.ExpectNoDisruption(t, s.testSequence)
	s.pinned = nil

	s.ingress.ExpectNoDisruption(t, func() { s.testCheckpoints(t.Context()) })
	s.testDisruptionIsDetected()
	s.testDecommission()
}

// TestUpgradeNftables upgrades and rolls back each component while proxies forward with nftables.
func TestUpgradeNftables(t *testing.T) {
	s := start(t, "nftables")
	s.ingress.ExpectNoDisruption(t, s.testSequence)
	s.ingress.ExpectNoDisruption(t, s.testSecretCopies)
	s.testDisruptionIsDetected()
	s.testDecommission()
}

// testSequence checks that runSequence disrupts no traffic to Services.
func (s *fixture) testSequence() {
	t := s.t
	report := s.measure(s.runSequence)
	for try := 1; try < maxAttempts && report.CheckFailures() == "" && cmp.Or(report.CheckRate(), s.inconclusive) != ""; try++ {
		t.Logf("repeating an inconclusive measurement: %s", cmp.Or(report.CheckRate(), s.inconclusive))
		report = s.measure(s.runSequence)
	}
	if problem := cmp.Or(report.Check(), s.inconclusive); problem != "" {
		t.Error(problem)
	}
	if report.Sent < minRequests || report.Held != heldConns {
		t.Errorf("measured only %d requests and %d connections", report.Sent, report.Held)
	}
}

// runSequence upgrades the CRDs and RBAC roles, then tests every combination of versions.
func (s *fixture) runSequence(ctx context.Context) error {
	if err := s.checkServiceLifecycle(ctx); err != nil {
		return fmt.Errorf("old version: %w", err)
	}
	if err := s.installNew(ctx); err != nil {
		return fmt.Errorf("installing CRDs and RBAC roles: %w", err)
	}
	if err := s.checkServiceLifecycle(ctx); err != nil {
		return fmt.Errorf("old version with new CRDs and RBAC roles: %w", err)
	}
	versions := map[component]string{manager: s.oldBinary, agent: s.oldBinary, proxies: s.oldBinary}
	return s.withPools(ctx, func(ctx context.Context) error {
		if err := s.checkServiceLifecycle(ctx); err != nil {
			return fmt.Errorf("old version with port pools: %w", err)
		}
		for _, p := range sequence {
			if err := s.step(ctx, versions, p); err != nil {
				return err
			}
		}
		return nil
	})
}

// step switches a component to its other version and tests the resulting combination.
func (s *fixture) step(ctx context.Context, versions map[component]string, p component) error {
	versions[p] = s.other(versions[p])
	began := time.Now()
	if err := s.change(ctx, p, versions[p]); err != nil {
		return fmt.Errorf("changing %s: %w", p, err)
	}
	combination := fmt.Sprintf("manager %s, agent %s, proxies %s", s.versionName(versions[manager]), s.versionName(versions[agent]), s.versionName(versions[proxies]))
	if err := s.checkServiceLifecycle(ctx); err != nil {
		return fmt.Errorf("%s: %w", combination, err)
	}
	if err := s.ingress.CheckNewIngress(ctx); err != nil {
		return fmt.Errorf("%s: %w", combination, err)
	}
	s.t.Logf("%s: passed after %s", combination, time.Since(began).Round(10*time.Millisecond))
	return nil
}

func (s *fixture) other(binary string) string {
	if binary == s.oldBinary {
		return s.newBinary
	}
	return s.oldBinary
}

func (s *fixture) versionName(binary string) string {
	if binary == s.oldBinary {
		return "old"
	}
	return "new"
}

func (s *fixture) change(ctx context.Context, p component, binary string) error {
	switch p {
	case manager:
		return s.Manager.Replace(ctx, binary)
	case agent:
		var errs []error
		for _, tenant := range s.Tenants {
			errs = append(errs, tenant.Agent.Replace(ctx, binary))
		}
		return errors.Join(errs...)
	}
	for _, proxy := range s.Proxies {
		if proxy == s.pinned {
			continue
		}
		if err := s.changeProxy(ctx, proxy, binary); err != nil {
			return err
		}
	}
	return nil
}

// changeProxy switches a proxy to another binary.
func (s *fixture) changeProxy(ctx context.Context, p *fleet.Proxy, binary string) error {
	o, err := s.getProxy(ctx, p)
	if err != nil {
		return err
	}
	if err := p.Replace(ctx, binary); err != nil {
		return err
	}
	return s.waitForNewInstance(ctx, p, o.Status.InstanceID)
}

// testDisruptionIsDetected breaks traffic on purpose to prove that the test would notice. It stops
// and starts a user-space proxy, or deletes an nftables proxy's rules.
func (s *fixture) testDisruptionIsDetected() {
	s.t.Helper()
	p := s.Proxies[1]
	report := s.measure(func(ctx context.Context) error {
		o, err := s.getProxy(ctx, p)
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
			if err := s.checkRefusedFor(ctx, p, time.Second); err != nil {
				return err
			}
		}
		if err := p.Replace(ctx, s.newBinary); err != nil {
			return err
		}
		return s.waitForNewInstance(ctx, p, o.Status.InstanceID)
	})
	if report.Failed == 0 || len(report.Lost) == 0 {
		s.t.Errorf("the measurement did not detect a disruptive restart: %s", report.String())
	}
}
