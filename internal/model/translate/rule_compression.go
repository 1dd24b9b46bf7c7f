package translate

import (
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
)

// convertCompression sets the encodings with which responses are compressed. A rule without a backend gets none, so
// this must run after convertDestination. The CRD validates the encodings.
func (c *ruleConverter) convertCompression() error {
	if in := c.in.Compression; in != nil && len(c.out.Destinations()) > 0 {
		c.out.Compression = lb.Compression{
			Gzip:   slices.Contains(in.Encodings, v1alpha1.EncodingGzip),
			Brotli: slices.Contains(in.Encodings, v1alpha1.EncodingBrotli),
			Zstd:   slices.Contains(in.Encodings, v1alpha1.EncodingZstd),
		}
	}
	return nil
}
