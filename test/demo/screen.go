package main

import (
	"fmt"
	"io"
	"strings"
	"sync"
)

// width is the maximum row length. Rows that wrap cannot be redrawn in place.
const width = 118

// screen prints messages and a table. It is safe for concurrent use.
type screen struct {
	out io.Writer
	// terminal is true if the table can be redrawn in place.
	terminal bool

	mu    sync.Mutex
	shown int // The height of the table, or 0 if a message was printed below it.
}

// printf prints a line that the table will not overwrite.
func (s *screen) printf(format string, args ...any) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.shown = 0
	fmt.Fprintf(s.out, format+"\n", args...)
}

// show redraws the table, whose first row is the header. Without a terminal it prints one line.
func (s *screen) show(rows []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.terminal {
		parts := []string{}
		for _, r := range rows[1:] {
			parts = append(parts, strings.Join(strings.Fields(r), " "))
		}
		fmt.Fprintln(s.out, strings.Join(parts, " | "))
		return
	}
	text := strings.Builder{}
	if s.shown > 0 {
		fmt.Fprintf(&text, "\x1b[%dA", s.shown)
	}
	for _, r := range rows {
		if len(r) > width {
			r = r[:width-3] + "..."
		}
		fmt.Fprintf(&text, "%s\x1b[K\n", r)
	}
	text.WriteString("\x1b[J")
	s.shown = len(rows)
	fmt.Fprint(s.out, text.String())
}
