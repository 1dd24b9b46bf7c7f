package app

import (
	"fmt"
	"io"
	"log/slog"

	"github.com/go-logr/logr"
	"k8s.io/klog/v2"
	ctrl "sigs.k8s.io/controller-runtime"
)

// LogOptions configures logging.
type LogOptions struct {
	// Format is text or json.
	Format string
	// Level is debug, info, warn or error.
	Level string
}

// SetGlobalLoggers sends the logs of slog, client-go and controller-runtime to logger. It is not safe for
// concurrent use, so call it once, before any component starts.
func SetGlobalLoggers(logger *slog.Logger) {
	slog.SetDefault(logger)
	klog.SetSlogLogger(logger)
	ctrl.SetLogger(logr.FromSlogHandler(logger.Handler()))
}

// NewLogger returns a logger that writes to w.
func NewLogger(w io.Writer, o LogOptions) (*slog.Logger, error) {
	var level slog.Level
	if err := level.UnmarshalText([]byte(o.Level)); err != nil {
		return nil, fmt.Errorf("--log-level: %w", err)
	}
	h := &slog.HandlerOptions{Level: level, ReplaceAttr: nameEventSource}
	switch o.Format {
	case "json":
		return slog.New(slog.NewJSONHandler(w, h)), nil
	case "text":
		return slog.New(slog.NewTextHandler(w, h)), nil
	}
	return nil, fmt.Errorf("--log-format %q: must be text or json", o.Format)
}

// nameEventSource logs the source of a watch by its name. controller-runtime passes the whole source, which
// contains functions, so the JSON handler would print an encoding error in its place.
func nameEventSource(_ []string, a slog.Attr) slog.Attr {
	if a.Key != "source" {
		return a
	}
	if source, ok := a.Value.Any().(fmt.Stringer); ok {
		return slog.String(a.Key, source.String())
	}
	return a
}
