package envoy

import (
	"context"
	"fmt"
	"maps"
	"math"
	"strconv"
	"strings"
	"time"

	mutationrulesv3 "github.com/envoyproxy/go-control-plane/envoy/config/common/mutation_rules/v3"
	corev3 "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	listenerv3 "github.com/envoyproxy/go-control-plane/envoy/config/listener/v3"
	routev3 "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"
	ratelimitv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/network/local_ratelimit/v3"
	earlymutationv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/http/early_header_mutation/header_mutation/v3"
	matcherv3 "github.com/envoyproxy/go-control-plane/envoy/type/matcher/v3"
	typev3 "github.com/envoyproxy/go-control-plane/envoy/type/v3"
	"golang.org/x/sys/unix"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/util/deadpeer"
)

// Envoy limits connections per filter chain and requests per cluster, but a tenant has many of each.
// The proxy therefore reads each tenant's sums from the statistics, and switches refusals on and off
// with runtime keys, which drain nothing.

const (
	// streamWindowBytes is how much Envoy buffers for an HTTP/2 request in each direction.
	streamWindowBytes = 256 << 10
	// maxUnsentBytes limits the data in a socket that waits to be sent. The kernel would accept several MiB
	// for a peer that has stopped reading. Data on its way does not count, so distant peers are not slowed.
	maxUnsentBytes = 32 << 10
	// memoryPerWorker covers a worker's caches, and its copies of the clusters and statistics.
	memoryPerWorker = 8 << 20
	// memoryPerConnection is an estimate for a TLS connection, with room for the configuration.
	memoryPerConnection = 64 << 10

	// These are the prefixes of the runtime keys that the proxy sets.
	refuseKeyPrefix  = "fairlead.refuse."
	breakerKeyPrefix = "circuit_breakers."

	// guestStatPrefix precedes the tenant in the statistics of its hosts on a shared TLS listener.
	guestStatPrefix = "guest."
	// loadStats selects the statistics that Load reads. The bootstrap file must include them.
	loadStats = `^(cluster|cluster\.extra\.\d+|http\.guest|local_rate_limit)\.[^.]+\.[a-z_]+(_active|_overflow|_limited)$|` +
		`^listener\.[^w]+_\d+\.downstream_(pre_)?cx_active$|` + // This omits the parts of each worker.
		`^` + heapStat + `$|^` + workersStat + `$|^` + residentStat + `$`
	// heapStat is the heap's size as a percentage of the memory limit.
	heapStat = "overload.heap.pressure"
	// residentStat is the heap's size in bytes, with its free parts.
	residentStat = "server.memory_physical_size"
	workersStat  = "server.concurrency"

	// pathCopyHeader is set by markLongPaths. The route table removes it.
	pathCopyHeader = "x-fairlead-path"
	// pathEnd cannot occur in a path, because Envoy refuses a request with a fragment.
	pathEnd = "#"
)

// markLongPaths lets Envoy detect a path above lb.MaxPathBytes cheaply, so that hasLongPath can select such
// requests for status 414. Before Envoy matches routes, it appends pathEnd to a copy of the path, and truncates
// the copy, so that only a path within the limit keeps that suffix. A CEL expression would cost 15% of the
// throughput, and a regular expression over 100 KiB in every virtual host.
func markLongPaths() *corev3.TypedExtensionConfig {
	set := func(format string) *mutationrulesv3.HeaderMutation {
		return &mutationrulesv3.HeaderMutation{
			Action: &mutationrulesv3.HeaderMutation_Append{Append: setHeader(pathCopyHeader, format)},
		}
	}
	mutations := []*mutationrulesv3.HeaderMutation{
		set("%REQ(:PATH)%" + pathEnd),
		set(fmt.Sprintf("%%REQ(%s):%d%%", pathCopyHeader, lb.MaxPathBytes+len(pathEnd))),
	}
	return &corev3.TypedExtensionConfig{
		Name:        "path-length",
		TypedConfig: pack(&earlymutationv3.HeaderMutation{Mutations: mutations}),
	}
}

// hasLongPath matches the paths that markLongPaths has truncated.
func hasLongPath() *routev3.HeaderMatcher {
	complete := &matcherv3.StringMatcher{MatchPattern: &matcherv3.StringMatcher_Suffix{Suffix: pathEnd}}
	condition := headerMatcher(pathCopyHeader, complete)
	condition.InvertMatch = true
	return condition
}

