package dataplanetest

import (
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
	"pgregory.net/rapid"
)

// modelScenarios returns a property-based conformance test. It applies random sequences of configuration
// changes to a real data plane, and compares the traffic with what a model predicts, to find bugs in
// incremental updates.
func modelScenarios() []scenario {
	return []scenario{{
		name: "Model", description: "100 random sequences of configuration changes route traffic correctly and keep connections open", targets: 4,
		requires: func() []service { return newModel().services() },
		run: func(w *testEnv, p *proxy) {
			w.Helper()
			clients := 0
			rapid.Check(w.T, func(t *rapid.T) {
				p.apply()
				s := newModel()
				s.clients = &clients
				if err := s.run(w, p, t); err != nil {
					t.Fatal(err)
				}
			})
		},
	}}
}

// model tracks the configuration and predicts which targets may reply.
type model struct {
	ports   []*modelPort
	targets map[lb.TenantID][]lb.Target
	health  lb.HealthStatuses
	open    []*conn
	// clients counts the clients so far. Each uses a new source port, so that it does not match an
	// earlier flow.
	clients *int
}

// modelPort is a load balancer port. Setting off removes it from the configuration.
type modelPort struct {
	service
	off bool
}

// modelCheck is a health check that never runs. The model supplies its results.
var modelCheck = lb.Check{Kind: lb.CheckTCP, Port: echoPort, Interval: time.Hour, Timeout: time.Second, Rise: 1, Fall: 1}

// newModel returns the configuration from which the property-based Model scenario starts its random changes.
// Two tenants, each with two TCP ports and one UDP port, use the same addresses and targets, so a change that
// leaks between tenants is noticed.
func newModel() *model {
	s := &model{health: lb.HealthStatuses{}, targets: map[lb.TenantID][]lb.Target{}}
	for i, tenant := range []lb.TenantID{shop, "neighbor"} {
		s.targets[tenant] = []lb.Target{inZone(m(1), "a"), inZone(m(2), "a"), inZone(m(3), "b"), inZone(m(4), "b")}
		for j, protocol := range []lb.Protocol{lb.TCP, lb.TCP, lb.UDP} {
			port := &modelPort{service: service{
				tenant: tenant, name: fmt.Sprintf("lb%d", j%2), addr: vip(1+j%2, 80+i), protocol: protocol, port: echoPort, group: "nodes",
			}}
			port.pool.Check = modelCheck
			s.ports = append(s.ports, port)
		}
	}
	return s
}

// services returns the load balancer ports that the Model scenario's random changes have left turned on, each
// with its tenant's current targets, as input for buildConfig.
func (s *model) services() []service {
	var out []service
	for _, p := range s.ports {
		if !p.off {
			p.targets = s.targets[p.tenant]
			out = append(out, p.service)
		}
	}
	return out
}

// run executes one random sequence of the property-based Model scenario. It applies batches of changes to the
// data plane, and verifies real traffic after each. At the end, the connections that it left open to draining
// targets must be counted.
func (s *model) run(w *testEnv, p *proxy, t *rapid.T) error {
	defer func() {
		for _, c := range s.open {
			c.abort()
		}
	}()
	for step := range rapid.IntRange(1, 8).Draw(t, "steps") {
		desc := s.step(t)
		for range rapid.IntRange(0, 3).Draw(t, "more") {
			desc += ", " + s.step(t)
		}
		next := buildConfig(s.services()...)
		next.Health = lb.Health{modelCheck: maps.Clone(s.health)}
		if out := p.applyConfig(next).Outcome; len(out.Rejected) > 0 {
			return fmt.Errorf("step %d (%s): rejected frontends: %v", step, desc, out.Rejected)
		}
		if err := s.verify(w, next); err != nil {
			return fmt.Errorf("step %d (%s): %w", step, desc, err)
		}
	}
	return s.waitForDrainCounts(p)
}

// step makes one random change to the configuration that the property-based Model scenario applies next, such
// as draining a target or turning a port off. It returns a description for failure messages.
func (s *model) step(t *rapid.T) string {
	tenant := rapid.SampledFrom([]lb.TenantID{shop, "neighbor"}).Draw(t, "tenant")
	port := s.ports[rapid.IntRange(0, len(s.ports)-1).Draw(t, "port")]
	n := rapid.IntRange(1, 4).Draw(t, "target")
	targets := slices.Clone(s.targets[tenant])
	at := slices.IndexFunc(targets, func(o lb.Target) bool { return o.UID == m(n).UID })
	s.targets[tenant] = targets
	kind := rapid.SampledFrom([]string{"add or remove", "drain", "weight", "health", "port", "zone", "fail open", "sources", "hash"}).Draw(t, "kind")
	switch kind {
	case "add or remove":
		if at < 0 {
			s.targets[tenant] = append(targets, inZone(m(n), "b"))
		} else {
			s.targets[tenant] = slices.Delete(targets, at, at+1)
		}
	case "drain":
		if at >= 0 {
			targets[at].Draining = !targets[at].Draining
		}
	case "weight":
		if at >= 0 {
			targets[at].Weight = rapid.IntRange(0, 3).Draw(t, "weight")
		}
	case "health":
		s.health[m(n).Address] = rapid.SampledFrom([]lb.HealthStatus{lb.Unchecked, lb.Healthy, lb.Unhealthy}).Draw(t, "health")
		return fmt.Sprintf("health of m%d: %s", n, s.health[m(n).Address])
	case "port":
		port.off = !port.off
	case "zone":
		port.pool.Zone = rapid.SampledFrom([]string{"", "a", "b", "c"}).Draw(t, "zone")
	case "fail open":
		port.pool.FailOpen = !port.pool.FailOpen
	case "sources":
		port.front.Sources = rapid.SampledFrom([][]netip.Prefix{nil, {netip.MustParsePrefix("10.2.0.0/16")}, {netip.MustParsePrefix("10.9.0.0/16")}}).Draw(t, "sources")
	case "hash":
		port.pool.Hash = rapid.SampledFrom([]lb.Hash{lb.HashFlow, lb.HashClientIP}).Draw(t, "hash")
	}
	return fmt.Sprintf("%s: m%d of %s, port %s", kind, n, tenant, port.addr)
}

