package ipam

// IsExternal reports whether a provider, and no proxy, serves the address. See [Request.External].
func (e *Entry) IsExternal() bool { return e.ProxyPool == "" }