// needsShortPath reports whether a long path makes a step costly even if a filter refuses the request. Filters
// run after matching, and their responses get the headers of the route.
func needsShortPath(step lb.Step) bool {
	if step.Guard == lb.GuardDotSegments {
		return false
	}
	scansPath := step.PathType == lb.PathRegex || len(step.Query) > 0
	copiesPath := step.Response != nil || step.Features().Has(lb.FeatureTemplates)
	return scansPath || copiesPath
}

// socketOptions returns the options of all TCP sockets. Accepted sockets inherit them from their listener.
//
// Do not change the options of listeners between releases. A running Envoy would replace its listening sockets
// during the upgrade, and the kernel would reset the connections that it has not accepted yet.
func socketOptions() []*corev3.SocketOption {
	return []*corev3.SocketOption{{
		Level: unix.IPPROTO_TCP,
		Name:  unix.TCP_NOTSENT_LOWAT,
		Value: &corev3.SocketOption_IntValue{IntValue: maxUnsentBytes},
	}}
}

// keepalive ends the quiet streams of peers that have vanished. Envoy answers the HTTP/2 pings of both sides itself,
// so they cannot notice that. Its own pings are no option, because gRPC servers limit them.
func keepalive() *corev3.TcpKeepalive {
	return &corev3.TcpKeepalive{
		KeepaliveTime:     wrapperspb.UInt32(uint32(deadpeer.KeepaliveIdle.Seconds())),
		KeepaliveInterval: wrapperspb.UInt32(uint32(deadpeer.KeepaliveInterval.Seconds())),
		KeepaliveProbes:   wrapperspb.UInt32(deadpeer.KeepaliveProbes),
	}
}

// quotaFilter closes new connections while the tenant's runtime key is set. Its bucket has no tokens.
func quotaFilter(tenant lb.TenantID) *listenerv3.Filter {
	return networkFilter("quota", &ratelimitv3.LocalRateLimit{
		StatPrefix:  string(tenant),
		TokenBucket: &typev3.TokenBucket{FillInterval: durationpb.New(time.Hour)},
		RuntimeEnabled: &corev3.RuntimeFeatureFlag{
			DefaultValue: wrapperspb.Bool(false),
			RuntimeKey:   refuseKeyPrefix + string(tenant),
		},
	})
}

var _ layer7.TenantLimiter = (*Server)(nil)

// Load implements layer7.TenantLimiter. It reads Envoy's memory use and each tenant's connections and requests,
// from which the proxy decides what to refuse. It also passes Envoy's memory limit to the reservations for
// enlarged requests and compressors. While Envoy is replaced, the load of both processes must fit into either.
func (s *Server) Load(ctx context.Context) (layer7.Load, error) {
	sums := map[string]float64{}
	limit := math.Inf(1)
	var heapPercent, resident, workers float64
	var socketBytes int64
	err := s.eachEnvoy(func(a *admin) error {
		stats, err := a.gauges(ctx, loadStats)
		if err != nil {
			return err
		}
		counters, err := a.counters(ctx, loadStats)
		if err != nil {
			return err
		}
		runtime, err := a.runtime(ctx)
		if err != nil {
			return err
		}

		maps.Copy(stats, counters)
		for name, value := range stats {
			sums[name] += value
		}
		limit = min(limit, memoryLimit(runtime))
		heapPercent = max(heapPercent, stats[heapStat])
		resident = max(resident, stats[residentStat])
		workers = max(workers, stats[workersStat])
		charged, _ := strconv.ParseInt(runtime[socketBytesKey], 10, 64) // The key is not always set.
		socketBytes += charged
		return nil
	})
	if err != nil {
		return layer7.Load{}, err
	}

	s.reserved.setMemoryLimit(limit)
	s.compressors.setMemoryLimit(limit)
	return layer7.Load{
		Capacity:      int(max(limit-workers*memoryPerWorker, limit/2) / memoryPerConnection),
		MemoryLimit:   int64(limit),
		ResidentHeap:  int64(resident),
		SocketBytes:   socketBytes,
		Connections:   clientConnections(sums),
		MemoryPercent: int(heapPercent),
		Tenants:       tenantLoads(sums),
	}, nil
}

// memoryLimit takes Envoy's runtime keys, and returns bytes.
func memoryLimit(runtime map[string]string) float64 {
	limit, err := strconv.ParseFloat(runtime[memoryLimitKey], 64)
	if err != nil {
		return defaultMemoryLimit
	}
	return limit
}

// clusterStatName lets the clusters of a tenant share their statistics if their requests count alike.
func clusterStatName(tenant lb.TenantID, b *layer7.Backend) string {
	if b.ExtraRequests == 0 {
		return string(tenant)
	}
	return fmt.Sprintf("extra.%d.%s", b.ExtraRequests, tenant)
}

