package stream

import (
	"context"
	"slices"
	"sync"
)

// handshakes limits the streams that are not authorized yet. It is safe for concurrent use.
type handshakes struct {
	mu sync.Mutex
	// byPeer lists each peer's handshakes from oldest to newest.
	byPeer map[string][]*handshake
}

type handshake struct {
	client string
	cancel context.CancelFunc
}

// begin reserves a place for a connection that is not authorized yet; the caller must call end afterward. peer is
// the TCP source, usually an API server, and client is the address that it forwards for. If the peer is at its
// limit, begin cancels a handshake of the client that has the most, so that a few silent clients cannot keep all
// others out.
func (h *handshakes) begin(peer, client string, cancel context.CancelFunc) (end func(), admitted bool) {
	h.mu.Lock()
	defer h.mu.Unlock()

	counts := map[string]int{}
	for _, pending := range h.byPeer[peer] {
		counts[pending.client]++
	}
	if counts[client] >= maxHandshakesPerClient {
		return nil, false
	}
	if len(h.byPeer[peer]) >= maxHandshakesPerPeer {
		// MaxFunc returns the first of equal elements, which is the oldest.
		evicted := slices.MaxFunc(h.byPeer[peer], func(a, b *handshake) int { return counts[a.client] - counts[b.client] })
		if counts[evicted.client] <= counts[client]+1 {
			return nil, false
		}
		evicted.cancel()
		h.remove(peer, evicted)
	}

	if h.byPeer == nil {
		h.byPeer = map[string][]*handshake{}
	}
	added := &handshake{client: client, cancel: cancel}
	h.byPeer[peer] = append(h.byPeer[peer], added)

	return func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		h.remove(peer, added)
	}, true
}

// remove does nothing if the handshake was removed before. The caller must hold h.mu.
func (h *handshakes) remove(peer string, ended *handshake) {
	h.byPeer[peer] = slices.DeleteFunc(h.byPeer[peer], func(pending *handshake) bool { return pending == ended })
	if len(h.byPeer[peer]) == 0 {
		delete(h.byPeer, peer)
	}
}
