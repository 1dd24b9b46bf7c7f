package ingressnginx

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"fairlead.dev/fairlead/test/golden"

	networkingv1 "k8s.io/api/networking/v1"
)

// generatedTable matches a table of the reference page, and captures its section.
var generatedTable = regexp.MustCompile(`(?s)<!-- "make golden" generates the table (\w+)\. -->\n.*?<!-- End of the table\. -->`)

func sectionTable(section string) string {
	var rows []Difference
	for _, d := range differenceTable {
		if d.Section == section {
			rows = append(rows, d)
		}
	}

	columns := []string{"Difference", "ingress-nginx", "Fairlead"}
	switch {
	case rows[0].Impact >= ImpactNote:
		columns = append(columns, "What to do")
	case rows[0].Reason != "":
		columns = append(columns, "Reason")
	}

	var table strings.Builder
	fmt.Fprintf(&table, "| %s |\n|%s\n", strings.Join(columns, " | "), strings.Repeat(" --- |", len(columns)))
	for _, d := range rows {
		cells := []string{d.Title, d.Nginx, d.Fairlead, d.Reason}
		fmt.Fprintf(&table, "| %s |\n", strings.Join(cells[:len(columns)], " | "))
	}
	return table.String()
}

func TestGoldenDifferenceReference(t *testing.T) {
	const path = "../../../../docs/reference/nginx-differences.md"
	page, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}

	want := generatedTable.ReplaceAllStringFunc(string(page), func(table string) string {
		start, _, _ := strings.Cut(table, "\n")
		return start + "\n\n" + sectionTable(generatedTable.FindStringSubmatch(table)[1]) + "\n<!-- End of the table. -->"
	})
	switch {
	case golden.Updating():
		if err := os.WriteFile(path, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	case string(page) != want:
		t.Errorf("%s is out of date; run make golden", path)
	}

	for _, d := range differenceTable {
		if !strings.Contains(want, "| "+d.Title+" |") {
			t.Errorf("%s has no table for the section %q", path, d.Section)
		}
		if LookUpDifference(d.ID) != d {
			t.Errorf("the ID %s is used twice", d.ID)
		}
	}
}

func TestAliasThatOnlyNeighborsCertificateCanCoverIsNamed(t *testing.T) {
	for listed, want := range map[string][]DifferenceID{"b.test": nil, "c.test": {DifferenceAliasRedirect}} {
		main, neighbor := newIngress("a.test Prefix / web", "server-alias=b.test"), newIngress("a.test Prefix /blog web")
		neighbor.Name = "neighbor"
		neighbor.Spec.TLS = []networkingv1.IngressTLS{{Hosts: []string{"a.test", listed}, SecretName: "tls"}}

		in := Input{Main: main, Hosts: MergeHosts(main, map[string][]*networkingv1.Ingress{"a.test": {neighbor}})}
		if got := translateIngress(in).ingressDifferences(in); !slices.Equal(got, want) {
			t.Errorf("with %s in spec.tls: got %v, want %v", listed, got, want)
		}
	}
}

func TestCombinationsThatDifferAreNamed(t *testing.T) {
	type lines = []string
	const (
		denial   = `configuration-snippet=if ($request_uri ~* "^/old") { return 403; }`
		login    = "auth-url=https://login.test/"
		denyList = "denylist-source-range=10.0.0.0/8"
	)
	for name, c := range map[string]struct {
		lines lines
		want  []DifferenceID
	}{
		"deny list with satisfy any": {lines{"a.test Prefix / web", login, denyList, "satisfy=any"}, []DifferenceID{DifferenceDeniedDespiteSatisfy}},
		"deny list with a login":     {lines{"a.test Prefix / web", login, denyList}, nil},
		"answer outside the path":    {lines{"a.test Prefix /(a|b) web", "use-regex=true", denial}, []DifferenceID{DifferenceAnswerOutsidePath}},
		"answer within the path":     {lines{"a.test Prefix /(.*) web", "use-regex=true", denial}, nil},
		"large uploads":              {lines{"a.test Prefix / web", "proxy-body-size=100m"}, []DifferenceID{DifferenceLostLength}},
		"unlimited uploads":          {lines{"a.test Prefix / web", "proxy-body-size=0"}, []DifferenceID{DifferenceLostLength}},
		"buffered uploads":           {lines{"a.test Prefix / web", "proxy-body-size=2m"}, nil},
		"streamed uploads":           {lines{"a.test Prefix / web", "proxy-body-size=100m", "proxy-request-buffering=off"}, nil},
		"large uploads to gRPC":      {lines{"a.test Prefix / web", "proxy-body-size=100m", "backend-protocol=GRPC"}, nil},
	} {
		main := newIngress(c.lines...)
		in := Input{Main: main, Hosts: MergeHosts(main, nil)}
		if got := translateIngress(in).ingressDifferences(in); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}
