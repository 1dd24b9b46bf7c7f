package envoy

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"regexp"
	"sync"
	"testing"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/model/lb"
)

// runtimeAdmin is an admin interface with statistics and runtime keys.
type runtimeAdmin struct {
	stats  map[string]int
	keys   map[string]string
	writes int
	// failing is the path whose requests fail.
	failing string
}

func (a *runtimeAdmin) RoundTrip(r *http.Request) (*http.Response, error) {
	if err := r.ParseForm(); err != nil {
		return nil, err
	}

	response := httptest.NewRecorder()
	switch r.URL.Path {
	case a.failing:
		return nil, errors.New("unreachable")
	case "/stats":
		filter := regexp.MustCompile(r.Form.Get("filter"))
		for name, value := range a.stats {
			if filter.MatchString(name) {
				fmt.Fprintf(response, "%s: %d\n", name, value)
			}
		}
	case "/runtime":
		entries := map[string]any{}
		for key, value := range a.keys {
			entries[key] = map[string]string{"final_value": value}
		}
		fmt.Fprint(response, toJSON(map[string]any{"entries": entries}))
	case "/runtime_modify":
		a.writes++
		for key := range r.Form {
			if value := r.Form.Get(key); value != "" {
				a.keys[key] = value
			} else {
				delete(a.keys, key)
			}
		}
	}
	return response.Result(), nil
}

// serverWithAdmin returns a Server that talks only to an admin interface. config is nil before the first Apply.
func serverWithAdmin(t *testing.T, dir string, transport http.RoundTripper, config *layer7.Config) *Server {
	s, err := New(Options{SocketDir: dir})
	must(t, err)
	t.Cleanup(s.grpc.Stop)
	s.newAdmin = func(socket string) *admin { return &admin{socket: socket, client: http.Client{Transport: transport}} }
	if config != nil {
		s.desired = &update{config: config, routes: sync.OnceValue(config.Routes)}
	}
	return s
}

func TestLoadAddsUpTheStatisticsOfEachTenant(t *testing.T) {
	envoy := &runtimeAdmin{stats: map[string]int{
		"cluster.blue.upstream_rq_active":           1,
		"cluster.blue.upstream_rq_pending_active":   2,
		"cluster.blue.upstream_cx_active":           4,
		"cluster.blue.upstream_rq_active_overflow":  10,
		"cluster.blue.upstream_rq_pending_overflow": 20,
		"local_rate_limit.blue.rate_limited":        40,
		"http.guest.green.downstream_cx_active":     5,
		"cluster.fairlead.xds.upstream_rq_active":   100,
	}}
	load, err := serverWithAdmin(t, dirOfRunningEnvoy(t), envoy, nil).Load(t.Context())
	must(t, err)
	expectEqual(t, "tenants", load.Tenants, map[lb.TenantID]layer7.TenantLoad{
		"blue":  {Requests: 3, BackendConnections: 4, Refused: 70},
		"green": {SharedConnections: 5},
	})
}

func TestCapacityFollowsEnvoysMemoryLimit(t *testing.T) {
	capacity := func(keys map[string]string) int {
		load, err := serverWithAdmin(t, dirOfRunningEnvoy(t), &runtimeAdmin{keys: keys}, nil).Load(t.Context())
		must(t, err)
		return load.Capacity
	}
	standard := capacity(nil)
	halved := capacity(map[string]string{memoryLimitKey: fmt.Sprint(defaultMemoryLimit / 2)})
	if halved == 0 || halved != standard/2 {
		t.Errorf("got %d connections with half the memory, want half of %d", halved, standard)
	}
}

func TestRefusalsAffectOnlyTheirTenantAndReplaceEarlierOnes(t *testing.T) {
	envoy := &runtimeAdmin{keys: map[string]string{"unrelated": "1", "fairlead.refuse.green": "true"}}
	endpoints := []netip.AddrPort{netip.MustParseAddrPort("10.0.0.1:80")}
	s := serverWithAdmin(t, dirOfRunningEnvoy(t), envoy, &layer7.Config{Backends: map[lb.BackendID]*layer7.Backend{
		{Tenant: "blue", Pool: "web"}:   {MaxMirrored: 1},
		{Tenant: "blue", Pool: "files"}: {Endpoints: endpoints},
		{Tenant: "green", Pool: "web"}:  {Endpoints: endpoints},
	}})

	for _, step := range []struct {
		refusal layer7.Refusal
		want    map[string]string
	}{
		{layer7.Refusal{Connections: true}, map[string]string{"fairlead.refuse.blue": "true"}},
		{layer7.Refusal{Endpoints: map[netip.AddrPort]bool{endpoints[0]: true}}, map[string]string{
			"circuit_breakers.http/blue/files.default.max_requests":         "0",
			"circuit_breakers.http/blue/files.default.max_pending_requests": "0",
			"circuit_breakers.tcp/blue/files.default.max_connections":       "0",
		}},
		{layer7.Refusal{Requests: true}, map[string]string{
			"circuit_breakers.http/blue/files.default.max_requests":         "0",
			"circuit_breakers.http/blue/files.default.max_pending_requests": "0",
			"circuit_breakers.tcp/blue/files.default.max_connections":       "0",
			"circuit_breakers.http/blue/web.default.max_requests":           "0",
			"circuit_breakers.http/blue/web.default.max_pending_requests":   "0",
			"circuit_breakers.mirror/blue/web.default.max_requests":         "0",
			"circuit_breakers.mirror/blue/web.default.max_pending_requests": "0",
			"circuit_breakers.tcp/blue/web.default.max_connections":         "0",
		}},
		{layer7.Refusal{BackendConnections: true}, map[string]string{
			"circuit_breakers.http/blue/files.default.max_connections": "0",
			"circuit_breakers.http/blue/web.default.max_connections":   "0",
			"circuit_breakers.mirror/blue/web.default.max_connections": "0",
		}},
	} {
		envoy.writes = 0
		for range 2 {
			must(t, s.Refuse(t.Context(), map[lb.TenantID]layer7.Refusal{"blue": step.refusal}))
		}
		step.want["unrelated"] = "1"
		expectEqual(t, fmt.Sprintf("%+v", step.refusal), envoy.keys, step.want)
		expectEqual(t, "writes for two equal calls", envoy.writes, 1)
	}

	must(t, s.Refuse(t.Context(), nil))
	expectEqual(t, "no refusals", envoy.keys, "map[unrelated:1]")
}

func TestLimiterReportsFailuresOfTheAdminInterface(t *testing.T) {
	for path, c := range map[string]struct{ loadFails, refuseFails bool }{
		"/stats":          {loadFails: true},
		"/runtime":        {loadFails: true, refuseFails: true},
		"/runtime_modify": {refuseFails: true},
	} {
		s := serverWithAdmin(t, dirOfRunningEnvoy(t), &runtimeAdmin{keys: map[string]string{}, failing: path}, nil)
		_, err := s.Load(t.Context())
		expectEqual(t, path+": Load fails", err != nil, c.loadFails)
		err = s.Refuse(t.Context(), map[lb.TenantID]layer7.Refusal{"blue": {Connections: true}})
		expectEqual(t, path+": Refuse fails", err != nil, c.refuseFails)
	}
}
