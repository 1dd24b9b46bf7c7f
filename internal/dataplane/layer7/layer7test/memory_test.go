//go:build e2e

package layer7test

import (
	"cmp"
	"fmt"
	"slices"
	"sort"
	"strings"
	"testing"
	"time"

	"fairlead.dev/fairlead/internal/model/budget"
	"fairlead.dev/fairlead/internal/model/lb"
)

// estimate returns the smallest budget in which all routes fit.
func estimate(routes []*lb.Route) int64 {
	admission := budget.NewAdmission()
	for _, route := range routes {
		admission.Set(budget.Candidate{Route: route, Ports: budget.Ports{Plain: 1, TLS: 1}})
	}
	return int64(sort.Search(1<<30, func(limit int) bool {
		admission.SetLimit(int64(limit))
		admission.Decide()
		return !slices.ContainsFunc(routes, func(r *lb.Route) bool { return admission.Result(r.Name).Rejection != "" })
	}))
}

// Each case repeats one part of the configuration until it dominates Envoy's memory.
func TestBudgetCoversEnvoysMemory(t *testing.T) {
	list := func(format string) string {
		var items []string
		for i := range 16 {
			items = append(items, fmt.Sprintf(format, 10+2*i))
		}
		return "[" + strings.Join(items, ",") + "]"
	}
	// withRules replaces NUMBER in each copy of the rule, and adds the other rules once.
	withRules := func(rule string, others ...string) func(*env) []*lb.Route {
		return func(e *env) []*lb.Route {
			rules := slices.Clone(others)
			for i := range 200 {
				rules = append(rules, "{backend: web, "+strings.ReplaceAll(rule, "NUMBER", fmt.Sprint(i))+"}")
			}
			return []*lb.Route{e.translateRules("a", []string{"web"}, rules...)}
		}
	}
	withRoutes := func(change func(*env, *lb.Route)) func(*env) []*lb.Route {
		return func(e *env) (routes []*lb.Route) {
			for i := range 100 {
				route := e.translateRules(fmt.Sprint("h", i), []string{"web"}, "{backend: web}")
				change(e, route)
				routes = append(routes, route)
			}
			return routes
		}
	}
	const path = "path: {type: Prefix, value: /pNUMBER}, "

	for name, build := range map[string]func(*env) []*lb.Route{
		"rules":             withRules(path),
		"expressions":       withRules(`path: {type: RegularExpression, value: "/pNUMBER(/|$)(.*)"}`),
		"rewritten groups":  withRules(`path: {type: RegularExpression, value: "/pNUMBER(/|$)(.*)"}, rewritePath: /$2`),
		"rewritten prefix":  withRules(path + "rewritePrefix: /a"),
		"header matches":    withRules(path + "headers: " + list("{name: h%d, value: a}")),
		"headers":           withRules(path + "requestHeaders: {set: " + list("{name: h%d, value: a}") + "}"),
		"variables":         withRules(path + "requestHeaders: {set: " + list(`{name: h%d, value: "${host}", template: true}`) + "}"),
		"source ranges":     withRules(path + "sourceRanges: " + list("192.0.2.%d/32")),
		"restricted paths":  withRules(path+"sourceRanges: [192.0.2.NUMBER/32]", "{backend: web}"),
		"origins":           withRules(path + "cors: {allowOrigins: " + list(`"https://h%d.test"`) + "}"),
		"authentication":    withRules(path + "externalAuth: {backend: web}"),
		"password":          withRules(path + "basicAuth: {credentials: users}"),
		"client limits":     withRules(path + "clientLimits: {concurrentRequests: 1}"),
		"response rewrites": withRules(path + "responseRewrites: [{target: Location, from: a, to: b}]"),
		"retries by method": withRules(path + "retry: {attempts: 1, idempotentOnly: true}"),
		"error pages":       withRules(path + "errorPages: {backend: web, statusCodes: " + list("4%d") + "}"),
		"reservations":      withRules(path + `requestHeaders: {set: [{name: b, value: "${header.a}${uri}", template: true}]}`),
		"body limit":        withRules(path + "maxBodyBytes: 1"),
		"compression":       withRules(path + "compression: {encodings: [gzip, br, zstd]}"),
		"gzip":              withRules(path + "compression: {encodings: [gzip]}"),
		"affinity":          withRules(path + "affinity: {cookie: {name: a}}"),

		"hosts and backends": withRoutes(func(*env, *lb.Route) {}),
		"wildcards":          withRoutes(func(_ *env, r *lb.Route) { r.Hosts[0].Name = "*." + r.Hosts[0].Name }),
		"certificates":       withRoutes(func(_ *env, r *lb.Route) { r.Hosts[0].Certificate = r.Name }),
		"client certificates": withRoutes(func(e *env, r *lb.Route) {
			verifiedBy(e.issueIdentity("ca", nil), lb.ClientAuth{ForwardCertificate: true})(r.Hosts[0].Rules[0])
		}),
		"hosts of one passthrough Route": func(e *env) []*lb.Route {
			route := e.translateRules("a", []string{"web"}, "{backend: web}")
			shares := []lb.Share{{Backend: route.Hosts[0].Rules[0].Backend, Weight: 1}}
			for i := range 250 {
				route.Hosts = append(route.Hosts, lb.VirtualHost{Name: fmt.Sprintf("h%d.test", i), Passthrough: shares})
			}
			return []*lb.Route{route}
		},
		"passthrough": withRoutes(func(_ *env, r *lb.Route) {
			r.Hosts[0].Passthrough = []lb.Share{{Backend: r.Hosts[0].Rules[0].Backend, Weight: 1}}
			r.Hosts[0].Rules = nil
		}),
	} {
		t.Run(name, func(t *testing.T) {
			e := newEnvoyEnv(t, 204)
			e.backend("web", lb.Backend{}).MaxMirrored = 0
			e.apply(e.host("first.test", e.all("web")))
			before := e.envoyHeap()

			routes := build(e)
			e.applyRoutes(routes)
			used, estimated := e.envoyHeap()-before, estimate(routes)
			// The workers may not have released the previous configuration yet.
			for deadline := time.Now().Add(5 * time.Second); used > estimated && time.Now().Before(deadline); {
				<-time.After(100 * time.Millisecond)
				used = e.envoyHeap() - before
			}
			t.Logf("Envoy uses %d KiB, and the estimate is %d KiB", used>>10, estimated>>10)
			// The estimate also covers the proxy's copies, and caches that only requests fill.
			if used > estimated || used < estimated/5 {
				t.Error("the estimate must be between one and five times the use; correct the constants in package budget")
			}
		})
	}
}

// applyRoutes serves routes on both listeners, and creates their certificates.
func (e *env) applyRoutes(routes []*lb.Route) {
	var attached []lb.Attachment
	certificate := e.certificate("any", nil)
	for _, route := range routes {
		if host := &route.Hosts[0]; len(host.Passthrough) == 0 {
			host.Certificate = cmp.Or(host.Certificate, "shared")
			e.certificates[lb.CertificateID{Tenant: tenant, Name: host.Certificate}] = certificate
		}
		attached = append(attached, lb.Attachment{Tenant: tenant, Route: route})
	}

	c := e.config()
	hasCertificate := func(id lb.CertificateID) bool { return c.Certificates[id] != nil }
	for _, l := range c.Listeners {
		l.Hosts = lb.MergeHosts(attached, lb.HTTPPort{TLS: l.TLS, HasCertificate: hasCertificate})
	}
	e.applyConfig(c)
}
