package traffic

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"time"

	"fairlead.dev/fairlead/internal/cli/output"
	"fairlead.dev/fairlead/internal/telemetry"
)

const logBufferEntries = 5000

// Logs prints the live access logs of one object. Notices go to ErrOut.
type Logs struct {
	Object telemetry.Selector
	Filter telemetry.LogFilter
	// Duration is how long to listen after connecting, or 0 for no limit.
	Duration time.Duration
	// JSON prints each entry as one line of JSON.
	JSON        bool
	Out, ErrOut io.Writer
}

// Run implements "fairlead logs". It prints the live access log of an object until ctx is done or the Duration
// has passed. Entries pass through a bounded buffer, so slow output drops lines instead of blocking the stream.
func (l Logs) Run(ctx context.Context, source Source) error {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	buffer := telemetry.NewLogBuffer(logBufferEntries)
	ended := make(chan error, 1)
	go func() { ended <- l.receive(ctx, source, buffer) }()

	listening := false
	for {
		select {
		case err := <-ended:
			return cmp.Or(err, l.print(buffer.Take()))
		case <-buffer.Ready():
		}

		if !listening {
			listening = true
			l.startListening(stop)
		}
		if err := l.print(buffer.Take()); err != nil {
			return err
		}
	}
}

func (l Logs) startListening(stop func()) {
	if l.Duration == 0 {
		fmt.Fprintln(l.ErrOut, "Waiting for requests. Press Ctrl-C to stop.")
		return
	}
	fmt.Fprintf(l.ErrOut, "Waiting for requests for %s. Earlier requests are not stored. Use -f to keep waiting.\n", l.Duration)
	time.AfterFunc(l.Duration, stop)
}

// receive copies the log stream into buffer until ctx is done or the stream fails permanently. It reconnects after an
// interruption, and adds warnings so that the user knows that requests are missing.
func (l Logs) receive(ctx context.Context, source Source, buffer *telemetry.LogBuffer) error {
	interrupted := false
	run := func(connected func()) error {
		return source.Logs(ctx, l.Object, l.Filter, func(batch telemetry.LogBatch) {
			connected()
			if interrupted {
				interrupted = false
				batch.Warning = cmp.Or(batch.Warning, "reconnected; the requests during the interruption are missing")
			}
			buffer.Add(batch)
		})
	}
	return follow(ctx, run, func(err error) {
		interrupted = true
		buffer.Add(telemetry.LogBatch{Warning: "reconnecting: " + err.Error()})
	})
}

// print prints a batch of access log entries, sanitized because they contain text from HTTP clients. Warnings
// go to ErrOut, so that Out has only entries.
func (l Logs) print(batch telemetry.LogBatch) error {
	for _, entry := range batch.Entries {
		if err := l.printEntry(entry.Sanitized()); err != nil {
			return err
		}
	}

	notices := output.NewPrinter(l.ErrOut)
	if batch.Dropped > 0 {
		notices.Line("Warning: dropped %s that arrived too fast; use --status or --path to select fewer", output.Count(batch.Dropped, "line"))
	}
	if batch.Warning != "" {
		notices.Line("Warning: %s", batch.Warning)
	}
	return nil
}

// printEntry prints one HTTP request of the access log, as JSON or as a line of text. The line ends with the
// target that got the request, and with the reason if Fairlead answered it itself.
func (l Logs) printEntry(e telemetry.LogEntry) error {
	if l.JSON {
		return output.WriteJSONLine(l.Out, e)
	}

	line := fmt.Sprintf("%s %s %s %s%s %d %s %s", e.Time.Local().Format("15:04:05.000"), e.Client, e.Method, e.Host, e.Path,
		e.Status, output.Latency(e.DurationSeconds), output.Bytes(e.SentBytes))
	if e.Target != "" {
		line += " -> " + e.Target
	}
	if e.Reason != "" {
		line += " (" + e.Reason + ")"
	}
	_, err := fmt.Fprintln(l.Out, line)
	return err
}
