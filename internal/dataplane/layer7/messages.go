package layer7

import (
	"log"
	"log/slog"
	"regexp"
)

var query = regexp.MustCompile(`\?\S+`)

// WithoutQueries prepares a message of another program or library for the log. Such a message can quote
// a URL, whose query often contains credentials.
func WithoutQueries(message string) string { return query.ReplaceAllLiteralString(message, "?...") }

// MessageLog returns a logger that applies WithoutQueries.
func MessageLog(to *slog.Logger, level slog.Level) *log.Logger {
	return log.New(queryFilter{slog.NewLogLogger(to.Handler(), level)}, "", 0)
}

type queryFilter struct{ next *log.Logger }

func (f queryFilter) Write(message []byte) (int, error) {
	f.next.Print(WithoutQueries(string(message)))
	return len(message), nil
}
