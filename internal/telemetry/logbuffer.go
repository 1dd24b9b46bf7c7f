package telemetry

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"unicode"

	"fairlead.dev/fairlead/internal/util/wake"
)

// Limits for the text in a LogEntry, in bytes.
const (
	maxPathBytes  = 1024
	maxFieldBytes = 256
)

// Sanitized returns the entry without a query, a fragment, path parameters and user information,
// which can hold credentials. It percent-encodes all but printable ASCII, and truncates long values.
func (e LogEntry) Sanitized() LogEntry {
	if end := strings.IndexAny(e.Path, "?#;"); end >= 0 {
		e.Path = e.Path[:end]
	}
	e.Path = printable(e.Path, maxPathBytes)

	e.Host = e.Host[strings.LastIndexByte(e.Host, '@')+1:]
	for _, field := range []*string{&e.Proxy, &e.Client, &e.Method, &e.Host, &e.Target, &e.RequestID, &e.Reason} {
		*field = printable(*field, maxFieldBytes)
	}
	return e
}

// printable makes text from a client safe to show on a terminal. It percent-encodes every byte that is not printable
// ASCII, and truncates the result at about limit bytes.
func printable(text string, limit int) string {
	var out strings.Builder
	for i := range len(text) {
		if out.Len() >= limit {
			return out.String()[:limit] + "..."
		}
		if c := text[i]; c < ' ' || c >= unicode.MaxASCII {
			fmt.Fprintf(&out, "%%%02X", c)
		} else {
			out.WriteByte(c)
		}
	}
	return out.String()
}

// LogFilter selects log entries. The zero value selects all.
type LogFilter struct {
	// Statuses lists status codes such as "404", and classes such as "5xx".
	Statuses   []string `json:"statuses,omitempty"`
	PathPrefix string   `json:"pathPrefix,omitempty"`
}

// Validate returns an error if the filter is malformed or too large.
func (f LogFilter) Validate() error {
	const maxStatuses = 16
	if len(f.Statuses) > maxStatuses {
		return fmt.Errorf("too many statuses: the limit is %d", maxStatuses)
	}
	for _, status := range f.Statuses {
		code, err := strconv.Atoi(strings.Replace(status, "xx", "00", 1))
		if err != nil || len(status) != 3 || code < 100 || code > 599 {
			return fmt.Errorf("invalid status %q: use a code such as 404, or a class such as 5xx", status)
		}
	}
	if f.PathPrefix != "" && (f.PathPrefix[0] != '/' || len(f.PathPrefix) > maxPathBytes) {
		return fmt.Errorf("invalid path: it must start with a slash, and have at most %d bytes", maxPathBytes)
	}
	return nil
}

// Matches reports whether f selects the entry. The entry must be sanitized, so that a reader cannot
// guess a query by filtering.
func (f LogFilter) Matches(e LogEntry) bool {
	if !strings.HasPrefix(e.Path, f.PathPrefix) {
		return false
	}
	if len(f.Statuses) == 0 {
		return true
	}
	code := strconv.Itoa(e.Status)
	return slices.Contains(f.Statuses, code) || slices.Contains(f.Statuses, code[:1]+"xx")
}

// LogBatch holds consecutive log entries.
type LogBatch struct {
	Entries []LogEntry `json:"entries,omitempty"`
	// Dropped is the number of entries that were lost since the previous batch.
	Dropped int `json:"dropped,omitempty"`
	// Warning describes another reason why entries are missing.
	Warning string `json:"warning,omitempty"`
}

// Empty reports whether the batch has nothing for a reader.
func (b LogBatch) Empty() bool { return len(b.Entries) == 0 && b.Dropped == 0 && b.Warning == "" }

// LogBuffer separates a writer of logs from a reader that may be slow. It is safe for concurrent use.
type LogBuffer struct {
	ready chan struct{}

	mu       sync.Mutex
	capacity int
	batch    LogBatch
}

// NewLogBuffer returns a buffer for the given number of entries.
func NewLogBuffer(capacity int) *LogBuffer {
	return &LogBuffer{capacity: capacity, ready: make(chan struct{}, 1)}
}

// SetCapacity changes the number of entries that the buffer accepts.
func (b *LogBuffer) SetCapacity(capacity int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.capacity = capacity
}

// Add appends a batch without blocking. It counts the entries that do not fit as dropped.
func (b *LogBuffer) Add(batch LogBatch) {
	b.mu.Lock()
	defer b.mu.Unlock()

	free := max(0, b.capacity-len(b.batch.Entries))
	kept := min(free, len(batch.Entries))
	b.batch.Entries = append(b.batch.Entries, batch.Entries[:kept]...)
	b.batch.Dropped += batch.Dropped + len(batch.Entries) - kept
	if batch.Warning != "" {
		b.batch.Warning = printable(batch.Warning, maxPathBytes)
	}
	wake.Signal(b.ready)
}

// Ready returns a channel that is signaled after Add.
func (b *LogBuffer) Ready() <-chan struct{} { return b.ready }

// Take empties the buffer and returns its contents.
func (b *LogBuffer) Take() LogBatch {
	b.mu.Lock()
	defer b.mu.Unlock()
	batch := b.batch
	b.batch = LogBatch{}
	return batch
}
