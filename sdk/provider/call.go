package provider

import (
	"context"
	"fmt"
	"runtime/debug"
	"sync"
	"time"

	"k8s.io/apimachinery/pkg/types"
)

// panicError reports that a Provider method panicked.
type panicError struct {
	method string
	value  any
	stack  []byte
}

func (p *panicError) Error() string {
	return fmt.Sprintf("provider method %s panicked: %v", p.method, p.value)
}

// timeoutError reports that a Provider method is still running after its context expired.
type timeoutError struct {
	method  string
	timeout time.Duration
}

func (s *timeoutError) Error() string {
	return fmt.Sprintf("provider method %s did not return within %s", s.method, s.timeout)
}

// gracePeriod is how long to wait for a call to return after its context expires.
const gracePeriod = time.Second

// callRunner isolates the controller from a faulty Provider. It enforces timeouts, recovers panics
// and prevents overlapping calls for the same object.
type callRunner struct {
	timeout time.Duration
	mu      sync.Mutex
	// overdue maps an object to the method that is still running past its timeout.
	overdue map[types.UID]string
	// requeue is called when a Provider method returns after its timeout.
	requeue func(Object)
}

// call runs a Provider method for o. It fails immediately if an earlier call for o is still
// running.
func call[T any](ctx context.Context, c *callRunner, o Object, method string, f func(context.Context) (T, error)) (T, error) {
	var none T
	c.mu.Lock()
	late, isLate := c.overdue[o.GetUID()]
	c.mu.Unlock()
	if isLate {
		return none, &timeoutError{late, c.timeout}
	}
	timeoutCtx, cancel := context.WithTimeout(ctx, c.timeout)
	type result struct {
		value T
		err   error
	}
	done := make(chan result, 1)
	go func() {
		defer cancel()
		r := result{err: &panicError{method: method, value: "runtime.Goexit was called"}}
		defer func() {
			if v := recover(); v != nil {
				r = result{err: &panicError{method, v, debug.Stack()}}
			}
			done <- r
			c.finish(o)
		}()
		r.value, r.err = f(timeoutCtx)
	}()
	select {
	case r := <-done:
		return r.value, r.err
	case <-timeoutCtx.Done():
	}
	timer := time.NewTimer(gracePeriod)
	defer timer.Stop()
	select {
	case r := <-done:
		return r.value, r.err
	case <-timer.C:
	}
	c.mu.Lock()
	c.overdue[o.GetUID()] = method
	c.mu.Unlock()
	select {
	case r := <-done: // The call returned just as it timed out, so it must not stay in c.overdue.
		c.mu.Lock()
		delete(c.overdue, o.GetUID())
		c.mu.Unlock()
		return r.value, r.err
	default:
	}
	return none, &timeoutError{method, c.timeout}
}

// finish records that the Provider call for o has returned, and requeues o if the call had timed
// out.
func (c *callRunner) finish(o Object) {
	c.mu.Lock()
	_, wasLate := c.overdue[o.GetUID()]
	delete(c.overdue, o.GetUID())
	c.mu.Unlock()
	if wasLate && c.requeue != nil {
		c.requeue(o)
	}
}
