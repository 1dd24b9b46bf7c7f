package ingressnginx

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"fairlead.dev/fairlead/test/golden"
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
	const path = "../../../docs/reference/nginx-differences.md"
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
