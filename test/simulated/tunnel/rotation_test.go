//go:build long

package tunnel_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"fairlead.dev/fairlead/test/framework/lan"
	"fairlead.dev/fairlead/test/framework/poll"
)

// TestTunnelKeyRotation waits for two rotations of every key, so each end uses a key that it made during the test.
func TestTunnelKeyRotation(t *testing.T) {
	t.Parallel()
	f := start(t, []string{"--tunnel-key-lifetime=20s"}, "east")
	defer f.dumpIfFailed(t)
	s := f.sites[0]
	routes := append(f.fromProxies(t, s, lan.HTTPPort), service(t, s, "web"), ingress(t, s, "shop"))

	history := map[string][]string{}
	checkRotated := func(ctx context.Context) error {
		keys, err := f.currentKeys(ctx, s)
		if err != nil {
			return err
		}
		var pending []error
		for owner, key := range keys {
			if !slices.Contains(history[owner], key) {
				t.Logf("%s: %s uses %s", time.Now().Format(time.StampMilli), owner, key)
				history[owner] = append(history[owner], key)
			}
			if len(history[owner]) < 3 {
				pending = append(pending, fmt.Errorf("%s has used only %v", owner, history[owner]))
			}
		}
		return errors.Join(pending...)
	}
	expectNoFailures(t, routes, func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, 3*time.Minute)
		defer cancel()
		return poll.Until(ctx, 500*time.Millisecond, "all keys to rotate", checkRotated)
	})
}

// currentKeys returns the public key of each proxy, and of each connector of a Site.
func (f *fixture) currentKeys(ctx context.Context, s *lan.Site) (map[string]string, error) {
	tenant, tenantErr := s.Tenant(ctx)
	peers, err := f.proxyPeers(ctx)
	if err := errors.Join(tenantErr, err); err != nil {
		return nil, err
	}

	keys := map[string]string{}
	for _, p := range peers {
		if p.Keys != nil {
			keys[p.Name] = p.Keys.Current
		}
	}
	if tenant.Status.Tunnel != nil {
		for _, c := range tenant.Status.Tunnel.Connectors {
			keys[fmt.Sprint("connector-", c.Ordinal)] = c.Keys.Current
		}
	}
	if len(keys) != len(f.Proxies)+len(s.Connectors) {
		return nil, fmt.Errorf("the hub has only the keys %v", keys)
	}
	return keys, nil
}
