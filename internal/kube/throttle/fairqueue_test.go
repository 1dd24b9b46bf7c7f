package throttle

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// queueFixture wraps a FairQueue and records the keys that it enqueues.
type changer struct {
	turns *FairQueue[string]
	woken []string
}

func newChanger() *changer {
	c := &changer{}
	c.turns = NewFairQueue(func(key string) { c.woken = append(c.woken, key) })
	return c
}

// process holds the lane for the given duration. It returns false if the lane is unavailable.
func (c *changer) takes(lane, key, content string, long time.Duration) bool {
	over := c.turns.Take(lane, key, content)
	if over == nil {
		return false
	}
	time.Sleep(long)
	over()
	return true
}

func TestChangesOfALaneAreFollowedOneAtATimeWithRests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const long = 100 * time.Millisecond
		c, began := newChanger(), time.Now()
		for i := range 20 {
			if !c.takes("busy", fmt.Sprint(i), "created", 0) {
				t.Fatal("a new key had to wait")
			}
		}
		if !c.takes("busy", "0", "changed", long) {
			t.Fatal("the first change had to wait")
		}
		for _, key := range []string{"1", "2", "0"} {
			if c.takes("busy", key, "changed more", long) {
				t.Fatalf("%s acquired the lane during the cooldown", key)
			}
		}
		if !c.takes("busy", "5", "created", 0) {
			t.Error("an unchanged key had to wait")
		}
		if c.takes("quiet", "q", "created", 0); !c.takes("quiet", "q", "changed", 0) {
			t.Error("a key in another lane had to wait")
		}
		for n, key := range []string{"1", "2", "0"} {
			time.Sleep(turnsRest * long)
			synctest.Wait()
			if !slices.Equal(c.woken, []string{key}) {
				t.Fatalf("enqueued %v, want %s", c.woken, key)
			}
			if c.woken = nil; c.takes("busy", "19", "changed", long) {
				t.Fatal("a later key overtook a waiting key")
			}
			if !c.takes("busy", key, fmt.Sprint("changed again ", n), long) {
				t.Fatalf("%s was enqueued but could not acquire the lane", key)
			}
		}
		// Four changes are separated by three cooldowns.
		if took := time.Since(began); took != 4*long+3*turnsRest*long {
			t.Errorf("four changes of %s each took an unexpected total of %s", long, took)
		}
	})
}

// A key that never retries blocks the lane only briefly, and a deleted key does not block it at
// all.
func TestALaneGoesOnWithoutWhoIsNext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newChanger()
		for _, key := range []string{"a", "b", "c", "d"} {
			c.takes("busy", key, "created", 0)
		}
		c.takes("busy", "a", "changed", time.Millisecond)
		for _, key := range []string{"b", "c", "d"} {
			c.takes("busy", key, "changed", 0)
		}
		time.Sleep(RequeueAfter + time.Second)
		if !c.takes("busy", "c", "changed", time.Millisecond) {
			t.Error("c is still blocked by b, which never retried")
		}
		c.woken = nil
		time.Sleep(time.Second)
		c.turns.Forget("busy", "b")
		synctest.Wait()
		if len(c.woken) == 0 || c.woken[len(c.woken)-1] != "d" {
			t.Errorf("enqueued %v after deleting b, want d last", c.woken)
		}
		if !c.takes("busy", "d", "changed", 0) {
			t.Error("d still waits for b")
		}
		c.takes("busy", "a", "changed again", time.Millisecond)
		for _, key := range []string{"b", "c"} {
			c.takes("busy", key, "changed again", 0)
		}
		time.Sleep(time.Second)
		c.turns.Followed("c", "own write")
		if c.woken = nil; !c.takes("busy", "c", "own write", 0) {
			t.Error("content marked as processed had to wait")
		}
	})
}

func TestARestIsNoLongerThanItsBound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newChanger()
		c.takes("busy", "a", "created", 0)
		c.takes("busy", "a", "changed", time.Minute)
		c.takes("busy", "a", "changed again", 0)
		time.Sleep(turnsRestMost)
		synctest.Wait()
		if !c.takes("busy", "a", "changed again", 0) {
			t.Errorf("the cooldown lasted longer than %s", turnsRestMost)
		}
	})
}
