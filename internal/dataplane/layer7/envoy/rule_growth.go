package envoy

import (
	"cmp"
	"encoding/json"
	"sync"
	"time"

	"cel.dev/expr"
	xdscorev3 "github.com/cncf/xds/go/xds/core/v3"
	xdsmatcherv3 "github.com/cncf/xds/go/xds/type/matcher/v3"
	xdstypev3 "github.com/cncf/xds/go/xds/type/v3"
	corev3 "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	routev3 "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"
	compositev3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/composite/v3"
	extprocv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/ext_proc/v3"
	procv3 "github.com/envoyproxy/go-control-plane/envoy/service/ext_proc/v3"
	matcherv3 "github.com/envoyproxy/go-control-plane/envoy/type/matcher/v3"
	"google.golang.org/protobuf/types/known/durationpb"

	"fairlead.dev/fairlead/internal/model/budget"
	"fairlead.dev/fairlead/internal/model/lb"
)

// A burst of requests that a rule enlarges can fill Envoy's memory between two calls of Load, so each one
// first reserves its growth with the proxy. Envoy has no limit that spans a tenant's routes or clusters,
// and dividing one in advance would throttle a tenant that has many.

const (
	// reservationKey names the value that Envoy sends to the proxy.
	reservationKey = "fairlead-reservation"
	// reservableShare is the part of Envoy's memory limit that one tenant can reserve.
	reservableShare = 1.0 / 8
)

// reservation is the memory that one request needs.
type reservation struct {
	Tenant lb.TenantID
	Bytes  int64
}

// reservationFilter must follow authenticationFilter, which can enlarge the request.
var reservationFilter = httpFilter{name: "reservation", config: &compositev3.Composite{}}

func applyReservation(route *routev3.Route, rule *lb.Rule) {
	if route.GetRoute() == nil || budget.ExtraRequests(rule) == 0 {
		return
	}
	requireReservation(route, reservation{Tenant: rule.Tenant, Bytes: budget.HeldGrowth(rule)}, budget.SmallRequestBytes(rule))
}

// requireReservation makes Envoy reserve memory with the proxy before a route enlarges a request, for example
// by copying headers. A burst of such requests could otherwise fill the memory that all tenants share. Only
// requests above smallBytes ask, and each holds r until its response ends. If the proxy is down, they pass.
func requireReservation(route *routev3.Route, r reservation, smallBytes int64) {
	processor := &extprocv3.ExternalProcessor{
		GrpcService: &corev3.GrpcService{
			TargetSpecifier: proxyService(),
			InitialMetadata: []*corev3.HeaderValue{{Key: reservationKey, Value: escapeFormat(toJSON(r))}},
		},
		// Requests must survive a restart of the proxy, but a burst must not pass by slowing it down.
		FailureModeAllow: true,
		MessageTimeout:   durationpb.New(time.Minute),
		ProcessingMode: &extprocv3.ProcessingMode{
			ResponseHeaderMode:  extprocv3.ProcessingMode_SKIP,
			ResponseTrailerMode: extprocv3.ProcessingMode_SEND,
		},
		ForwardRules: &extprocv3.HeaderForwardingRules{
			AllowedHeaders: &matcherv3.ListStringMatcher{Patterns: []*matcherv3.StringMatcher{exactMatcher(":method")}},
		},
	}

	execute := &compositev3.ExecuteFilterAction{TypedConfig: &corev3.TypedExtensionConfig{Name: "proxy", TypedConfig: pack(processor)}}
	action := &xdsmatcherv3.Matcher_OnMatch{OnMatch: &xdsmatcherv3.Matcher_OnMatch_Action{
		Action: &xdscorev3.TypedExtensionConfig{Name: "reserve", TypedConfig: pack(execute)},
	}}
	list := &xdsmatcherv3.Matcher_MatcherList{
		Matchers: []*xdsmatcherv3.Matcher_MatcherList_FieldMatcher{{Predicate: isLargerThan(smallBytes), OnMatch: action}},
	}
	reservationFilter.enable(route, &compositev3.CompositePerRoute{
		Matcher: &xdsmatcherv3.Matcher{MatcherType: &xdsmatcherv3.Matcher_MatcherList_{MatcherList: list}},
	})
}

