package ingressnginx

import (
	"fmt"
	"slices"

	"fairlead.dev/fairlead/internal/model/translate"
	"fairlead.dev/fairlead/internal/util/commalist"
)

func (p *parser) parseSourceRanges() {
	p.parseAllowList("allowlist-source-range")
	p.parseAllowList("whitelist-source-range")
}

// parseAllowList reads an annotation that lists the client CIDRs that may use the Ingress. Any mistake rejects the
// Ingress, because ignoring the list would allow everyone.
func (p *parser) parseAllowList(name string) {
	text := p.take(name)
	if text == "" {
		return
	}

	var ranges []string
	for _, item := range commalist.Split(text) {
		prefix, ok := translate.ParseRange(item)
		if !ok {
			p.reject(name, fmt.Sprintf("has the invalid range %.60q; use CIDRs such as 192.0.2.0/24", item))
			return
		}
		ranges = append(ranges, prefix.String())
	}
	slices.Sort(ranges)
	ranges = slices.Compact(ranges)

	switch {
	case len(ranges) == 0 || len(ranges) > maxItems:
		p.reject(name, "must list 1 to 256 ranges; merge ranges, or remove an empty list")
	case p.rule.SourceRanges != nil && !slices.Equal(p.rule.SourceRanges, ranges):
		p.reject(name, "differs from allowlist-source-range; remove one of the two")
	default:
		p.rule.SourceRanges = ranges
	}
}

const wantRangeList = "1 to 256 CIDRs such as 192.0.2.0/24"

// parseDenyList reads the client CIDRs that the Ingress refuses. An invalid list rejects the Ingress, because
// ignoring it would admit those clients.
func (p *parser) parseDenyList() {
	const name = "denylist-source-range"
	text := p.take(name)
	if text == "" {
		return
	}

	p.rule.DeniedSourceRanges = rangeList(text)
	if p.rule.DeniedSourceRanges == nil {
		p.reject(name, "is invalid; use "+wantRangeList)
	}
}

// rangeList returns the sorted CIDRs in text, or nil if they are invalid or too many.
func rangeList(text string) []string {
	var ranges []string
	for _, item := range commalist.Split(text) {
		prefix, ok := translate.ParseRange(item)
		if !ok {
			return nil
		}
		ranges = append(ranges, prefix.String())
	}

	slices.Sort(ranges)
	ranges = slices.Compact(ranges)
	if len(ranges) > maxItems {
		return nil
	}
	return ranges
}
