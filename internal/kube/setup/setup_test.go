package setup

import (
	"strings"
	"testing"
	"unicode/utf8"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/tools/events"
)

func TestRecorderTruncatesLongMessages(t *testing.T) {
	// The API server rejects an Event whose note has more bytes.
	const maxNoteBytes = 1024

	recorded := events.NewFakeRecorder(1)
	recorder := typedRecorder[*corev1.Service]{EventRecorder: recorded, action: "Sync"}
	recorder.Event(&corev1.Service{}, corev1.EventTypeWarning, "Failed", "cause: "+strings.Repeat("€", maxNoteBytes))

	note := strings.TrimPrefix(<-recorded.Events, "Warning Failed ")
	if len(note) > maxNoteBytes {
		t.Errorf("the note has %d bytes, want at most %d", len(note), maxNoteBytes)
	}
	if !strings.HasPrefix(note, "cause: €") || !utf8.ValidString(note) {
		t.Errorf("the note is %q, want the start of the message as valid UTF-8", note)
	}
}
