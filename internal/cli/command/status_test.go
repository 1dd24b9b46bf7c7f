package command

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"fairlead.dev/fairlead/internal/cli/inspect"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// interruptingWriter ends a watch after its first output.
type interruptingWriter struct {
	text      strings.Builder
	interrupt context.CancelFunc
}

func (w *interruptingWriter) Write(p []byte) (int, error) {
	w.interrupt()
	return w.text.Write(p)
}

func TestStatusWatchEscapesErrorsFromHub(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	out := &interruptingWriter{interrupt: cancel}
	fail := func(client.ObjectList) error { return errors.New("tenant\x1b[2J") }
	hub := &inspect.Hub{Client: failingLists{fail: fail}}
	flags := hubFlags{clusterFlags: clusterFlags{timeout: time.Minute}}

	if err := flags.watchStatus(ctx, hub, out); err == nil {
		t.Error("got no error, want that of the last query")
	}
	if got := out.text.String(); strings.Contains(got, "\x1b") || !strings.Contains(got, `tenant\x1b[2J`) {
		t.Errorf("got %q, want the error with its control character escaped", got)
	}
}
