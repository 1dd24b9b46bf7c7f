package ingress

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/commalist"
	"fairlead.dev/fairlead/internal/agent/feedback"
	"fairlead.dev/fairlead/internal/agent/podtargets"
	"fairlead.dev/fairlead/internal/agent/syncer"
	v1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/utils/ptr"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const (
	// fallbackBackend names the backend for the annotation default-backend.
	fallbackBackend = "fallback"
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

// preparedFallback is the state of the Services of a fallback.
type preparedFallback struct {
	// ready is true if fallbackBackend exists and has endpoints.
	ready bool
	// idle holds the names of the Ingress's Services that have no endpoints.
	idle sets.Set[string]
}

// parseFallback must run after the features that set upstreamHost.
func (p *parser) parseFallback() {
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

	const lost = "Clients get the backend's own error pages because the annotation " + nginxPrefix + annotation
	switch {
	case statuses.Len() == 0:
	case p.fallback.service == "":
		p.problems.add(feedback.ReasonSettingIgnored, lost+" has no Service for the pages; name one in %sdefault-backend", nginxPrefix)
	case p.upstreamHost != "":
		p.problems.add(feedback.ReasonSettingIgnored, lost+" does not work with another Host header; remove it or %supstream-vhost", nginxPrefix)
	default:
		p.fallback.statuses = sets.List(statuses)
	}
}

// ruleBytes estimates what the error pages add to the encoded size of each rule.
func (f fallback) ruleBytes() int {
	if len(f.statuses) == 0 {
		return 0
	}
	return errorPagesBytes + len(f.statuses)*len("404,")
}

// errorPages returns the error pages for the rule of a backend, or nil.
func (t *translation) errorPages(in input, backend *networkingv1.IngressServiceBackend) *v1alpha1.ErrorPages {
	if t.rejected || backend == nil || len(t.fallback.statuses) == 0 || !in.prepared.fallback.ready {
		return nil
	}
	return &v1alpha1.ErrorPages{
		Backend:         fallbackBackend,
		StatusCodes:     t.fallback.statuses,
		ProxyErrorsOnly: t.fallback.proxyErrorsOnly,
		SetHeaders: []v1alpha1.Header{
			{Name: "X-Namespace", Value: in.main.Namespace},
			{Name: "X-Ingress-Name", Value: in.main.Name},
			{Name: "X-Service-Name", Value: backend.Name},
			{Name: "X-Service-Port", Value: cmp.Or(backend.Port.Name, strconv.Itoa(int(backend.Port.Number)))},
		},
	}
}

// fallBackIfIdle sends the requests of rule to fallbackBackend while its Service has no endpoints. The Route
// keeps the Service's own backend, so that its node port stays open.
func (t *translation) fallBackIfIdle(in input, rule *v1alpha1.RouteRule, backend *networkingv1.IngressServiceBackend) {
	state := in.prepared.fallback
	if t.rejected || backend == nil || !state.ready || !state.idle.Has(backend.Name) {
		return
	}
	rule.Backend = fallbackBackend
	rule.Affinity = nil // fallbackBackend may be a node port.
}

// prepareFallback resolves the Service in the annotation default-backend. mainRoute may be nil.
func (b *builder) prepareFallback(ctx context.Context, p *prepared, main *networkingv1.Ingress, mainRoute *v1alpha1.Route, name string) error {
	if name == "" {
		return nil
	}
	svc, err := syncer.Get[*v1.Service](ctx, b.Tenant, syncer.Key{Namespace: main.Namespace, Name: name})
	if err != nil {
		return err
	}
	if svc == nil || len(svc.Spec.Ports) == 0 {
		b.reportUnusableFallback(fmt.Sprintf("Service %.63s does not exist or has no port; correct it", name))
		return nil
	}

	if isCanary(b.ingress) {
		p.borrow(mainRoute, fallbackBackend)
	} else {
		backend, problem, err := b.resolveNamedService(ctx, fallbackBackend, svc, svc.Spec.Ports[0].Port)
		if err != nil {
			return err
		}
		if problem != "" {
			b.reportUnusableFallback(problem)
			return nil
		}
		backend.Name = fallbackBackend
		p.backends = append(p.backends, backend)
	}

	idle, err := b.idleServices(ctx, main, name)
	if err != nil {
		return err
	}
	if idle.Has(name) {
		b.reportUnusableFallback(fmt.Sprintf("Service %s has no ready endpoints; check its Pods", name))
	}
	p.fallback = preparedFallback{ready: p.has(fallbackBackend) && !idle.Has(name), idle: idle}
	return nil
}

func (b *builder) reportUnusableFallback(causeAndFix string) {
	b.problems.add(feedback.ReasonInvalidBackend, "The annotation %sdefault-backend has no effect because %s", nginxPrefix, causeAndFix)
}

// idleServices returns the Services that exist but have no ready endpoints, among other and those of ing.
func (r *adapter) idleServices(ctx context.Context, ing *networkingv1.Ingress, other string) (sets.Set[string], error) {
	names := sets.New(other)
	for _, name := range serviceBackends(ing) {
		names.Insert(name)
	}

	idle := sets.New[string]()
	for name := range names {
		key := syncer.Key{Namespace: ing.Namespace, Name: name}
		svc, err := syncer.Get[*v1.Service](ctx, r.Tenant, key)
		if err != nil {
			return nil, err
		}
		if svc == nil || svc.Spec.Type == v1.ServiceTypeExternalName {
			continue
		}

		list := &discoveryv1.EndpointSliceList{}
		if err := r.Tenant.List(ctx, list, client.MatchingFields{podtargets.OwnerIndex: key.String()}); err != nil {
			return nil, fmt.Errorf("listing EndpointSlices of Service %s: %w", key, err)
		}
		if !slices.ContainsFunc(list.Items, hasReadyEndpoint) {
			idle.Insert(name)
		}
	}
	return idle, nil
}

func hasReadyEndpoint(slice discoveryv1.EndpointSlice) bool {
	return slices.ContainsFunc(slice.Endpoints, func(e discoveryv1.Endpoint) bool { return ptr.Deref(e.Conditions.Ready, true) })
}
