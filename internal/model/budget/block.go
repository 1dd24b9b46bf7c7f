package budget

import (
	"errors"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
)

const (
	// maxBlockTime is separate from maxMatchTime, because a request meets one Block however many Routes its host has.
	maxBlockTime = 8 * time.Millisecond

	blockBytes   = 2 << 10
	patternBytes = 768
	// The search for a substring scans the header once, and compares wherever it finds the first character.
	scanTime       = 8 * time.Microsecond
	comparisonTime = 8 * time.Nanosecond
)

var errSlowBlock = errors.New("the patterns of the block list could take too long for one request; " +
	"use fewer, and plain words such as ~*crawler instead of complex expressions")

// CheckBlock returns an error if no Route with b, which may be nil, can be admitted.
func CheckBlock(b *lb.Block) error {
	if newMeasurer().block(b).time > maxBlockTime {
		return errSlowBlock
	}
	return nil
}

// block estimates the memory and the time per request that Envoy needs for one copy of a host's block list,
// which refuses clients by address or header. b may be nil.
func (m *measurer) block(b *lb.Block) cost {
	if b == nil {
		return cost{}
	}

	c := cost{bytes: blockBytes + int64(len(b.Sources))*itemBytes}
	byInitial := map[byte]int{}
	comparisons := 0
	for _, pattern := range b.Headers {
		c = c.plus(cost{patternBytes + textBytes(pattern.Value), conditionTime})
		switch pattern.Type {
		case lb.PatternExact:
		case lb.PatternRegex:
			c = c.plus(m.search(".*(?:"+pattern.Value+").*", lb.MaxHeaderBytes))
		case lb.PatternSubstring:
			c.time += scanTime
			byInitial[pattern.Value[0]]++
			comparisons = max(comparisons, byInitial[pattern.Value[0]])
		}
	}
	c.time += time.Duration(comparisons*lb.MaxHeaderBytes) * comparisonTime
	return c
}
