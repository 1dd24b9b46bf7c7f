package access

import "sync"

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
