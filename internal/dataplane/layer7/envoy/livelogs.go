package envoy

import (
	"cmp"
	"net"
	"slices"
	"strconv"
	"strings"

	accesslogv3 "github.com/envoyproxy/go-control-plane/envoy/config/accesslog/v3"
	routev3 "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"
	datav3 "github.com/envoyproxy/go-control-plane/envoy/data/accesslog/v3"
	grpclogv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/access_loggers/grpc/v3"
	tometadatav3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/header_to_metadata/v3"
	logservicev3 "github.com/envoyproxy/go-control-plane/envoy/service/accesslog/v3"
	matcherv3 "github.com/envoyproxy/go-control-plane/envoy/type/matcher/v3"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/telemetry"
	"fairlead.dev/fairlead/internal/util/wake"
)

// Every connection manager has a logger that sends marked requests to the proxy. Only the routes of a
// logged Route enable the filter that marks them. Switching logs thus changes only route tables, which
// drains nothing, and a new proxy process switches them off with its first update. Envoy discards the
// entries that the proxy does not read in time.

const (
	// metadataNamespace holds the metadata of routes and requests.
	metadataNamespace = "fairlead"

	// markFilter saves these before any rewrite.
	savedMethod = "method"
	savedHost   = "host"
	savedPath   = "path"
)

// markFilter must precede all filters that can answer a request.
var markFilter = httpFilter{name: "mark", config: &tometadatav3.Config{}}

// markSettings replaces those of markOriginal, and therefore includes them.
func markSettings() *tometadatav3.Config {
	settings := markOriginal()
	settings.RequestRules = append(settings.RequestRules,
		saveHeader(":method", savedMethod),
		saveHeader(":authority", savedHost),
		saveHeader(":path", savedPath))
	return settings
}

func saveHeader(header, key string) *tometadatav3.Config_Rule {
	return &tometadatav3.Config_Rule{
		Header:          header,
		OnHeaderPresent: &tometadatav3.Config_KeyValuePair{MetadataNamespace: metadataNamespace, Key: key},
	}
}

// hasMark matches the requests for which markFilter has saved a key.
func hasMark(key string) *matcherv3.MetadataMatcher {
	return &matcherv3.MetadataMatcher{
		Filter: metadataNamespace,
		Path:   []*matcherv3.MetadataMatcher_PathSegment{{Segment: &matcherv3.MetadataMatcher_PathSegment_Key{Key: key}}},
		Value:  &matcherv3.ValueMatcher{MatchPattern: &matcherv3.ValueMatcher_PresentMatch{PresentMatch: true}},
	}
}

// liveLog returns the logger for the marked requests. It also reports long requests.
func liveLog() *accesslogv3.AccessLog {
	logger := newAccessLog("live", &grpclogv3.HttpGrpcAccessLogConfig{
		CommonConfig:                   logToProxy(reasonTag()),
		AdditionalResponseHeadersToLog: []string{grpcStatusHeader},
	})

	isMarked := &accesslogv3.AccessLogFilter{FilterSpecifier: &accesslogv3.AccessLogFilter_MetadataFilter{
		MetadataFilter: &accesslogv3.MetadataFilter{Matcher: hasMark(savedMethod), MatchIfKeyNotFound: wrapperspb.Bool(false)},
	}}
	logger.Filter = &accesslogv3.AccessLogFilter{FilterSpecifier: &accesslogv3.AccessLogFilter_OrFilter{
		OrFilter: &accesslogv3.OrFilter{Filters: []*accesslogv3.AccessLogFilter{whenEnded(isMarked), isReportedLongRequest()}},
	}}
	return logger
}

// loggedRoutes returns the routeName of each Route of a host for which someone has requested live access logs.
func loggedRoutes(h *lb.Host, selection *layer7.LogSelection) (names []string) {
	add := func(tenant lb.TenantID, route string) {
		if selection.Has(layer7.RouteRef(tenant, route)) {
			names = append(names, routeName(tenant, route))
		}
	}
	add(h.Tenant, h.PrimaryRoute)
	for _, rule := range h.Rules {
		add(rule.Tenant, rule.Route)
	}
	return slices.Compact(names)
}