// extraRequestsIn takes the parts of a statistic's name, and reverses clusterStatName.
func extraRequestsIn(parts []string) int {
	extra, _ := strconv.Atoi(parts[len(parts)-3]) // Other names have no number before the tenant.
	return extra
}

// clientConnections includes those that have sent nothing yet.
func clientConnections(stats map[string]float64) (total int) {
	for name, value := range stats {
		if strings.HasPrefix(name, "listener.") {
			total += int(value)
		}
	}
	return total
}

// tenantLoads sums Envoy's statistics into the connections, requests and refusals of each tenant, for the proxy's
// limits. The names of the statistics end with a tenant and a measure, as in "cluster.TENANT.upstream_rq_active".
func tenantLoads(stats map[string]float64) map[lb.TenantID]layer7.TenantLoad {
	loads := map[lb.TenantID]layer7.TenantLoad{}
	for name, value := range stats {
		parts := strings.Split(name, ".")
		if len(parts) < 3 || name == heapStat || parts[0] == "listener" {
			continue
		}
		tenant, measure := lb.TenantID(parts[len(parts)-2]), parts[len(parts)-1]

		load := loads[tenant]
		switch measure {
		case "downstream_cx_active":
			load.SharedConnections += int(value)
		case "upstream_rq_active", "upstream_rq_pending_active":
			load.Requests += int(value) * (1 + extraRequestsIn(parts))
		case "upstream_cx_active":
			load.BackendConnections += int(value)
		case "rate_limited", "upstream_rq_active_overflow", "upstream_rq_pending_overflow":
			load.Refused += uint64(value)
		}
		loads[tenant] = load
	}
	return loads
}

// Refuse implements layer7.TenantLimiter. It compares with Envoy's own state, because either process
// may have restarted.
func (s *Server) Refuse(ctx context.Context, refusals map[lb.TenantID]layer7.Refusal) error {
	return s.eachEnvoy(func(a *admin) error { return s.refuseIn(ctx, a, refusals) })
}

// refuseIn makes one Envoy refuse new connections or requests of exactly the given tenants, which are at their
// limits. It also switches the reports about long requests, which the proxy needs to find the heaviest clients.
// Both are runtime keys, which drain no connections when they change. It sends only the keys that differ.
func (s *Server) refuseIn(ctx context.Context, a *admin, refusals map[lb.TenantID]layer7.Refusal) error {
	current, err := a.runtime(ctx)
	if err != nil {
		return err
	}

	changes := refusalKeys(refusals, s.desiredBackends())
	if s.longRequests.wanted.Load() {
		changes[reportKey] = "100"
	}
	for key, value := range current {
		wanted, isWanted := changes[key]
		switch {
		case isWanted && wanted == value:
			delete(changes, key)
		case !isWanted && (key == reportKey || strings.HasPrefix(key, refuseKeyPrefix) || strings.HasPrefix(key, breakerKeyPrefix)):
			changes[key] = ""
		}
	}
	return a.modifyRuntime(ctx, changes)
}

func (s *Server) desiredBackends() map[lb.BackendID]*layer7.Backend {
	desired := s.desiredUpdate()
	if desired == nil {
		return nil
	}
	return desired.config.Backends
}

// refusalKeys returns the runtime keys with which Envoy refuses new work of the tenants that are at their
// limits. One key makes quotaFilter close a tenant's new connections. The others set the circuit breakers of
// all its clusters to zero, because Envoy has no limit that spans clusters.
func refusalKeys(refusals map[lb.TenantID]layer7.Refusal, backends map[lb.BackendID]*layer7.Backend) map[string]string {
	keys := map[string]string{}
	if len(refusals) == 0 {
		return keys
	}
	for tenant, refusal := range refusals {
		if refusal.Connections {
			keys[refuseKeyPrefix+string(tenant)] = "true"
		}
	}

	trip := func(use backendUse, threshold string) {
		keys[breakerKeyPrefix+use.clusterName()+".default."+threshold] = "0"
	}
	for id, b := range backends {
		refusal := refusals[id.Tenant]
		refusesRequests := refusal.RefusesRequestsTo(b)
		if refusesRequests {
			trip(backendUse{id: id, kind: forPassthrough}, "max_connections")
		}
		for _, use := range httpUses(id, b) {
			if refusesRequests {
				trip(use, "max_requests")
				trip(use, "max_pending_requests")
			}
			if refusal.BackendConnections {
				trip(use, "max_connections")
			}
		}
	}
	return keys
}
