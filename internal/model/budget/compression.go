package budget

import "fairlead.dev/fairlead/internal/model/lb"

// compressionBytes returns the memory for a rule's own instances of the filters.
func compressionBytes(c lb.Compression) (bytes int64) {
	const filterBytes = 8 << 10
	if c != (lb.Compression{}) {
		bytes += filterBytes // Envoy asks the proxy for permission.
	}
	if c.Gzip {
		bytes += filterBytes
	}
	if c.Brotli {
		bytes += filterBytes
	}
	if c.Zstd {
		bytes += filterBytes
	}
	return bytes
}
