package main

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"fairlead.dev/fairlead/test/framework/testkit"
)

// clockTick is the unit of CPU times in /proc. USER_HZ is 100 on all Linux platforms that Go
// supports.
const clockTick = 10 * time.Millisecond

// cpuTimes maps process names to the CPU time they have used.
type cpuTimes map[string]time.Duration

// readCPUTimes returns the cumulative CPU time of the control planes, the Fairlead processes and
// this process.
func (b *bench) readCPUTimes() cpuTimes {
	now := cpuTimes{"this benchmark": processCPUTime(os.Getpid())}
	add := func(p *testkit.Process) { now[p.Name()] = processCPUTime(p.PID()) }
	for _, plane := range b.controlPlanes() {
		for _, p := range plane.Processes() {
			add(p)
		}
	}
	add(b.Manager.Process)
	add(b.tenant.Agent.Process)
	for _, p := range b.Proxies {
		add(p.Process)
	}
	for _, p := range b.OtherProxies {
		now["other pools"] += processCPUTime(p.Process.PID())
	}
	return now
}

// processCPUTime returns the user plus system time of a process, or 0 if it cannot be read.
func processCPUTime(pid int) time.Duration {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return 0
	}
	// Skip past the command name, which may contain spaces and parentheses. fields[0] is the state.
	fields := strings.Fields(string(text)[strings.LastIndexByte(string(text), ')')+1:])
	if len(fields) < 13 {
		return 0
	}
	user, system := 0, 0
	if _, err := fmt.Sscan(fields[11], &user); err != nil {
		return 0
	}
	if _, err := fmt.Sscan(fields[12], &system); err != nil {
		return 0
	}
	return time.Duration(user+system) * clockTick
}

// since returns the CPU time that each process has used since an earlier sample.
func (c cpuTimes) since(earlier cpuTimes) cpuTimes {
	d := cpuTimes{}
	for name, t := range c {
		d[name] = t - earlier[name]
	}
	return d
}

func (c cpuTimes) total() (sum time.Duration) {
	for _, t := range c {
		sum += t
	}
	return sum
}

// String lists the processes in descending order of CPU time.
func (c cpuTimes) String() string {
	names := slices.SortedFunc(maps.Keys(c), func(a, b string) int { return cmp.Or(cmp.Compare(c[b], c[a]), strings.Compare(a, b)) })
	parts := []string{}
	for _, n := range names {
		if c[n] > 0 {
			parts = append(parts, fmt.Sprintf("%s %.2f", n, c[n].Seconds()))
		}
	}
	return strings.Join(parts, ", ")
}
