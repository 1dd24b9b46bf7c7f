package nginx

import (
	"net/netip"
	"os"
	"testing"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
)

// newFailingServer returns a Server whose nginx rejects every configuration.
func newFailingServer(t *testing.T) (*Server, *layer7.Config) {
	dir, err := os.MkdirTemp("/tmp", "nginx") // The path of t.TempDir is too long.
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })

	s, err := New(Options{Dir: dir, Binary: "false"})
	if err != nil {
		t.Fatal(err)
	}
	return s, &layer7.Config{Listeners: []*layer7.Listener{{Bind: netip.MustParseAddrPort("127.0.0.1:0")}}}
}

func TestFailedReloadDoesNotRejectListeners(t *testing.T) {
	s, config := newFailingServer(t)
	s.process = &process{exited: make(chan struct{}), served: true}

	problems, err := s.Apply(t.Context(), config)
	if len(problems) > 0 || err == nil {
		t.Errorf("got problems %v and error %v, want only an error", problems, err)
	}
}

func TestFailedStartRejectsListeners(t *testing.T) {
	s, config := newFailingServer(t)

	problems, err := s.Apply(t.Context(), config)
	if len(problems) != 1 || err != nil {
		t.Errorf("got problems %v and error %v, want one problem", problems, err)
	}
}
