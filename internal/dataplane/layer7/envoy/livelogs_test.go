package envoy

import (
	"bytes"
	"errors"
	"io"
	"net/netip"
	"slices"
	"testing"
	"time"

	corev3 "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	routev3 "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"
	datav3 "github.com/envoyproxy/go-control-plane/envoy/data/accesslog/v3"
	logservicev3 "github.com/envoyproxy/go-control-plane/envoy/service/accesslog/v3"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/structpb"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/telemetry"
)

func TestLoggingChangesOnlyTheRoutesOfItsRoute(t *testing.T) {
	f := newFixture(t)
	config := f.config(f.host("a.test", f.rule("a", "/")), f.host("b.test", f.rule("b", "/")))
	applyAndWait(t, f.server, config)
	f.takeUpdates()

	for _, step := range []struct {
		logged []lb.ObjectRef
		marked []string
	}{
		{logged: []lb.ObjectRef{layer7.RouteRef("blue", "a"), layer7.RouteRef("green", "b")}, marked: []string{"blue/a"}},
		{},
	} {
		must(t, f.server.SetLogged(step.logged, nil))
		applyAndWait(t, f.server, config)
		f.checkValid()

		want := []string{"RouteConfiguration " + plainName, "RouteConfiguration " + secureName + "/a.test"}
		if got := f.takeUpdates(); !slices.Equal(got, want) {
			t.Errorf("Envoy got %q, want %q", got, want)
		}

		var marked []string
		visit(f.get(routeType, plainName), func(m proto.Message) {
			if route, ok := m.(*routev3.Route); ok && route.TypedPerFilterConfig[markFilter.name] != nil {
				marked = append(marked, route.Name)
			}
		})
		if !slices.Equal(marked, step.marked) {
			t.Errorf("Envoy logs %q, want %q", marked, step.marked)
		}
	}
}

// encodedLogStream delivers messages in the wire format, and then ends.
type encodedLogStream struct {
	logservicev3.AccessLogService_StreamAccessLogsServer
	messages [][]byte
}

func (s *encodedLogStream) RecvMsg(message any) error {
	if len(s.messages) == 0 {
		return io.EOF
	}
	next := s.messages[0]
	s.messages = s.messages[1:]
	return proto.Unmarshal(next, message.(proto.Message))
}

// encodedLog returns a message about one request. uri can be invalid UTF-8.
func encodedLog(route, uri string) []byte {
	placeholder := bytes.Repeat([]byte("~"), len(uri))
	saved := &structpb.Struct{Fields: map[string]*structpb.Value{
		savedMethod: structpb.NewStringValue("GET"),
		savedHost:   structpb.NewStringValue("a.test"),
		savedPath:   structpb.NewStringValue(string(placeholder)),
	}}
	entry := loggedResponse(200, "via_upstream")
	entry.Request = &datav3.HTTPRequestProperties{Path: "/rewritten"}
	entry.CommonProperties = &datav3.AccessLogCommon{
		RouteName:               route,
		Metadata:                &corev3.Metadata{FilterMetadata: map[string]*structpb.Struct{metadataNamespace: saved}},
		DownstreamRemoteAddress: socketAddress(netip.MustParseAddrPort("192.0.2.1:50000")),
		UpstreamRemoteAddress:   socketAddress(netip.MustParseAddrPort("[2001:db8::1]:80")),
	}

	entries := &logservicev3.StreamAccessLogsMessage_HTTPAccessLogEntries{LogEntry: []*datav3.HTTPAccessLogEntry{entry}}
	message := &logservicev3.StreamAccessLogsMessage{LogEntries: &logservicev3.StreamAccessLogsMessage_HttpLogs{HttpLogs: entries}}
	return bytes.Replace(encode(message), placeholder, []byte(uri), 1)
}

type recordingSink struct{ entries []telemetry.LogEntry }

func (s *recordingSink) Log(_ lb.ObjectRef, entry telemetry.LogEntry) {
	s.entries = append(s.entries, entry)
}

func (*recordingSink) Dropped(lb.ObjectRef, int) {}

// receiveLogs returns the entries that reach a reader of the Route blue/a.
func receiveLogs(t *testing.T, messages ...[]byte) []telemetry.LogEntry {
	t.Helper()
	sink := &recordingSink{}
	logs := service{server: &Server{}}
	must(t, logs.server.SetLogged([]lb.ObjectRef{layer7.RouteRef("blue", "a")}, sink))
	if err := logs.StreamAccessLogs(&encodedLogStream{messages: messages}); !errors.Is(err, io.EOF) {
		t.Fatalf("the stream ended early: %v", err)
	}
	return sink.entries
}

func TestLogHasOnlyTheSelectedRouteAndNoQueries(t *testing.T) {
	got := receiveLogs(t, encodedLog("green/a", "/foreign"), encodedLog("", "/unrouted"), encodedLog("blue/a", "/cart?token=secret"))
	expectEqual(t, "entries", got, []telemetry.LogEntry{{
		Time:   time.Unix(0, 0).UTC(),
		Client: "192.0.2.1",
		Method: "GET",
		Host:   "a.test",
		Path:   "/cart",
		Status: 200,
		Target: "[2001:db8::1]:80",
	}})
}

func TestInvalidUTF8DoesNotEndTheSharedLogStream(t *testing.T) {
	var paths []string
	for _, entry := range receiveLogs(t, encodedLog("blue/a", "/café/\xff"), encodedLog("blue/a", "/next")) {
		paths = append(paths, entry.Path)
	}
	expectEqual(t, "paths", paths, "[/café/! /next]")
}
