package explain

import (
	"bytes"
	"strings"
	"testing"

	"fairlead.dev/fairlead/internal/cli/clitest"
	"fairlead.dev/fairlead/internal/cli/output"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/yaml"
)

// The "args" section is the kind in lower case, the namespace if the kind has one, and the name.
// Services, Ingresses and Nodes belong to the Tenant prod-eu.
func TestExplain(t *testing.T) {
	clitest.RunScenarios(t, func(t *testing.T, s *clitest.Scenario) {
		o := s.Objects(t)
		query := strings.Fields(s.Sections["args"])
		last := query[len(query)-1]
		var e Explanation
		switch query[0] {
		case "service":
			e = Service(o, "prod-eu", types.NamespacedName{Namespace: query[1], Name: last})
		case "loadbalancer":
			e = LoadBalancer(o, types.NamespacedName{Namespace: query[1], Name: last}, nil)
		case "ingress":
			e = Ingress(o, "prod-eu", types.NamespacedName{Namespace: query[1], Name: last})
		case "route":
			e = Route(o, types.NamespacedName{Namespace: query[1], Name: last})
		case "hostname":
			e = Hostname(o, last)
		case "node":
			e = Node(o, "prod-eu", last)
		case "address":
			a, err := ParseAddress(last)
			if err != nil {
				t.Fatal(err)
			}
			e = Address(o, a)
		case "proxy":
			e = Proxy(o, last)
		default:
			t.Fatalf("unknown kind %s", query[0])
		}
		var b bytes.Buffer
		if err := e.WriteText(&b); err != nil {
			t.Fatal(err)
		}
		s.Check(t, b.String())
		checkExplanation(t, e)
	})
}

func checkExplanation(t *testing.T, e Explanation) {
	t.Helper()
	fixes := 0
	for _, r := range e.Stages {
		if r.Fix != "" {
			fixes++
		}
	}
	switch first := e.FirstFailure(); {
	case (first == nil) != e.Served:
		t.Errorf("Served = %t, but the first failing stage is %v", e.Served, first)
	case first == nil && fixes > 0, first != nil && fixes > 1:
		t.Errorf("got %d fixes, want one only on the first failing stage", fixes)
	case first != nil && first.State == output.Broken && first.Fix == "":
		t.Errorf("stage %s is broken but has no suggested fix", first.Name)
	}
	for _, form := range []string{"json", "yaml"} {
		var b bytes.Buffer
		if err := output.WriteAs(&b, form, e); err != nil {
			t.Error(err)
		}
		var back Explanation
		if err := yaml.Unmarshal(b.Bytes(), &back); err != nil || len(back.Stages) != len(e.Stages) || back.Served != e.Served {
			t.Errorf("as %s: %v", form, err)
		}
	}
}
