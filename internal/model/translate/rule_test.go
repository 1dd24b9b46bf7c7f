package translate_test

import (
	"slices"
	"strings"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/translate"
	"fairlead.dev/fairlead/test/framework/fields"
	"sigs.k8s.io/yaml"
)

// validHosts sets every field of a virtual host and its rules. Only the first element of a list counts.
const validHosts = `
- listener: {port: 443, hostname: "*.example.com"}
  hostnames: ["*.example.com"]
  wildcardDepth: AnyLabels
  aliasOf: www.example.com
  inherited: true
  pathsAreExpressions: true
  rejected: true
  owner: shop
  strictTransportSecurity: max-age=60
  certificate: shop
  certificateIsFallback: true
  expectsDefaultCertificate: true
  cipherSuites: [AES128-SHA]
  passthrough: [{backend: web, weight: 2}]
  rules:
  - path: {type: RegularExpression, value: /(.*), rank: 2, wasExact: true}
    headers: [{name: a, value: b, regularExpression: true}]
    queryParams: [{name: a, value: b, regularExpression: true}]
    method: GET
    percent: 10
    canary: true
    toMain: true
    backend: web
    mirrors: [{backend: web, perMillion: 10}]
    requestHeaders: &changes
      set: [{name: a, value: b, template: true, inherited: true}]
      add: [{name: a, value: b, template: true, inherited: true}]
      remove: [a]
    responseHeaders: *changes
    redirectToHTTPS: true
    rewritePath: /$1
    rewriteHostname: a.example.com
    timeout: 30s
    idleTimeout: 1m
    maxBodyBytes: 1024
    bufferBody: true
    grpcWeb: true
    sourceRanges: [192.0.2.0/24]
    cors:
      style: Ingress
      allowOrigins: ["*"]
      wildcardDepth: AnyLabels
      answerAllPreflights: true
      allowMethods: GET
      allowHeaders: a
      exposeHeaders: b
      allowCredentials: true
      maxAgeSeconds: 60
    basicAuth: {realm: shop, credentials: users}
    externalAuth:
      style: Forward
      backend: web
      host: a.example.com
      path: /check
      method: POST
      allowedHeaders: [a]
      setHeaders: [{name: a, value: "${uri}", template: true}]
      responseHeaders: [b]
      signInURL: /start
      maxBodyBytes: 1024
    satisfyAny: true
    clientLimits: {requestsPerSecond: 1, requestsPerMinute: 2, burstMultiplier: 3, concurrentRequests: 4, exemptRanges: [192.0.2.0/24]}
- rules:
  - split: [{backend: web, weight: 2, priority: 1, requestHeaders: *changes, responseHeaders: *changes}]
    rewritePrefix: /a
- rules:
  - {path: {type: Prefix, value: /a, amongExpressions: Literal, onlyAmong: PlainPaths}, backend: web}
- rules:
  - redirect: {scheme: https, port: 8443, statusCode: 301}
- rules:
  - denyHost: true
- rules:
  - path: {type: Prefix, value: /a/, redirectToSlash: true, tieBreaker: /a/}
    backend: web
- rules:
  - {backend: web, clientAuth: true}
- rules:
  - response: {statusCode: 301, location: "https://${host}/", body: a}
    responseHeaders: &skipping {set: [{name: a, value: b, skipErrors: true}], add: [{name: a, value: b, skipErrors: true}]}
    deniedSourceRanges: [192.0.2.0/24]
- rules:
  - split: [{backend: web, weight: 1, responseHeaders: *skipping}]
- rules:
  - backend: web
    affinity: {header: X-Session}
- rules:
  - backend: web
    affinity: {cookie: {name: a, path: /a, domain: example.com, maxAgeSeconds: 60, sameSite: Lax, secure: true}}
    retry: {attempts: 2, statusCodes: [503], backoff: 1s, attemptTimeout: 5s}
- rules:
  - backend: web
    affinity: {hashKey: "${client}"}
- rules:
  - {backend: web, lastResort: true}
- block: {sourceRanges: [192.0.2.0/24], userAgents: [crawler], referers: ["~spam"]}
- rules:
  - backend: web
    retry: {attempts: 2, idempotentOnly: true}
    mirrors: [{backend: web}]
    mirrorHostname: test.example.com
    responseRewrites: [{target: Location, from: /a, to: /b}]
    compression: {encodings: [gzip]}
    errorPages: {backend: web, statusCodes: [404], proxyErrorsOnly: true, includeRefusals: true, setHeaders: [{name: a, value: "${host}", template: true}]}
`

