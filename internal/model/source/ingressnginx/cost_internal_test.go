package ingressnginx

import (
	"fmt"
	"maps"
	"runtime"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"testing"

	"fairlead.dev/fairlead/internal/model/source/routespec"
	"fairlead.dev/fairlead/internal/util/jsonsize"
	networkingv1 "k8s.io/api/networking/v1"
)

// costCase describes an Ingress with few bytes, so that a mutation can multiply its parts.
type costCase struct {
	// annotation is a name without Prefix. In value and path, @ stands for repeats copies of unit.
	annotation, value, path, unit string
	repeats                       uint16
	// copies repeats value. In each copy and each path, # stands for its number.
	copies                                  uint16
	hosts, paths, aliases, tls, canaryPaths uint16
	exact                                   bool
}

// fitsInAPIServer reports whether a user could create the Ingresses.
func (c costCase) fitsInAPIServer() bool {
	size := func(text string) int { return len(text) + strings.Count(text, "@")*len(c.unit)*int(c.repeats) }
	annotations := size(c.value)*int(max(c.copies, 1)) + 12*int(c.aliases)
	paths := max(int(max(c.hosts, 1))*int(max(c.paths, 1)), int(c.canaryPaths))
	return annotations <= 256<<10 && size("@") <= 256<<10 && paths*(size(c.path)+64)+16*int(c.tls) <= 1536<<10
}

func (c costCase) expand(text string, number int) string {
	text = strings.ReplaceAll(text, "#", strconv.Itoa(number))
	if !strings.Contains(text, "@") {
		return text
	}
	return strings.ReplaceAll(text, "@", strings.Repeat(c.unit, int(c.repeats)))
}

func (c costCase) withPaths(ing *networkingv1.Ingress, hosts, paths uint16) *networkingv1.Ingress {
	pathType := "ImplementationSpecific"
	if c.exact {
		pathType = "Exact"
	}
	for host := range max(hosts, 1) {
		for i := range int(max(paths, 1)) {
			rule := newIngress(fmt.Sprintf("h%d.test %s / web", host, pathType)).Spec.Rules[0]
			rule.HTTP.Paths[0].Path += c.expand(c.path, i)
			ing.Spec.Rules = append(ing.Spec.Rules, rule)
		}
	}
	return ing
}

func (c costCase) input() Input {
	var value, aliases strings.Builder
	for i := range int(max(c.copies, 1)) {
		value.WriteString(c.expand(c.value, i))
	}
	for i := range c.aliases {
		fmt.Fprintf(&aliases, "a%d.test,", i)
	}

	main := newIngress("use-regex=true", "auth-url=https://auth.test/", "auth-tls-secret=ca", "server-alias="+aliases.String())
	main.Annotations[Prefix+c.annotation] = value.String()
	main.Spec.TLS = slices.Repeat([]networkingv1.IngressTLS{{SecretName: "site"}}, int(c.tls))

	in := Input{Main: c.withPaths(main, c.hosts, c.paths), Certificates: map[string]string{"site": "copy"}}
	if c.canaryPaths > 0 {
		in.Canary = c.withPaths(newIngress("canary=true", "canary-weight=5"), 1, c.canaryPaths)
	}
	return in
}

func knownAttacks() map[string]costCase {
	const inPath, inHost = "configuration-snippet", "server-snippet"
	const ifHost = `if ($host ~ "@") { return 403; }`
	return map[string]costCase{
		"repetitions in a condition": {annotation: inPath, value: ifHost, unit: ".{1000}", repeats: 500},
		"repetitions in a location":  {annotation: inHost, value: `location ~ "@" { deny all; }`, unit: ".{1000}", repeats: 500},
		"repetitions in a subject":   {annotation: "auth-tls-match-cn", value: "@", unit: ".{1000}", repeats: 500},
		"repetitions in paths":       {path: "#@", unit: ".{1000}", repeats: 100, paths: 10},
		"Unicode classes":            {path: "#@", unit: `\pL`, repeats: 300, paths: 40},
		"case folding":               {path: "#@", unit: `[B-\x{1e942}]`, repeats: 50, paths: 2},
		"many conditions":            {annotation: inPath, value: `if ($uri ~ "#a{0,480}") { return 403; }`, copies: 280},
		"many expressions":           {path: "#@", unit: "a", repeats: 900, paths: 200},
		"slow comparisons": {
			annotation: inPath,
			value:      `if ($uri ~ "a{0,480}b") { return 403; }`,
			path:       "#@",
			unit:       "c",
			repeats:    900,
			paths:      200,
			exact:      true,
		},
		"variables that double": {annotation: inPath, value: "set $a $b$b; set $b $a$a;", copies: 300},
		"long variables": {
			annotation: inPath,
			value:      "auth_request_set $a $upstream_http_" + strings.Repeat("x", 250) + "; proxy_set_header A @;",
			unit:       "$a",
			repeats:    16_000,
		},
		"long list":              {annotation: "denylist-source-range", value: "1::#,", copies: 9000},
		"aliases and conditions": {annotation: inPath, value: "location /# { deny all; }", copies: 64, path: "#", paths: 256, aliases: 256},
		"many hosts":             {hosts: 1200},
		"many certificates":      {hosts: 200, tls: 10_000},
		"large canary":           {path: "#", paths: 200, canaryPaths: 10_000},
	}
}

