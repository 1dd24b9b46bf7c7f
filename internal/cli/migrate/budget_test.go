package migrate

import (
	"fmt"
	"strings"
	"testing"
)

func TestHostThatExceedsTheBudgetIsBlocked(t *testing.T) {
	const annotations = `nginx.ingress.kubernetes.io/use-regex: "true", ` +
		`nginx.ingress.kubernetes.io/whitelist-source-range: 192.0.2.0/24`
	var paths string
	for i := range 8 {
		paths += fmt.Sprintf("{path: '/%d/.*a.{50}b', pathType: ImplementationSpecific, "+
			"backend: {service: {name: web, port: {number: 80}}}}, ", i)
	}
	slow := strings.Replace(ingressYAML("shop/slow", annotations, "a.example.com"), "paths: [", "paths: ["+paths, 1)
	objects, err := ReadFiles([]string{"-"}, strings.NewReader(slow+ingressYAML("shop/web", "", "b.example.com")))
	if err != nil {
		t.Fatal(err)
	}

	hosts := Check(objects).Hosts
	if len(hosts) != 2 || hosts[0].State != Blocked || hosts[1].State == Blocked {
		t.Fatalf("got %+v, want only a.example.com to be blocked", hosts)
	}
	if got := fmt.Sprint(hosts[0].Findings); !strings.Contains(got, "could take more than") {
		t.Errorf("got %s, want the time limit as the cause", got)
	}
}
