package envoy

import (
	"regexp"
	"testing"

	corev3 "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	routev3 "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"
	"google.golang.org/protobuf/proto"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/model/lb"
)

// gRPC closes a connection after metadata that is too long or invalid. Text from a request belongs in a message.
func TestMetadataForTheProxyHasNoTextFromRequests(t *testing.T) {
	behindProxy := &listener{source: &layer7.Listener{TrustedProxies: &lb.TrustedProxies{Ranges: peerRange}}}
	services := findAll[*corev3.GrpcService](behindProxy.connectionManager("table", defaultStatPrefix))
	for _, rule := range exampleRules() { // These set every field.
		var host routev3.VirtualHost
		must(t, proto.Unmarshal(encodeRule(&lb.Host{}, rule), &host))
		services = append(services, findAll[*corev3.GrpcService](&host)...)
	}

	const maxValueBytes = 16 << 10
	literalOrAddress := regexp.MustCompile(`^(([^%]|%%)*|%DOWNSTREAM_\w+_ADDRESS\w*%)$`)
	for _, service := range services {
		if len(service.InitialMetadata)*maxValueBytes >= maxMetadataBytes {
			t.Errorf("%v can exceed maxMetadataBytes", service.InitialMetadata)
		}
		for _, h := range service.InitialMetadata {
			if !literalOrAddress.MatchString(h.Value) {
				t.Errorf("%s has the format %q; send that value in the message", h.Key, h.Value)
			}
		}
	}
}