// hasRaceDetector reports whether sync.Pool discards items at random, which makes matching allocate.
func hasRaceDetector() bool {
	info, ok := debug.ReadBuildInfo()
	return ok && slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"})
}

func FuzzIngressCost(f *testing.F) {
	// maxAllocated includes garbage, so it bounds both the peak and much of the time.
	const maxAllocated, maxEvents = 256 << 20, 200

	add := func(c costCase) {
		if !c.fitsInAPIServer() {
			f.Fatalf("the seed %+v is too large", c)
		}
		f.Add(c.annotation, c.value, c.path, c.unit, c.repeats, c.copies, c.hosts, c.paths, c.aliases, c.tls, c.canaryPaths, c.exact)
	}
	attacks := knownAttacks()
	for _, name := range slices.Sorted(maps.Keys(attacks)) {
		add(attacks[name])
	}
	for _, row := range annotationTable {
		for _, name := range row.names {
			add(costCase{annotation: name, value: "@", unit: ".{1000}", repeats: 500})
		}
	}

	f.Fuzz(func(t *testing.T, annotation, value, path, unit string, repeats, copies, hosts, paths, aliases, tls, canary uint16, exact bool) {
		c := costCase{annotation, value, path, unit, repeats, copies, hosts, paths, aliases, tls, canary, exact}
		if !c.fitsInAPIServer() {
			t.Skip("the API server refuses the Ingress")
		}
		in := c.input()

		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		ListedHosts(in.Main, "")
		ServicesOf(in.Main)
		SecretsOf(in.Main)
		NeedsOf(in.Main)
		got := Translate(in)
		in.ReportClientAuth(&got.Problems)
		runtime.ReadMemStats(&after)

		if allocated := after.TotalAlloc - before.TotalAlloc; allocated > maxAllocated && !hasRaceDetector() {
			t.Errorf("%+v: allocated %d MiB, want at most %d", c, allocated>>20, maxAllocated>>20)
		}
		if limit := 8 * routespec.MaxRulesBytes; jsonsize.Estimate(got.Hosts, limit) > limit {
			t.Errorf("%+v: the hosts have more than %d MiB", c, limit>>20)
		}
		if len(got.Problems) > maxEvents {
			t.Errorf("%+v: got %d events, want at most %d", c, len(got.Problems), maxEvents)
		}
	})
}

func TestCostlyIngressIsReportedAndFailsClosed(t *testing.T) {
	for name, want := range map[string]string{
		"repetitions in a condition": "too large",
		"repetitions in a location":  "too large",
		"repetitions in a subject":   "too large",
		"repetitions in paths":       "too large",
		"Unicode classes":            "ASCII",
		"case folding":               "ASCII",
		"many expressions":           "in total",
		"slow comparisons":           "split it",
		"variables that double":      `"set"`,
		"long variables":             "shorten it",
		"many certificates":          "spec.tls",
	} {
		got := Translate(knownAttacks()[name].input())
		if messages := fmt.Sprint(got.Problems); !strings.Contains(messages, want) {
			t.Errorf("%s: got the problems %.500s, want %q", name, messages, want)
		}
		if !got.Rejected && len(routespec.RefusedHosts(got.Hosts)) == 0 {
			t.Errorf("%s: the Ingress is served", name)
		}
	}
}
