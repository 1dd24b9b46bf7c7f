package envoy

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"strings"
	"sync"
	"time"

	procv3 "github.com/envoyproxy/go-control-plane/envoy/service/ext_proc/v3"
)

// A compressor needs up to 24 times the memory of a request, so Envoy asks the proxy before it creates one.
// Without permission, the response is not compressed.

const (
	// compressorKey names the reservation that Envoy sends to the proxy.
	compressorKey = "fairlead-compressor"
	// compressibleShare is the part of Envoy's memory limit above which nothing is compressed.
	compressibleShare = 0.5
	// heapPause is the least time between two measurements of the heap.
	heapPause = 20 * time.Millisecond
)

// compressors decides which responses are compressed.
type compressors struct {
	// reserved keeps a tenant's long responses from taking the compressors of others.
	reserved reservations
	// heap also covers the compressors that outlive their reservation, because a client does not read the
	// end of its response, or the proxy has restarted.
	heap heapAllowance
}

func (c *compressors) setMemoryLimit(bytes float64) {
	c.reserved.setMemoryLimit(bytes)
	c.heap.setMemoryLimit(bytes)
}

// serve decides whether Envoy may compress one response. A compressor needs much memory, so Envoy asks first
// (see askForCompressor). serve agrees by removing skipCompressionHeader, and reserves the memory for the
// tenant until the response ends. If it ends the stream without an answer, the response is sent uncompressed.
func (c *compressors) serve(stream procv3.ExternalProcessor_ProcessServer, settings string) error {
	var r reservation
	if err := json.Unmarshal([]byte(settings), &r); err != nil {
		return err
	}
	message, err := stream.Recv()
	if err != nil {
		return err
	}

	if !isCompressible(message.GetResponseHeaders()) || !c.reserved.acquire(r) {
		return nil
	}
	defer c.reserved.release(r)
	if !c.heap.take(stream.Context(), r.Bytes) {
		return nil
	}

	unmark := &procv3.CommonResponse{HeaderMutation: &procv3.HeaderMutation{RemoveHeaders: []string{skipCompressionHeader}}}
	answer := &procv3.ProcessingResponse_ResponseHeaders{ResponseHeaders: &procv3.HeadersResponse{Response: unmark}}
	if err := stream.Send(&procv3.ProcessingResponse{Response: answer}); err != nil {
		return err
	}
	return awaitResponseEnd(stream)
}

// isCompressible reports whether a response is a candidate for compression: it has a body of a compressible media
// type that is not encoded yet. Envoy checks the remaining conditions, such as the minimum length.
func isCompressible(response *procv3.HttpHeaders) bool {
	headers := map[string]string{}
	for _, h := range response.GetHeaders().GetHeaders() {
		headers[h.Key] = string(h.RawValue)
	}
	if response.GetEndOfStream() || headers[":status"] == "101" || headers["content-encoding"] != "" {
		return false
	}

	mediaType, _, _ := strings.Cut(headers["content-type"], ";")
	return slices.Contains(compressedTypes, strings.ToLower(strings.TrimSpace(mediaType)))
}

// heapAllowance hands out Envoy's free memory. It assumes that all of it stays in use until the next measurement.
type heapAllowance struct {
	measure func(context.Context) (int64, error)

	mu          sync.Mutex
	memoryLimit float64
	// heap is the last measurement, and taken the bytes since it began.
	heap, taken int64
	measuring   bool
	measuredAt  time.Time
}

func (a *heapAllowance) setMemoryLimit(bytes float64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.memoryLimit = bytes
}

// take reports whether Envoy's heap has room for bytes more of compression state, and counts them if so. When the
// room gets short, it measures the heap again in the background. It does not wait for that, because Envoy does not
// answer while it loads a configuration.
func (a *heapAllowance) take(ctx context.Context, bytes int64) bool {
	a.mu.Lock()
	defer a.mu.Unlock()

	limit := cmp.Or(a.memoryLimit, defaultMemoryLimit)
	allowance := min(int64(reservableShare*limit), int64(compressibleShare*limit)-a.heap)
	if a.taken+bytes > allowance/4 && !a.measuring && time.Since(a.measuredAt) > heapPause {
		a.measuring = true
		go a.refresh(context.WithoutCancel(ctx), a.taken)
	}

	if a.taken+bytes > allowance {
		return false
	}
	a.taken += bytes
	return true
}

// refresh measures Envoy's heap again. takenBefore is the memory that was granted before the measurement began. The
// new value includes it, so it no longer counts separately.
func (a *heapAllowance) refresh(ctx context.Context, takenBefore int64) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	heap, err := a.measure(ctx)

	a.mu.Lock()
	defer a.mu.Unlock()
	a.measuring = false
	a.measuredAt = time.Now()
	if err == nil {
		a.heap = heap
		a.taken -= takenBefore
	}
}

// largestHeap returns the most bytes that a running Envoy has allocated.
func (s *Server) largestHeap(ctx context.Context) (largest int64, err error) {
	err = s.eachEnvoy(func(a *admin) error {
		heap, err := a.heap(ctx)
		largest = max(largest, heap)
		return err
	})
	return largest, err
}
