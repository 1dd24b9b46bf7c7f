package ingressnginx

import (
	"cmp"
	"net/http"
	"strconv"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	ingressv1 "fairlead.dev/fairlead/api/ingress/v1alpha1"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/internal/util/commalist"
	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/apimachinery/pkg/util/sets"
)

const (
	// FallbackBackend names the backend for the annotation default-backend.
	FallbackBackend = "fallback"
	// ClassBackend names the backend for spec.defaultBackend of the class.
	ClassBackend = "class-default"
	// maxErrorStatuses is a limit of the Route schema.
	maxErrorStatuses = 64
	// errorPagesBytes is the largest encoded size of a rule's error pages, without their statuses.
	errorPagesBytes = 768
)

// fallback holds the annotations that send requests to another Service after an error.
type fallback struct {
	// service is "" without the annotation default-backend.
	service string
	// statuses lists the statuses for which service has pages.
	statuses        []int32
	proxyErrorsOnly bool
}

// PreparedFallback is the state of the Services of a fallback.
type PreparedFallback struct {
	// Ready is true if FallbackBackend exists and has endpoints.
	Ready bool
	// Idle holds the names of the Ingress's Services that have no endpoints.
	Idle sets.Set[string]
}

// parseFallback reads default-backend and custom-http-errors, which let another Service answer if a backend has no
// endpoints or returns certain statuses. classBackend is the default backend of the class, or nil. It must run after
// the features that set upstreamHost.
func (p *parser) parseFallback(classBackend *ingressv1.ServiceReference) {
	const annotation = "custom-http-errors"
	p.fallback.service = p.take("default-backend")
	p.fallback.proxyErrorsOnly = p.takeBool("disable-proxy-intercept-errors", false)

	statuses := sets.New[int32]()
	for _, text := range commalist.Split(p.take(annotation)) {
		status, err := strconv.ParseInt(text, 10, 32)
		if err != nil || status < 300 || status > 599 || statuses.Len() >= maxErrorStatuses {
			p.ignore(annotation, "up to 64 statuses from 300 to 599, separated by commas")
			return
		}
		statuses.Insert(int32(status))
	}

	const lost = "Clients get the backend's own error pages because the annotation " + Prefix + annotation
	switch {
	case statuses.Len() == 0:
	case p.fallback.service == "" && classBackend == nil:
		const format = lost + " has no Service for the pages; name one in %sdefault-backend"
		p.problems.Add(feedback.ReasonSettingIgnored, format, Prefix)
		p.notes.Add(feedback.ReasonSettingIgnored, format, Prefix)
		p.differ(DifferenceCustomErrorsWithoutService)
	case p.upstreamHost != "":
		const format = lost + " does not work with another Host header; remove it or %supstream-vhost"
		p.problems.Add(feedback.ReasonSettingIgnored, format, Prefix)
		p.notes.Add(feedback.ReasonSettingIgnored, format, Prefix)
		p.differ(DifferenceErrorPageWithOtherHost)
	default:
		p.fallback.statuses = sets.List(statuses)
	}
}

// ruleBytes estimates what the error pages add to the encoded size of each rule.
func (f fallback) ruleBytes() int {
	if len(f.statuses) == 0 && f.service == "" {
		return 0
	}
	return errorPagesBytes + len(f.statuses)*len("404,")
}

// errorPages applies custom-http-errors to the rule of a backend. The pages come from the Service in
// default-backend if that is ready, or else from the default backend of the class. It returns nil if there are
// none. Refusals by the proxy get those pages too, except that the Ingress's own Service does not see them if
// the IngressClass enforces ("locks") an authenticator or an allow list.
func (t *translation) errorPages(in Input, backend *networkingv1.IngressServiceBackend) *v1alpha1.ErrorPages {
	if t.rejected || backend == nil || len(t.fallback.statuses) == 0 {
		return nil
	}

	var pages string
	switch {
	case in.Prepared.Fallback.Ready:
		pages = FallbackBackend
	case in.Prepared.Has(ClassBackend):
		pages = ClassBackend
	default:
		return nil
	}
	return &v1alpha1.ErrorPages{
		Backend:         pages,
		StatusCodes:     t.fallback.statuses,
		ProxyErrorsOnly: t.fallback.proxyErrorsOnly,
		SetHeaders:      originHeaders(in, backend),

		// The namespace chooses its own backend for the pages, which must not become a way around a lock.
		IncludeRefusals: pages == ClassBackend || !t.locked,
	}
}

// addDenialPages gives error pages to a rule that denies the requests for e. Such a rule checks no client, so its
// pages count as those of a refusal.
func (t *translation) addDenialPages(in Input, rule *v1alpha1.RouteRule, e entry) {
	pages := t.errorPages(in, e.backend.Service)
	denies := rule.Response != nil && rule.Response.StatusCode >= http.StatusBadRequest
	if denies && pages != nil && pages.IncludeRefusals {
		rule.ErrorPages = pages
	}
}

// originHeaders returns the headers that tell the backend for error pages which path of an Ingress has failed.
func originHeaders(in Input, backend *networkingv1.IngressServiceBackend) []v1alpha1.Header {
	return []v1alpha1.Header{
		{Name: "X-Namespace", Value: in.Main.Namespace},
		{Name: "X-Ingress-Name", Value: in.Main.Name},
		{Name: "X-Service-Name", Value: backend.Name},
		{Name: "X-Service-Port", Value: cmp.Or(backend.Port.Name, strconv.Itoa(int(backend.Port.Number)))},
	}
}

// fallBackIfIdle sends the requests of rule to the Service in the annotation default-backend while the rule's
// own Service has no endpoints, with headers that say which Service has failed. The Route keeps the Service's
// own backend, so that its node port stays open.
func (t *translation) fallBackIfIdle(in Input, rule *v1alpha1.RouteRule, backend *networkingv1.IngressServiceBackend) {
	state := in.Prepared.Fallback
	if t.rejected || backend == nil || !state.Ready || !state.Idle.Has(backend.Name) {
		return
	}
	rule.Backend = FallbackBackend
	rule.Affinity = nil // FallbackBackend may be a node port.
	t.addRequestHeaders(rule, append(originHeaders(in, backend),
		v1alpha1.Header{Name: "X-Code", Value: strconv.Itoa(http.StatusServiceUnavailable)},
		v1alpha1.Header{Name: "X-Format", Value: "${header.accept}", Template: true},
	)...)
}
