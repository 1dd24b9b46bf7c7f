package testkit

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"time"
)

// Write is a write request recorded in the audit log.
type Write struct {
	At         time.Time
	User       string
	UserAgent  string
	Verb       string // create, update, patch, delete, deletecollection
	Group      string
	Resource   string // plural name and optional subresource, such as pods/status
	Namespace  string
	Name       string
	StatusCode int
}

// AuditLog returns the path of the audit log, which exists only if Options.Audit is set.
func (c *ControlPlane) AuditLog() string { return c.path("audit.log") }

// Writes returns the audit log entries after a byte offset, and the offset for the next call. The
// API server logs a write before it sends the response.
func (c *ControlPlane) Writes(offset int64) ([]Write, int64, error) {
	f, err := os.Open(c.AuditLog())
	if err != nil {
		return nil, offset, fmt.Errorf("reading audit log: %w", err)
	}
	defer f.Close()
	if _, err := f.Seek(offset, io.SeekStart); err != nil {
		return nil, offset, fmt.Errorf("reading audit log: %w", err)
	}
	return readWrites(f, offset)
}

func readWrites(r io.Reader, offset int64) ([]Write, int64, error) {
	writes := []Write{}
	lines := bufio.NewReader(r)
	for {
		line, err := lines.ReadBytes('\n')
		if err == io.EOF {
			return writes, offset, nil // Leave a partial line for the next call.
		}
		if err != nil {
			return writes, offset, fmt.Errorf("reading audit log: %w", err)
		}
		w, err := parseWrite(lastEntry(line))
		if err != nil {
			return writes, offset, fmt.Errorf("reading audit log: %w", err)
		}
		offset += int64(len(line))
		writes = append(writes, w)
	}
}

// lastEntry removes a partial entry from the start of a line. SIGKILL can interrupt a write to the
// log at a page boundary, and the restarted API server appends to the same line.
func lastEntry(line []byte) []byte {
	start := bytes.LastIndex(line, []byte(`{"kind":"Event","apiVersion":"audit.k8s.io/`))
	if start < 0 {
		return line
	}
	return line[start:]
}

func parseWrite(line []byte) (Write, error) {
	var e struct {
		Verb      string
		User      struct{ Username string }
		UserAgent string
		ObjectRef struct{ APIGroup, Resource, Subresource, Namespace, Name string }
		Response  struct{ Code int } `json:"responseStatus"`
		At        time.Time          `json:"stageTimestamp"`
	}
	if err := json.Unmarshal(line, &e); err != nil {
		return Write{}, err
	}
	w := Write{
		At: e.At, User: e.User.Username, UserAgent: e.UserAgent, Verb: e.Verb,
		Group: e.ObjectRef.APIGroup, Resource: e.ObjectRef.Resource,
		Namespace: e.ObjectRef.Namespace, Name: e.ObjectRef.Name, StatusCode: e.Response.Code,
	}
	if e.ObjectRef.Subresource != "" {
		w.Resource += "/" + e.ObjectRef.Subresource
	}
	return w, nil
}
