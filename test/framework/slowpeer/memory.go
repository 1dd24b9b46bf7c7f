package slowpeer

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"strconv"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Memory is the memory of a process that cgroup v2 would charge to it, and could not reclaim, in bytes.
type Memory struct{ Heap, Sockets int64 }

// Total returns the sum in bytes.
func (m Memory) Total() int64 { return m.Heap + m.Sockets }

func (m Memory) String() string {
	return fmt.Sprintf("%d MiB of heap and %d MiB in sockets", m.Heap>>20, m.Sockets>>20)
}

var anonymousMemory = regexp.MustCompile(`RssAnon:\s+(\d+) kB`)

// MemoryOf asks each descriptor of a process, which needs root. Unlike the socket table, which the proxy
// uses, that also finds the sockets that have been reset but not closed.
func MemoryOf(pid int) (m Memory, err error) {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid)) // The process may have exited.
	match := anonymousMemory.FindSubmatch(status)
	if match == nil {
		return m, fmt.Errorf("process %d has exited", pid)
	}
	kibibytes, _ := strconv.ParseInt(string(match[1]), 10, 64) // The pattern matches only digits.
	m.Heap = kibibytes << 10

	process, err := unix.PidfdOpen(pid, 0)
	if err != nil {
		return m, err
	}
	defer unix.Close(process)
	descriptors, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", pid))
	if err != nil {
		return m, err
	}

	for _, descriptor := range descriptors {
		number, _ := strconv.Atoi(descriptor.Name()) // The directory has only numbers.
		fd, err := unix.PidfdGetfd(process, number, 0)
		if errors.Is(err, unix.EBADF) {
			continue
		}
		if err != nil {
			return m, fmt.Errorf("copying a descriptor of process %d: %w", pid, err)
		}
		m.Sockets += socketMemory(fd)
		unix.Close(fd)
	}
	return m, nil
}

// socketMemory returns 0 for a descriptor that is no socket.
func socketMemory(fd int) int64 {
	var info [unix.SK_MEMINFO_VARS]int32
	size := uint32(unsafe.Sizeof(info))
	_, _, _ = unix.Syscall6(unix.SYS_GETSOCKOPT, uintptr(fd), unix.SOL_SOCKET, unix.SO_MEMINFO,
		uintptr(unsafe.Pointer(&info)), uintptr(unsafe.Pointer(&size)), 0)
	return int64(info[unix.SK_MEMINFO_RMEM_ALLOC]) + int64(info[unix.SK_MEMINFO_WMEM_QUEUED]) + int64(info[unix.SK_MEMINFO_FWD_ALLOC])
}

// PeakDuring returns the highest Memory that measure reports while f runs.
func PeakDuring(measure func() (Memory, error), f func()) (peak Memory, err error) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		f()
	}()

	for running := true; running; {
		select {
		case <-done:
			running = false
		case <-time.After(50 * time.Millisecond):
		}
		m, measureErr := measure()
		if err == nil {
			err = measureErr
		}
		if m.Total() > peak.Total() {
			peak = m
		}
	}
	return peak, err
}
