package access

import (
	"encoding/json"
	"sync"
)

// boundedCache is a map that is safe for concurrent use. The zero value is empty.
type boundedCache[K comparable, V any] struct {
	mu      sync.Mutex
	entries map[K]V
}

func (c *boundedCache[K, V]) get(key K) (V, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	value, ok := c.entries[key]
	return value, ok
}

// put adds an entry, and removes arbitrary others until at most limit remain.
func (c *boundedCache[K, V]) put(key K, value V, limit int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.entries == nil {
		c.entries = map[K]V{}
	}
	for other := range c.entries {
		if len(c.entries) < limit {
			break
		}
		delete(c.entries, other)
	}
	c.entries[key] = value
}

func (c *boundedCache[K, V]) clear() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.entries = nil
}

// These bound a settingsCache to a few MiB. Larger settings are decoded for each request.
const maxCachedSettings, maxCachedSettingsBytes = 1024, 2 << 10

// settingsCache remembers the decoded forms of the JSON texts that a data plane sends with each request.
type settingsCache[T any] struct{ decoded boundedCache[string, T] }

// parse decodes settings from JSON. Envoy sends the same text with every request for a rule, so small results are
// cached.
func (c *settingsCache[T]) parse(text string) (T, error) {
	if known, ok := c.decoded.get(text); ok {
		return known, nil
	}

	var settings T
	if err := json.Unmarshal([]byte(text), &settings); err != nil {
		return settings, err
	}
	if len(text) <= maxCachedSettingsBytes {
		c.decoded.put(text, settings, maxCachedSettings)
	}
	return settings, nil
}

// ParsePolicy decodes a Policy from JSON. Requests share the result, so it must not be modified.
func (c *Checker) ParsePolicy(text string) (Policy, error) { return c.policies.parse(text) }

// ParseLimits is like ParsePolicy.
func (c *Checker) ParseLimits(text string) (Limits, error) { return c.limits.parse(text) }
