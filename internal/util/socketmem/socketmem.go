// Package socketmem measures the kernel memory of sockets, and finds out how much of it a process may use.
//
// There are two bounds. cgroup v2 charges a socket's buffers to the container that created it. In addition, all
// TCP sockets of a host share net.ipv4.tcp_mem, above which the kernel drops the packets of any of them.
package socketmem

import (
	"fmt"
	"os"
	"path/filepath"
	runtimemetrics "runtime/metrics"
	"strconv"
	"strings"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Of returns the bytes that the kernel charges for a socket's buffers, or 0 if it is closed.
func Of(socket syscall.RawConn) int {
	var info [unix.SK_MEMINFO_VARS]uint32
	size := uint32(unsafe.Sizeof(info))
	_ = socket.Control(func(fd uintptr) { // After an error, info stays zero.
		_, _, _ = unix.Syscall6(unix.SYS_GETSOCKOPT, fd, unix.SOL_SOCKET, unix.SO_MEMINFO,
			uintptr(unsafe.Pointer(&info)), uintptr(unsafe.Pointer(&size)), 0)
	})
	// The reserve is negative for a moment if the kernel has overdrawn it.
	reserve := max(int32(info[unix.SK_MEMINFO_FWD_ALLOC]), 0)
	return int(info[unix.SK_MEMINFO_RMEM_ALLOC]) + int(info[unix.SK_MEMINFO_WMEM_QUEUED]) + int(reserve)
}

// Budget returns the bytes that sockets may hold, given the container's limit and the result of RuntimeMemory.
// If the garbage collector aims for four fifths of the limit, the lower bound fits beside a full heap.
func Budget(limit, runtime int64) int { return int(max(limit/5*4-runtime, limit/8)) }

// RuntimeMemory returns the bytes that count toward GOMEMLIMIT.
func RuntimeMemory() int64 {
	samples := []runtimemetrics.Sample{{Name: "/memory/classes/total:bytes"}, {Name: "/memory/classes/heap/released:bytes"}}
	runtimemetrics.Read(samples)
	return int64(samples[0].Value.Uint64() - samples[1].Value.Uint64())
}

// Cgroup returns the directory of this process's cgroup, and its memory limit in bytes. Both are zero without
// cgroup v2, or without a limit.
func Cgroup() (dir string, limit int64) {
	text, _ := os.ReadFile("/proc/self/cgroup") // The kernel may have no cgroups.
	for line := range strings.Lines(string(text)) {
		group, isUnified := strings.CutPrefix(strings.TrimSpace(line), "0::")
		if !isUnified {
			continue
		}

		dir := filepath.Join("/sys/fs/cgroup", group)
		// The root cgroup lacks this file, as does one without a memory controller. It has "max" for no limit.
		value, _ := os.ReadFile(filepath.Join(dir, "memory.max"))
		if limit, err := strconv.ParseInt(strings.TrimSpace(string(value)), 10, 64); err == nil {
			return dir, limit
		}
	}
	return "", 0
}

// HostLimit returns the bytes that all TCP sockets of the host may hold.
func HostLimit() int {
	var low, pressure, high int
	text, _ := os.ReadFile("/proc/sys/net/ipv4/tcp_mem") // Only the host's network namespace has this file.
	if _, err := fmt.Sscan(string(text), &low, &pressure, &high); err == nil {
		return high * os.Getpagesize()
	}

	var host unix.Sysinfo_t
	_ = unix.Sysinfo(&host) // This fails only for an invalid pointer.
	// Linux's default is 3/32 of the host's memory.
	return int(host.Totalram) * int(host.Unit) / 32 * 3
}

// HostUsage returns the bytes that all TCP sockets of the host hold. It is much cheaper than measuring each.
func HostUsage() (bytes int, known bool) {
	text, _ := os.ReadFile("/proc/net/sockstat") // Without the file, the usage is unknown.
	for line := range strings.Lines(string(text)) {
		if _, value, found := strings.Cut(line, " mem "); found && strings.HasPrefix(line, "TCP:") {
			pages, err := strconv.Atoi(strings.TrimSpace(value))
			return pages * os.Getpagesize(), err == nil
		}
	}
	return 0, false
}
