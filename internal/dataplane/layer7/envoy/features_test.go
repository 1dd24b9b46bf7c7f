package envoy

import (
	"net/http"
	"net/netip"
	"regexp"
	"slices"
	"testing"
	"time"

	routev3 "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"
	matchingv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/common/matching/v3"
	"google.golang.org/protobuf/proto"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/test/framework/fields"
)

// exampleRules sets every field of a rule.
func exampleRules() []*lb.Rule {
	web := lb.BackendID{Tenant: "blue", Pool: "web"}
	changes := func() lb.HeaderChanges {
		return lb.HeaderChanges{
			Remove: []string{"a"},
			Set:    []lb.Header{{Name: "b", Value: "${host}", Template: true}},
			Add:    []lb.Header{{Name: "d", Value: "${host}", Template: true}},
		}
	}
	skipping := lb.HeaderChanges{
		Set: []lb.Header{{Name: "b", Value: "c", SkipErrors: true}},
		Add: []lb.Header{{Name: "d", Value: "e", SkipErrors: true}},
	}
	return []*lb.Rule{{
		Match:           lb.Match{PathType: lb.PathPrefix, Path: "/shop"},
		Backend:         web,
		BufferBody:      true,
		GRPCWeb:         true,
		CORS:            &lb.CORS{AllowOrigins: []string{"*"}, IngressStyle: true},
		ResponseHeaders: skipping,
	}, {
		Split: []lb.Share{{Backend: web, Weight: 1, Headers: &lb.ShareHeaders{Response: skipping}}},
	}, {
		Tenant: "blue",
		Route:  "shop",
		Match: lb.Match{
			PathType: lb.PathRegex,
			Path:     "/(.*)",
			Method:   "GET",
			Headers:  []lb.HeaderMatch{{Name: "a", Value: "b", Regex: true}},
			Query:    []lb.HeaderMatch{{Name: "a", Value: "b", Regex: true}},
			Percent:  10,
		},
		Sources:         []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24")},
		Backend:         web,
		Mirrors:         []lb.Share{{Backend: web, Weight: 10}},
		RequestHeaders:  changes(),
		ResponseHeaders: changes(),
		RewritePath:     "/$1",
		RewriteHostname: "a.test",
		Timeout:         time.Second,
		IdleTimeout:     time.Minute,
		MaxBodyBytes:    1024,
		BasicAuth:       &lb.BasicAuth{Realm: "shop", Credentials: "users"},
		ExternalAuth: &lb.ExternalAuth{
			Forward:         true,
			GRPC:            true,
			MaxBodyBytes:    1024,
			Backend:         web,
			Host:            "a.test",
			Path:            "/a",
			Method:          "GET",
			AllowedHeaders:  []string{"a"},
			ResponseHeaders: []string{"b"},
			SetHeaders:      []lb.Header{{Name: "a", Value: "${uri}", Template: true}},
			SignInURL:       "/start",
		},
		SatisfyAny: true,
		ClientLimits: &lb.ClientLimits{
			RequestsPerSecond:  1,
			RequestsPerMinute:  2,
			BurstMultiplier:    3,
			ConcurrentRequests: 4,
			Exempt:             []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24")},
		},
		CORS: &lb.CORS{
			AllowOrigins:        []string{"https://*.a.test"},
			OriginDepth:         lb.AnyLabels,
			AllowMethods:        "GET",
			AllowHeaders:        "a",
			ExposeHeaders:       "b",
			AllowCredentials:    true,
			MaxAge:              time.Minute,
			AnswerAllPreflights: true,
		},
	}, {
		Split:         []lb.Share{{Backend: web, Weight: 1, Headers: &lb.ShareHeaders{Request: changes(), Response: changes()}}},
		RewritePrefix: "/a",
		HTTP1Upgrades: true,
	}, {
		Redirect: &lb.Redirect{Scheme: "https", Port: 8443, Status: http.StatusFound},
	}, {
		Response:      &lb.Response{Status: http.StatusFound, Location: "/a", Body: "a"},
		DeniedSources: []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24")},
	}, {
		Backend:  web,
		Affinity: &lb.Affinity{Cookie: &lb.AffinityCookie{Name: "a", Path: "/", Domain: "a.test", SameSite: "Lax", MaxAge: time.Hour, Secure: true}},
		Retry:    &lb.Retry{Attempts: 2, Statuses: []int{503}, Backoff: time.Second, AttemptTimeout: time.Second},
	}, {
		Backend:  web,
		Affinity: &lb.Affinity{HashKey: "${client}"},
	}, {
		Backend:  web,
		Affinity: &lb.Affinity{Header: "x-session"},
	}, {
		Backend:        web,
		Retry:          &lb.Retry{Attempts: 2, IdempotentOnly: true},
		Mirrors:        []lb.Share{{Backend: web, Weight: 10}},
		MirrorHostname: "b.test",
		ErrorPages:     &lb.ErrorPages{Backend: web, Statuses: []int{404}, ProxyErrorsOnly: true, IncludeRefusals: true, SetHeaders: changes().Set},
	}, {
		Backend:          web,
		ResponseRewrites: []lb.ResponseRewrite{{Target: lb.RewriteLocation, From: "/a", To: "/b"}},
		Compression:      lb.Compression{Gzip: true, Brotli: true, Zstd: true},
	}, {
		RedirectToHTTPS: true,
	}}
}

