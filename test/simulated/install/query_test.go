//go:build long

package install_test

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// query holds the metric names and labels that a PromQL expression uses. They are extracted with
// regular expressions instead of a full parser.
type query struct {
	samples map[string][]string // Maps each metric to the labels in its matchers.
	grouped []string
}

var (
	text     = regexp.MustCompile(`"(?:[^"\\]|\\.)*"`)
	number   = regexp.MustCompile(`\b\d+(?:\.\d+)?(?:[eE][+-]?\d+)?\b`)
	duration = regexp.MustCompile(`\[[^\]]*\]`)
	grouping = regexp.MustCompile(`\b(?:by|without|on|ignoring|group_left|group_right)\s*\(([^)]*)\)`)
	selector = regexp.MustCompile(`([a-zA-Z_:][a-zA-Z0-9_:]*)\s*(\{[^}]*\})?(\s*\()?`)
	matcher  = regexp.MustCompile(`([a-zA-Z_][a-zA-Z0-9_]*)\s*(?:=~|!~|!=|=)`)
	keywords = []string{"and", "or", "unless", "offset", "bool", "inf", "nan"}
)

func parseQuery(expression string) (query, error) {
	q := query{samples: map[string][]string{}}
	e := text.ReplaceAllString(expression, `""`)
	if strings.Count(e, "(") != strings.Count(e, ")") || strings.Count(e, "{") != strings.Count(e, "}") || strings.Count(e, "[") != strings.Count(e, "]") {
		return q, fmt.Errorf("unbalanced brackets")
	}
	e = number.ReplaceAllString(duration.ReplaceAllString(e, ""), "")
	for _, m := range grouping.FindAllStringSubmatch(e, -1) {
		for _, l := range strings.Split(m[1], ",") {
			l = strings.TrimSpace(l)
			if l != "" {
				q.grouped = append(q.grouped, l)
			}
		}
	}
	e = grouping.ReplaceAllString(e, "")
	for _, m := range selector.FindAllStringSubmatch(e, -1) {
		name, matchers, call := m[1], m[2], m[3]
		if call != "" || slices.Contains(keywords, strings.ToLower(name)) {
			continue
		}
		q.samples[name] = append(q.samples[name], labelsIn(matchers)...)
	}
	if len(q.samples) == 0 {
		return q, fmt.Errorf("the query selects no metrics")
	}
	return q, nil
}

func labelsIn(matchers string) []string {
	var labels []string
	for _, m := range matcher.FindAllStringSubmatch(matchers, -1) {
		labels = append(labels, m[1])
	}
	return labels
}

// scrapeLabels are the labels that config/prometheus/scrape.yaml adds to every metric.
var scrapeLabels = []string{"job", "instance", "namespace", "pod", "node"}

// check returns an error if the query uses a metric or label that does not exist. labels looks up a
// metric's label names.
func (q query) check(labels func(sample string) (map[string]bool, bool)) error {
	all := map[string]bool{}
	for name, matched := range q.samples {
		has, known := labels(name)
		if !known {
			return fmt.Errorf("unknown metric %s", name)
		}
		for _, l := range scrapeLabels {
			has[l] = true
		}
		for _, l := range matched {
			if !has[l] {
				return fmt.Errorf("%s has no label %s; its labels are %q", name, l, slices.Sorted(maps.Keys(has)))
			}
		}
		maps.Copy(all, has)
	}
	for _, l := range q.grouped {
		if !all[l] {
			return fmt.Errorf("unknown grouping label %s", l)
		}
	}
	return nil
}
