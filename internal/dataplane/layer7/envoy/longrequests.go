package envoy

import (
	"maps"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	accesslogv3 "github.com/envoyproxy/go-control-plane/envoy/config/accesslog/v3"
	corev3 "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	datav3 "github.com/envoyproxy/go-control-plane/envoy/data/accesslog/v3"
	grpclogv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/access_loggers/grpc/v3"
	tracingv3 "github.com/envoyproxy/go-control-plane/envoy/type/tracing/v3"
	"google.golang.org/protobuf/types/known/durationpb"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/model/lb"
)

// Envoy's only way to list running requests is a periodic access log. Every connection manager and TCP proxy
// therefore offers its long requests to its loggers at each layer7.LongRequestInterval. The logger that leads
// to the proxy accepts them while a runtime key is set, and all others ignore them.

const (
	// reportKey is the runtime key with the percentage of long requests that Envoy reports.
	reportKey = "fairlead.report_long_requests"

	// listenerTag holds the local address of the client's socket. A PROXY header replaces the one in the entry.
	listenerTag = "listener"
	// routeTag holds the routeName of a passthrough connection.
	routeTag = "route"

	// reportLifetime is how long a report is valid. Envoy drops entries that the proxy does not read in time.
	reportLifetime = 6 * layer7.LongRequestInterval
)

func allOf(filters ...*accesslogv3.AccessLogFilter) *accesslogv3.AccessLogFilter {
	return &accesslogv3.AccessLogFilter{FilterSpecifier: &accesslogv3.AccessLogFilter_AndFilter{
		AndFilter: &accesslogv3.AndFilter{Filters: filters},
	}}
}

// isReportedLongRequest matches the periodic and the final entry of a long request while reportKey is set.
func isReportedLongRequest() *accesslogv3.AccessLogFilter {
	// The first periodic entry can be a millisecond early.
	minAge := &corev3.RuntimeUInt32{DefaultValue: uint32(layer7.LongRequestInterval.Milliseconds() - 10)}
	isLong := &accesslogv3.DurationFilter{Comparison: &accesslogv3.ComparisonFilter{Op: accesslogv3.ComparisonFilter_GE, Value: minAge}}
	isWanted := &accesslogv3.RuntimeFilter{RuntimeKey: reportKey, UseIndependentRandomness: true}
	return allOf(
		&accesslogv3.AccessLogFilter{FilterSpecifier: &accesslogv3.AccessLogFilter_DurationFilter{DurationFilter: isLong}},
		&accesslogv3.AccessLogFilter{FilterSpecifier: &accesslogv3.AccessLogFilter_RuntimeFilter{RuntimeFilter: isWanted}})
}

// whenEnded restricts a filter, which may be nil, to the entries of requests and connections that have ended.
func whenEnded(filter *accesslogv3.AccessLogFilter) *accesslogv3.AccessLogFilter {
	periodic := []datav3.AccessLogType{datav3.AccessLogType_DownstreamPeriodic, datav3.AccessLogType_TcpPeriodic}
	ended := &accesslogv3.AccessLogFilter{FilterSpecifier: &accesslogv3.AccessLogFilter_LogTypeFilter{
		LogTypeFilter: &accesslogv3.LogTypeFilter{Types: periodic, Exclude: true},
	}}
	if filter == nil {
		return ended
	}
	return allOf(filter, ended)
}

// ignoringPeriodicEntries changes loggers so that they see each request or connection once, when it ends.
func ignoringPeriodicEntries(loggers ...*accesslogv3.AccessLog) []*accesslogv3.AccessLog {
	for _, logger := range loggers {
		logger.Filter = whenEnded(logger.Filter)
	}
	return loggers
}

// logToProxy returns the settings of a logger whose entries reach StreamAccessLogs.
func logToProxy(tags ...*tracingv3.CustomTag) *grpclogv3.CommonGrpcAccessLogConfig {
	listener := &tracingv3.CustomTag{Tag: listenerTag, Type: &tracingv3.CustomTag_Value{Value: "%DOWNSTREAM_DIRECT_LOCAL_ADDRESS%"}}
	return &grpclogv3.CommonGrpcAccessLogConfig{
		LogName:             "live",
		GrpcService:         &corev3.GrpcService{TargetSpecifier: proxyService()},
		BufferFlushInterval: durationpb.New(100 * time.Millisecond),
		CustomTags:          append(tags, listener),
	}
}

// passthroughReports returns the logger that reports the long connections of a passthrough Route.
func passthroughReports(route string) *accesslogv3.AccessLog {
	tag := &tracingv3.CustomTag{Tag: routeTag, Type: &tracingv3.CustomTag_Value{Value: escapeFormat(route)}}
	logger := newAccessLog("live", &grpclogv3.TcpGrpcAccessLogConfig{CommonConfig: logToProxy(tag)})
	logger.Filter = isReportedLongRequest()
	return logger
}

