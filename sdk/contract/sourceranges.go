package contract

import (
	"crypto/sha256"
	"fmt"
	"strings"
)

// SourceRangesAnnotation holds the [SourceRangesDigest] of the source ranges that the external load
// balancer enforces. It is empty while a change is unconfirmed. Providers may omit it.
const SourceRangesAnnotation = "provider.fairlead.dev/source-ranges"

// SourceRangesDigest returns the value of SourceRangesAnnotation for a LoadBalancer's spec.sourceRanges.
func SourceRangesDigest(ranges []string) string {
	sum := sha256.Sum256([]byte(strings.Join(ranges, ",")))
	return fmt.Sprintf("%x", sum[:16])
}

// AwaitsSourceRanges reports whether the annotations of a provider object show that it may admit
// clients outside of ranges.
func AwaitsSourceRanges(annotations map[string]string, ranges []string) bool {
	applied, reported := annotations[SourceRangesAnnotation]
	return reported && len(ranges) > 0 && applied != SourceRangesDigest(ranges)
}
