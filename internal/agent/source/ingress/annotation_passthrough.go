package ingress

func (p *parser) parsePassthrough() {
	p.passthrough = p.takeBool("ssl-passthrough", false)
}

// passthroughEntry returns the entry whose backend gets the TLS connections of a host, because the
// proxy cannot see their paths. paths must not be empty.
func passthroughEntry(paths []entry) entry {
	for _, e := range paths {
		if e.path == "/" {
			return e
		}
	}
	return paths[0]
}
