package main

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"fairlead.dev/fairlead/test/framework/testkit"
	"golang.org/x/sys/unix"
)

// cpuSeconds returns the CPU time of a process and its children.
func cpuSeconds(pid int) float64 {
	var used unix.Timespec
	clock := int32(^pid<<3 | 2) // As clock_getcpuclockid computes it.
	must(unix.ClockGettime(clock, &used))

	seconds := time.Duration(used.Nano()).Seconds()
	children := value(os.ReadFile(fmt.Sprintf("/proc/%[1]d/task/%[1]d/children", pid)))
	for id := range strings.FieldsSeq(string(children)) {
		seconds += cpuSeconds(value(strconv.Atoi(id)))
	}
	return seconds
}

func machineCPUSeconds() float64 {
	const ticksPerSecond = 100
	var label string
	var user, nice, system, idle, ioWait, irq, softIRQ float64
	value(fmt.Sscan(string(value(os.ReadFile("/proc/stat"))), &label, &user, &nice, &system, &idle, &ioWait, &irq, &softIRQ))
	return (user + nice + system + irq + softIRQ) / ticksPerSecond
}

// usage holds CPU seconds. The total includes the client and the Pod.
type usage struct{ total, proxy, connector float64 }

func (n *network) readUsage() usage {
	u := usage{proxy: cpuSeconds(n.proxy.PID()), connector: cpuSeconds(n.connector.PID())}
	for _, p := range n.processes {
		u.total += cpuSeconds(p.PID())
	}
	if n.kernel {
		// The kernel's WireGuard runs in its own threads.
		machine := machineCPUSeconds()
		u.proxy += machine - u.total
		u.total = machine
	}
	return u
}

func (n *network) usageOf(work func()) usage {
	before := n.readUsage()
	work()
	after := n.readUsage()
	return usage{total: after.total - before.total, proxy: after.proxy - before.proxy, connector: after.connector - before.connector}
}

// peakMiB returns the highest resident memory of a process.
func peakMiB(p *testkit.Process) float64 {
	status := value(os.ReadFile(fmt.Sprintf("/proc/%d/status", p.PID())))
	_, rest, _ := strings.Cut(string(status), "VmHWM:")
	var kib float64
	value(fmt.Sscan(rest, &kib))
	return kib / 1024
}
