package connector

import (
	"sync"
	"sync/atomic"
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

// loan is a connection's part of a budget.
type loan struct {
	free  *atomic.Int64
	bytes int64
}

// grow reports whether the loan came closer to the wanted size. It leaves most of the budget to others.
func (l *loan) grow(wanted int64) bool {
	const share = 8
	more := min(wanted, maxBuffer, l.free.Load()/share) - l.bytes
	if more <= 0 {
		return false
	}
	l.free.Add(-more)
	l.bytes += more
	return true
}

func (l *loan) repay() {
	l.free.Add(l.bytes)
	l.bytes = 0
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
