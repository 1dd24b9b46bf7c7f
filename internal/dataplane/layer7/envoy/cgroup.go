package envoy

import (
	"context"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"fairlead.dev/fairlead/internal/util/backoff"
	"fairlead.dev/fairlead/internal/util/socketmem"
)

// With cgroup v2, the buffers of Envoy's sockets count toward its memory limit, but its overload manager sees
// only the heap. Near the limit, the kernel evicts Envoy's code, and Envoy hangs without being killed. The
// proxy normally keeps the buffers far below that. The supervisor shares Envoy's cgroup, so it knows the exact
// amount: it passes that on to the proxy, and makes Envoy shed load if the proxy is down or too late.

const (
	// socketBytesKey is the runtime key with the socket memory of Envoy's cgroup, rounded down.
	socketBytesKey = "fairlead.socket_bytes"
	// socketSteps is the number of values that socketBytesKey takes up to the limit. A change of the runtime is costly.
	socketSteps = 32

	// memorySwitchKey works like idleSwitchKey. Its overload actions refuse requests, and end stalled ones.
	memorySwitchKey = "fairlead.memory_switch"
	// The switch turns on above shedPercent of the limit, and off below recoverPercent.
	shedPercent, recoverPercent = 80, 70
)

// cgroupMemory is the memory of a cgroup that the kernel cannot reclaim, in bytes.
type cgroupMemory struct{ anonymous, sockets int64 }

// memoryStatPath returns the file with the memory of this process's cgroup, or "" without cgroup v2
// or without a memory limit.
func memoryStatPath() string {
	dir, limit := socketmem.Cgroup()
	// A cgroup without a limit can hold any other programs.
	if limit == 0 {
		return ""
	}
	return filepath.Join(dir, "memory.stat")
}

// parseMemoryStat reads the anonymous memory and the socket memory from a cgroup's memory.stat file.
func parseMemoryStat(text string) (m cgroupMemory) {
	for line := range strings.Lines(text) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), " ")
		bytes, _ := strconv.ParseInt(value, 10, 64) // The kernel writes only numbers.
		switch name {
		case "anon":
			m.anonymous = bytes
		case "sock":
			m.sockets = bytes
		}
	}
	return m
}

// memoryState is what the supervisor tells Envoy about its cgroup.
type memoryState struct {
	socketBytes int64
	shedding    bool
}

// next returns the state after a new reading of Envoy's cgroup. Envoy must refuse requests (shed load) when its heap
// and sockets together are near the memory limit, until they fall below a lower threshold. Socket memory is rounded
// down, because a change of Envoy's runtime keys is costly.
func (previous memoryState) next(m cgroupMemory, limit int64) memoryState {
	step := max(limit/socketSteps, 1)
	threshold := int64(shedPercent)
	if previous.shedding {
		threshold = recoverPercent
	}

	next := memoryState{socketBytes: m.sockets / step * step}
	// The overload manager handles a large heap. Freed parts of it stay anonymous memory for a while.
	next.shedding = next.socketBytes > 0 && 100*(m.anonymous+m.sockets) > threshold*limit
	return next
}

func (s memoryState) runtimeKeys() map[string]string {
	keys := map[string]string{socketBytesKey: strconv.FormatInt(s.socketBytes, 10), memorySwitchKey: ""}
	if s.shedding {
		keys[memorySwitchKey] = "1"
	}
	return keys
}

// watchMemory passes the socket memory of Envoy's cgroup to Envoy's runtime keys until ctx is done.
// That memory counts toward the container's limit, but Envoy's overload manager sees only the heap.
// Near the limit, the kernel evicts Envoy's code, so Envoy hangs instead of being OOM-killed.
//
// To prevent that, the proxy reads the value for its buffer limits. If the proxy is down or too
// late, the keys make Envoy refuse all requests.
func (s Supervisor) watchMemory(ctx context.Context, a *admin) {
	path := memoryStatPath()
	if path == "" {
		return
	}

	var confirmed memoryState
	for backoff.Sleep(ctx, supervisorInterval/2) {
		text, err := os.ReadFile(path)
		if err != nil {
			s.Logger.Debug("failed to read the memory of Envoy's cgroup", "err", err)
			continue
		}
		memory := parseMemoryStat(string(text))
		state := confirmed.next(memory, s.memoryLimit())
		if state == confirmed {
			continue
		}

		if err := a.modifyRuntime(ctx, state.runtimeKeys()); err != nil {
			s.Logger.Debug("failed to tell Envoy about its socket memory", "err", err)
			continue
		}
		if state.shedding && !confirmed.shedding {
			s.Logger.Warn("refusing the requests of all tenants, because Envoy is near its memory limit; check that the proxy is running",
				"socketBytes", memory.sockets, "otherBytes", memory.anonymous)
		}
		confirmed = state
	}
}
