// Package commalist parses the lists in annotation values.
package commalist

import "strings"

// Split splits a comma-separated list, trims spaces and drops empty items.
func Split(text string) []string {
	var out []string
	for _, t := range strings.Split(text, ",") {
		t = strings.TrimSpace(t)
		if t != "" {
			out = append(out, t)
		}
	}
	return out
}

// Has reports whether the result of Split contains item, without building it.
func Has(text, item string) bool {
	for t := range strings.SplitSeq(text, ",") {
		if item != "" && strings.TrimSpace(t) == item {
			return true
		}
	}
	return false
}
