package budget

import "fairlead.dev/fairlead/internal/lb"

// compressionBytes returns the memory for a rule's own instances of the filters.
func compressionBytes(c lb.Compression) (bytes int64) {
	const filterBytes = 8 << 10
	if c.Gzip {
		bytes += filterBytes
	}
	if c.Brotli {
		bytes += filterBytes
	}
	if c.Zstd {
		bytes += 2 * filterBytes // Two small filters exclude streams.
	}
	return bytes
}

// CompressionRequests returns how many further requests each request of a rule counts as, because of the
// state of its largest compressor. The sizes were measured with the settings in package envoy.
func CompressionRequests(rule *lb.Rule) int {
	const requestKiB, gzipKiB, brotliKiB, zstdKiB = 64, 320, 768, 1536
	switch {
	case rule.Compression.Zstd:
		return zstdKiB / requestKiB
	case rule.Compression.Brotli:
		return brotliKiB / requestKiB
	case rule.Compression.Gzip:
		return gzipKiB / requestKiB
	}
	return 0
}
