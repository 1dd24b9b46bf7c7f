package envoy

import (
	"net/http"

	mutationrulesv3 "github.com/envoyproxy/go-control-plane/envoy/config/common/mutation_rules/v3"
	corev3 "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	routev3 "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"
	brotliv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/compression/brotli/compressor/v3"
	gzipv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/compression/gzip/compressor/v3"
	zstdv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/compression/zstd/compressor/v3"
	compressorv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/compressor/v3"
	filterchainv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/filter_chain/v3"
	mutationv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/header_mutation/v3"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"fairlead.dev/fairlead/internal/lb"
)

// The compressors join a route's list for responseRewritesFilter, so they add nothing to a filter chain.

const minCompressedBytes = 256

// compressedTypes omits server-sent events, NDJSON and gRPC, whose long responses would each keep a compressor.
var compressedTypes = []string{
	"application/atom+xml", "application/javascript", "application/json", "application/manifest+json", "application/rss+xml",
	"application/wasm", "application/x-javascript", "application/xhtml+xml", "application/xml", "font/otf", "font/ttf",
	"image/svg+xml", "text/css", "text/csv", "text/html", "text/javascript", "text/plain", "text/xml",
}

// applyCompression must run after applyResponseRewrites. budget.CompressionRequests depends on its settings.
func applyCompression(route *routev3.Route, rule *lb.Rule) {
	if rule.Compression == (lb.Compression{}) || route.GetRoute() == nil {
		return
	}

	filters := responseFilters(route)
	if rule.Compression.Zstd {
		filters = append(filters, unlessStreamed(compressor("zstd", &zstdv3.Zstd{CompressionLevel: wrapperspb.UInt32(1)}))...)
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
	setResponseFilters(route, filters)
}

func compressor(encoding string, library proto.Message) *corev3.TypedExtensionConfig {
	return &corev3.TypedExtensionConfig{Name: encoding, TypedConfig: pack(&compressorv3.Compressor{
		CompressorLibrary: &corev3.TypedExtensionConfig{Name: encoding, TypedConfig: pack(library)},
		ChooseFirst:       encoding == "br", // Browsers list gzip first.
		ResponseDirectionConfig: &compressorv3.Compressor_ResponseDirectionConfig{
			CommonConfig: &compressorv3.Compressor_CommonDirectionConfig{
				MinContentLength: wrapperspb.UInt32(minCompressedBytes),
				ContentType:      compressedTypes,
			},
			WeakenEtagOnCompress:        true,
			UncompressibleResponseCodes: []uint32{http.StatusPartialContent},
		},
	})}
}

// unlessStreamed limits the zstd filter to responses with a Content-Length, because it does not flush after
// each chunk. A list of filters cannot hold a matcher, but a compressor skips a response whose
// Transfer-Encoding is exactly its own encoding. Envoy frames the response without that header.
func unlessStreamed(zstd *corev3.TypedExtensionConfig) []*corev3.TypedExtensionConfig {
	filter := func(name string, mutations ...*mutationrulesv3.HeaderMutation) *corev3.TypedExtensionConfig {
		config := &mutationv3.HeaderMutation{Mutations: &mutationv3.Mutations{ResponseMutations: mutations}}
		return &corev3.TypedExtensionConfig{Name: name, TypedConfig: pack(config)}
	}
	mark := headerMutation(setHeader("transfer-encoding", "zstd%RESP(CONTENT-LENGTH)%"))
	unmark := &mutationrulesv3.HeaderMutation{Action: &mutationrulesv3.HeaderMutation_Remove{Remove: "transfer-encoding"}}

	// A response passes the last filter first.
	return []*corev3.TypedExtensionConfig{filter("unmark-stream", unmark), zstd, filter("mark-stream", mark)}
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