func TestEveryFieldOfARuleReachesEnvoy(t *testing.T) {
	// Package layer7 applies the first seven before a rule gets here. Mirrors share their type with Split.
	irrelevant := regexp.MustCompile(`^(Match\.(Rank|TieBreaker|Fallback|First|Canary|ToMain|LastResort)|Split\.Priority|Mirrors\.(Priority|Headers\..*))$`)
	ignored := fields.Ignored(exampleRules, func(rule *lb.Rule) any { return encodeRule(&lb.Host{}, rule) })
	ignored = slices.DeleteFunc(ignored, irrelevant.MatchString)
	// Requests have no status. The redirect to a slash depends on the other rules, so the table adds it.
	ignored = slices.DeleteFunc(ignored, regexp.MustCompile(`(Request|RequestHeaders|SetHeaders)\.(\w+\.)?SkipErrors$|\.RedirectToSlash$`).MatchString)
	// These select the variant of a Route, or matter while its hosts are merged.
	ignored = slices.DeleteFunc(ignored, regexp.MustCompile(`^Match\.(Style\.|WrittenAs|YieldsToRestrictions)|\.Inherited$`).MatchString)
	// Envoy reads Host.ClientAuth instead.
	ignored = slices.DeleteFunc(ignored, regexp.MustCompile(`^ClientAuth\b`).MatchString)
	if len(ignored) > 0 {
		t.Errorf("these fields have no effect; add them to ruleFeatures, and set them in exampleRules: %q", ignored)
	}
}

func TestEveryFieldOfABackendReachesEnvoy(t *testing.T) {
	examples := func() []*lb.Backend {
		verify := &lb.BackendTLS{ServerName: "a.example.com", CABundle: "bundle", SubjectAltNames: []string{"b.example.com"}}
		return []*lb.Backend{
			{HTTP2: true, TLS: true, ServerName: "a.example.com", ConnectTimeout: time.Second, RoundRobin: true, SlowStart: time.Second},
			{TLS: true, Verify: verify, RuleRetries: true, HTTP1Upgrades: true},
			{Affinity: true, Hashed: true},
			{NodePort: true},
		}
	}
	ignored := fields.Ignored(examples, func(settings *lb.Backend) any {
		b := &layer7.Backend{Backend: *settings}
		var clusters []string
		for _, use := range httpUses(lb.BackendID{}, b) {
			encoded, err := proto.MarshalOptions{Deterministic: true}.Marshal(cluster(use, b))
			must(t, err)
			clusters = append(clusters, string(encoded))
		}
		return clusters
	})

	// Package layer7 resolves the name of the client certificate. It also applies Affinity to the endpoints.
	ignored = slices.DeleteFunc(ignored, func(path string) bool { return path == "Verify.ClientCertificate" || path == "Affinity" })
	if len(ignored) > 0 {
		t.Errorf("these fields have no effect; use them in cluster, and set them in the examples: %q", ignored)
	}
}

func TestEnvoyImplementsEveryFeature(t *testing.T) {
	if missing := lb.AllFeatures &^ new(Server).Features(); missing != 0 {
		t.Errorf("Envoy does not support %s", missing)
	}
}

func TestUpgradesPassEveryFilterButThoseForBodies(t *testing.T) {
	var names []string
	for _, f := range httpFilterChain(&layer7.Listener{}) {
		names = append(names, f.Name)
		skipped := f.GetTypedConfig().MessageIs(&matchingv3.ExtensionWithMatcher{})
		if skipped != (f.Name == bodyLimitFilter.name || f.Name == bufferBodyFilter.name) {
			t.Errorf("upgrades skip the filter %s: %t", f.Name, skipped)
		}
	}

	// Envoy ignores the settings for a filter that is not in the chain.
	for _, rule := range exampleRules() {
		var host routev3.VirtualHost
		must(t, proto.Unmarshal(encodeRule(&lb.Host{}, rule), &host))
		for name := range host.Routes[0].TypedPerFilterConfig {
			if !slices.Contains(names, name) {
				t.Errorf("a route enables the filter %s, which is not in the chain", name)
			}
		}
	}
}
