package envoy

import (
	"net/http"
	"time"

	mutationrulesv3 "github.com/envoyproxy/go-control-plane/envoy/config/common/mutation_rules/v3"
	corev3 "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	routev3 "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"
	brotliv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/compression/brotli/compressor/v3"
	gzipv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/compression/gzip/compressor/v3"
	zstdv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/compression/zstd/compressor/v3"
	compressorv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/compressor/v3"
	extprocv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/ext_proc/v3"
	filterchainv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/filter_chain/v3"
	mutationv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/header_mutation/v3"
	matcherv3 "github.com/envoyproxy/go-control-plane/envoy/type/matcher/v3"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"fairlead.dev/fairlead/internal/model/lb"
)

// The compressors join a route's list for responseRewritesFilter, so they add nothing to a filter chain.

const minCompressedBytes = 256

// skipCompressionHeader makes a compressor skip a response if it lists that compressor's encoding. It replaces a
// matcher, which a list of filters cannot hold. Envoy frames the response without this header.
const skipCompressionHeader = "transfer-encoding"

// compressedTypes omits server-sent events, NDJSON and gRPC, whose long responses would each keep a compressor.
var compressedTypes = []string{
	"application/atom+xml", "application/javascript", "application/json", "application/manifest+json", "application/rss+xml",
	"application/wasm", "application/x-javascript", "application/xhtml+xml", "application/xml", "font/otf", "font/ttf",
	"image/svg+xml", "text/css", "text/csv", "text/html", "text/javascript", "text/plain", "text/xml",
}

// applyCompression makes Envoy compress a route's responses with the rule's encodings. A compressor needs much
// memory, so each response is first marked to be skipped, and the proxy removes that mark if there is room. It
// must run after applyResponseRewrites. compressorBytes depends on its settings.
func applyCompression(route *routev3.Route, rule *lb.Rule) {
	if rule.Compression == (lb.Compression{}) || route.GetRoute() == nil {
		return
	}

	// A response passes the last filter first.
	filters := append(responseFilters(route), changeResponse("unmark", headerRemoval(skipCompressionHeader)))
	if rule.Compression.Zstd {
		filters = append(filters, compressor("zstd", &zstdv3.Zstd{CompressionLevel: wrapperspb.UInt32(1)}), skipZstdForStreams())
	}
	if rule.Compression.Gzip {
		filters = append(filters, compressor("gzip", &gzipv3.Gzip{
			CompressionLevel: gzipv3.Gzip_COMPRESSION_LEVEL_2,
			WindowBits:       wrapperspb.UInt32(15),
			MemoryLevel:      wrapperspb.UInt32(5),
		}))
	}
	if rule.Compression.Brotli {
		filters = append(filters, compressor("br", &brotliv3.Brotli{
			Quality:        wrapperspb.UInt32(2),
			WindowBits:     wrapperspb.UInt32(16),
			InputBlockBits: wrapperspb.UInt32(16),
		}))
	}
	skipAll := changeResponse("mark", headerMutation(setHeader(skipCompressionHeader, "gzip,br,zstd")))
	setResponseFilters(route, append(filters, askForCompressor(rule), skipAll))
}

// compressorBytes returns the measured size of the largest compressor.
func compressorBytes(c lb.Compression) int64 {
	switch {
	case c.Zstd:
		return 1536 << 10
	case c.Brotli:
		return 768 << 10
	}
	return 320 << 10
}

