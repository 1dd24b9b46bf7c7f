package throttle

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

type queueFixture struct {
	queue *FairQueue[string]

	mu       sync.Mutex
	enqueued []string
}

func newQueueFixture() *queueFixture {
	c := &queueFixture{}
	c.queue = NewFairQueue(func(key string) {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.enqueued = append(c.enqueued, key)
	})
	return c
}

// takeEnqueued returns the keys that were enqueued since the last call.
func (c *queueFixture) takeEnqueued() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	keys := c.enqueued
	c.enqueued = nil
	return keys
}

// process simulates a reconcile of the given duration. It returns false if the key has to wait.
func (c *queueFixture) process(lane, key, content string, duration time.Duration) bool {
	release := c.queue.TryAcquire(lane, key, content)
	if release == nil {
		return false
	}
	time.Sleep(duration)
	release()
	return true
}

func TestFairQueueSerializesLane(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const duration = 100 * time.Millisecond
		c, began := newQueueFixture(), time.Now()
		for i := range 20 {
			if !c.process("busy", fmt.Sprint(i), "created", 0) {
				t.Fatal("a new key had to wait")
			}
		}
		if !c.process("busy", "0", "changed", duration) {
			t.Fatal("the first change had to wait")
		}
		for _, key := range []string{"1", "2", "0"} {
			if c.process("busy", key, "changed more", duration) {
				t.Fatalf("%s acquired the lane during the cooldown", key)
			}
		}
		if !c.process("busy", "5", "created", 0) {
			t.Error("an unchanged key had to wait")
		}
		if c.process("quiet", "q", "created", 0); !c.process("quiet", "q", "changed", 0) {
			t.Error("a key in another lane had to wait")
		}
		for n, key := range []string{"1", "2", "0"} {
			time.Sleep(cooldownFactor * duration)
			synctest.Wait()
			if got := c.takeEnqueued(); !slices.Equal(got, []string{key}) {
				t.Fatalf("enqueued %v, want %s", got, key)
			}
			if c.process("busy", "19", "changed", duration) {
				t.Fatal("a later key overtook a waiting key")
			}
			if !c.process("busy", key, fmt.Sprint("changed again ", n), duration) {
				t.Fatalf("%s was enqueued but could not acquire the lane", key)
			}
		}
		if took := time.Since(began); took != 4*duration+3*cooldownFactor*duration {
			t.Errorf("four changes of %s each took an unexpected total of %s", duration, took)
		}
	})
}

// A queued key that never retries delays the keys behind it only briefly. A deleted key does not
// delay them.
func TestFairQueueSkipsAbsentKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newQueueFixture()
		for _, key := range []string{"a", "b", "c", "d"} {
			c.process("busy", key, "created", 0)
		}
		c.process("busy", "a", "changed", time.Millisecond)
		for _, key := range []string{"b", "c", "d"} {
			c.process("busy", key, "changed", 0)
		}
		time.Sleep(RequeueAfter + time.Second)
		if !c.process("busy", "c", "changed", time.Millisecond) {
			t.Error("c is still blocked by b, which never retried")
		}
		c.takeEnqueued()
		time.Sleep(time.Second)
		c.queue.Forget("busy", "b")
		synctest.Wait()
		if got := c.takeEnqueued(); len(got) == 0 || got[len(got)-1] != "d" {
			t.Errorf("enqueued %v after deleting b, want d last", got)
		}
		if !c.process("busy", "d", "changed", 0) {
			t.Error("d still waits for b")
		}
		c.process("busy", "a", "changed again", time.Millisecond)
		for _, key := range []string{"b", "c"} {
			c.process("busy", key, "changed again", 0)
		}
		time.Sleep(time.Second)
		c.queue.MarkProcessed("c", "own write")
		c.takeEnqueued()
		if !c.process("busy", "c", "own write", 0) {
			t.Error("content marked as processed had to wait")
		}
	})
}

func TestFairQueueLimitsCooldown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newQueueFixture()
		c.process("busy", "a", "created", 0)
		c.process("busy", "a", "changed", time.Minute)
		c.process("busy", "a", "changed again", 0)
		time.Sleep(maxCooldown)
		synctest.Wait()
		if !c.process("busy", "a", "changed again", 0) {
			t.Errorf("the cooldown lasted longer than %s", maxCooldown)
		}
	})
}
