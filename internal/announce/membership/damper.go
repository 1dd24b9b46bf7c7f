package membership

import "time"

const (
	// The delay before a proxy takes addresses back doubles, up to maxReturnDelay, whenever it has to give
	// them up again within relapseWindow.
	maxReturnDelay = 5 * time.Minute
	relapseWindow  = 10 * time.Minute
)

// damper limits how often a flapping fault moves addresses. Its times are counted in ticks.
type damper struct {
	// returnAt is when the proxy takes the addresses back if it stays fit, or 0 if it is not fit.
	returnAt int
	// returns counts how often the proxy has taken them back. It is reset at forgetAt.
	returns, forgetAt int
}

// recordYield records that the proxy has yielded the addresses to its peers. If that happens long after their last
// return, the fault is not flapping, and the count of returns starts over.
func (d *damper) recordYield(now int) {
	if now >= d.forgetAt {
		d.returns = 0
	}
	d.interrupt()
}

// interrupt records that the proxy is not fit, so that its delay starts over.
func (d *damper) interrupt() { d.returnAt = 0 }

// tryReturn records that the proxy is fit, and reports whether it has been so for delay. It then counts as
// having returned, which the damper remembers for window.
func (d *damper) tryReturn(now, delay, window int) bool {
	if d.returnAt == 0 {
		d.returnAt = now + delay
	}
	if now < d.returnAt {
		return false
	}

	d.returns++
	d.forgetAt = now + window
	return true
}