// isLargerThan returns the CEL condition "request.total_size > bytes", as a syntax tree. requireReservation
// uses it to spare small requests the call to the proxy.
func isLargerThan(bytes int64) *xdsmatcherv3.Matcher_MatcherList_Predicate {
	request := &expr.Expr{Id: 1, ExprKind: &expr.Expr_IdentExpr{IdentExpr: &expr.Expr_Ident{Name: "request"}}}
	size := &expr.Expr{Id: 2, ExprKind: &expr.Expr_SelectExpr{SelectExpr: &expr.Expr_Select{Operand: request, Field: "total_size"}}}
	limit := &expr.Expr{Id: 3, ExprKind: &expr.Expr_ConstExpr{
		ConstExpr: &expr.Constant{ConstantKind: &expr.Constant_Int64Value{Int64Value: bytes}},
	}}
	greater := &expr.Expr{Id: 4, ExprKind: &expr.Expr_CallExpr{
		CallExpr: &expr.Expr_Call{Function: "_>_", Args: []*expr.Expr{size, limit}},
	}}

	matcher := &xdsmatcherv3.CelMatcher{ExprMatch: &xdstypev3.CelExpression{CelExprParsed: &expr.ParsedExpr{Expr: greater}}}
	single := &xdsmatcherv3.Matcher_MatcherList_Predicate_SinglePredicate{
		Input: &xdscorev3.TypedExtensionConfig{Name: "input", TypedConfig: pack(&xdsmatcherv3.HttpAttributesCelMatchInput{})},
		Matcher: &xdsmatcherv3.Matcher_MatcherList_Predicate_SinglePredicate_CustomMatch{
			CustomMatch: &xdscorev3.TypedExtensionConfig{Name: "size", TypedConfig: pack(matcher)},
		},
	}
	return &xdsmatcherv3.Matcher_MatcherList_Predicate{
		MatchType: &xdsmatcherv3.Matcher_MatcherList_Predicate_SinglePredicate_{SinglePredicate: single},
	}
}

// reservations holds the bytes that each tenant has reserved. The zero value is ready for concurrent use.
type reservations struct {
	mu          sync.Mutex
	memoryLimit float64
	bytes       map[lb.TenantID]int64
}

func (t *reservations) setMemoryLimit(bytes float64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.memoryLimit = bytes
}

// acquire reserves memory for a request that a rule is about to enlarge. It returns false if the tenant's
// reservations would exceed their share of Envoy's memory limit.
func (t *reservations) acquire(r reservation) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if float64(t.bytes[r.Tenant]+r.Bytes) > reservableShare*cmp.Or(t.memoryLimit, defaultMemoryLimit) {
		return false
	}
	if t.bytes == nil {
		t.bytes = map[lb.TenantID]int64{}
	}
	t.bytes[r.Tenant] += r.Bytes
	return true
}

func (t *reservations) release(r reservation) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.bytes[r.Tenant] -= r.Bytes
	if t.bytes[r.Tenant] == 0 {
		delete(t.bytes, r.Tenant)
	}
}

// serve handles the call that Envoy's reservationFilter makes before a rule enlarges a request, for example with long
// headers. It reserves the memory until the response ends, or refuses the request if the tenant has reserved too
// much.
func (t *reservations) serve(stream procv3.ExternalProcessor_ProcessServer, settings string) error {
	var r reservation
	if err := json.Unmarshal([]byte(settings), &r); err != nil {
		return err
	}
	if _, err := stream.Recv(); err != nil {
		return err
	}

	if !t.acquire(r) {
		return refuseRequest(stream, tenantLimitDetails)
	}
	defer t.release(r)

	if err := continueRequest(stream); err != nil {
		return err
	}
	return awaitResponseEnd(stream)
}