// verify checks the data plane after a batch of the Model scenario's random changes. New connections must
// reach only the targets that are eligible in now. Those kept open from earlier steps must still work, unless
// the source ranges now exclude the client.
func (s *model) verify(w *testEnv, now *lb.Config) error {
	for _, p := range s.ports {
		if p.protocol == lb.TCP && !p.off && !p.allowsClients() {
			// The data plane resets these connections, which the SourcesNarrowed scenario checks.
			s.open = slices.DeleteFunc(s.open, func(c *conn) bool {
				if c.RemoteAddr().String() != p.addr.String() {
					return false
				}
				c.abort()
				return true
			})
		}
		eligible := p.eligibleTargets(now)
		if err := s.verifyPort(w, p, eligible); err != nil {
			return fmt.Errorf("%s of tenant %s with eligible targets %v: %w", p.id().Socket(), p.id().Tenant, eligible, err)
		}
	}
	for _, c := range s.open {
		if err := c.echo(); err != nil {
			return fmt.Errorf("an open connection to %s: %w", c.target, err)
		}
	}
	return nil
}

func (p *modelPort) allowsClients() bool {
	from := client(0).Addr()
	return len(p.front.Sources) == 0 || slices.ContainsFunc(p.front.Sources, func(s netip.Prefix) bool { return s.Contains(from) })
}

// eligibleTargets returns the targets that may receive a new connection to the port.
func (p *modelPort) eligibleTargets(now *lb.Config) (eligible []string) {
	if p.off || !p.allowsClients() {
		return nil
	}
	snap := now.Tenants[p.id().Tenant]
	pool := snap.Pools[pool(p.service)]
	for _, m := range lb.Eligible(snap.Groups[pool.Group], pool, now.Health) {
		eligible = append(eligible, m.UID)
	}
	return eligible
}

func pool(s service) lb.PoolID {
	s.setDefaults()
	return s.pool.ID
}

// verifyPort opens several TCP connections or UDP flows and checks which targets reply. It may keep
// one connection open.
func (s *model) verifyPort(w *testEnv, p *modelPort, eligible []string) error {
	for i := range 4 {
		var replier string
		var err error
		*s.clients++
		from := netip.AddrPortFrom(client(*s.clients/50000*4+i).Addr(), uint16(10000+*s.clients%50000))
		if p.protocol == lb.UDP {
			replier, err = w.queryOnce(from, p.addr, eligible)
		} else {
			timeout := waitTimeout
			if len(eligible) == 0 {
				timeout = 200 * time.Millisecond
			}
			var c *conn
			if c, err = w.connect(from, p.addr, timeout); err == nil {
				replier = c.target
				if i == 0 && len(s.open) < 20 {
					s.open = append(s.open, c)
				} else {
					c.abort()
				}
			}
		}
		switch {
		case err == nil && !slices.Contains(eligible, replier):
			return fmt.Errorf("got a reply from ineligible target %s", replier)
		case err != nil && len(eligible) > 0:
			return err
		case len(eligible) == 0:
			return nil // Try only once, because each attempt waits for a timeout.
		}
	}
	return nil
}

// waitForDrainCounts waits until the data plane reports the open connections of draining targets.
// The counts can be higher because they include UDP flows.
func (s *model) waitForDrainCounts(p *proxy) error {
	want := map[string]int64{}
	for tenant, targets := range s.targets {
		for _, m := range targets {
			if m.Draining {
				want[string(tenant)+"/"+m.UID] = 0
			}
		}
	}
	for _, c := range s.open {
		tenant := map[int]lb.TenantID{80: shop, 81: "neighbor"}[c.RemoteAddr().(*net.TCPAddr).Port]
		key := string(tenant) + "/" + c.target
		if _, ok := want[key]; ok {
			want[key]++
		}
	}
	var got map[string]int64
	if wait(waitTimeout, func() bool {
		got = map[string]int64{}
		for tenant, of := range p.observe().Draining {
			for key, n := range of {
				if _, ok := want[string(tenant)+"/"+key.UID]; ok {
					got[string(tenant)+"/"+key.UID] = n
				}
			}
		}
		for key, n := range want {
			if got[key] < n {
				return false
			}
		}
		return true
	}) {
		return nil
	}
	return fmt.Errorf("connections of draining targets = %v, want at least %v", got, want)
}