func TestRouteTranslatesEveryFieldOfAVirtualHost(t *testing.T) {
	class := &v1alpha1.LoadBalancerClass{Spec: v1alpha1.LoadBalancerClassSpec{Proxy: &v1alpha1.ClassProxy{Pool: "edge"}, AddressPools: []string{"public"}}}
	class.Name = "edge"
	tenant := &v1alpha1.Tenant{Spec: v1alpha1.TenantSpec{DefaultCertificateForAllHosts: true}}
	convert := func(host *v1alpha1.VirtualHost) (any, int) {
		route := &v1alpha1.Route{Spec: v1alpha1.RouteSpec{
			ClassName:    class.Name,
			LoadBalancer: "ingress",
			Backends:     []v1alpha1.RouteBackend{{Name: "web", Selector: map[string]string{"a": "b"}, Port: 80}},
			VirtualHosts: []v1alpha1.VirtualHost{*host},
		}}
		model, problems := translate.Route(route, class, tenant, nil)
		return model, len(problems)
	}
	var hosts []*v1alpha1.VirtualHost
	if err := yaml.UnmarshalStrict([]byte(validHosts), &hosts); err != nil {
		t.Fatal(err)
	}
	examples := func() (copies []*v1alpha1.VirtualHost) {
		for _, host := range hosts {
			copies = append(copies, host.DeepCopy())
		}
		return copies
	}
	for i, host := range hosts {
		if _, problems := convert(host); problems > 0 {
			t.Fatalf("example %d is invalid", i)
		}
	}

	ignored := fields.Ignored(examples, func(host *v1alpha1.VirtualHost) any {
		model, _ := convert(host)
		return model
	})
	// Passthrough shares its type with split, but has no headers and no failover.
	ignored = slices.DeleteFunc(ignored, func(path string) bool {
		return path == "Passthrough.Priority" || strings.HasPrefix(path, "Passthrough.") && strings.Contains(path, "Headers.")
	})
	// Requests share their type of header with responses, but have no status.
	ignored = slices.DeleteFunc(ignored, func(path string) bool {
		return strings.HasSuffix(path, ".SkipErrors") && !strings.Contains(path, ".ResponseHeaders.")
	})
	// Only the header changes of a rule can be inherited.
	ignored = slices.DeleteFunc(ignored, func(path string) bool { return strings.HasSuffix(path, ".SetHeaders.Inherited") })
	// The version only gives the Route a new generation. The proxies load the passwords separately.
	ignored = slices.DeleteFunc(ignored, func(path string) bool { return path == "Rules.BasicAuth.CredentialsVersion" })
	if len(ignored) > 0 {
		t.Errorf("these fields have no effect; convert them, and set them in validHosts: %q", ignored)
	}
}

func TestRouteTranslatesEveryFieldOfABackend(t *testing.T) {
	class := &v1alpha1.LoadBalancerClass{Name: "edge"}
	class.Spec = v1alpha1.LoadBalancerClassSpec{Proxy: &v1alpha1.ClassProxy{Pool: "edge"}, AddressPools: []string{"public"}}
	examples := func() (backends []*v1alpha1.RouteBackend) {
		const valid = `
- {name: web, port: 80, protocol: HTTPS, serverName: a.example.com, connectTimeout: 1s, balancing: {algorithm: RoundRobin, slowStart: 5s}}
- {name: web, port: 80, nodePort: true}`
		if err := yaml.UnmarshalStrict([]byte(valid), &backends); err != nil {
			t.Fatal(err)
		}
		return backends
	}

	ignored := fields.Ignored(examples, func(backend *v1alpha1.RouteBackend) any {
		route := &v1alpha1.Route{Spec: v1alpha1.RouteSpec{
			ClassName:    class.Name,
			LoadBalancer: "ingress",
			Backends:     []v1alpha1.RouteBackend{*backend},
			VirtualHosts: []v1alpha1.VirtualHost{{Hostnames: []string{"a.example.com"}, Rules: []v1alpha1.RouteRule{{Backend: "web"}}}},
		}}
		model, _ := translate.Route(route, class, &v1alpha1.Tenant{}, nil)
		return model
	})
	// These fields describe the targets, which become a Pool. The settings for TLS have their own tests.
	ignored = slices.DeleteFunc(ignored, func(path string) bool {
		return slices.Contains([]string{"Selector", "Port", "IPFamily", "SkipProbes"}, path) || strings.HasPrefix(path, "TLS")
	})
	if len(ignored) > 0 {
		t.Errorf("these fields have no effect; convert them in addBackend, and set them in the examples: %q", ignored)
	}
}
