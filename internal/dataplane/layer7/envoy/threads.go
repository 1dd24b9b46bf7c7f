package envoy

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"fairlead.dev/fairlead/internal/util/backoff"
)

// Timers wake Envoy's main thread and each worker several times per second, with or without traffic and a
// proxy. A thread that sleeps for much longer is therefore stopped or deadlocked. A busy or throttled thread
// is runnable instead. A loop in the main thread shows in its CPU time. A saturated worker never sleeps
// either, so only the watchdog in the bootstrap file can tell whether it loops.

const (
	threadInterval = time.Second
	// These count intervals, which unlike a deadline do not expire while the whole host is stalled. A single
	// thread gets longer, because it may wait for a busy one.
	allStalledIntervals = 5
	oneStalledIntervals = 30
	// maxSpin is the CPU time that the main thread may use without sleeping once.
	maxSpin = syncTimeout
)

// thread is a sample of a thread's status file.
type thread struct {
	// active is true if the thread runs, or waits for a CPU or a disk.
	active   bool
	switches string
}

// watchThreads samples Envoy's threads in /proc, so that the supervisor can kill an Envoy that is blocked or stuck in
// a loop. It returns an error when that happens, or nil when ctx is done.
func watchThreads(ctx context.Context, pid int) error {
	var detector stallDetector
	var spin spinDetector
	for backoff.Sleep(ctx, threadInterval) {
		threads := readEventLoops(pid)
		cpuTime, ok := readMainCPUTime(pid)
		if ok && spin.isSpinning(threads[strconv.Itoa(pid)], cpuTime) {
			return fmt.Errorf("killed Envoy, because its main thread has computed for %s without a pause", maxSpin)
		}
		if detector.isHung(threads) {
			return fmt.Errorf("killed Envoy, because it hangs; seconds without progress by thread ID: %v", detector.stalled)
		}
	}
	return nil
}

// readEventLoops returns the scheduling state of Envoy's main thread and worker threads, by thread ID. watchThreads
// compares successive results to detect a hang.
func readEventLoops(pid int) map[string]thread {
	threads := map[string]thread{}
	files, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/status", pid)) // The pattern is valid.
	for _, file := range files {
		text, _ := os.ReadFile(file) // The thread may have ended.
		status := map[string]string{}
		for line := range strings.Lines(string(text)) {
			name, value, _ := strings.Cut(line, ":")
			status[name] = strings.TrimSpace(value)
		}

		if status["Pid"] == strconv.Itoa(pid) || strings.HasPrefix(status["Name"], "wrk:") {
			state, _, _ := strings.Cut(status["State"], " ")
			threads[status["Pid"]] = thread{active: state == "R" || state == "D", switches: status["voluntary_ctxt_switches"]}
		}
	}
	return threads
}

// readMainCPUTime returns the time that Envoy's main thread has spent in user and kernel mode, by which
// watchThreads detects an endless loop. It returns false if the process has ended.
func readMainCPUTime(pid int) (time.Duration, bool) {
	const (
		utime, stime = 11, 12 // These count the fields after the name.
		tick         = 10 * time.Millisecond
	)
	text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/task/%d/stat", pid, pid)) // The process may have ended.
	_, rest, _ := strings.Cut(string(text), ") ")
	fields := strings.Fields(rest)
	if len(fields) <= stime {
		return 0, false
	}
	user, userErr := strconv.Atoi(fields[utime])
	kernel, kernelErr := strconv.Atoi(fields[stime])
	return time.Duration(user+kernel) * tick, userErr == nil && kernelErr == nil
}

// spinDetector holds the first sample after a thread has last slept.
type spinDetector struct {
	switches string
	cpuTime  time.Duration
}

func (d *spinDetector) isSpinning(t thread, cpuTime time.Duration) bool {
	if !t.active || t.switches != d.switches {
		d.switches, d.cpuTime = t.switches, cpuTime
	}
	return cpuTime-d.cpuTime >= maxSpin
}

type stallDetector struct {
	previous map[string]thread
	// stalled counts the intervals for which each thread has slept without interruption.
	stalled map[string]int
}

// isHung takes the next periodic sample of Envoy's threads. A thread has stalled if it has slept without waking since
// the previous sample. Envoy hangs if all threads stall for allStalledIntervals, or one for oneStalledIntervals.
func (d *stallDetector) isHung(threads map[string]thread) bool {
	stalled := map[string]int{}
	all, one := len(threads) > 0, false
	for id, t := range threads {
		if !t.active && t == d.previous[id] {
			stalled[id] = d.stalled[id] + 1
		}
		all = all && stalled[id] >= allStalledIntervals
		one = one || stalled[id] >= oneStalledIntervals
	}
	d.previous, d.stalled = threads, stalled
	return all || one
}
