package ingressnginx

import (
	"fmt"
	"strings"
	"testing"

	"fairlead.dev/fairlead/internal/model/source/routespec"
)

// wideLines describes an Ingress whose Route repeats long annotations for each host and path.
func wideLines(hosts, paths int) []string {
	var origins []string
	for i := range 64 {
		origins = append(origins, fmt.Sprintf("https://%d%s", i, strings.Repeat("a", 220)))
	}
	tls := "tls secret"
	for i := range hosts {
		tls += fmt.Sprintf(" h%d.test", i)
	}

	lines := []string{"enable-cors=true", "cors-allow-origin=" + strings.Join(origins, ","), tls}
	for i := range paths {
		lines = append(lines, fmt.Sprintf("- Exact /%d web", i))
	}
	return lines
}

func TestOversizedIngressIsRejectedBeforeItIsBuilt(t *testing.T) {
	const allowList = "allowlist-source-range=10.0.0.0/8"
	for _, c := range []struct {
		name                   string
		lines                  []string
		wantRules, wantRefused int
		wantProblem            string
	}{
		{name: "small", lines: wideLines(3, 4), wantRules: 16},
		{name: "wide", lines: wideLines(128, 64), wantProblem: "split it"},
		{name: "restricted", lines: append(wideLines(1024, 256), allowList), wantRules: 65, wantRefused: 1025, wantProblem: "split it"},
	} {
		t.Run(c.name, func(t *testing.T) {
			got := translateIngress(Input{Main: newIngress(c.lines...)})

			rules := 0
			for _, host := range got.hosts {
				rules += len(host.Rules)
			}
			if refused := len(routespec.RefusedHosts(got.hosts)); rules != c.wantRules || refused != c.wantRefused {
				t.Errorf("got %d rules and %d refused hosts, want %d and %d", rules, refused, c.wantRules, c.wantRefused)
			}
			if !strings.Contains(fmt.Sprint(got.problems), c.wantProblem) {
				t.Errorf("got the problems %v, want %q", got.problems, c.wantProblem)
			}
		})
	}
}

func TestOversizedIngressRefusesOnlyHostsOfItsNamespace(t *testing.T) {
	ing := newIngress(append(wideLines(128, 64), "allowlist-source-range=10.0.0.0/8")...)
	got := translateIngress(Input{Main: ing, Access: Access{"h7.test": {Allowed: true}, "h8.test": {}}})

	if refused := routespec.RefusedHosts(got.hosts); len(refused) != 1 || refused[0] != "h7.test" {
		t.Errorf("got the refused hosts %q, want only h7.test", refused)
	}
}