// longRequests holds the last report about each running request. The zero value is ready for concurrent use.
type longRequests struct {
	// wanted is true if Envoy should send reports.
	wanted atomic.Bool

	mu      sync.Mutex
	running map[requestID]layer7.LongRequest
}

// requestID tells the requests of an HTTP/2 connection apart by their start. The ID in an entry can come from the client.
type requestID struct {
	clientLocal, clientRemote netip.AddrPort
	start                     time.Time
}

var _ layer7.RequestReporter = (*Server)(nil)

// ReportLongRequests implements layer7.RequestReporter.
func (s *Server) ReportLongRequests(on bool) { s.longRequests.wanted.Store(on) }

// LongRequests implements layer7.RequestReporter.
func (s *Server) LongRequests() []layer7.LongRequest {
	l := &s.longRequests
	l.mu.Lock()
	defer l.mu.Unlock()
	maps.DeleteFunc(l.running, func(_ requestID, r layer7.LongRequest) bool { return time.Since(r.Reported) > reportLifetime })
	return slices.Collect(maps.Values(l.running))
}

// recordHTTP handles Envoy's report about a long HTTP request. It estimates how many bytes Envoy holds for the
// request, so that the proxy can reset the heaviest ones when memory is short.
func (l *longRequests) recordHTTP(entry *datav3.HTTPAccessLogEntry) {
	common := entry.GetCommonProperties()
	// The counts on the wire include headers and framing, so a difference remains only while a body waits.
	unsent := func(body, onWire uint64) int64 { return int64(max(body, onWire) - onWire) }
	bytes := unsent(entry.GetResponse().GetResponseBodyBytes(), common.GetDownstreamWireBytesSent())

	var buffered int64
	if common.GetMetadata().GetFilterMetadata()[metadataNamespace].GetFields()[bufferedKey] != nil {
		// Envoy keeps such a body after it has sent it, for a retry.
		buffered = int64(min(entry.GetRequest().GetRequestBodyBytes(), lb.MaxBufferedBodyBytes))
	} else {
		bytes += unsent(entry.GetRequest().GetRequestBodyBytes(), common.GetUpstreamWireBytesSent())
	}

	// A body that Envoy discards is never sent, but takes no memory.
	bytes = min(bytes, 2*streamWindowBytes)
	l.record(common, layer7.LongRequest{
		Route:       parseRouteName(common.GetRouteName()),
		Unsent:      bytes,
		Buffered:    buffered,
		HeaderBytes: int64(entry.GetRequest().GetRequestHeadersBytes()),
	})
}

func (l *longRequests) recordTCP(entry *datav3.TCPAccessLogEntry) {
	common := entry.GetCommonProperties()
	l.record(common, layer7.LongRequest{Route: parseRouteName(common.GetCustomTags()[routeTag])})
}

// record stores a periodic report about a running request, with the socket addresses from entry, by which the proxy
// finds its connections. Envoy's final report removes the request.
func (l *longRequests) record(entry *datav3.AccessLogCommon, r layer7.LongRequest) {
	r.Client = parseSocketAddress(entry.GetDownstreamRemoteAddress()).Addr()
	r.ClientLocal, _ = netip.ParseAddrPort(entry.GetCustomTags()[listenerTag]) // An invalid address matches no socket.
	r.ClientRemote = parseSocketAddress(entry.GetDownstreamDirectRemoteAddress())
	r.BackendLocal = parseSocketAddress(entry.GetUpstreamLocalAddress())
	r.BackendRemote = parseSocketAddress(entry.GetUpstreamRemoteAddress())
	r.Reported = time.Now()
	if !r.BackendLocal.IsValid() {
		r.BackendRemote = netip.AddrPort{} // Envoy is still connecting.
	}
	id := requestID{clientLocal: r.ClientLocal, clientRemote: r.ClientRemote, start: entry.GetStartTime().AsTime()}

	l.mu.Lock()
	defer l.mu.Unlock()
	if !isPeriodic(entry) {
		delete(l.running, id)
		return
	}
	if l.running == nil {
		l.running = map[requestID]layer7.LongRequest{}
	}
	l.running[id] = r
}

func isPeriodic(entry *datav3.AccessLogCommon) bool {
	kind := entry.GetAccessLogType()
	return kind == datav3.AccessLogType_DownstreamPeriodic || kind == datav3.AccessLogType_TcpPeriodic
}

// parseSocketAddress returns the zero value if there is no address.
func parseSocketAddress(address *corev3.Address) netip.AddrPort {
	ip, err := netip.ParseAddr(address.GetSocketAddress().GetAddress())
	if err != nil {
		return netip.AddrPort{}
	}
	return netip.AddrPortFrom(ip.Unmap(), uint16(address.GetSocketAddress().GetPortValue()))
}
