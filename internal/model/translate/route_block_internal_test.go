package translate

import (
	"fmt"
	"slices"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/budget"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/regex"
)

func TestBlockAvoidsExpressions(t *testing.T) {
	texts := []string{"GPTBot", "~*GPTBot*", "Other", `~(One|two\.test)`, "~*.*Three.*", "~*^curl/", `~a\.*`}
	patterns, err := headerPatterns("user-agent", texts, &regex.Set{})
	if err != nil {
		t.Fatal(err)
	}

	var got []string
	for _, p := range patterns {
		got = append(got, fmt.Sprintf("%s %s %t", p.Type, p.Value, p.IgnoreCase))
	}
	want := []string{
		"Substring gptbo true", "Substring One false", "Substring two.test false", "Substring three true",
		"RegularExpression (?i:^curl/) false", `RegularExpression (?:a\.*) false`, "Exact other true",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestBlockOfALargeClusterFitsTheDefaultBudget(t *testing.T) {
	in := &v1alpha1.Block{UserAgents: []string{"~*crawler/1.0.*"}}
	for i := range 100 {
		name := fmt.Sprintf("%c%d-Spider", 'A'+rune(i%8), i)
		in.UserAgents = append(in.UserAgents, name, "~*"+name+"*")
	}
	block, err := convertBlock(in, &regex.Set{})
	if err != nil {
		t.Fatal(err)
	}

	admission := budget.NewAdmission()
	for i := range 300 {
		name := fmt.Sprint("app", i)
		rule := &lb.Rule{Match: lb.Match{PathType: lb.PathPrefix, Path: "/"}, Backend: lb.BackendID{Pool: "web"}}
		host := lb.VirtualHost{Name: name + ".test", Certificate: name, Block: block, Rules: []*lb.Rule{rule}}
		admission.Set(budget.Candidate{Route: &lb.Route{Name: name, Hosts: []lb.VirtualHost{host}}, Ports: budget.Ports{Plain: 1, TLS: 1}})
	}
	if rejected := admission.Decide(); len(rejected) > 0 {
		t.Errorf("%d Routes do not fit: %s", len(rejected), admission.Result(rejected[0]).Rejection)
	}
}
