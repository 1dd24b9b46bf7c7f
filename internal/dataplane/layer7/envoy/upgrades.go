package envoy

import (
	"net/http"
	"strings"

	xdsmatcherv3 "github.com/cncf/xds/go/xds/type/matcher/v3"
	accesslogv3 "github.com/envoyproxy/go-control-plane/envoy/config/accesslog/v3"
	mutationrulesv3 "github.com/envoyproxy/go-control-plane/envoy/config/common/mutation_rules/v3"
	corev3 "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	hcmv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/network/http_connection_manager/v3"
	earlymutationv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/http/early_header_mutation/header_mutation/v3"
	matcherv3 "github.com/envoyproxy/go-control-plane/envoy/type/matcher/v3"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

// Envoy refuses upgrades to protocols that its configuration does not name. Every upgrade therefore
// passes through the filters as a WebSocket, and gets its own name back before it is forwarded.
//
// Envoy holds back the body of an upgrade until status 101, and drops its Transfer-Encoding. A backend that
// ignores the upgrade would wait forever, or read an empty body. The temporary name therefore ends with the
// header that announces a body, so that Envoy refuses such a request and closes the connection.

const (
	upgradeName = "websocket"
	// emptyUpgradeName is the name of an upgrade with "Content-Length: 0", as kubectl sends it.
	emptyUpgradeName = upgradeName + "0"
)

// upgradeCopyHeader holds the client's Upgrade header in the meantime.
const upgradeCopyHeader = "x-fairlead-upgrade"

// disguiseUpgrades returns the extension that renames the protocol, before Envoy selects the filters.
func disguiseUpgrades() *corev3.TypedExtensionConfig {
	return earlyMutation("upgrades",
		&mutationrulesv3.HeaderMutation{Action: &mutationrulesv3.HeaderMutation_Remove{Remove: upgradeCopyHeader}},
		headerMutation(setHeader(upgradeCopyHeader, "%REQ(UPGRADE)%")),
		headerMutation(replaceHeader("upgrade", upgradeName+"%REQ(TRANSFER-ENCODING?CONTENT-LENGTH)%")))
}

// allowedUpgrades returns the names that disguiseUpgrades gives to upgrades without a body.
func allowedUpgrades() []*hcmv3.HttpConnectionManager_UpgradeConfig {
	return []*hcmv3.HttpConnectionManager_UpgradeConfig{{UpgradeType: upgradeName}, {UpgradeType: emptyUpgradeName}}
}

// reportUpgradeWithBody answers a refused upgrade with status 400. Envoy's 403 would suggest an access restriction.
func reportUpgradeWithBody() *hcmv3.ResponseMapper {
	filters := []*accesslogv3.AccessLogFilter{statusFilter(accesslogv3.ComparisonFilter_EQ, http.StatusForbidden)}
	for _, allowed := range allowedUpgrades() {
		hasOtherName := headerMatcher("upgrade", exactMatcher(allowed.UpgradeType))
		hasOtherName.InvertMatch = true // A missing header still does not match.
		filters = append(filters, &accesslogv3.AccessLogFilter{FilterSpecifier: &accesslogv3.AccessLogFilter_HeaderFilter{
			HeaderFilter: &accesslogv3.HeaderFilter{Header: hasOtherName},
		}})
	}
	return &hcmv3.ResponseMapper{Filter: allOf(filters...), StatusCode: wrapperspb.UInt32(http.StatusBadRequest)}
}

// isUpgrade selects the upgrades for httpFilter.skipIf. A separate list of filters for them would add 8 KiB to every
// filter chain. Envoy removes the Upgrade header from all other requests.
func isUpgrade() *xdsmatcherv3.Matcher_MatcherList_Predicate {
	hasName := &xdsmatcherv3.StringMatcher{MatchPattern: &xdsmatcherv3.StringMatcher_Prefix{Prefix: upgradeName}}
	return inputMatches(&matcherv3.HttpRequestHeaderMatchInput{HeaderName: "upgrade"}, hasName)
}

// restoreUpgrade undoes disguiseUpgrades.
func restoreUpgrade() *corev3.HeaderValueOption {
	return replaceHeader("upgrade", "%REQ("+upgradeCopyHeader+")%")
}

// dropConnectionOptions keeps a client from naming trusted headers in Connection, which a further proxy
// would remove. Envoy forwards that header only for an upgrade.
func dropConnectionOptions() *corev3.HeaderValueOption { return replaceHeader("connection", "upgrade") }

// matchedHeader returns the header that has the client's value of the named one during routing.
func matchedHeader(name string) string {
	if strings.EqualFold(name, "upgrade") {
		return upgradeCopyHeader
	}
	return name
}

// ignoredUpgrades matches the protocols that carry further HTTP requests, which no rule would check.
// Envoy removes these offers, and serves the request.
func ignoredUpgrades() []*matcherv3.StringMatcher {
	var matchers []*matcherv3.StringMatcher
	for _, text := range []string{"h2", "http/", "tls/"} {
		matchers = append(matchers, &matcherv3.StringMatcher{
			MatchPattern: &matcherv3.StringMatcher_Contains{Contains: text},
			IgnoreCase:   true,
		})
	}
	return matchers
}

// replaceHeader is like setHeader, but does not add a missing header.
func replaceHeader(name, format string) *corev3.HeaderValueOption {
	option := setHeader(name, format)
	option.AppendAction = corev3.HeaderValueOption_OVERWRITE_IF_EXISTS
	return option
}

func headerMutation(option *corev3.HeaderValueOption) *mutationrulesv3.HeaderMutation {
	return &mutationrulesv3.HeaderMutation{Action: &mutationrulesv3.HeaderMutation_Append{Append: option}}
}

func earlyMutation(name string, mutations ...*mutationrulesv3.HeaderMutation) *corev3.TypedExtensionConfig {
	return &corev3.TypedExtensionConfig{Name: name, TypedConfig: pack(&earlymutationv3.HeaderMutation{Mutations: mutations})}
}
