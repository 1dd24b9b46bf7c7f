package connector

import (
	"sync"

	"fairlead.dev/fairlead/internal/util/fairshare"
)

const (
	// Each connection may buffer this much. A busy one borrows more from a budget for each direction.
	baseSendBuffer    = 4 << 10
	baseReceiveBuffer = 16 << 10
	maxBuffer         = 4 << 20
	sendBudget        = 48 << 20
	receiveBudget     = 32 << 20

	scratchSize = 64 << 10
)

// budget is a resource that the connector cannot take back. Each namespace, and each Service within it, can
// therefore have only a share of what the others leave free.
type budget struct {
	capacity int

	mu      sync.Mutex
	tracker fairshare.Tracker[string, struct{}]
}

// loan is a connection's part of a budget.
type loan struct {
	budget *budget
	holder holder
	amount int64
	entry  *fairshare.Entry[string, struct{}]
}

// grow raises a connection's part of a shared budget toward wanted, and reports whether it increased.
// Connections call it to enlarge a socket buffer, or to reserve a place for their handshake. The
// connector cannot take a loan back, so one loan gets at most an eighth of the free budget, and stays
// within the share of its namespace and Service.
func (l *loan) grow(wanted int64) bool {
	const share = 8
	b := l.budget
	b.mu.Lock()
	defer b.mu.Unlock()

	free := int64(b.capacity - b.tracker.Held())
	room := int64(b.tracker.Room(b.capacity, l.holder.namespace, l.holder.set))
	amount := min(wanted, maxBuffer, free/share, l.amount+room)
	if amount <= l.amount {
		return false
	}

	if l.entry == nil {
		l.entry = b.tracker.Add(struct{}{}, 0, l.holder.namespace, l.holder.set)
	}
	l.entry.Resize(int(amount))
	l.amount = amount
	return true
}

func (l *loan) repay() {
	if l.entry == nil {
		return
	}
	l.budget.mu.Lock()
	defer l.budget.mu.Unlock()
	l.entry.Remove()
	l.entry, l.amount = nil, 0
}

// scratchPool lends buffers for one system call, so that waiting goroutines hold none.
type scratchPool struct{ pool sync.Pool }

func (p *scratchPool) get() *[scratchSize]byte {
	if b, ok := p.pool.Get().(*[scratchSize]byte); ok {
		return b
	}
	return new([scratchSize]byte)
}

func (p *scratchPool) put(b *[scratchSize]byte) { p.pool.Put(b) }
