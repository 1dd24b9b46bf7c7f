package layer7

import (
	"log/slog"
	"strings"
	"testing"
)

func TestMessageLogOmitsQueries(t *testing.T) {
	var logged strings.Builder
	MessageLog(slog.New(slog.NewTextHandler(&logged, nil)), slog.LevelWarn).
		Print(`request: "GET /cart?a=secret HTTP/1.1", upstream: "http://192.0.2.1/cart?a=secret"`)

	if text := logged.String(); !strings.Contains(text, "GET /cart") || strings.Contains(text, "secret") {
		t.Errorf("got %q, want the path without the query", text)
	}
}
