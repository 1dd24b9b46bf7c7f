package lb

import "net/netip"

// Block refuses the requests for a host that match any of its entries, with status 403. It applies before
// the rules, so it needs no guards. It is not empty.
type Block struct {
	// Route is the name of the Route that the Block comes from.
	Route   string
	Sources []netip.Prefix
	Headers []HeaderPattern
}

// PatternType says how a HeaderPattern compares.
type PatternType string

const (
	PatternExact     PatternType = "Exact"
	PatternSubstring PatternType = "Substring"
	// PatternRegex searches the value for an RE2 expression.
	PatternRegex PatternType = "RegularExpression"
)

// HeaderPattern matches a request header. Name is in lower case, and Value is not empty.
type HeaderPattern struct {
	Name, Value string
	Type        PatternType
	// IgnoreCase implies that Value is in lower case. An expression has its own flags instead.
	IgnoreCase bool
}

// inheritBlock returns the Block of the most specific host that has one.
func inheritBlock(lineage []*Host) *Block {
	for _, h := range lineage {
		if h.Block != nil {
			return h.Block
		}
	}
	return nil
}
