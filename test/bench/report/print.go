package report

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"strings"
	"text/tabwriter"
)

// Format is an output format, and implements flag.Value. The zero value selects Table.
type Format string

// These are the output formats.
const (
	Table Format = "table"
	JSON  Format = "json"
)

// FormatUsage is the help text of a Format flag.
const FormatUsage = "output `format`: table (the default) or json"

func (f *Format) String() string { return string(*f) }

// Set implements flag.Value.
func (f *Format) Set(text string) error {
	if Format(text) != Table && Format(text) != JSON {
		return errors.New("must be table or json")
	}
	*f = Format(text)
	return nil
}

// Print writes all rows. JSON also includes samples, which is a program's raw data, or nil.
func (r *Report) Print(w io.Writer, format Format, samples any) error {
	if format == JSON {
		return r.writeJSON(w, samples)
	}
	return r.writeTable(w)
}

func (r *Report) writeTable(w io.Writer) error {
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "STATUS\tMEASUREMENT\tRESULT\tLIMIT\tGOAL\tDETAILS")
	for _, row := range r.rows {
		cells := []string{string(row.verdict.Limit), row.name, row.resultText(), row.limitText(), row.goalText(), row.details}
		fmt.Fprintln(table, strings.Join(cells, "\t"))
	}
	if r.IsTrial {
		fmt.Fprintln(table, "This is a trial run. It proves no goal, and most limits apply only to the default sizes and rounds.")
	}
	return table.Flush()
}

func (r row) resultText() string {
	x := r.result
	if x.Count > 1 {
		return fmt.Sprintf("%.3g (%.3g to %.3g) in %d rounds", x.Median, x.Low, x.High, x.Count)
	}
	return strings.TrimSpace(formatNumber(x.Median) + " " + r.unit)
}

func (r row) limitText() string {
	if !r.bounds.hasLimit() {
		return ""
	}
	return fmt.Sprintf("%s %s", r.bounds.operator, formatNumber(r.bounds.Limit))
}

func (r row) goalText() string {
	if !r.bounds.hasGoal() {
		return ""
	}
	return fmt.Sprintf("%s %s %s", r.bounds.operator, formatNumber(r.bounds.Goal), r.verdict.Goal)
}

func formatNumber(value float64) string {
	if math.Abs(value) >= 1000 {
		return fmt.Sprintf("%.0f", value)
	}
	return fmt.Sprintf("%.4g", value)
}

type jsonReport struct {
	Trial   bool      `json:"trial"`
	Rows    []jsonRow `json:"rows"`
	Samples any       `json:"samples,omitempty"`
}

type jsonRow struct {
	Name string `json:"name"`
	// Result is null if it is missing, because JSON has no NaN.
	Result   *float64  `json:"result"`
	Unit     string    `json:"unit,omitempty"`
	Interval []float64 `json:"interval,omitempty"`
	Rounds   int       `json:"rounds,omitempty"`
	Operator operator  `json:"operator,omitempty"`
	Goal     *float64  `json:"goal,omitempty"`
	Limit    *float64  `json:"limit,omitempty"`
	Verdict  Verdict   `json:"verdict,omitzero"`
	Details  string    `json:"details,omitempty"`
}

func (r *Report) writeJSON(w io.Writer, samples any) error {
	out := jsonReport{Trial: r.IsTrial, Samples: samples}
	for _, row := range r.rows {
		out.Rows = append(out.Rows, row.toJSON())
	}

	encoder := json.NewEncoder(w)
	encoder.SetIndent("", "  ")
	return encoder.Encode(out)
}

func (r row) toJSON() jsonRow {
	out := jsonRow{Name: r.name, Unit: r.unit, Operator: r.bounds.operator, Verdict: r.verdict, Details: r.details}
	if r.bounds.hasGoal() {
		out.Goal = &r.bounds.Goal
	}
	if r.bounds.hasLimit() {
		out.Limit = &r.bounds.Limit
	}
	if r.verdict.Limit == Missing {
		return out
	}

	out.Result = &r.result.Median
	if r.result.Count > 1 {
		out.Interval = []float64{r.result.Low, r.result.High}
		out.Rounds = r.result.Count
	}
	return out
}