// askForCompressor returns the filter with which Envoy asks the proxy for the memory to compress one response.
// The proxy agrees by removing skipCompressionHeader, and reserves the memory until the response ends. If it
// declines or is down, the response is not compressed.
func askForCompressor(rule *lb.Rule) *corev3.TypedExtensionConfig {
	r := reservation{Tenant: rule.Tenant, Bytes: compressorBytes(rule.Compression)}
	headers := []*matcherv3.StringMatcher{exactMatcher(":status"), exactMatcher("content-type"), exactMatcher("content-encoding")}
	return &corev3.TypedExtensionConfig{Name: "permission", TypedConfig: pack(&extprocv3.ExternalProcessor{
		GrpcService: &corev3.GrpcService{
			TargetSpecifier: proxyService(),
			InitialMetadata: []*corev3.HeaderValue{{Key: compressorKey, Value: escapeFormat(toJSON(r))}},
		},
		FailureModeAllow: true,
		MessageTimeout:   durationpb.New(2 * time.Second),
		ProcessingMode: &extprocv3.ProcessingMode{
			RequestHeaderMode:   extprocv3.ProcessingMode_SKIP,
			ResponseHeaderMode:  extprocv3.ProcessingMode_SEND,
			ResponseTrailerMode: extprocv3.ProcessingMode_SEND, // This keeps the stream open until the response ends.
		},
		ForwardRules: &extprocv3.HeaderForwardingRules{AllowedHeaders: &matcherv3.ListStringMatcher{Patterns: headers}},
	})}
}

// compressor returns the Envoy filter that compresses responses with one content encoding, such as gzip or br.
func compressor(encoding string, library proto.Message) *corev3.TypedExtensionConfig {
	return &corev3.TypedExtensionConfig{Name: encoding, TypedConfig: pack(&compressorv3.Compressor{
		CompressorLibrary: &corev3.TypedExtensionConfig{Name: encoding, TypedConfig: pack(library)},
		ChooseFirst:       encoding == "br", // Browsers list gzip first.
		ResponseDirectionConfig: &compressorv3.Compressor_ResponseDirectionConfig{
			CommonConfig: &compressorv3.Compressor_CommonDirectionConfig{
				MinContentLength: wrapperspb.UInt32(minCompressedBytes),
				ContentType:      compressedTypes, //nolint:staticcheck // Older releases of Envoy lack ContentTypeMatcher.
			},
			WeakenEtagOnCompress:        true,
			UncompressibleResponseCodes: []uint32{http.StatusPartialContent},
		},
	})}
}

// skipZstdForStreams limits zstd to responses with a Content-Length, because it does not flush after each chunk.
func skipZstdForStreams() *corev3.TypedExtensionConfig {
	mark := setHeader(skipCompressionHeader, "zstd%RESP(CONTENT-LENGTH)%")
	mark.AppendAction = corev3.HeaderValueOption_ADD_IF_ABSENT
	return changeResponse("mark-stream", headerMutation(mark))
}

func changeResponse(name string, mutations ...*mutationrulesv3.HeaderMutation) *corev3.TypedExtensionConfig {
	config := &mutationv3.HeaderMutation{Mutations: &mutationv3.Mutations{ResponseMutations: mutations}}
	return &corev3.TypedExtensionConfig{Name: name, TypedConfig: pack(config)}
}

// removeCompression undoes applyCompression.
func removeCompression(route *routev3.Route) {
	if filters := responseFilters(route); len(filters) > 0 && filters[0].Name == rewritesProcessor {
		setResponseFilters(route, filters[:1])
	} else {
		delete(route.TypedPerFilterConfig, responseRewritesFilter.name)
	}
}

func responseFilters(route *routev3.Route) []*corev3.TypedExtensionConfig {
	var settings filterchainv3.FilterChainConfigPerRoute
	if err := proto.Unmarshal(route.TypedPerFilterConfig[responseRewritesFilter.name].GetValue(), &settings); err != nil {
		panic(err) // The message is a result of pack.
	}
	return settings.GetFilterChain().GetFilters()
}

func setResponseFilters(route *routev3.Route, filters []*corev3.TypedExtensionConfig) {
	list := &filterchainv3.FilterChain{Filters: filters}
	responseRewritesFilter.enable(route, &filterchainv3.FilterChainConfigPerRoute{FilterChain: list})
}