// logsMatch reports whether the listener sends live access logs for exactly the selected Routes. If not, its route
// tables must be built again.
func (l *listener) logsMatch(selection *layer7.LogSelection) bool {
	if selection == l.logged {
		return true
	}
	for h, encoded := range l.hosts {
		if !slices.Equal(encoded.logged, loggedRoutes(h, selection)) {
			return false
		}
	}
	return true
}

// markLogged turns on live access logs in an encoded VirtualHost message. It enables markFilter on the Envoy routes
// of the Routes that someone is watching, and on those after which a request can continue on any route.
func (h *host) markLogged(encoded []byte) []byte {
	if len(h.logged) == 0 {
		return encoded
	}

	var message routev3.VirtualHost
	if err := proto.Unmarshal(encoded, &message); err != nil {
		panic(err) // The message is a result of encode.
	}
	for _, route := range message.Routes {
		continuesOnAnyRoute := route.TypedPerFilterConfig[mergeFilter.name] != nil
		if continuesOnAnyRoute || slices.Contains(h.logged, route.Name) {
			markFilter.enable(route, markSettings())
		}
	}
	return encode(&message)
}

// SetLogged implements telemetry.LogSource.
func (s *Server) SetLogged(routes []lb.ObjectRef, sink telemetry.LogSink) error {
	s.logged.Store(layer7.NewLogSelection(routes, sink))

	s.mu.Lock()
	defer s.mu.Unlock()
	for _, session := range s.sessions {
		wake.Signal(session.wake)
	}
	return nil
}

// StreamAccessLogs receives two kinds of log entries from one of Envoy's workers. Finished requests of the
// Routes that a user is watching go to the live access logs. Reports about long-running requests and
// connections are recorded, so that the proxy can reset the heaviest ones when memory is short.
func (v service) StreamAccessLogs(stream logservicev3.AccessLogService_StreamAccessLogsServer) error {
	for {
		message := &logservicev3.StreamAccessLogsMessage{}
		if err := receiveRepaired(stream, message); err != nil {
			return err
		}

		selection := v.server.logged.Load()
		for _, in := range message.GetHttpLogs().GetLogEntry() {
			v.server.longRequests.recordHTTP(in)
			if !isPeriodic(in.GetCommonProperties()) {
				selection.Log(parseRouteName(in.GetCommonProperties().GetRouteName()), logEntry(in))
			}
		}
		for _, in := range message.GetTcpLogs().GetLogEntry() {
			v.server.longRequests.recordTCP(in)
		}
	}
}

// logEntry converts an access log entry from Envoy to a live log entry. It uses the method, host and path that
// markFilter saved before any rewrite, and omits the query, which often contains credentials.
func logEntry(in *datav3.HTTPAccessLogEntry) telemetry.LogEntry {
	common := in.GetCommonProperties()
	saved := common.GetMetadata().GetFilterMetadata()[metadataNamespace].GetFields()
	uri := cmp.Or(saved[savedPath].GetStringValue(), in.GetRequest().GetPath()) // markFilter skips very long values.
	path, _, _ := strings.Cut(uri, "?")

	entry := telemetry.LogEntry{
		Time:            common.GetStartTime().AsTime(),
		Client:          common.GetDownstreamRemoteAddress().GetSocketAddress().GetAddress(),
		Method:          saved[savedMethod].GetStringValue(),
		Host:            saved[savedHost].GetStringValue(),
		Path:            path,
		Status:          int(statusOf(in)),
		DurationSeconds: common.GetDuration().AsDuration().Seconds(),
		ReceivedBytes:   in.GetRequest().GetRequestBodyBytes(),
		SentBytes:       in.GetResponse().GetResponseBodyBytes(),
		RequestID:       in.GetRequest().GetRequestId(),
		Reason:          reasonFor(in),
	}
	if target := common.GetUpstreamRemoteAddress().GetSocketAddress(); target != nil {
		entry.Target = net.JoinHostPort(target.GetAddress(), strconv.Itoa(int(target.GetPortValue())))
	}
	return entry
}
